//! Checks that decide how a correlated sub-query can be rewritten.

use datafusion::{
    common::{
        DFSchema, Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Distinct, Expr, JoinType, LogicalPlan,
        utils::{merge_schema, split_conjunction_owned},
    },
};

use super::{
    is_ours,
    references::{depends_on, equation, uses_outer},
};
use crate::{catalog::SourceTable, functions::identity::is_identity};

/// Whether an outer query returns the same rows when it is read again.
pub(super) fn reads_alike_twice(input: &LogicalPlan) -> Result<bool> {
    let mut picks_any_rows = false;
    input.apply_with_subqueries(|node| {
        picks_any_rows |= matches!(node, LogicalPlan::Limit(limit) if !orders_all(&limit.input));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(!picks_any_rows && !is_volatile(input)?)
}

/// Whether a plan calls `random()` or another function that returns a new value each time.
pub(super) fn is_volatile(plan: &LogicalPlan) -> Result<bool> {
    // Our own functions are only declared as volatile: they return the same value again.
    let differs = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) if is_ours(&call.func) || is_identity(&call.func) => false,
        expr => expr.is_volatile_node(),
    };
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            found |= expr.exists(|expr| Ok(differs(expr)))?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(found)
}

/// Returns whether two copies of a plan may return different rows, even within one snapshot.
pub(crate) fn may_differ_between_reads(plan: &LogicalPlan) -> Result<bool> {
    let mut has_volatile_table = false;
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(table) = SourceTable::of(scan.source.as_ref())
        {
            has_volatile_table |= table.table().columns.is_volatile();
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(has_volatile_table || is_volatile(plan)?)
}

/// Whether rows are sorted by all their columns, so that a limit always selects the same ones.
fn orders_all(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Sort(sort) = plan else { return false };
    let columns = sort.input.schema().columns();
    columns.into_iter().map(Expr::Column).all(|column| sort.expr.iter().any(|key| key.expr == column))
}

/// Whether outer columns are used only in `inner = outer`, below nodes that process groups with different keys
/// separately.
pub(super) fn has_equations_only(plan: &LogicalPlan, outer: &DFSchema) -> Result<bool> {
    let around = merge_schema(&plan.inputs());
    let uses = |expr: &Expr| uses_outer(expr, &around, outer);
    let input = |input: &LogicalPlan| has_equations_only(input, outer);
    if !depends_on(plan, outer)? {
        return Ok(true);
    }
    let mut own = false;
    plan.apply_expressions(|expr| {
        own |= uses(expr);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(match plan {
        LogicalPlan::Filter(filter) => {
            let conditions = split_conjunction_owned(filter.predicate.clone());
            conditions.iter().all(|condition| !uses(condition) || equation(condition).is_some())
                && input(&filter.input)?
        }
        _ if own => false,
        LogicalPlan::Projection(projection) => input(&projection.input)?,
        LogicalPlan::SubqueryAlias(alias) => input(&alias.input)?,
        LogicalPlan::Sort(sort) => input(&sort.input)?,
        LogicalPlan::Limit(limit) => input(&limit.input)?,
        LogicalPlan::Window(window) => input(&window.input)?,
        LogicalPlan::Distinct(Distinct::All(below)) => input(below)?,
        LogicalPlan::Aggregate(aggregate) => !aggregate.group_expr.is_empty() && input(&aggregate.input)?,
        LogicalPlan::Join(join) => {
            let right = depends_on(&join.right, outer)?;
            match join.join_type {
                JoinType::Inner => input(&join.left)? && input(&join.right)?,
                JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti => !right && input(&join.left)?,
                _ => false,
            }
        }
        _ => false,
    })
}
