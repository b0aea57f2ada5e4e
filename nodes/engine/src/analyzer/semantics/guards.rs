//! Conditions that protect others from failing: `WHERE i <> 0 AND 10 / i > 1`, or
//! `CASE WHEN i = 0 THEN false ELSE 10 / i > 1 END`. DataFusion turns a boolean CASE into AND and OR, and evaluates
//! both sides of an AND for all rows. Here a condition that may fail is evaluated only for the rows that pass the
//! conditions before it.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema, Result,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Expr, ExprSchemable, Filter, LogicalPlan, Operator,
        expr::Case,
        lit,
        utils::{conjunction, split_binary, split_conjunction, split_conjunction_owned},
    },
};

use super::{
    implied_keys::{imply_key, list_tables},
    overflow::checked_operator,
    quotient::QUOTIENT,
    wide::is_wide_arithmetic,
};
use crate::{
    analyzer::{decorrelate::has_subquery, logical_types::may_reject_text},
    catalog::origins::is_joined_in_mesh,
    error::external,
    functions::time_casts::READ_MOMENT,
    limits::{stop::check, too_much},
    trees::rewriter,
};

/// Most nodes that are copied to protect the parts of one condition. Nested conditions would double at each level.
const COPIED_MAX: usize = 200_000;

/// Preserves each CASE whose branches are conditions that may fail, and evaluates its own conditions in order.
/// The arguments of an aggregate are evaluated only for the rows that pass its FILTER.
pub(super) fn cases(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    expr.transform_up(rewriter(&mut |expr| match expr {
        Expr::Case(mut case) if case.expr.is_none() => {
            let mut waits = false;
            for (when, _) in &mut case.when_then_expr {
                if may_fail(when, schema) {
                    **when = in_turn(std::mem::take(when.as_mut()), schema)?;
                    waits = true;
                }
            }
            let mut results = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
            let is_condition = match case.when_then_expr.first() {
                Some((_, then)) => then.get_type(schema)? == DataType::Boolean,
                None => false,
            };
            if is_condition && results.any(|result| may_fail(result, schema)) {
                return Ok(Transformed::yes(Expr::Case(kept(case.when_then_expr, case.else_expr))));
            }
            Ok(Transformed::new_transformed(Expr::Case(case), waits))
        }
        Expr::AggregateFunction(mut call) => {
            let keys = call.params.order_by.iter_mut().map(|key| &mut key.expr);
            let waits = await_filter(call.params.args.iter_mut().chain(keys), call.params.filter.as_deref(), schema);
            Ok(Transformed::new_transformed(Expr::AggregateFunction(call), waits))
        }
        Expr::WindowFunction(mut call) => {
            let waits = await_filter(call.params.args.iter_mut(), call.params.filter.as_deref(), schema);
            Ok(Transformed::new_transformed(Expr::WindowFunction(call), waits))
        }
        expr => Ok(Transformed::no(expr)),
    }))
}

/// Makes each value that may fail NULL where the filter does not hold. Returns whether there was one.
fn await_filter<'a>(values: impl Iterator<Item = &'a mut Expr>, filter: Option<&Expr>, schema: &DFSchema) -> bool {
    let Some(filter) = filter.filter(|filter| can_copy(filter)) else { return false };
    let mut waits = false;
    for value in values.filter(|value| may_fail(value, schema)) {
        let branch = (Box::new(filter.clone()), Box::new(std::mem::take(value)));
        *value = Expr::Case(kept(vec![branch], None));
        waits = true;
    }
    waits
}

fn can_copy(condition: &Expr) -> bool {
    !condition.is_volatile() && !condition.contains_outer() && !has_subquery(condition)
}

/// The optimiser is about to merge a filter with the one below it, whose conditions may protect it:
///
/// ```text
/// SELECT * FROM (SELECT x::int AS n FROM t WHERE x <> '*') s WHERE n > 0
/// SELECT x::int AS n FROM t WHERE x <> '*' AND CASE WHEN x <> '*' THEN x::int > 0 ELSE false END
/// ```
///
/// A condition waits only for those on its own table, so that it can still be pushed below a join.
pub(crate) fn keep_filter_order(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(upper) = &node else { return Ok(Transformed::no(node)) };
    let LogicalPlan::Filter(lower) = upper.input.as_ref() else { return Ok(Transformed::no(node)) };
    let schema = lower.input.schema();
    if !may_fail(&upper.predicate, schema) {
        return Ok(Transformed::no(node));
    }
    let earlier = split_conjunction(&lower.predicate);
    let guarded = split_conjunction_owned(upper.predicate.clone()).into_iter().map(|condition| {
        let tables = list_tables(&condition);
        if tables.len() != 1 || earlier.contains(&&condition) || !can_copy(&condition) || !may_fail(&condition, schema)
        {
            return condition;
        }
        let protects = |guard: &&Expr| list_tables(guard) == tables && can_copy(guard) && !may_fail(guard, schema);
        match conjunction(earlier.iter().copied().filter(protects).cloned()) {
            Some(guard) => wait_for(guard, condition),
            None => condition,
        }
    });
    let predicate = conjunction(guarded).unwrap_or_else(|| lit(true));
    Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(predicate, Arc::clone(&upper.input))?)))
}

