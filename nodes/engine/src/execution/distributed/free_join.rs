//! Finds the stages whose tasks may divide the probe side of their join in any way: see [`FreeJoin`].
//!
//! `SELECT c.region, sum(o.price) FROM orders o JOIN customers c USING (customer) GROUP BY 1` has such a stage: it joins,
//! and its partial sums are shuffled again. With `GROUP BY customer` the stage finishes the groups itself, and so needs all
//! orders of a customer in one task.

use std::sync::Arc;

use datafusion::{
    common::{JoinType, Result},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        aggregates::{AggregateExec, AggregateMode},
        joins::{HashJoinExec, PartitionMode},
    },
};
use datafusion_distributed::{NetworkBoundaryExt, NetworkShuffleExec};
use greylag_ports::worker::FreeJoin;

use super::{ISOLATING, repeatable::is_repeatable};
use crate::{analyzer::governed::GuardExec, execution::operators::list_operators};

/// These operators do not care which task has a row.
const ROW_BY_ROW: [&str; 9] = [
    "CooperativeExec",
    "FilterExec",
    "ForgetPropertiesExec",
    "LocalLimitExec",
    "ProjectionExec",
    "RepartitionExec",
    "SortExec",
    "SortExec(TopK)",
    "UnnestExec",
];

/// `task` has the operators of one task, without the stages below.
pub(super) fn find_free_join(task: &Arc<dyn ExecutionPlan>) -> Result<Option<FreeJoin>> {
    let mut builds = Vec::new();
    let mut node = task;
    while !node.is::<NetworkShuffleExec>() {
        node = match (node.downcast_ref::<HashJoinExec>(), &node.children()[..]) {
            (Some(join), _) => {
                let Some(shuffles) = list_build_shuffles(join)? else { return Ok(None) };
                builds.extend(shuffles);
                join.right()
            }
            (None, [input]) if is_row_by_row(node) => *input,
            (None, _) => return Ok(None),
        };
    }
    let partitions = node.output_partitioning().partition_count();
    if builds.is_empty() || builds.iter().any(|build| build.output_partitioning().partition_count() != partitions) {
        return Ok(None);
    }
    let number = |shuffle: &Arc<dyn ExecutionPlan>| Some(shuffle.as_network_boundary()?.input_stage().num() as u32);
    let Some(probe) = number(node) else { return Ok(None) };
    let mut found = FreeJoin::default();
    found.probe = probe;
    found.builds = builds.into_iter().filter_map(number).collect();
    found.partitions = partitions as u32;
    Ok(Some(found))
}

fn is_row_by_row(node: &Arc<dyn ExecutionPlan>) -> bool {
    let is_partial =
        node.downcast_ref::<AggregateExec>().is_some_and(|groups| *groups.mode() == AggregateMode::Partial);
    is_partial || node.is::<GuardExec>() || ROW_BY_ROW.contains(&node.name())
}

/// Lists the shuffles that a join's build side is computed from. Returns `None` if several tasks may not have the same
/// rows of that side: because the join returns some of them once, or because two tasks might compute different ones.
fn list_build_shuffles(join: &HashJoinExec) -> Result<Option<Vec<&Arc<dyn ExecutionPlan>>>> {
    use JoinType::{Inner, Right, RightAnti, RightMark, RightSemi};
    if join.null_aware || !matches!(join.join_type(), Inner | Right | RightSemi | RightAnti | RightMark) {
        return Ok(None);
    }
    let side = join.left();
    let shuffles: Vec<_> = list_operators(side).filter(|node| node.is::<NetworkShuffleExec>()).collect();
    // Each of these gives a task rows that depend on its number.
    let depends_on_task = |node: &Arc<dyn ExecutionPlan>| {
        node.name() == ISOLATING || (node.children().is_empty() && !node.is_network_boundary())
    };
    let is_partitioned = join.mode == PartitionMode::Partitioned;
    let is_shared = is_partitioned != shuffles.is_empty() && !list_operators(side).any(depends_on_task);
    Ok((is_shared && is_repeatable(side)?).then_some(shuffles))
}
