//! Shuffles both sides of a join if that costs less than broadcasting its smaller side. DataFusion decides by the size of
//! that side alone, but each task of the other side receives a copy of it, and builds a hash table of its own.
//!
//! ```text
//! HashJoinExec: mode=CollectLeft          HashJoinExec: mode=Partitioned
//! ├ CoalescePartitionsExec                ├ RepartitionExec: Hash(o_orderkey)
//! │ └ orders of one segment          =>   │ └ orders of one segment
//! └ lineitem, in 8 tasks                  └ RepartitionExec: Hash(l_orderkey)
//!                                           └ lineitem, only with these keys
//! ```
//!
//! INVARIANT: a join is changed only if no operator above can rely on how its rows are divided or ordered.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, Partitioning,
        coalesce_partitions::CoalescePartitionsExec,
        joins::{HashJoinExec, PartitionMode},
        repartition::RepartitionExec,
    },
};

use super::{
    estimates::{estimate_bytes, estimate_probe_rows, estimate_rows, narrows_probe_side},
    placement::Placement,
};
use crate::thresholds::SHUFFLE_SAVING_BYTES_MIN;

/// Putting a row into a hash table costs as much as sending so many bytes.
const HASHED_ROW_BYTES: usize = 32;

/// Replaces the broadcasts that cost too much. A shuffle gives each task so many `partitions`.
pub(super) fn replace_costly_broadcasts(
    plan: &Arc<dyn ExecutionPlan>,
    placement: &Placement,
    partitions: usize,
) -> Result<Arc<dyn ExecutionPlan>> {
    let replace = |node: Arc<dyn ExecutionPlan>| {
        let Some(join) = node.downcast_ref::<HashJoinExec>() else { return Ok(Transformed::no(node)) };
        if !may_shuffle(&node, join) || !saves_by_shuffling(&node, join, placement)? {
            return Ok(Transformed::no(node));
        }
        shuffle_inputs(join, partitions).map(Transformed::yes)
    };
    Arc::clone(plan).transform_up(replace).data()
}

fn may_shuffle(node: &Arc<dyn ExecutionPlan>, join: &HashJoinExec) -> bool {
    let partitioning = node.output_partitioning();
    let is_unordered = node.output_ordering().is_none();
    let is_divided_freely =
        matches!(partitioning, Partitioning::UnknownPartitioning(_) | Partitioning::RoundRobinBatch(_));
    join.mode == PartitionMode::CollectLeft
        && !join.null_aware
        && partitioning.partition_count() > 1
        && is_divided_freely
        && is_unordered
}

fn saves_by_shuffling(node: &Arc<dyn ExecutionPlan>, join: &HashJoinExec, placement: &Placement) -> Result<bool> {
    if placement.is_forced() {
        // Forced distribution is for tests, whose small joins have to take both ways.
        return Ok(node.schema().fields().len() % 2 == 1);
    }
    let Some(build_rows) = estimate_rows(join.left())? else { return Ok(false) };
    let sends_keys = narrows_probe_side(join)?;
    let Some(probe_rows) = estimate_probe_rows(node, join, sends_keys)? else { return Ok(false) };
    let sizes = JoinSizes {
        build_rows,
        build_bytes: estimate_bytes(join.left(), build_rows),
        probe_bytes: estimate_bytes(join.right(), probe_rows),
        sends_keys,
        tasks: placement.count_reading_tasks(join.right()),
    };
    Ok(sizes.is_shuffle_cheaper())
}

/// The estimates by which a join is broadcast or shuffled.
struct JoinSizes {
    build_rows: usize,
    build_bytes: usize,
    /// The bytes of the probe side that would be shuffled.
    probe_bytes: usize,
    /// Whether a shuffle would send the keys of the build side to each task of the probe side.
    sends_keys: bool,
    /// The number of tasks that read the probe side.
    tasks: usize,
}

impl JoinSizes {
    fn is_shuffle_cheaper(&self) -> bool {
        let table = self.build_bytes.saturating_add(self.build_rows.saturating_mul(HASHED_ROW_BYTES));
        let broadcast = table.saturating_mul(self.tasks);
        let key_bytes = if self.sends_keys { size_of::<i64>() } else { 0 };
        let keys = self.build_rows.saturating_mul(key_bytes * self.tasks);
        // A shuffle copies each row once to divide it, and once to send it.
        let shuffle = table.saturating_add(keys).saturating_add(self.probe_bytes.saturating_mul(2));
        broadcast.saturating_sub(shuffle) >= SHUFFLE_SAVING_BYTES_MIN
    }
}

fn shuffle_inputs(join: &HashJoinExec, partitions: usize) -> Result<Arc<dyn ExecutionPlan>> {
    let build = match join.left().downcast_ref::<CoalescePartitionsExec>() {
        Some(merge) if merge.fetch().is_none() => merge.input(),
        _ => join.left(),
    };
    let (build_keys, probe_keys) = join.on().iter().cloned().unzip();
    let build = RepartitionExec::try_new(Arc::clone(build), Partitioning::Hash(build_keys, partitions))?;
    let probe = RepartitionExec::try_new(Arc::clone(join.right()), Partitioning::Hash(probe_keys, partitions))?;
    let builder = join.builder().with_partition_mode(PartitionMode::Partitioned);
    Ok(Arc::new(builder.with_new_children(vec![Arc::new(build), Arc::new(probe)])?.build()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shuffle_pays_for_many_copies_of_a_side_that_leaves_few_rows_of_the_other() {
        for (build_rows, probe_rows, tasks, expected) in [
            (150_000, 150_000, 8, true),
            (150_000, 150_000, 2, false),
            (150_000, 6_000_000, 8, false),
            (150_000, 6_000_000, 100, true),
            (1_000, 1_000, 8, false),
            (usize::MAX, usize::MAX, 8, false),
        ] {
            let build_bytes = usize::saturating_mul(build_rows, 16);
            let probe_bytes = usize::saturating_mul(probe_rows, 40);
            let sizes = JoinSizes { build_rows, build_bytes, probe_bytes, sends_keys: true, tasks };
            assert_eq!(sizes.is_shuffle_cheaper(), expected, "{build_rows} and {probe_rows} rows in {tasks} tasks");
        }
    }
}
