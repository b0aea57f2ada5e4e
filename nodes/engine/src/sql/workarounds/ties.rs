//! `FETCH FIRST 3 ROWS WITH TIES` also returns the rows that tie with the last one. DataFusion's planner ignores the
//! clause. Here it becomes a condition on each row's rank.

use std::{collections::BTreeSet, ops::ControlFlow};

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Fetch, Function, Ident, LimitClause, OrderByExpr, OrderByKind, Query, Select, SelectItem,
    SetExpr, Value, ValueWithSpan, WindowSpec, WindowType,
};
use greylag_protocol::{MeshError, Result};

use crate::{
    error::unsupported,
    sql::ast::{Copies, call, literal},
    trees::visit_expressions,
};

/// Replaces the clause with the condition. Returns GL1005 where the rows are not those of one SELECT.
pub(crate) fn correct(query: &mut Query, copies: &mut Copies) -> Result<()> {
    let Some(Fetch { with_ties: true, percent: false, quantity }) = &query.fetch else { return Ok(()) };
    let rows = quantity.clone().unwrap_or_else(|| number(1));
    let SetExpr::Select(select) = query.body.as_mut() else {
        return Err(unsupported("WITH TIES after UNION, INTERSECT, EXCEPT or VALUES"));
    };
    if select.distinct.is_some() {
        return Err(unsupported("WITH TIES after DISTINCT"));
    }
    let Some(OrderByKind::Expressions(keys)) = query.order_by.as_ref().map(|order| &order.kind) else {
        return Err(MeshError::invalid_statement("WITH TIES needs an ORDER BY"));
    };
    let keys = keys.iter().map(|key| computed(key, select)).collect::<Result<Vec<OrderByExpr>>>()?;
    let offset = match query.limit_clause.take() {
        None => None,
        Some(LimitClause::LimitOffset { limit: None, offset, .. }) => offset.map(|offset| offset.value),
        Some(_) => return Err(unsupported("LIMIT with FETCH FIRST")),
    };
    // Each expression is written for `row_number` and for `rank`.
    keys.iter().map(|key| &key.expr).chain(&offset).try_for_each(|expr| copies.add(expr, 2))?;
    let is_past = |offset: &Expr| compared("row_number", &keys, BinaryOperator::Gt, offset.clone());
    let last = match &offset {
        Some(offset) => binary(rows, BinaryOperator::Plus, offset.clone()),
        None => rows,
    };
    let is_among = compared("rank", &keys, BinaryOperator::LtEq, last);
    let conditions = [select.qualify.take(), offset.as_ref().map(is_past), Some(is_among)];
    select.qualify = conditions.into_iter().flatten().reduce(|all, next| binary(all, BinaryOperator::And, next));
    query.fetch = None;
    Ok(())
}

/// An ORDER BY key in a form that a window accepts: without positions and aliases.
fn computed(key: &OrderByExpr, select: &Select) -> Result<OrderByExpr> {
    let expr = match &key.expr {
        Expr::Value(ValueWithSpan { value: Value::Number(position, _), .. }) => {
            let at = position.parse::<usize>().ok().and_then(|position| position.checked_sub(1));
            match at.and_then(|at| select.projection.get(at)) {
                Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) => expr.clone(),
                _ => return Err(unsupported("WITH TIES with this position in ORDER BY")),
            }
        }
        Expr::Identifier(name) => {
            select.projection.iter().find_map(|item| aliased(item, name)).unwrap_or(&key.expr).clone()
        }
        expr => expr.clone(),
    };
    // A window resolves the alias where PostgreSQL resolves the column of this name.
    let aliases: BTreeSet<&str> =
        select.projection.iter().filter_map(alias).map(|alias| alias.value.as_str()).collect();
    let found = visit_expressions(&expr, &mut |inner| match inner {
        Expr::Identifier(name) if aliases.contains(name.value.as_str()) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    match found {
        ControlFlow::Break(()) => Err(unsupported("WITH TIES and an alias that is also a column's name")),
        ControlFlow::Continue(()) => Ok(OrderByExpr { expr, ..key.clone() }),
    }
}

fn alias(item: &SelectItem) -> Option<&Ident> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias),
        _ => None,
    }
}

fn aliased<'a>(item: &'a SelectItem, name: &Ident) -> Option<&'a Expr> {
    match item {
        SelectItem::ExprWithAlias { alias, expr } if alias.value == name.value => Some(expr),
        _ => None,
    }
}

/// `rank() OVER (ORDER BY ..) <= 3`.
fn compared(function: &str, keys: &[OrderByExpr], op: BinaryOperator, to: Expr) -> Expr {
    let window =
        WindowSpec { window_name: None, partition_by: Vec::new(), order_by: keys.to_vec(), window_frame: None };
    let rank = match call(Ident::new(function), Vec::new()) {
        Expr::Function(call) => Expr::Function(Function { over: Some(WindowType::WindowSpec(window)), ..call }),
        other => other,
    };
    binary(rank, op, to)
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    let nested = |side| Box::new(Expr::Nested(Box::new(side)));
    Expr::BinaryOp { left: nested(left), op, right: nested(right) }
}

fn number(value: u64) -> Expr {
    literal(Value::Number(value.to_string(), false))
}
