//! Finds the columns of an outer query that a sub-query uses, and how.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::FieldRef;
use datafusion::{
    common::{
        Column, DFSchema, JoinType, Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    error::DataFusionError,
    logical_expr::{
        BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, Subquery,
        expr::{Exists, InSubquery, SetComparison},
        utils::{merge_schema, split_conjunction},
    },
};

use crate::trees::rewriter;

/// An outer column with its type.
pub(super) type Reference = (FieldRef, Column);

pub(crate) fn has_subquery(expr: &Expr) -> bool {
    subplans(expr, &mut |_| ())
}

/// The sub-query of an expression that is one, or that compares a value with one.
pub(crate) fn find_subquery(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(within) => Some(&within.subquery),
        Expr::SetComparison(compared) => Some(&compared.subquery),
        Expr::ScalarSubquery(subquery) => Some(subquery),
        _ => None,
    }
}

/// Calls `each` with the plan of each sub-query in an expression. Returns whether there are any.
pub(super) fn subplans(expr: &Expr, each: &mut dyn FnMut(&LogicalPlan)) -> bool {
    let mut found = false;
    let walked = expr.apply(|expr| {
        if let Some(subquery) = find_subquery(expr) {
            found = true;
            each(&subquery.subquery);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    found && walked.is_ok()
}

/// Changes the plan of an expression that is a sub-query; others stay as they are.
pub(super) fn with_subplan(
    expr: Expr,
    change: &mut dyn FnMut(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<Transformed<Expr>> {
    let mut changed = |subquery: Subquery| {
        let plan = change(LogicalPlan::clone(&subquery.subquery))?;
        Ok::<_, DataFusionError>(Subquery {
            outer_ref_columns: plan.all_out_ref_exprs(),
            subquery: Arc::new(plan),
            spans: subquery.spans,
        })
    };
    Ok(Transformed::yes(match expr {
        Expr::Exists(Exists { subquery, negated }) => Expr::Exists(Exists { subquery: changed(subquery)?, negated }),
        Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
            Expr::InSubquery(InSubquery { expr, subquery: changed(subquery)?, negated })
        }
        Expr::SetComparison(SetComparison { expr, subquery, op, quantifier }) => {
            Expr::SetComparison(SetComparison { expr, subquery: changed(subquery)?, op, quantifier })
        }
        Expr::ScalarSubquery(subquery) => Expr::ScalarSubquery(changed(subquery)?),
        expr => return Ok(Transformed::no(expr)),
    }))
}

/// The columns of `outer` that a plan uses, without duplicates.
pub(crate) fn references(plan: &LogicalPlan, outer: &DFSchema) -> Result<Vec<Reference>> {
    let mut found = Vec::new();
    free(plan, &mut found)?;
    found.retain(|(_, column)| outer.has_column(column));
    let mut each: Vec<Reference> = Vec::new();
    for reference in found {
        if !each.iter().any(|(_, column)| *column == reference.1) {
            each.push(reference);
        }
    }
    Ok(each)
}

pub(crate) fn depends_on(plan: &LogicalPlan, outer: &DFSchema) -> Result<bool> {
    Ok(!references(plan, outer)?.is_empty())
}

/// References that the plan itself does not resolve: a nested sub-query first looks for a column in the plan around it.
fn free(plan: &LogicalPlan, found: &mut Vec<Reference>) -> Result<()> {
    plan.apply(|node| {
        let mut inner = Vec::new();
        node.apply_expressions(|expr| {
            found.extend(outer_columns(expr));
            subplans(expr, &mut |plan| drop(free(plan, &mut inner)));
            Ok(TreeNodeRecursion::Continue)
        })?;
        if !inner.is_empty() {
            let own = merge_schema(&node.inputs());
            found.extend(inner.into_iter().filter(|(_, column)| !own.has_column(column)));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// References in one expression, not counting those in its sub-queries.
pub(super) fn outer_columns(expr: &Expr) -> Vec<Reference> {
    let mut found = Vec::new();
    let walked = expr.apply(|expr| {
        if let Expr::OuterReferenceColumn(field, column) = expr {
            found.push((field.clone(), column.clone()));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    debug_assert!(walked.is_ok());
    found
}

/// Rewrites an expression for the query that has the columns `outer`. References to queries further out remain.
pub(super) fn read_outer_columns(expr: Expr, outer: &DFSchema) -> Result<Expr> {
    let read = expr.transform_up(rewriter(&mut |expr| match expr {
        Expr::OuterReferenceColumn(_, column) if outer.has_column(&column) => Ok(Transformed::yes(column.into())),
        expr => Ok(Transformed::no(expr)),
    }))?;
    Ok(read.data)
}

fn is_outer(expr: &Expr, outer: &DFSchema) -> bool {
    outer_columns(expr).iter().any(|(_, column)| outer.has_column(column))
}

/// Whether an expression uses outer columns, also in its sub-queries, where `own` has columns too.
pub(super) fn uses_outer(expr: &Expr, own: &DFSchema, outer: &DFSchema) -> bool {
    let mut inner = Vec::new();
    subplans(expr, &mut |plan| drop(free(plan, &mut inner)));
    is_outer(expr, outer) || inner.iter().any(|(_, column)| !own.has_column(column) && outer.has_column(column))
}

/// Whether the columns that a sub-query returns, and those that it compares with outer ones, have different names.
/// DataFusion joins a sub-query by these names alone, and would take `a.id` for `b.id`.
pub(super) fn has_distinct_names(plan: &LogicalPlan) -> Result<bool> {
    let mut columns: BTreeSet<Column> = plan.schema().columns().into_iter().collect();
    plan.apply(|node| {
        if let LogicalPlan::Filter(filter) = node {
            let correlated = split_conjunction(&filter.predicate).into_iter().filter(|part| part.contains_outer());
            columns.extend(correlated.flat_map(Expr::column_refs).cloned());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let names: BTreeSet<&str> = columns.iter().map(Column::name).collect();
    Ok(names.len() == columns.len())
}

/// Whether outer columns are used only in the topmost filters.
pub(super) fn is_simple(plan: &LogicalPlan, outer: &DFSchema) -> Result<bool> {
    Ok(match plan {
        LogicalPlan::Projection(projection) => {
            !projection.expr.iter().any(|expr| is_outer(expr, outer) || has_subquery(expr))
                && is_simple(&projection.input, outer)?
        }
        LogicalPlan::Filter(filter) => {
            let mut inner = Vec::new();
            subplans(&filter.predicate, &mut |plan| drop(free(plan, &mut inner)));
            let own = filter.input.schema();
            let beyond = inner.iter().any(|(_, column)| !own.has_column(column));
            // A condition with outer columns becomes that of a join, which cannot have a correlated sub-query.
            let moves_subquery = |part: &Expr| has_subquery(part) && is_outer(part, outer);
            let is_stuck = !inner.is_empty() && split_conjunction(&filter.predicate).into_iter().any(moves_subquery);
            !beyond && !is_stuck && is_simple(&filter.input, outer)?
        }
        other => !depends_on(other, outer)?,
    })
}

/// Whether a sub-query is a single aggregate over rows selected by equality with outer columns.
pub(super) fn is_total_by_key(plan: &LogicalPlan, outer: &DFSchema) -> Result<bool> {
    Ok(match plan {
        LogicalPlan::Projection(projection) => {
            !projection.expr.iter().any(|expr| is_outer(expr, outer) || has_subquery(expr))
                && projection.expr.iter().all(|expr| keeps_aggregate(expr, projection.input.schema()))
                && is_total_by_key(&projection.input, outer)?
        }
        LogicalPlan::Aggregate(aggregate) => {
            aggregate.group_expr.is_empty()
                && !aggregate.aggr_expr.iter().any(|expr| is_outer(expr, outer) || has_subquery(expr))
                && is_equal_by_key(&aggregate.input, outer)?
        }
        _ => false,
    })
}

/// Whether a value still reads an aggregate once it is simplified. `count(*) * 0` becomes a constant, which DataFusion's
/// join would not give to the outer rows without a match.
fn keeps_aggregate(value: &Expr, input: &DFSchema) -> bool {
    match value {
        Expr::Alias(alias) => keeps_aggregate(&alias.expr, input),
        Expr::Cast(cast) => keeps_aggregate(&cast.expr, input),
        Expr::Column(_) => true,
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.is_numerical_operators() => {
            [left, right].into_iter().any(|side| keeps_aggregate(side, input) && side.nullable(input).unwrap_or(false))
        }
        Expr::ScalarFunction(call) => call.args.first().is_some_and(|first| keeps_aggregate(first, input)),
        _ => false,
    }
}

fn is_equal_by_key(plan: &LogicalPlan, outer: &DFSchema) -> Result<bool> {
    Ok(match plan {
        LogicalPlan::Filter(filter) => {
            let conditions = split_conjunction(&filter.predicate);
            let plain = conditions.into_iter().all(|condition| {
                (!is_outer(condition, outer) || equation(condition).is_some_and(|(_, inner)| is_column(inner)))
                    && !has_subquery(condition)
            });
            plain && is_equal_by_key(&filter.input, outer)?
        }
        other => !depends_on(other, outer)?,
    })
}

/// DataFusion groups an aggregate only by such a key, and not by a computed one.
fn is_column(key: &Expr) -> bool {
    matches!(if let Expr::Cast(cast) = key { &cast.expr } else { key }, Expr::Column(_))
}

/// Matches `outer = inner`; returns the side with outer columns first, then the one with the sub-query's own.
pub(super) fn equation(condition: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return None };
    let is_outer = |expr: &Expr| !outer_columns(expr).is_empty() && !expr.any_column_refs() && !has_subquery(expr);
    let is_inner = |expr: &Expr| outer_columns(expr).is_empty() && expr.any_column_refs() && !has_subquery(expr);
    if is_outer(left) && is_inner(right) {
        Some((left, right))
    } else if is_outer(right) && is_inner(left) {
        Some((right, left))
    } else {
        None
    }
}

/// Whether every row of a join's result contains a row of its left input.
pub(super) fn keeps_left(join_type: JoinType) -> bool {
    matches!(join_type, JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti)
}
