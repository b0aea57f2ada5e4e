//! Numbers as conditions. MariaDB's `BOOLEAN` is a `TINYINT(1)` and holds more than two values, so it is read as a
//! number without loss. Where a condition is expected, and next to a boolean, it is true unless it is 0, as in
//! `CAST(flag AS BOOLEAN)`. PostgreSQL has no one-byte number; wider ones are not accepted as conditions here either.
//!
//! [`mark`] marks names that stand alone as a condition, which the planner would reject immediately; the analyzer
//! then checks their types.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr as SqlExpr, FunctionArg, FunctionArgExpr, FunctionArguments, Select, Statement, UnaryOperator,
    Value, VisitorMut,
};

use crate::trees::visit_mut;

/// Rewrites `flag` as `flag AND TRUE` where it is a condition by itself. This does not change booleans.
pub(crate) fn mark(statement: &mut Statement) {
    let _ = visit_mut(statement, &mut Conditions);
}

/// Aggregates over conditions.
const OF_CONDITIONS: [&str; 3] = ["bool_and", "bool_or", "every"];

struct Conditions;

impl VisitorMut for Conditions {
    type Break = ();

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        select.selection.iter_mut().for_each(marked);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut SqlExpr) -> ControlFlow<()> {
        conditions_of(expr);
        ControlFlow::Continue(())
    }
}

/// Marks the conditions in an expression.
fn conditions_of(expr: &mut SqlExpr) {
    match expr {
        SqlExpr::UnaryOp { op: UnaryOperator::Not, expr }
        | SqlExpr::IsTrue(expr)
        | SqlExpr::IsNotTrue(expr)
        | SqlExpr::IsFalse(expr)
        | SqlExpr::IsNotFalse(expr)
        | SqlExpr::IsUnknown(expr)
        | SqlExpr::IsNotUnknown(expr) => marked(expr),
        SqlExpr::Case { operand: None, conditions, .. } => {
            conditions.iter_mut().for_each(|when| marked(&mut when.condition));
        }
        SqlExpr::Function(function) => {
            function.filter.as_deref_mut().into_iter().for_each(marked);
            let of_conditions = OF_CONDITIONS.iter().any(|name| function.name.to_string().eq_ignore_ascii_case(name));
            if let (true, FunctionArguments::List(list)) = (of_conditions, &mut function.args) {
                for arg in &mut list.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = arg {
                        marked(expr);
                    }
                }
            }
        }
        _ => {}
    }
}

/// Marks only what may be a number: the planner knows the types of other conditions itself.
fn marked(expr: &mut SqlExpr) {
    let may_be_number = matches!(
        expr,
        SqlExpr::Identifier(_) | SqlExpr::CompoundIdentifier(_) | SqlExpr::Function(_) | SqlExpr::Subquery(_)
    );
    if may_be_number {
        let value = Box::new(std::mem::replace(expr, SqlExpr::value(Value::Null)));
        let right = Box::new(SqlExpr::value(Value::Boolean(true)));
        let both = SqlExpr::BinaryOp { left: value, op: BinaryOperator::And, right };
        *expr = SqlExpr::Nested(Box::new(both));
    }
}
