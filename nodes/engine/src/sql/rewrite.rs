//! Visits a statement's syntax tree before it is planned, and applies the rewrites of `semantics` and `workarounds`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Query, Select, Statement, TableFactor, UnaryOperator, Value, VisitorMut,
};
use greylag_protocol::{MeshError, Result};

use super::{
    ast::{Copies, call, literal},
    semantics::{casts, clauses, patterns, precedence, rows, table_functions},
    workarounds::{star, ties, using::in_where},
};
use crate::trees::{into_flow, visit_mut};

/// Rewrites the statement so that the planner gives it PostgreSQL's meaning. Returns GL1005 for clauses that the
/// planner would ignore.
pub(crate) fn correct(statement: &mut Statement) -> Result<()> {
    match visit_mut(statement, &mut Correcting::default()) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

#[derive(Default)]
struct Correcting {
    copies: Copies,
}

impl VisitorMut for Correcting {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        into_flow(ties::correct(query, &mut self.copies).and_then(|()| clauses::query(query)))
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<MeshError> {
        rows::in_condition(select);
        star::mark(select);
        in_where(select);
        into_flow(clauses::select(select))
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<MeshError> {
        table_functions::correct(factor);
        into_flow(clauses::table(factor))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        into_flow(match expr {
            Expr::UnaryOp { op: UnaryOperator::Minus, expr: operand } if matches!(**operand, Expr::Interval(_)) => {
                casts::negative_interval(expr);
                Ok(())
            }
            Expr::Like { .. } | Expr::ILike { .. } => patterns::like(expr),
            Expr::SimilarTo { .. } => patterns::similar_to(expr),
            Expr::Cast { .. } | Expr::TypedString(_) => casts::correct(expr),
            Expr::Value(value) => {
                // Bit strings are read as text, as bit columns are.
                if let Value::UnicodeStringLiteral(text) | Value::SingleQuotedByteStringLiteral(text) = &value.value {
                    value.value = Value::SingleQuotedString(text.clone());
                }
                casts::number(expr)
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                let args = [time_zone, timestamp].map(|arg| std::mem::replace(arg.as_mut(), literal(Value::Null)));
                *expr = call(Ident::new("timezone"), args.into());
                Ok(())
            }
            Expr::Interval(interval) => {
                casts::interval(interval);
                Ok(())
            }
            Expr::Function(function) if precedence::is_symmetric(function) => {
                precedence::symmetric(expr, &mut self.copies)
            }
            Expr::Function(function) => clauses::function(function),
            Expr::InSubquery { .. } => rows::in_subquery(expr, &mut self.copies),
            Expr::BinaryOp { .. } | Expr::InList { .. } | Expr::IsNull(_) | Expr::IsNotNull(_) => {
                rows::compared(expr, &mut self.copies)
            }
            _ => Ok(()),
        })
    }
}
