//! How many tasks a stage has, and which worker gets each. A stage that reads a table in parts runs where the table's
//! edges are, so that only what it leaves crosses the network. Stages after a shuffle run on all workers.
//!
//! A stage that keeps its output has several tasks for each worker, so that the others can share those of a lost one.
//!
//! INVARIANT: a restricted worker gets no stage that reads a source or applies a mask.

use std::{collections::BTreeSet, sync::Arc};

use datafusion::{
    common::{
        Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::JoinType,
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode},
        joins::{HashJoinExec, PartitionMode, SortMergeJoinExec},
        statistics::{StatisticsArgs, StatisticsContext},
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};
use datafusion_distributed::{DesiredTaskCountEventResponse as TaskCount, NetworkBoundaryExt};
use greylag_ports::planner::EdgeDirectory;
use greylag_protocol::{NodeId, SourceName};

use super::{ISOLATING, Staging, choice::has_enough_workers, codec::applies_mask};
use crate::{
    execution::{
        dynamic_filter::list_key_readers,
        edge_scan::EdgeScanExec,
        operators::{find_only_scan, list_operators},
    },
    limits::with_room,
    pushdown::scan::EdgeScan,
    thresholds::{KEYED_ROWS_MAX, count_kept_tasks},
};

pub(super) struct Placement {
    /// At least one.
    workers: Vec<NodeId>,
    /// The workers that are not restricted. There is at least one.
    trusted: Vec<NodeId>,
    edges: Arc<dyn EdgeDirectory>,
    staging: Staging,
    /// Ordinals of the sub-queries that get the keys of a join only if they are in one task with all of it.
    keyed: BTreeSet<u32>,
}

impl Placement {
    /// `None` if there are too few workers, or if none of them may read sources.
    pub(super) fn new(
        plan: &Arc<dyn ExecutionPlan>,
        edges: Arc<dyn EdgeDirectory>,
        staging: Staging,
    ) -> Result<Option<Self>> {
        let workers = edges.list_workers();
        let trusted: Vec<NodeId> = workers.iter().copied().filter(|worker| !edges.is_restricted(*worker)).collect();
        if trusted.is_empty() || !has_enough_workers(workers.len(), staging.is_forced) {
            return Ok(None);
        }
        let keyed = if staging.is_forced { BTreeSet::new() } else { find_keyed_scans(plan)? };
        Ok(Some(Self { workers, trusted, edges, staging, keyed }))
    }

    pub(super) fn list_workers(&self) -> &[NodeId] {
        &self.workers
    }

    pub(super) fn keeps_output(&self) -> bool {
        self.staging.keeps_output
    }

    pub(super) fn count_tasks_max(&self) -> usize {
        self.count_tasks_of(self.workers.len()).max(2)
    }

    /// Returns how many tasks so many workers get of one stage.
    fn count_tasks_of(&self, workers: usize) -> usize {
        if self.keeps_output() { count_kept_tasks(workers, self.staging.is_forced) } else { workers }
    }

    /// What this operator asks of its stage, if anything.
    pub(super) fn count_tasks(&self, node: &Arc<dyn ExecutionPlan>) -> Option<TaskCount> {
        if let Some(scan) = node.children().into_iter().find_map(find_first_part) {
            if self.keyed.contains(&scan.ordinal) {
                return Some(TaskCount::maximum(1));
            }
            let readers = match self.list_near(&scan.source).len() {
                0 if self.has_restricted_workers() => self.trusted.len(),
                near => near,
            };
            let tasks = self.count_tasks_of(readers);
            let parts = scan.part.map_or(1, |part| part.count as usize);
            return (tasks > 0).then(|| TaskCount::maximum(tasks.min(parts)));
        }
        let is_keyed = |join: &HashJoinExec| list_key_readers(join).iter().any(|scan| self.keyed.contains(scan));
        match node.downcast_ref::<HashJoinExec>() {
            Some(join) if !is_broadcast(join) && is_keyed(join) => Some(TaskCount::maximum(1)),
            _ if self.groups_keyed_scan(node) => Some(TaskCount::maximum(1)),
            _ => follows_shuffle(node).then(|| TaskCount::desired(self.count_tasks_max())),
        }
    }

    /// Keys pass the groups of one table, but no shuffle before them.
    fn groups_keyed_scan(&self, node: &Arc<dyn ExecutionPlan>) -> bool {
        let is_keyed = |leaf: &EdgeScanExec| self.keyed.contains(&leaf.scan().ordinal);
        node.is::<AggregateExec>()
            && !list_operators(node).any(|below| below.is::<HashJoinExec>())
            && list_operators(node).filter_map(|below| below.downcast_ref()).any(is_keyed)
    }

