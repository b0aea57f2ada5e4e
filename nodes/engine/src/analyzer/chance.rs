//! Finds out whether chance decides which rows a bound plan returns.

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    logical_expr::{Expr, LogicalPlan},
};

/// A volatile function that only computes a column of the result does not count.
pub(super) fn selects_by_chance(plan: &LogicalPlan) -> Result<bool> {
    if !matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::Union(_)) {
        return is_volatile(plan);
    }
    plan.inputs().into_iter().try_fold(false, |found, input| Ok(found || selects_by_chance(input)?))
}

fn is_volatile(plan: &LogicalPlan) -> Result<bool> {
    let ending = plan.apply_with_subqueries(|node| {
        let governed = if let LogicalPlan::TableScan(scan) = node { scan.source.get_logical_plan() } else { None };
        let is_found = node.expressions().iter().any(Expr::is_volatile)
            || governed.map_or(Ok(false), |governed| is_volatile(&governed))?;
        Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(ending == TreeNodeRecursion::Stop)
}
