//! Visits a statement's syntax tree before it is planned and applies the corrections; also holds the helpers that they
//! share.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, ObjectName, Query,
    Select, Statement, TableFactor, UnaryOperator, Value, ValueWithSpan, VisitorMut,
};
use greylag_protocol::{ErrorCode, MeshError, Result};

use super::{casts, clauses, order_by, patterns, precedence, rows, star, table_functions, ties, using};
use crate::{
    error::unsupported,
    limits::spend_steps,
    trees::{into_flow, visit_expressions, visit_mut},
};

/// Rewrites the statement so that the planner gives it PostgreSQL's meaning. Returns GL1005 for clauses that the
/// planner would ignore.
pub(crate) fn correct(statement: &mut Statement) -> Result<()> {
    match visit_mut(statement, &mut Correcting::default()) {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Most expressions that rewriting may add to a statement. A comparison of rows is written out with some of its values
/// twice, so nested rows would double the statement at each level.
const COPIED_MAX: usize = 100_000;
/// Expressions that a sub-query counts as, since it takes as long to plan.
const SUBQUERY_SIZE: usize = 100;

/// Counts expressions that rewriting duplicates.
#[derive(Default)]
pub(super) struct Copies(usize);

impl Copies {
    /// Call before duplicating an expression this many times. Returns GL1005 if the statement would grow too much.
    pub(super) fn add(&mut self, expr: &Expr, times: usize) -> Result<()> {
        let mut size = 0;
        let _ = visit_expressions(expr, &mut |part| {
            let is_subquery = matches!(part, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. });
            size += if is_subquery { SUBQUERY_SIZE } else { 1 };
            if size > COPIED_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        self.0 = self.0.saturating_add(size * times);
        if self.0 <= COPIED_MAX {
            spend_steps(size * times);
            return Ok(());
        }
        Err(unsupported("such deep nesting of row comparisons, BETWEEN SYMMETRIC or WITH TIES"))
    }
}

#[derive(Default)]
struct Correcting {
    copies: Copies,
}

impl VisitorMut for Correcting {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        order_by::by_position(query);
        into_flow(ties::correct(query, &mut self.copies).and_then(|()| clauses::query(query)))
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<MeshError> {
        rows::in_condition(select);
        star::mark(select);
        using::in_where(select);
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

/// GL1004: the statement is wrong, not just unsupported.
pub(super) fn invalid(message: &str) -> MeshError {
    MeshError::new(ErrorCode::InvalidStatement, message)
}

/// A function call.
pub(crate) fn call(name: Ident, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)));
    Expr::Function(Function {
        name: ObjectName::from(vec![name]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: args.collect(),
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// The text of a literal.
pub(super) fn text(value: &Value) -> Option<&str> {
    match value {
        Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) | Value::UnicodeStringLiteral(text) => {
            Some(text)
        }
        Value::DollarQuotedString(quoted) => Some(&quoted.value),
        _ => None,
    }
}

pub(crate) fn literal(value: Value) -> Expr {
    Expr::Value(ValueWithSpan { value, span: datafusion::sql::sqlparser::tokenizer::Span::empty() })
}
