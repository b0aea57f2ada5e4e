//! About how much memory a plan takes, for those who keep plans.

use datafusion::{
    common::{
        Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Expr, LogicalPlan},
};

/// What a column, an expression or a node takes in a plan and its operators together: 2,000 computed columns, which are
/// an expression and a field each, take 2.5 MB.
const PART_BYTES: usize = 600;

/// Counts the copies of a common table, although they may share memory.
pub(crate) fn plan_bytes(plan: &LogicalPlan) -> Result<usize> {
    let mut bytes = 0;
    plan.apply_with_subqueries(|node| {
        bytes += PART_BYTES * (1 + node.schema().fields().len());
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                bytes += PART_BYTES;
                if let Expr::Literal(value, _) = expr {
                    bytes += value.size();
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(bytes)
}
