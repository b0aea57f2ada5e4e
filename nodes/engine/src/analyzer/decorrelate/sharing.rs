//! Marks a list that is read twice, for its matches and for its NULLs, so that the optimiser makes it a common table.

use std::sync::Arc;

use datafusion::{
    common::{Result, tree_node::TreeNode},
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit},
};

use super::{checks::is_volatile, has_subquery, node_has_subquery};

/// The last column of such a list has this word in its name.
pub(super) const SHARED_VALUES: &str = "shared_values";

/// Returns whether a plan has values of a sub-query that would differ between two copies of it.
pub(crate) fn must_be_shared(plan: &LogicalPlan) -> bool {
    let word = plan.schema().fields().last().and_then(|field| field.name().strip_prefix("__"));
    word.is_some_and(|word| word.starts_with(SHARED_VALUES))
}

/// Returns whether a comparison with these rows may be made several times. A sub-query in either would be copied once
/// more at each level, and a random value in the comparison would differ.
pub(crate) fn can_repeat_comparison(rows: &LogicalPlan, comparison: &Expr) -> Result<bool> {
    let is_nested = rows.exists(node_has_subquery)? || has_subquery(comparison);
    Ok(!is_nested && !comparison.is_volatile())
}

/// Marks the named rows of a sub-query before they are copied. Returns `None` if the copies would not stay equal, or if
/// `comparison` itself may differ each time.
pub(crate) fn share_rows(rows: &LogicalPlan, comparison: &Expr) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::SubqueryAlias(named) = rows else { return Ok(None) };
    // Decorrelation gives the columns of each copy other names.
    let is_rewritten = |node: &LogicalPlan| {
        let is_nested = matches!(node, LogicalPlan::Subquery(_) | LogicalPlan::RecursiveQuery(_));
        Ok(is_nested || node.contains_outer_reference())
    };
    // Two lists with the same text would get the same random values.
    if rows.exists(is_rewritten)? || is_volatile(rows)? || !can_repeat_comparison(rows, comparison)? {
        return Ok(None);
    }
    let mark = lit(true).alias(format!("__{SHARED_VALUES}"));
    let columns = named.input.schema().columns().into_iter().map(Expr::Column).chain([mark]);
    let marked = LogicalPlanBuilder::new_from_arc(Arc::clone(&named.input)).project(columns)?;
    marked.alias(named.alias.clone())?.build().map(Some)
}