    /// Returns the worker of each task of a stage. Tasks that keep their output go to whichever of these is free.
    ///
    /// Stages with fewer tasks than workers take turns by their numbers, so that they do not all fall on the first.
    pub(super) fn place_tasks(&self, stage: &Arc<dyn ExecutionPlan>, number: usize, tasks: usize) -> Vec<NodeId> {
        let near = self.list_near_stage(stage);
        let allowed = if self.needs_trust(stage) { &self.trusted } else { &self.workers };
        let workers = if near.is_empty() { allowed } else { &near };
        let first = if tasks < workers.len() { (number - 1) * tasks % workers.len() } else { 0 };
        workers.iter().copied().cycle().skip(first).take(tasks).collect()
    }

    fn has_restricted_workers(&self) -> bool {
        self.trusted.len() < self.workers.len()
    }

    /// Returns whether a stage has to be kept from some of the workers.
    pub(super) fn needs_trust(&self, stage: &Arc<dyn ExecutionPlan>) -> bool {
        let is_confidential = |node: &Arc<dyn ExecutionPlan>| {
            node.is::<EdgeScanExec>() || with_room(|| applies_mask(node)).unwrap_or(true)
        };
        self.has_restricted_workers() && list_own_operators(stage).into_iter().any(is_confidential)
    }

    /// Lists the workers that have an edge of the largest source that a stage reads.
    pub(super) fn list_near_stage(&self, stage: &Arc<dyn ExecutionPlan>) -> Vec<NodeId> {
        let leaves = list_own_operators(stage).into_iter().filter_map(|node| node.downcast_ref::<EdgeScanExec>());
        let largest = leaves.map(EdgeScanExec::scan).max_by_key(|scan| (scan.part.is_some(), scan.count_bytes()));
        largest.map(|scan| self.list_near(&scan.source)).unwrap_or_default()
    }

    /// The workers that have an edge of a source.
    fn list_near(&self, source: &SourceName) -> Vec<NodeId> {
        let edges = if self.staging.is_forced { Vec::new() } else { self.edges.edges(source) };
        self.trusted.iter().copied().filter(|worker| edges.contains(worker)).collect()
    }
}

/// Lists the operators of a stage, without the boundaries to other stages.
fn list_own_operators(stage: &Arc<dyn ExecutionPlan>) -> Vec<&Arc<dyn ExecutionPlan>> {
    let mut operators = Vec::new();
    let mut open = vec![stage];
    while let Some(node) = open.pop() {
        if !node.is_network_boundary() {
            operators.push(node);
            open.extend(node.children());
        }
    }
    operators
}

/// The first sub-query of a union of parts.
fn find_first_part(union: &Arc<dyn ExecutionPlan>) -> Option<&EdgeScan> {
    let first = *union.children().first().filter(|_| union.name() == ISOLATING)?;
    find_only_scan(first).filter(|scan| scan.part.is_some())
}

fn follows_shuffle(node: &Arc<dyn ExecutionPlan>) -> bool {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return join.mode == PartitionMode::Partitioned;
    }
    if let Some(groups) = node.downcast_ref::<AggregateExec>() {
        return matches!(groups.mode(), AggregateMode::FinalPartitioned | AggregateMode::SinglePartitioned);
    }
    let is_partitioned = node.properties().partitioning.partition_count() > 1;
    is_partitioned
        && (node.is::<SortMergeJoinExec>() || node.is::<WindowAggExec>() || node.is::<BoundedWindowAggExec>())
}

/// Whether each task of a join gets all of its build side, and so all keys. A join that returns rows of that side
/// cannot be broadcast: each task would return them.
fn is_broadcast(join: &HashJoinExec) -> bool {
    use JoinType::{Inner, Right, RightAnti, RightMark, RightSemi};
    join.mode == PartitionMode::CollectLeft
        && matches!(join.join_type(), Inner | Right | RightSemi | RightAnti | RightMark)
}

/// A shuffle would read all rows of these, where a few keys leave most of them at the source.
fn find_keyed_scans(plan: &Arc<dyn ExecutionPlan>) -> Result<BTreeSet<u32>> {
    let mut keyed = BTreeSet::new();
    plan.apply(|node| {
        if let Some(join) = node.downcast_ref::<HashJoinExec>().filter(|join| !is_broadcast(join)) {
            let build_side = StatisticsContext::new().compute(join.left().as_ref(), &StatisticsArgs::new())?;
            if build_side.num_rows.get_value().is_some_and(|rows| *rows <= KEYED_ROWS_MAX) {
                keyed.extend(list_key_readers(join));
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(keyed)
}
