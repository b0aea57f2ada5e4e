//! Visits a statement's syntax tree before it is planned, and applies the rewrites of `semantics` and `workarounds`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Query, Select, Statement, TableFactor, UnaryOperator, Value, VisitorMut,
};
use greylag_protocol::{MeshError, Result};

use super::{
    ast::{Copies, call, literal},
    semantics::{calls, casts, clauses, integers, ordered_input, patterns, precedence, rows, set_functions},
    workarounds::{arrays, star, ties, unnest_names, using::in_where, values},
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
        values::unite_rows(query);
        integers::widen_recursion(query);
        integers::narrow_values(query);
        into_flow(ties::correct(query, &mut self.copies).and_then(|()| clauses::query(query)))
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<MeshError> {
        rows::in_condition(select);
        star::mark(select);
        in_where(select);
        ordered_input::pass_order(select);
        integers::narrow_select(select);
        into_flow(set_functions::rewrite_select(select, &mut self.copies).and_then(|()| clauses::select(select)))
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<MeshError> {
        into_flow(set_functions::rewrite_factor(factor, &mut self.copies).and_then(|()| clauses::table(factor)))
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<MeshError> {
        unnest_names::name_in_select(select);
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<MeshError> {
        unnest_names::name_in_factor(factor);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        integers::narrow_operands(expr);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        if calls::rewrite_operator(expr) {
            return ControlFlow::Continue(());
        }
        into_flow(match expr {
            Expr::UnaryOp { op: UnaryOperator::Minus, expr: operand } if matches!(**operand, Expr::Interval(_)) => {
                casts::negative_interval(expr);
                Ok(())
            }
            Expr::Like { .. } | Expr::ILike { .. } => patterns::like(expr),
            Expr::SimilarTo { .. } => patterns::similar_to(expr),
            Expr::Cast { .. } | Expr::TypedString(_) => calls::rewrite_moment(expr).and_then(|()| casts::correct(expr)),
            Expr::CompoundFieldAccess { access_chain, .. } => {
                arrays::complete_slices(access_chain);
                Ok(())
            }
            Expr::Array(_) => {
                arrays::call_make_array(expr);
                Ok(())
            }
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
            Expr::Function(function) => {
                clauses::function(function).and_then(|()| calls::rewrite_call(expr, &mut self.copies))
            }
            Expr::InSubquery { .. } => rows::in_subquery(expr, &mut self.copies),
            Expr::BinaryOp { .. } | Expr::InList { .. } | Expr::IsNull(_) | Expr::IsNotNull(_) => {
                rows::compared(expr, &mut self.copies)
            }
            _ => Ok(()),
        })
    }
}
