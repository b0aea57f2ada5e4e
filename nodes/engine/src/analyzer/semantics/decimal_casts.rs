//! Casts to decimals. A `numeric` without a precision keeps all digits of its value, and a floating-point number has only
//! the digits that its type always has right: `7.8::real::numeric` is 7.8, not 7.8000001907.

use std::sync::{Arc, LazyLock};

use arrow::{
    array::{ArrayRef, AsArray, Decimal256Array},
    compute,
    datatypes::{DECIMAL128_MAX_PRECISION, DataType, Float64Type},
};
use datafusion::{
    common::{DFSchema, Result, ScalarValue, tree_node::Transformed},
    logical_expr::{Cast, Expr, ExprSchemable, ScalarUDF, cast, expr::ScalarFunction, lit},
};
use greylag_protocol::decimal::UNCONSTRAINED;

use super::exact::digits;
use crate::functions::{
    call::unsupported,
    numeric::{DOUBLE_DIGITS, ROUND_TO_SCALE, round_to_digits},
    unary::{Unary, call},
};

/// Names the field of a cast to `numeric` without a precision.
pub(crate) const ANY_SCALE: &str = "numeric";
/// Significant digits that a `real` always has right.
const REAL_DIGITS: usize = 6;
/// Most decimal places of a rounded value that is narrowed. They leave 28 digits before the point.
const NARROW_PLACES_MAX: i32 = 10;
/// Most digits of a decimal to which a double is rounded directly. Its power of ten is then exact as a double.
const DIRECT_DIGITS_MAX: u8 = 22;

pub(super) fn correct(to: Cast, schema: &DFSchema) -> Transformed<Expr> {
    let from = to.expr.get_type(schema).unwrap_or(DataType::Null);
    if let DataType::Decimal128(precision, scale @ ..0) = *to.field.data_type() {
        // Arrow rounds only a decimal to tens or hundreds, and few clients take a negative scale.
        let exact = if from.is_floating() { call(&SIGNIFICANT, *to.expr) } else { cast(*to.expr, UNCONSTRAINED) };
        let rounded = cast(exact, DataType::Decimal256(precision, scale));
        let whole_digits = precision.saturating_add(scale.unsigned_abs()).min(DECIMAL128_MAX_PRECISION);
        return Transformed::yes(cast(rounded, DataType::Decimal128(whole_digits, 0)));
    }
    if to.field.name() != ANY_SCALE {
        if !from.is_floating() {
            return Transformed::no(Expr::Cast(to));
        }
        let target = to.field.data_type().clone();
        return Transformed::yes(cast(round_for_cast(*to.expr, &from, &target), target));
    }
    Transformed::yes(match digits(&from) {
        Some(_) if from.is_decimal() => *to.expr,
        Some((whole, _)) => cast(*to.expr, DataType::Decimal128(whole.unsigned_abs() as u8, 0)),
        None if from.is_floating() => call(&SIGNIFICANT, *to.expr),
        None if from.is_string() => cast(*to.expr, UNCONSTRAINED),
        None => cast(*to.expr, to.field.data_type().clone()),
    })
}

/// A double goes straight to the scale of a usual decimal, without the 256 bits in between.
fn round_for_cast(value: Expr, from: &DataType, to: &DataType) -> Expr {
    match (from, to) {
        (DataType::Float64, DataType::Decimal128(..=DIRECT_DIGITS_MAX, scale)) => ROUND_TO_SCALE
            .function()
            .call(vec![value, lit(ScalarValue::Decimal128(None, DECIMAL128_MAX_PRECISION, *scale))]),
        _ => call(&SIGNIFICANT, value),
    }
}

/// `round(x::numeric, 2)` of a double or a text has 38 digits, which all clients of Arrow can take.
pub(super) fn narrow_rounded(round: ScalarFunction) -> Expr {
    let places = match &round.args[..] {
        [value] if is_converted(value) => Some(0),
        [value, Expr::Literal(ScalarValue::Int32(Some(places @ 0..=NARROW_PLACES_MAX)), _)] if is_converted(value) => {
            i8::try_from(*places).ok()
        }
        _ => None,
    };
    let round = Expr::ScalarFunction(round);
    match places {
        Some(places) => cast(round, DataType::Decimal128(DECIMAL128_MAX_PRECISION, places)),
        None => round,
    }
}

fn is_converted(value: &Expr) -> bool {
    match value {
        Expr::ScalarFunction(call) => call.func == *SIGNIFICANT,
        Expr::Cast(cast) => *cast.field.data_type() == UNCONSTRAINED,
        _ => false,
    }
}

pub(super) static SIGNIFICANT: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| Unary::of_elements("significant_digits", |_| UNCONSTRAINED, keep_significant_digits));

fn keep_significant_digits(numbers: &ArrayRef) -> Result<ArrayRef> {
    let kept = if *numbers.data_type() == DataType::Float64 { DOUBLE_DIGITS } else { REAL_DIGITS };
    let convert = |number: f64| match number.is_finite() {
        true => round_to_digits(number, kept),
        false => unsupported("NaN or infinity as a `numeric`"),
    };
    let doubles = compute::cast(numbers, &DataType::Float64)?;
    let decimals = doubles.as_primitive::<Float64Type>().iter().map(|number| number.map(convert).transpose());
    Ok(Arc::new(decimals.collect::<Result<Decimal256Array>>()?.with_data_type(UNCONSTRAINED)))
}

pub(crate) fn list_functions() -> Vec<Arc<ScalarUDF>> {
    vec![Arc::clone(&SIGNIFICANT)]
}
