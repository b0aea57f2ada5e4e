//! Walks over operators, and adds ours to those that DataFusion has planned.

use std::sync::Arc;

use datafusion::{
    common::Result,
    physical_plan::{ExecutionPlan, ExecutionPlanProperties},
};

use super::{
    bounded::bounded, distributed::staged::StagedExec, dynamic_filter, edge_scan::EdgeScanExec, top_rows::add_top_rows,
};
use crate::{limits::memory::QueryMemory, pushdown::scan::EdgeScan};

/// Has joins pass their keys to sub-queries, drops rows that windows would rank too low, and keeps all within this memory.
/// These operators work only within one process.
pub(super) fn equip(plan: Arc<dyn ExecutionPlan>, memory: &QueryMemory) -> Result<Arc<dyn ExecutionPlan>> {
    bounded(add_top_rows(dynamic_filter::attach(plan)?)?, memory)
}

/// Also those that would run on workers.
pub(super) fn list_inputs(node: &Arc<dyn ExecutionPlan>) -> Vec<&Arc<dyn ExecutionPlan>> {
    node.downcast_ref::<StagedExec>().map_or_else(|| node.children(), |staged| vec![staged.get_plan()])
}

/// Each operator before its inputs.
pub(super) fn list_operators(plan: &Arc<dyn ExecutionPlan>) -> impl Iterator<Item = &Arc<dyn ExecutionPlan>> {
    let mut open = vec![plan];
    std::iter::from_fn(move || open.pop().inspect(|node| open.extend(list_inputs(node).into_iter().rev())))
}

/// Lists the sub-queries of a plan.
pub(super) fn list_scans(plan: &Arc<dyn ExecutionPlan>) -> impl Iterator<Item = &Arc<EdgeScan>> {
    list_operators(plan).filter_map(|node| node.downcast_ref::<EdgeScanExec>()).map(EdgeScanExec::scan)
}

/// Whether any part of a plan has several partitions.
pub(super) fn is_parallel(plan: &Arc<dyn ExecutionPlan>) -> bool {
    list_operators(plan).any(|node| node.output_partitioning().partition_count() > 1)
}

/// The sub-query below operators that have one input each.
pub(super) fn find_only_scan(mut node: &Arc<dyn ExecutionPlan>) -> Option<&EdgeScan> {
    while let [input] = node.children()[..] {
        node = input;
    }
    node.downcast_ref::<EdgeScanExec>().map(|leaf| leaf.scan().as_ref())
}
