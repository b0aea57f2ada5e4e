//! Gives the results of `round`, `trunc`, `ceil` and `floor` the digits that they have in PostgreSQL.
//!
//! | call | DataFusion | here |
//! |---|---|---|
//! | `floor(2.50)`, `round(2.5, 3)` | 2.00, 2.5 | 2, 2.500 |
//! | `ceil(9.5)` | out of range | 10 |

use std::mem;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType};
use datafusion::{
    common::{DFSchema, ScalarValue},
    logical_expr::{Expr, ExprSchemable, cast, expr::ScalarFunction},
};

use super::{decimal_casts::narrow_rounded, exact::digits};

pub(super) const ROUNDING: [&str; 4] = ["ceil", "floor", "round", "trunc"];

pub(super) fn correct(mut call: ScalarFunction, schema: &DFSchema) -> Expr {
    let is_round = call.name() == "round";
    let may_carry = matches!(call.name(), "ceil" | "floor");
    if is_round {
        narrow_places(&mut call.args);
    }
    let places = find_places(&call.args);
    if may_carry
        && let [value] = &mut call.args[..]
        && let Ok(DataType::Decimal128(precision @ ..DECIMAL128_MAX_PRECISION, scale)) = value.get_type(schema)
    {
        *value = cast(mem::take(value), DataType::Decimal128(precision + 1, scale));
    }
    let rounded = if is_round { narrow_rounded(call) } else { Expr::ScalarFunction(call) };
    match places.and_then(|places| change_scale(&rounded.get_type(schema).ok()?, places)) {
        Some(result_type) => cast(rounded, result_type),
        None => rounded,
    }
}

/// Gives the places of `round` the type that it takes. A cast around them would hide the result's scale until the
/// optimiser has run, and the nodes above would be coerced to another one.
fn narrow_places(args: &mut [Expr]) {
    if let [_, Expr::Literal(places @ ScalarValue::Int64(_), _)] = args
        && let Ok(narrow) = places.cast_to(&DataType::Int32)
    {
        *places = narrow;
    }
}

/// Returns the decimal places of the result, unless they are computed.
fn find_places(args: &[Expr]) -> Option<i8> {
    let Some(places) = args.get(1) else { return Some(0) };
    match places.as_literal()?.cast_to(&DataType::Int8) {
        Ok(ScalarValue::Int8(Some(places))) => Some(places.max(0)),
        _ => None,
    }
}

/// Returns the type with so many places, if it is another one and has room for all digits before the point.
fn change_scale(own: &DataType, places: i8) -> Option<DataType> {
    let (whole, scale) = digits(own)?;
    let precision = u8::try_from(whole.max(1) + i16::from(places)).ok()?;
    match own {
        _ if scale == places => None,
        DataType::Decimal128(..) if precision <= DECIMAL128_MAX_PRECISION => {
            Some(DataType::Decimal128(precision, places))
        }
        // A plain `numeric` prints no trailing zeros.
        DataType::Decimal256(..) if 0 < places && places < scale => {
            Some(DataType::Decimal256(DECIMAL256_MAX_PRECISION, places))
        }
        _ => None,
    }
}
