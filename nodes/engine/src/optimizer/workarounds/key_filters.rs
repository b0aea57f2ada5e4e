//! A join that passes its keys to a scan waits until all of its partitions have been polled. But a partitioned join
//! above it never polls a partition for which it has no rows itself, and the other partitions then wait forever.
//! DataFusion allows for that only if the lower join is partitioned too. Any other passes no keys in such a place.
//!
//! A join by floating-point numbers passes no keys anywhere, because its list of keys tells -0.0 from 0.0.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        joins::{HashJoinExec, PartitionMode},
        repartition::RepartitionExec,
    },
};

use crate::floats::has_floats;

/// Removes the dynamic filters of the joins that could wait forever or lose rows. Their scans then return all rows.
pub(crate) fn remove_harmful_filters(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let plan = plan.transform_up(remove_float_filter)?.data;
    plan.transform_up(|node| {
        let Some(join) = find_join(&node, PartitionMode::Partitioned) else { return Ok(Transformed::no(node)) };
        let probe_side = Arc::clone(join.right()).transform_down(remove_filter)?;
        if !probe_side.transformed {
            return Ok(Transformed::no(node));
        }
        let inputs = vec![Arc::clone(join.left()), probe_side.data];
        join.builder().with_new_children(inputs)?.build_exec().map(Transformed::yes)
    })
    .data()
}

fn remove_float_filter(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some(join) = node.downcast_ref::<HashJoinExec>() else { return Ok(Transformed::no(node)) };
    let schema = join.right().schema();
    match join.on().iter().any(|(_, key)| key.data_type(&schema).is_ok_and(|found| has_floats(&found))) {
        true => join.builder().reset_state().build_exec().map(Transformed::yes),
        false => Ok(Transformed::no(node)),
    }
}

fn remove_filter(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let polls_all_or_none = node.is::<RepartitionExec>() || node.output_partitioning().partition_count() == 1;
    if polls_all_or_none {
        return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
    }
    match find_join(&node, PartitionMode::CollectLeft) {
        Some(join) => join.builder().reset_state().build_exec().map(Transformed::yes),
        None => Ok(Transformed::no(node)),
    }
}

fn find_join(node: &Arc<dyn ExecutionPlan>, mode: PartitionMode) -> Option<&HashJoinExec> {
    node.downcast_ref::<HashJoinExec>().filter(|join| *join.partition_mode() == mode)
}
