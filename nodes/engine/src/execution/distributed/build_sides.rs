//! Turns a shuffled join round if its probe side has fewer rows, and keys that leave rows of the other side at their
//! source. DataFusion builds on the side with fewer bytes, and so would shuffle and hash a whole table of narrow rows.
//!
//! ```text
//! HashJoinExec: mode=Partitioned          HashJoinExec: mode=Partitioned
//! ├ partsupp, all rows               =>   ├ lineitem of some parts
//! └ lineitem of some parts                └ partsupp, only with these keys
//! ```
//!
//! INVARIANT: each row of the result stays in its partition, because both sides are divided by equal keys.

use std::sync::Arc;

use datafusion::{
    common::{
        JoinType, Result,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        joins::{HashJoinExec, PartitionMode},
        union::InterleaveExec,
    },
};

use super::estimates::{estimate_rows, narrows_probe_side};
use crate::execution::{dynamic_filter::selects, operators::list_operators};

pub(super) fn build_on_selected_sides(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    // This operator needs inputs that name the same columns as their keys.
    if list_operators(&plan).any(|node| node.is::<InterleaveExec>()) {
        return Ok(plan);
    }
    plan.transform_up(|node| Ok(swap_sides(&node)?.map_or(Transformed::no(node), Transformed::yes))).data()
}

/// Returns `None` if the operator is better left as it is.
fn swap_sides(node: &Arc<dyn ExecutionPlan>) -> Result<Option<Arc<dyn ExecutionPlan>>> {
    let Some(join) = node.downcast_ref::<HashJoinExec>() else { return Ok(None) };
    let may_swap = join.mode == PartitionMode::Partitioned
        && *join.join_type() == JoinType::Inner
        && node.output_ordering().is_none()
        && node.dynamic_expressions_produced().is_empty();
    if !may_swap || selects(join.left()) {
        return Ok(None);
    }
    let rows = estimate_rows(join.left())?.zip(estimate_rows(join.right())?);
    if rows.is_none_or(|(build_rows, probe_rows)| build_rows <= probe_rows) {
        return Ok(None);
    }
    let swapped = join.swap_inputs(PartitionMode::Partitioned)?;
    // A projection above the new join may restore the order of the columns.
    let turned = list_operators(&swapped).find_map(|node| node.downcast_ref::<HashJoinExec>());
    let sends_keys = turned.map_or(Ok(false), narrows_probe_side)?;
    Ok(sends_keys.then_some(swapped))
}
