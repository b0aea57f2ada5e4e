//! Estimates what a plan reads from its tables, which may decide its pool.
//!
//! The estimates of sub-queries would not do: a source that groups a billion rows may return one.

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    logical_expr::{FetchType, LogicalPlan, SkipType},
};
use greylag_protocol::state::StatementCost;

use super::{rule::of_one_source, sub_plan::SubPlan};

/// `plan` is optimised, and not cut yet. A table of unknown size counts as nothing.
pub(crate) fn estimate_cost(plan: &LogicalPlan) -> Result<StatementCost> {
    let mut cost = StatementCost::default();
    plan.apply_with_subqueries(|node| {
        let Some(read) = estimate_table(node)? else { return Ok(TreeNodeRecursion::Continue) };
        cost.rows = cost.rows.saturating_add(read.rows);
        cost.bytes = cost.bytes.saturating_add(read.bytes);
        Ok(TreeNodeRecursion::Jump)
    })?;
    Ok(cost)
}

/// Returns what a plan reads if it only selects rows of one table: those that pass its filters and its limit.
fn estimate_table(node: &LogicalPlan) -> Result<Option<StatementCost>> {
    let mut selection = node;
    let mut rows_max = u64::MAX;
    if let LogicalPlan::Limit(limit) = node
        && let (SkipType::Literal(skip), FetchType::Literal(Some(fetch))) =
            (limit.get_skip_type()?, limit.get_fetch_type()?)
    {
        selection = &limit.input;
        rows_max = skip.saturating_add(fetch) as u64;
    }
    let is_one_table = SubPlan::of(selection).is_some_and(|found| found.joins + found.aggregates == 0);
    if !is_one_table || has_subqueries(selection)? {
        return Ok(None);
    }
    let Some(read) = of_one_source(selection)? else { return Ok(None) };
    let rows = (read.rows.unwrap_or_default() as u64).min(rows_max);
    Ok(Some(StatementCost::new(rows, rows.saturating_mul(read.row_bytes() as u64))))
}

fn has_subqueries(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        found |= matches!(node, LogicalPlan::Subquery(_));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}
