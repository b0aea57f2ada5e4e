//! `CAST(2.5 AS INT)` is 3, but 2 for a double: PostgreSQL rounds decimals away from zero and doubles to even.
//! DataFusion truncates.

use std::sync::{Arc, LazyLock};

use arrow::{
    array::{ArrayRef, AsArray},
    compute::cast,
    datatypes::{DataType, Float32Type, Float64Type},
};
use datafusion::{
    common::Result,
    logical_expr::{Expr, ScalarUDF},
};

use crate::{
    floats::round_to_even,
    functions::{
        nesting::find_element_type,
        unary::{Unary, call},
    },
};

/// Rounds a value before it is cast to an integer.
pub(super) fn rounded(value: Expr, from: &DataType) -> Option<Expr> {
    match from {
        DataType::List(item) => rounded(value, item.data_type()),
        DataType::Float32 | DataType::Float64 | DataType::Decimal128(_, 1..) | DataType::Decimal256(_, 1..) => {
            // Not a cast to scale 0: the optimiser would remove it from a comparison.
            Some(call(&NEAREST, value))
        }
        _ => None,
    }
}

static NEAREST: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| Unary::of_elements("nearest", whole, nearest));

/// The nearest whole number. Ties go to the even neighbour for a double, away from zero for a decimal.
fn nearest(numbers: &ArrayRef) -> Result<ArrayRef> {
    Ok(match numbers.data_type() {
        DataType::Float32 => {
            Arc::new(numbers.as_primitive::<Float32Type>().unary::<_, Float32Type>(f32::round_ties_even))
        }
        DataType::Float64 => Arc::new(numbers.as_primitive::<Float64Type>().unary::<_, Float64Type>(round_to_even)),
        // Arrow rounds when a cast reduces the scale.
        decimal => cast(numbers, &whole(decimal))?,
    })
}

/// The type with scale 0.
fn whole(data_type: &DataType) -> DataType {
    let digits = |precision: u8, scale: i8| (precision + 1).saturating_sub(scale.unsigned_abs()).max(1);
    match data_type {
        DataType::Decimal128(precision, scale @ 1..) => DataType::Decimal128(digits(*precision, *scale), 0),
        DataType::Decimal256(precision, scale @ 1..) => DataType::Decimal256(digits(*precision, *scale), 0),
        other => other.clone(),
    }
}

/// Whether this is an integer, or an array of them.
pub(super) fn holds_integers(data_type: &DataType) -> bool {
    find_element_type(data_type).is_integer()
}

pub(crate) fn list_functions() -> Vec<Arc<ScalarUDF>> {
    vec![Arc::clone(&NEAREST)]
}
