//! For `SELECT DISTINCT x .. ORDER BY x LIMIT 3`, DataFusion keeps only the best groups, in a hash table of their own. That
//! table never finds a NaN again, and so returns it twice or panics.

use std::sync::Arc;

use datafusion::{
    common::{Result, tree_node::TreeNode},
    physical_plan::{ExecutionPlan, aggregates::AggregateExec},
};

/// Name of the affected rule.
pub(super) const RULE: &str = "LimitAggregation";

/// Whether the only key of some groups is a floating-point number. The rule does not apply to several keys.
pub(super) fn groups_by_float(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    plan.exists(|node| {
        let has_one_key =
            node.downcast_ref().is_some_and(|groups: &AggregateExec| groups.group_expr().expr().len() == 1);
        Ok(has_one_key && node.schema().field(0).data_type().is_floating())
    })
}
