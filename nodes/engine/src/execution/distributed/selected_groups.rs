//! Gives the groups that a `HAVING` keeps a stage of their own if they are the build side of a shuffled join. They lie
//! where the join needs them already, but only a finished stage can send its keys to the sources of the probe side.
//!
//! ```text
//! HashJoinExec: mode=Partitioned          HashJoinExec: mode=Partitioned
//! ├ FilterExec: sum(quantity) > 300       ├ RepartitionExec: Hash(l_orderkey)
//! │ └ groups by l_orderkey           =>   │ └ FilterExec: sum(quantity) > 300
//! └ orders, all rows                      │   └ groups by l_orderkey
//!                                         └ orders, only with these keys
//! ```
//!
//! INVARIANT: each group stays in its partition, because it is divided by the same keys as before.

use std::sync::Arc;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, Partitioning,
        joins::{HashJoinExec, PartitionMode},
        repartition::RepartitionExec,
    },
};

use super::estimates::{filters_groups, has_set_readers};
use crate::operator::replace_inputs;

pub(super) fn shuffle_selected_groups(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let shuffle = |node: Arc<dyn ExecutionPlan>| {
        let Some(join) = node.downcast_ref::<HashJoinExec>().filter(|join| keeps_keys_back(join)) else {
            return Ok(Transformed::no(node));
        };
        let groups = RepartitionExec::try_new(Arc::clone(join.left()), join.left().output_partitioning().clone())?;
        replace_inputs(&node, vec![Arc::new(groups), Arc::clone(join.right())]).map(Transformed::yes)
    };
    plan.transform_up(shuffle).data()
}

/// Returns whether a join builds on filtered groups of its own stage, whose keys the probe side could use.
fn keeps_keys_back(join: &HashJoinExec) -> bool {
    let groups = join.left();
    let Partitioning::Hash(divided_by, _) = groups.output_partitioning() else { return false };
    let is_divided_by_keys = divided_by.iter().eq(join.on().iter().map(|(key, _)| key));
    let is_in_own_stage = join.mode == PartitionMode::Partitioned && !groups.is::<RepartitionExec>();
    is_in_own_stage && is_divided_by_keys && filters_groups(groups) && has_set_readers(join)
}
