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

/// Marks the named rows of a sub-query before they are copied. Returns `None` if the copies would not stay equal, or if
/// `comparison` itself may differ each time.
pub(crate) fn share_rows(rows: &LogicalPlan, comparison: &Expr) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::SubqueryAlias(named) = rows else { return Ok(None) };
    // Decorrelation gives the columns of each copy other names.
    let is_rewritten = |node: &LogicalPlan| {
        let is_nested = matches!(node, LogicalPlan::Subquery(_) | LogicalPlan::RecursiveQuery(_));
        Ok(is_nested || node.contains_outer_reference() || node_has_subquery(node)?)
    };
    // Two lists with the same text would get the same random values.
    if rows.exists(is_rewritten)? || is_volatile(rows)? || has_subquery(comparison) || comparison.is_volatile() {
        return Ok(None);
    }
    let mark = lit(true).alias(format!("__{SHARED_VALUES}"));
    let columns = named.input.schema().columns().into_iter().map(Expr::Column).chain([mark]);
    let marked = LogicalPlanBuilder::new_from_arc(Arc::clone(&named.input)).project(columns)?;
    marked.alias(named.alias.clone())?.build().map(Some)
}
