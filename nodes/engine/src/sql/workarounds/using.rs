//! In a WHERE, DataFusion reports the column of a `JOIN .. USING` as ambiguous. Here it is qualified with its table.

use std::ops::ControlFlow;

use datafusion::{
    logical_expr::JoinType,
    sql::sqlparser::{
        ast::{self, Ident, Select, TableFactor, TableWithJoins},
        tokenizer::{Location, Span},
    },
};

use crate::trees::visit_own_expressions;

/// Qualifies merged columns in the WHERE with their table.
pub(crate) fn in_where(select: &mut Select) {
    let Some(filter) = &mut select.selection else { return };
    let [tables] = select.from.as_slice() else { return };
    for (name, column) in merged(tables) {
        let _ = visit_own_expressions(filter, &mut |expr| {
            if matches!(expr, ast::Expr::Identifier(own) if own.value.eq_ignore_ascii_case(&name)) {
                *expr = column.clone();
            }
            ControlFlow::<()>::Continue(())
        });
    }
}

/// The merged columns, each with the qualified column that it resolves to.
fn merged(tables: &TableWithJoins) -> Vec<(String, ast::Expr)> {
    use ast::{JoinConstraint::Using, JoinOperator};
    let mut found: Vec<(String, ast::Expr)> = Vec::new();
    let mut before = vec![alias(&tables.relation)];
    for join in &tables.joins {
        let right = alias(&join.relation);
        let (on, join_type) = match &join.join_operator {
            JoinOperator::Join(on) | JoinOperator::Inner(on) => (on, JoinType::Inner),
            JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => (on, JoinType::Left),
            JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (on, JoinType::Right),
            JoinOperator::FullOuter(on) => (on, JoinType::Full),
            _ => return Vec::new(),
        };
        for name in if let Using(names) = on { names.as_slice() } else { &[] } {
            let Some(name) = name.0.last().and_then(|part| part.as_ident()) else { continue };
            let of = |table: &Option<Ident>| {
                table
                    .clone()
                    .map(|table| ast::Expr::CompoundIdentifier(vec![table, Ident { span: OURS, ..name.clone() }]))
            };
            let at = found.iter().position(|(known, _)| name.value.eq_ignore_ascii_case(known));
            let left = match (at, before.as_slice()) {
                (Some(at), _) => Some(found.swap_remove(at).1),
                (None, [only]) => of(only),
                (None, _) => None,
            };
            let column = match join_type {
                JoinType::Inner | JoinType::Right => of(&right),
                // The merged column has the name of the left one.
                _ => left,
            };
            found.extend(column.map(|column| (name.value.clone(), column)));
        }
        before.push(right);
    }
    found
}

/// Marks names that this module inserts: in a FULL JOIN they mean the merged column, whereas a qualified name written
/// by the user means that table's column.
pub(crate) const OURS: Span =
    Span { start: Location { line: u64::MAX, column: 0 }, end: Location { line: u64::MAX, column: 0 } };

fn alias(factor: &TableFactor) -> Option<Ident> {
    match factor {
        TableFactor::Table { alias: Some(alias), .. } | TableFactor::Derived { alias: Some(alias), .. } => {
            Some(alias.name.clone())
        }
        TableFactor::Table { name, alias: None, .. } => name.0.last()?.as_ident().cloned(),
        _ => None,
    }
}
