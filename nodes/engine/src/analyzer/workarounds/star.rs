//! `SELECT *` over `JOIN .. USING` and `NATURAL JOIN` returns the joined columns first, once, with the left side's
//! values; then the others. DataFusion keeps the column of the table whose name sorts first, which a LEFT JOIN can make
//! NULL, at that table's position.
//!
//! Once planned, `*` looks like `a.*, b.*`, so `sql::workarounds::star` marks it before.

use std::{collections::HashSet, sync::Arc};

use datafusion::{
    common::{
        Column, Result,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Distinct, Expr, JoinConstraint, JoinType, LogicalPlan, Projection},
    scalar::ScalarValue,
    sql::sqlparser::ast::{self, OrderByKind, Statement, Value, ValueWithSpan},
};

use crate::{
    error::{external, unsupported},
    sql::workarounds::star::MARK,
};

fn is_marked(filter: &Expr) -> Result<bool> {
    filter.exists(|expr| Ok(matches!(expr, Expr::Literal(ScalarValue::Utf8(Some(text)), _) if text == MARK)))
}

/// Corrects the values of every `*` in a statement, and also the column order of the outermost SELECT's.
pub(crate) fn correct(plan: LogicalPlan, statement: &Statement) -> Result<LogicalPlan> {
    let corrected = outermost(plan, &list_positions(statement))?.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Projection(projection) => star(projection, false),
        node => Ok(Transformed::no(node)),
    });
    Ok(corrected?.data)
}

/// For each key of the outermost ORDER BY, the column that it names by its number.
fn list_positions(statement: &Statement) -> Vec<Option<usize>> {
    let Statement::Query(query) = statement else { return Vec::new() };
    let Some(OrderByKind::Expressions(keys)) = query.order_by.as_ref().map(|order| &order.kind) else {
        return Vec::new();
    };
    let read_position = |key: &ast::Expr| match key {
        ast::Expr::Value(ValueWithSpan { value: Value::Number(digits, _), .. }) => {
            digits.parse::<usize>().ok()?.checked_sub(1)
        }
        _ => None,
    };
    keys.iter().map(|key| read_position(&key.expr)).collect()
}

fn outermost(plan: LogicalPlan, positions: &[Option<usize>]) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Projection(projection) => Ok(star(projection, true)?.data),
        LogicalPlan::Sort(mut sort) => {
            let before = Arc::clone(sort.input.schema());
            sort.input = Arc::new(outermost(Arc::unwrap_or_clone(sort.input), &[])?);
            if *sort.input.schema() != before && sort.expr.len() == positions.len() {
                let columns = sort.input.schema().columns();
                for (key, position) in sort.expr.iter_mut().zip(positions) {
                    if let Some(column) = position.and_then(|at| columns.get(at)) {
                        key.expr = Expr::Column(column.clone());
                    }
                }
            }
            Ok(LogicalPlan::Sort(sort))
        }
        LogicalPlan::Limit(_) | LogicalPlan::Distinct(Distinct::All(_)) => {
            plan.map_children(|input| outermost(input, positions).map(Transformed::yes))?.data.recompute_schema()
        }
        plan => Ok(plan),
    }
}

/// Replaces the right side's column with the left side's wherever a `*` was expanded.
fn star(projection: Projection, in_order: bool) -> Result<Transformed<LogicalPlan>> {
    let (mut from, mut marked) = (projection.input.as_ref(), false);
    while let LogicalPlan::Filter(filter) = from {
        marked |= is_marked(&filter.predicate)?;
        from = &filter.input;
    }
    let same = from.using_columns()?;
    if !marked || same.is_empty() || !matches!(from, LogicalPlan::Join(_)) {
        return Ok(Transformed::no(LogicalPlan::Projection(projection)));
    }
    let (expanded, desired) = (expanded(from, &same), in_standard_order(from));
    let columns: Vec<Expr> = expanded.iter().cloned().map(Expr::Column).collect();
    let found = projection.expr.windows(columns.len().max(1)).position(|exprs| exprs == columns);
    let Some(at) = found.filter(|_| expanded != desired) else {
        return Ok(Transformed::no(LogicalPlan::Projection(projection)));
    };
    if !in_order && expanded.len() != desired.len() {
        let what = "`*` over several joins USING one column within a statement: with explicit column names it";
        return Err(external(unsupported(what)));
    }
    // Columns keep the names by which the nodes above refer to them.
    let is_same = |a: &Column, b: &Column| {
        a == b || a.name == b.name && same.iter().any(|set| set.contains(a) && set.contains(b))
    };
    let named = |value: &Column, shown: &Column| match value == shown {
        true => Expr::Column(value.clone()),
        false => Expr::Column(value.clone()).alias_qualified(shown.relation.clone(), &shown.name),
    };
    let exprs: Vec<Expr> = if in_order {
        let shown = |value: &Column| expanded.iter().find(|shown| is_same(shown, value)).unwrap_or(value).clone();
        desired.iter().map(|value| named(value, &shown(value))).collect()
    } else {
        let value = |shown: &Column| desired.iter().find(|value| is_same(shown, value)).unwrap_or(shown).clone();
        expanded.iter().map(|shown| named(&value(shown), shown)).collect()
    };
    let mut all = projection.expr;
    all.splice(at..at + columns.len(), exprs);
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(all, Arc::clone(&projection.input))?)))
}

/// The columns that DataFusion expands `*` to.
fn expanded(from: &LogicalPlan, same: &[HashSet<Column>]) -> Vec<Column> {
    let mut skipped = HashSet::new();
    for set in same {
        let mut sorted: Vec<&Column> = set.iter().collect();
        sorted.sort();
        let mut names = HashSet::new();
        skipped.extend(sorted.into_iter().filter(|column| !names.insert(column.name.as_str())));
    }
    from.schema().columns().into_iter().filter(|column| !skipped.contains(column)).collect()
}

/// The columns that the standard expands `*` to.
fn in_standard_order(from: &LogicalPlan) -> Vec<Column> {
    let LogicalPlan::Join(join) = from else { return from.schema().columns() };
    let one_side =
        matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti | JoinType::RightSemi | JoinType::RightAnti);
    if one_side {
        return from.schema().columns();
    }
    let (mut left, mut right) = (in_standard_order(&join.left), in_standard_order(&join.right));
    if join.join_constraint != JoinConstraint::Using {
        left.extend(right);
        return left;
    }
    let mut columns = Vec::with_capacity(left.len() + right.len());
    for (left_key, right_key) in &join.on {
        if let (Expr::Column(left_key), Expr::Column(right_key)) = (left_key, right_key) {
            left.retain(|column| column != left_key);
            right.retain(|column| column != right_key);
            columns.push(left_key.clone());
        }
    }
    columns.extend(left);
    columns.extend(right);
    columns
}
