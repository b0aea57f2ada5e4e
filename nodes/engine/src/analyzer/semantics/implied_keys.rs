//! Keys for joins by a sum or a difference, as in `a.month = b.month + 1`. It may overflow, so `guards` has it wait for
//! the conditions before it, and no join could use it as a key. The same equality in a wider type cannot fail, and is
//! added beside it.

use std::collections::BTreeSet;

use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, TableReference},
    logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, binary_expr, cast},
};

use super::overflow::checked_operator;

/// Of the widest integers.
const DIGITS: u8 = 20;

/// `None` unless the condition equates integers of different tables.
pub(super) fn imply_key(condition: &Expr, schema: &DFSchema) -> Option<Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return None };
    let (one, other) = (list_tables(left), list_tables(right));
    if one.is_empty() || other.is_empty() || !one.is_disjoint(&other) {
        return None;
    }
    let (operands, result) = match left.get_type(schema).ok()?.primitive_width()? {
        ..=4 => (DataType::Int64, DataType::Int64),
        _ => (DataType::Decimal128(DIGITS, 0), DataType::Decimal128(DIGITS + 1, 0)),
    };
    let widen = |side: &Expr| match side {
        Expr::ScalarFunction(call) => {
            let op = checked_operator(&call.func).filter(|op| matches!(op, Operator::Plus | Operator::Minus))?;
            let [left, right] = &call.args[..] else { return None };
            Some(binary_expr(widen_integer(left, &operands, schema)?, op, widen_integer(right, &operands, schema)?))
        }
        plain => widen_integer(plain, &result, schema),
    };
    Some(widen(left)?.eq(widen(right)?))
}

pub(super) fn list_tables(expr: &Expr) -> BTreeSet<Option<&TableReference>> {
    expr.column_refs().into_iter().map(|column| column.relation.as_ref()).collect()
}

/// `None` unless it is an integer that cannot fail.
fn widen_integer(expr: &Expr, to: &DataType, schema: &DFSchema) -> Option<Expr> {
    let own = expr.get_type(schema).ok().filter(DataType::is_integer)?;
    match expr {
        Expr::Column(_) | Expr::Literal(..) => Some(cast(expr.clone(), to.clone())),
        // Where such a cast succeeds, it keeps the value.
        Expr::Cast(inner) if inner.expr.get_type(schema).ok()?.primitive_width() <= own.primitive_width() => {
            widen_integer(&inner.expr, to, schema)
        }
        _ => None,
    }
}