fn wait_for(guard: Expr, condition: Expr) -> Expr {
    Expr::Case(kept(vec![(Box::new(guard), Box::new(condition))], Some(Box::new(lit(false)))))
}

/// Evaluates a condition that may fail only after those before it.
pub(super) fn conditions(node: LogicalPlan, schema: &DFSchema) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
    if !may_fail(&filter.predicate, schema) {
        return Ok(Transformed::no(node));
    }
    let mut predicate = in_turn(filter.predicate.clone(), schema)?;
    let waiting = split_conjunction(&predicate).into_iter().filter_map(find_waiting);
    // A database is asked to join only by columns.
    if let Some(keys) = conjunction(waiting.filter_map(|condition| imply_key(condition, schema)))
        && is_joined_in_mesh(&filter.input)?
    {
        predicate = predicate.and(keys);
    }
    Ok(Transformed::yes(LogicalPlan::Filter(Filter::try_new(predicate, Arc::clone(&filter.input))?)))
}

/// A condition whose parts are evaluated only where the parts before them hold. NULL counts as false there.
fn in_turn(condition: Expr, schema: &DFSchema) -> Result<Expr> {
    let conditions = split_conjunction_owned(condition);
    let conditions: Vec<Expr> = conditions.into_iter().map(|condition| alternatives(condition, schema)).collect();
    let (mut before, mut all) = (Vec::new(), Vec::with_capacity(conditions.len()));
    let mut copied = 0;
    for condition in conditions {
        check()?;
        if condition.contains_outer() {
            // DataFusion uses this condition to join the sub-query, so it must stay separate.
            all.push(condition);
            continue;
        }
        match may_fail(&condition, schema).then(|| conjunction(before.clone())).flatten() {
            Some(first) => {
                first.apply(|_| {
                    copied += 1;
                    Ok(TreeNodeRecursion::Continue)
                })?;
                if copied > COPIED_MAX {
                    let what = format_args!("{COPIED_MAX} terms in conditions that protect others from failing");
                    return Err(external(too_much(what)));
                }
                all.push(wait_for(first, condition));
            }
            None => {
                // A copy of `random() < 0.5` would discard rows a second time.
                if !condition.is_volatile() {
                    before.push(condition.clone());
                }
                all.push(condition);
            }
        }
    }
    Ok(conjunction(all).unwrap_or_else(|| lit(true)))
}

/// The condition that [`in_turn`] has put behind others.
fn find_waiting(part: &Expr) -> Option<&Expr> {
    let Expr::Case(Case { when_then_expr, else_expr: Some(otherwise), .. }) = part else { return None };
    let [(_, condition)] = &when_then_expr[..] else { return None };
    (**otherwise == lit(false)).then_some(condition)
}

/// Evaluates a part of an OR that may fail only after those before it. For filters only, where NULL counts as false.
fn alternatives(condition: Expr, schema: &DFSchema) -> Expr {
    let parts = split_binary(&condition, Operator::Or);
    if !parts.iter().skip(1).any(|part| may_fail(part, schema)) {
        return condition;
    }
    let when = parts.into_iter().map(|part| (Box::new(part.clone()), Box::new(lit(true))));
    Expr::Case(kept(when.collect(), Some(Box::new(lit(false)))))
}

/// A CASE with an operand, which the optimiser does not rewrite.
fn kept(when_then_expr: Vec<(Box<Expr>, Box<Expr>)>, else_expr: Option<Box<Expr>>) -> Case {
    Case { expr: Some(Box::new(lit(true))), when_then_expr, else_expr }
}

/// Whether an expression can fail in a way that another condition may prevent, such as a division or a cast of a text
/// that is not a number.
fn may_fail(expr: &Expr, schema: &DFSchema) -> bool {
    let is_constant = |expr: &Expr| !expr.any_column_refs();
    let found = expr.exists(|expr| {
        Ok(match expr {
            Expr::BinaryExpr(binary) => {
                matches!(binary.op, Operator::Divide | Operator::Modulo) && !is_constant(&binary.right)
            }
            Expr::ScalarFunction(call) if call.func == *QUOTIENT => !call.args.last().is_some_and(is_constant),
            Expr::ScalarFunction(call) => {
                let reads_moments = call.name() == READ_MOMENT.name() && !is_constant(expr);
                checked_operator(&call.func).is_some()
                    || is_wide_arithmetic(&call.func)
                    || may_reject_text(expr)
                    || reads_moments
            }
            Expr::Cast(cast) => {
                let (from, to) = (cast.expr.get_type(schema).unwrap_or(DataType::Null), cast.field.data_type());
                let narrows = to.is_integer() && (from.is_floating() || from.is_decimal());
                (from.is_string() && !to.is_string() || narrows) && !is_constant(&cast.expr)
            }
            _ => false,
        })
    });
    found.unwrap_or(true)
}
