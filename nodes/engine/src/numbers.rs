//! Integers, and dates as days since 1970, as statistics and join keys have them.

use datafusion::common::{ColumnStatistics, ScalarValue};

/// `None` for NULL, for other types, and for numbers that need 64 bits without a sign.
pub fn number(value: &ScalarValue) -> Option<i64> {
    match value {
        ScalarValue::Int8(value) => value.map(i64::from),
        ScalarValue::Int16(value) => value.map(i64::from),
        ScalarValue::Int32(value) | ScalarValue::Date32(value) => value.map(i64::from),
        ScalarValue::Int64(value) => *value,
        ScalarValue::UInt8(value) => value.map(i64::from),
        ScalarValue::UInt16(value) => value.map(i64::from),
        ScalarValue::UInt32(value) => value.map(i64::from),
        ScalarValue::UInt64(value) => value.and_then(|value| i64::try_from(value).ok()),
        _ => None,
    }
}

/// Returns the least and the greatest number of a column, if its statistics have both.
pub fn find_range(column: &ColumnStatistics) -> Option<(i64, i64)> {
    let least = number(column.min_value.get_value()?)?;
    let greatest = number(column.max_value.get_value()?)?;
    Some((least, greatest))
}

/// Returns how many integers a range has. A column has no more different values than that.
pub(crate) fn count_range((least, greatest): (i64, i64)) -> u64 {
    greatest.abs_diff(least).saturating_add(1)
}
