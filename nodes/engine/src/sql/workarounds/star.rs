//! Marks `SELECT *` over `JOIN .. USING` with a condition that is always true, because once planned it looks like
//! `a.*, b.*`. The analyzer then corrects its columns.

use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Select, SelectItem, TableFactor, TableWithJoins, Value};

use crate::sql::ast::literal;

/// The text in the condition that marks a SELECT with a `*` over joined columns.
pub(crate) const MARK: &str = "\u{1}*";

/// Marks a SELECT with a `*` over joined columns.
pub(crate) fn mark(select: &mut Select) {
    let is_star = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
    if !is_star || !select.from.iter().any(merges) {
        return;
    }
    let holds = ast::Expr::IsNotNull(Box::new(literal(Value::SingleQuotedString(MARK.to_owned()))));
    select.selection = Some(match select.selection.take() {
        Some(filter) => ast::Expr::BinaryOp {
            left: Box::new(holds),
            op: BinaryOperator::And,
            right: Box::new(ast::Expr::Nested(Box::new(filter))),
        },
        None => holds,
    });
}

/// Whether tables are joined by USING or NATURAL.
fn merges(tables: &TableWithJoins) -> bool {
    use ast::{
        JoinConstraint::{Natural, Using},
        JoinOperator,
    };
    let nested = |factor: &TableFactor| match factor {
        TableFactor::NestedJoin { table_with_joins, .. } => merges(table_with_joins),
        _ => false,
    };
    nested(&tables.relation)
        || tables.joins.iter().any(|join| {
            let merged = match &join.join_operator {
                JoinOperator::Join(on)
                | JoinOperator::Inner(on)
                | JoinOperator::Left(on)
                | JoinOperator::LeftOuter(on)
                | JoinOperator::Right(on)
                | JoinOperator::RightOuter(on)
                | JoinOperator::FullOuter(on) => matches!(on, Using(_) | Natural),
                _ => false,
            };
            merged || nested(&join.relation)
        })
}
