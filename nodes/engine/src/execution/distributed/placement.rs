//! How many tasks a stage has, and which worker gets each. A stage that reads a table in parts runs where the table's
//! edges are, so that only what it leaves crosses the network. Each stage runs on as many workers as its estimated input
//! repays.
//!
//! A stage that keeps its output has several tasks for each worker, so that the others can share those of a lost one.
//!
//! INVARIANT: a restricted worker gets no stage that reads a source or applies a mask.

use std::{collections::BTreeMap, sync::Arc};

use datafusion::{
    common::Result,
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode},
        joins::{HashJoinExec, PartitionMode, SortMergeJoinExec},
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};
use datafusion_distributed::{DesiredTaskCountEventResponse as TaskCount, NetworkBoundaryExt};
use greylag_ports::planner::EdgeDirectory;
use greylag_protocol::{NodeId, SourceName};
use parking_lot::Mutex;

use super::{
    ISOLATING, Staging,
    choice::has_enough_workers,
    codec::applies_mask,
    estimates::{estimate_bytes, estimate_input_bytes, estimate_rows},
    turns::Turns,
};
use crate::{
    execution::{
        common_tables::CommonScanExec,
        edge_scan::EdgeScanExec,
        operators::{find_only_scan, list_scans},
    },
    limits::with_room,
    pushdown::scan::EdgeScan,
    thresholds::{TASK_BYTES_MIN, count_kept_tasks},
};

pub(super) struct Placement {
    /// At least one.
    workers: Vec<NodeId>,
    /// The workers that are not restricted. There is at least one.
    trusted: Vec<NodeId>,
    edges: Arc<dyn EdgeDirectory>,
    staging: Staging,
    turns: Turns,
    /// The workers of each stage that has been placed. Edges may move, but all who ask have to get the same answer.
    placed: Mutex<BTreeMap<usize, Vec<NodeId>>>,
}

impl Placement {
    /// `None` if there are too few workers, or if none of them may read sources.
    pub(super) fn new(edges: Arc<dyn EdgeDirectory>, staging: Staging, turns: Turns) -> Option<Self> {
        let workers = edges.list_workers();
        let trusted: Vec<NodeId> = workers.iter().copied().filter(|worker| !edges.is_restricted(*worker)).collect();
        if trusted.is_empty() || !has_enough_workers(workers.len(), staging.is_forced) {
            return None;
        }
        Some(Self { workers, trusted, edges, staging, turns, placed: Mutex::default() })
    }

    pub(super) fn list_workers(&self) -> &[NodeId] {
        &self.workers
    }

    pub(super) fn keeps_output(&self) -> bool {
        self.staging.keeps_output
    }

    pub(super) fn is_forced(&self) -> bool {
        self.staging.is_forced
    }

    pub(super) fn count_tasks_max(&self) -> usize {
        self.count_tasks_of(self.workers.len()).max(2)
    }

    /// Returns how many tasks so many workers get of one stage.
    fn count_tasks_of(&self, workers: usize) -> usize {
        if self.keeps_output() { count_kept_tasks(workers, self.staging.is_forced) } else { workers }
    }

    /// Returns whether stages get as many tasks as their estimated input repays. A statement that keeps its output is long,
    /// and an estimate that is too low would cost it much.
    fn is_sized(&self) -> bool {
        !self.staging.is_forced && !self.keeps_output()
    }

    /// Returns the library's divisor for the tasks after a stage that filters or groups. Without one, a stage has at
    /// least as many tasks as the one before it.
    pub(super) fn choose_shrinking(&self) -> f64 {
        if self.is_sized() { self.count_tasks_max() as f64 } else { 1.0 }
    }

    /// What this operator asks of its stage, if anything.
    pub(super) fn count_tasks(&self, node: &Arc<dyn ExecutionPlan>) -> Result<Option<TaskCount>> {
        if let Some(scan) = node.children().into_iter().find_map(find_first_part) {
            return Ok(self.count_tasks_of_table(scan).map(TaskCount::maximum));
        }
        let bytes = match node.is::<CommonScanExec>() {
            true if node.properties().partitioning.partition_count() > 1 => {
                estimate_rows(node)?.map(|rows| estimate_bytes(node, rows))
            }
            false if follows_shuffle(node) => estimate_input_bytes(node)?,
            _ => return Ok(None),
        };
        Ok(Some(TaskCount::desired(self.count_paying_tasks(bytes))))
    }

    /// Returns how many tasks read the table of which a sub-query reads a part. `None` leaves that to the library, if any
    /// worker is as far from the source as any other.
    fn count_tasks_of_table(&self, scan: &EdgeScan) -> Option<usize> {
        let readers = match self.list_near(&scan.source).len() {
            0 if self.has_restricted_workers() => self.trusted.len(),
            0 => return None,
            near => near,
        };
        let parts = scan.part.map_or(1, |part| part.count as usize);
        // Each task gets a part for each of its cores, unless one task would then have all.
        let paying = if self.is_sized() { parts.div_ceil(self.staging.cores).max(2) } else { parts };
        Some(self.count_tasks_of(readers).min(paying).min(parts))
    }

    /// Returns the most tasks that read one table of a plan.
    pub(super) fn count_reading_tasks(&self, plan: &Arc<dyn ExecutionPlan>) -> usize {
        let count = |scan: &Arc<EdgeScan>| {
            let parts = scan.part.filter(|part| part.index == 0)?.count as usize;
            Some(self.count_tasks_of_table(scan).unwrap_or(parts.min(self.count_tasks_max())))
        };
        list_scans(plan).filter_map(count).max().unwrap_or(1)
    }

    /// Returns how many tasks an input of so many bytes repays. One of an unknown size gets all.
    fn count_paying_tasks(&self, bytes: Option<usize>) -> usize {
        let most = self.count_tasks_max();
        match bytes {
            Some(bytes) if self.is_sized() => bytes.div_ceil(TASK_BYTES_MIN).clamp(1, most),
            _ => most,
        }
    }

    /// Returns the worker of each task of a stage. Tasks that keep their output go to whichever of these is free.
    pub(super) fn place_tasks(&self, stage: &Arc<dyn ExecutionPlan>, number: usize, tasks: usize) -> Vec<NodeId> {
        self.placed.lock().entry(number).or_insert_with(|| self.choose_workers(stage, tasks)).clone()
    }

    fn choose_workers(&self, stage: &Arc<dyn ExecutionPlan>, tasks: usize) -> Vec<NodeId> {
        let near = self.list_near_stage(stage);
        let allowed = if self.needs_trust(stage) { &self.trusted } else { &self.workers };
        self.turns.take(if near.is_empty() { allowed } else { &near }, tasks)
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
pub(super) fn list_own_operators(stage: &Arc<dyn ExecutionPlan>) -> Vec<&Arc<dyn ExecutionPlan>> {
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
