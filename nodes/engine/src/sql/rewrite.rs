//! Visits a statement's syntax tree before it is planned, and applies the rewrites of `semantics`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{DataType, Expr, Query, Select, Statement, TableFactor, Value, VisitorMut};
use greylag_protocol::{MeshError, Result};

use super::{
    ast::Copies,
    semantics::{array_casts, calls, casts, ctes, integers, patterns, precedence, set_functions, times, type_names},
};
use crate::trees::{into_flow, visit_mut};

/// Writes the expressions that stand for others in terms of those.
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
        integers::widen_recursion(query);
        integers::narrow_values(query);
        into_flow(set_functions::rewrite_order(query, &mut self.copies))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        ctes::lift_from_brackets(query);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<MeshError> {
        integers::narrow_select(select);
        into_flow(set_functions::rewrite_select(select, &mut self.copies))
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<MeshError> {
        into_flow(set_functions::rewrite_factor(factor, &mut self.copies))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        if let Expr::Cast { data_type, .. } = expr {
            type_names::name_array_type(data_type);
        }
        into_flow(array_casts::cast_elements(expr))?;
        times::rewrite_time_with_offset(expr);
        integers::narrow_operands(expr);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        if calls::rewrite_operator(expr) {
            return ControlFlow::Continue(());
        }
        into_flow(match expr {
            Expr::Like { .. } | Expr::ILike { .. } => patterns::like(expr),
            Expr::SimilarTo { .. } => patterns::similar_to(expr),
            Expr::Substring { .. } => patterns::similar_substring(expr),
            Expr::Cast { data_type: DataType::Array(_), .. } => {
                array_casts::cut_elements(expr);
                Ok(())
            }
            Expr::Cast { .. } | Expr::TypedString(_) => times::rewrite_cast(expr).map(|()| casts::correct(expr)),
            Expr::Value(value) => {
                if let Value::UnicodeStringLiteral(text) = &value.value {
                    value.value = Value::SingleQuotedString(text.clone());
                }
                casts::number(expr)
            }
            Expr::Interval(interval) => times::rewrite_interval(interval),
            Expr::Function(function) if precedence::is_symmetric(function) => {
                precedence::symmetric(expr, &mut self.copies)
            }
            Expr::Function(_) => calls::rewrite_call(expr),
            _ => Ok(()),
        })
    }
}
