//! Reads values as numbers. Arrow's `cast` would do that too, and double the module's size.

use arrow::{
    array::{ArrayRef, AsArray},
    datatypes::*,
};
use greylag_protocol::text::{count_nanos, moment_at, read_interval};
use serde::Serialize;

const DAY_NANOS: i128 = 86_400_000_000_000;

/// How a column is aligned, and what it can be in a chart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Number,
    /// A date or a timestamp.
    Time,
    Text,
}

impl Kind {
    pub(crate) fn of(data_type: &DataType) -> Self {
        match data_type {
            DataType::Date32 | DataType::Timestamp(..) => Self::Time,
            other if other.is_numeric() => Self::Number,
            _ => Self::Text,
        }
    }
}

/// An integer that orders a column's values as SQL does. `None` for types that are ordered by their text.
pub(crate) fn rank_value(array: &ArrayRef, row: usize) -> Option<i256> {
    if let Some(float) = read_float(array, row) {
        // Adding zero removes the sign of -0. NaN is the greatest value, whatever its sign.
        let bits = if float.is_nan() { f64::NAN } else { float + 0.0 }.to_bits().cast_signed();
        return Some(i256::from(if bits < 0 { bits ^ i64::MAX } else { bits }));
    }
    Some(i256::from_i128(match array.data_type() {
        DataType::Int8 => array.as_primitive::<Int8Type>().value(row).into(),
        DataType::Int16 => array.as_primitive::<Int16Type>().value(row).into(),
        DataType::Int32 => array.as_primitive::<Int32Type>().value(row).into(),
        DataType::Int64 => array.as_primitive::<Int64Type>().value(row).into(),
        DataType::UInt8 => array.as_primitive::<UInt8Type>().value(row).into(),
        DataType::UInt16 => array.as_primitive::<UInt16Type>().value(row).into(),
        DataType::UInt32 => array.as_primitive::<UInt32Type>().value(row).into(),
        DataType::UInt64 => array.as_primitive::<UInt64Type>().value(row).into(),
        DataType::Decimal32(..) => array.as_primitive::<Decimal32Type>().value(row).into(),
        DataType::Decimal64(..) => array.as_primitive::<Decimal64Type>().value(row).into(),
        DataType::Decimal128(..) => array.as_primitive::<Decimal128Type>().value(row),
        DataType::Decimal256(..) => return Some(array.as_primitive::<Decimal256Type>().value(row)),
        DataType::Duration(unit) => count_nanos(array, row, *unit).into(),
        DataType::Interval(unit) => {
            let interval = read_interval(array, row, *unit);
            (i128::from(interval.months) * 30 + i128::from(interval.days)) * DAY_NANOS
                + i128::from(interval.nanoseconds)
        }
        _ => moment_at(array, row).map(|moment| i128::from(moment.day) * DAY_NANOS + i128::from(moment.nanos))?,
    }))
}

/// A number, or a time in seconds since 1970. `None` for NULL and for what cannot be drawn.
pub(crate) fn measure_value(array: &ArrayRef, row: usize) -> Option<f64> {
    let scale = match array.data_type() {
        _ if array.is_null(row) => return None,
        of if of.is_floating() => return read_float(array, row).filter(|float| float.is_finite()),
        DataType::Decimal32(_, scale) | DataType::Decimal64(_, scale) => *scale,
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => *scale,
        of if Kind::of(of) == Kind::Time => 9,
        _ => 0,
    };
    let rank = rank_value(array, row)?;
    let (low, high) = rank.to_parts();
    let whole = rank.to_i128().map_or(high as f64 * 2f64.powi(128) + low as f64, |small| small as f64);
    Some(whole / 10f64.powi(scale.into()))
}

fn read_float(array: &ArrayRef, row: usize) -> Option<f64> {
    match array.data_type() {
        DataType::Float16 => Some(array.as_primitive::<Float16Type>().value(row).to_f64()),
        DataType::Float32 => Some(array.as_primitive::<Float32Type>().value(row).into()),
        DataType::Float64 => Some(array.as_primitive::<Float64Type>().value(row)),
        _ => None,
    }
}
