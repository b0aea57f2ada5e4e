//! A whole number that fits 32 bits is an `integer`, as in PostgreSQL, and not a `bigint`: `sum(21) / 19` is 1, and an
//! `integer` column plus 1 is an `integer`. It gets a cast wherever its type can become that of a result.
//!
//! Arithmetic on literals alone stays in 64 bits if it exceeds 32, where PostgreSQL fails.

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, Query, Select, SelectItem, SetExpr, UnaryOperator, Value,
};

use crate::{
    sql::ast::{cast, find_arguments, function_name},
    trees::take_expr,
};

/// Functions whose result has the type of an argument, or depends on it.
const TYPED_BY_ARGUMENTS: [&str; 22] = [
    "abs",
    "array_agg",
    "array_append",
    "array_fill",
    "array_prepend",
    "array_remove",
    "array_replace",
    "coalesce",
    "first_value",
    "gcd",
    "greatest",
    "last_value",
    "lcm",
    "least",
    "make_array",
    "max",
    "min",
    "nullif",
    "pg_typeof",
    "sum",
    "to_hex",
    "typeof",
];
/// Deepest arithmetic on literals that is computed here.
const DEPTH_MAX: usize = 16;

pub(crate) fn narrow_select(select: &mut Select) {
    list_items(select).for_each(narrow);
}

/// The first rows of a recursion decide its types. PostgreSQL refuses later ones that are `bigint`; here they fit.
pub(crate) fn widen_recursion(query: &mut Query) {
    for table in query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables) {
        let SetExpr::SetOperation { left, .. } = table.query.body.as_mut() else { continue };
        let firsts: Vec<&mut Expr> = match left.as_mut() {
            SetExpr::Select(select) => list_items(select).collect(),
            SetExpr::Values(values) => values.rows.iter_mut().flat_map(|row| row.iter_mut()).collect(),
            _ => continue,
        };
        for first in firsts.into_iter().filter(|first| compute_constant(first, DEPTH_MAX).is_some()) {
            // `binder::integer_sums` tells this cast from the user's own by its kind.
            let expr = Box::new(take_expr(first));
            let data_type = DataType::BigInt(None);
            *first = Expr::Cast { kind: CastKind::TryCast, expr, data_type, array: false, format: None };
        }
    }
}

fn list_items(select: &mut Select) -> impl Iterator<Item = &mut Expr> {
    select.projection.iter_mut().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    })
}

pub(crate) fn narrow_values(query: &mut Query) {
    let mut open = vec![query.body.as_mut()];
    while let Some(body) = open.pop() {
        match body {
            SetExpr::Values(values) => values.rows.iter_mut().flat_map(|row| row.iter_mut()).for_each(narrow),
            SetExpr::SetOperation { left, right, .. } => open.extend([left.as_mut(), right.as_mut()]),
            _ => {}
        }
    }
}

/// Call before the operands are visited.
pub(crate) fn narrow_operands(expr: &mut Expr) {
    match expr {
        _ if compute_constant(expr, DEPTH_MAX).is_some() => {}
        Expr::BinaryOp { left, op, right } if is_arithmetic(op) => {
            [left, right].into_iter().for_each(|side| narrow(side))
        }
        Expr::Case { conditions, else_result, .. } => {
            conditions.iter_mut().map(|when| &mut when.result).chain(else_result.as_deref_mut()).for_each(narrow);
        }
        Expr::Array(array) => array.elem.iter_mut().for_each(narrow),
        Expr::Function(call) if TYPED_BY_ARGUMENTS.contains(&function_name(&call.name).as_str()) => {
            find_arguments(call).for_each(narrow);
        }
        _ => {}
    }
}

fn is_arithmetic(operator: &BinaryOperator) -> bool {
    use BinaryOperator::{BitwiseAnd, BitwiseOr, Divide, Minus, Modulo, Multiply, PGBitwiseXor, Plus};
    matches!(operator, Plus | Minus | Multiply | Divide | Modulo | BitwiseAnd | BitwiseOr | PGBitwiseXor)
}

fn narrow(expr: &mut Expr) {
    if compute_constant(expr, DEPTH_MAX).is_some_and(|value| i32::try_from(value).is_ok()) {
        *expr = cast(take_expr(expr), DataType::Int(None));
    }
}

fn compute_constant(expr: &Expr, depth: usize) -> Option<i64> {
    let compute = |operand| compute_constant(operand, depth.checked_sub(1)?);
    match expr {
        Expr::Value(value) => {
            if let Value::Number(digits, _) = &value.value {
                digits.parse().ok()
            } else {
                None
            }
        }
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => compute(inner),
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => compute(inner)?.checked_neg(),
        Expr::BinaryOp { left, op, right } if is_arithmetic(op) => {
            let (right, left) = (compute(right)?, compute(left)?);
            match op {
                BinaryOperator::Plus => left.checked_add(right),
                BinaryOperator::Minus => left.checked_sub(right),
                BinaryOperator::Multiply => left.checked_mul(right),
                BinaryOperator::Divide => left.checked_div(right),
                BinaryOperator::Modulo => left.checked_rem(right),
                _ => None,
            }
        }
        _ => None,
    }
}
