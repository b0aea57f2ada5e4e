//! The capacity of a source's column, where it affects comparisons: some sources first convert a literal to the
//! column's own type and truncate or round it, and some sort and group only by the first bytes of a value.
//!
//! Whether a column can be compared at all is decided in `capability`.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use greylag_protocol::schema::Dialect;
use serde::{Deserialize, Serialize};

use super::find_capabilities;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Storage {
    /// Unknown, or nothing is truncated.
    Any,
    /// Texts or binary values of at most this many bytes.
    Bytes(usize),
    /// This many fractional digits of a number or of a second.
    Digits(u32),
    /// PostgreSQL's `character(n)`: trailing blanks do not count.
    Padded,
}

impl Storage {
    pub(crate) fn of(dialect: Dialect, data_type: &DataType, type_name: &str) -> Self {
        let (base, length) = declared(type_name);
        find_capabilities(dialect).find_storage(data_type, &base, length)
    }

    /// Returns the latest time before this one that the column can hold, unless it can hold this one.
    pub(crate) fn round_time_down(self, value: &ScalarValue) -> Option<ScalarValue> {
        let Self::Digits(digits) = self else { return None };
        let ScalarValue::TimestampMicrosecond(Some(micros), None) = value else { return None };
        let surplus = micros.rem_euclid(10_i64.pow(6_u32.saturating_sub(digits)));
        (surplus != 0).then_some(ScalarValue::TimestampMicrosecond(Some(micros.checked_sub(surplus)?), None))
    }

    /// Whether a literal exceeds the column's capacity. No value of the column equals it then, but the source may
    /// report a match.
    pub(crate) fn cuts(self, value: &ScalarValue) -> bool {
        match self {
            Self::Any | Self::Padded => false,
            Self::Bytes(bytes) => length(value).is_some_and(|length| length > bytes),
            Self::Digits(digits) => {
                let Some((unscaled, scale)) = fraction(value) else { return false };
                let surplus = 10_i128.checked_pow(scale.saturating_sub(digits));
                surplus.is_none_or(|surplus| unscaled % surplus != 0)
            }
        }
    }
}

/// `decimal(10,2) unsigned` becomes `decimal` and 10.
fn declared(type_name: &str) -> (String, Option<usize>) {
    let (base, rest) = type_name.split_once('(').unwrap_or((type_name, ""));
    // An array of a type is a different type.
    let base = if type_name.ends_with(']') { "" } else { base.trim() };
    let digits = rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len());
    (base.to_ascii_lowercase(), rest[..digits].parse().ok())
}

fn length(value: &ScalarValue) -> Option<usize> {
    match value {
        ScalarValue::Utf8(Some(text)) | ScalarValue::LargeUtf8(Some(text)) | ScalarValue::Utf8View(Some(text)) => {
            Some(text.len())
        }
        ScalarValue::Binary(Some(bytes))
        | ScalarValue::LargeBinary(Some(bytes))
        | ScalarValue::BinaryView(Some(bytes)) => Some(bytes.len()),
        _ => None,
    }
}

/// A decimal or a time as an integer, and its number of fractional digits.
fn fraction(value: &ScalarValue) -> Option<(i128, u32)> {
    let (ticks, unit) = match value {
        ScalarValue::Decimal128(Some(unscaled), _, scale) => return Some((*unscaled, u32::try_from(*scale).ok()?)),
        ScalarValue::TimestampSecond(Some(ticks), _) => (*ticks, TimeUnit::Second),
        ScalarValue::TimestampMillisecond(Some(ticks), _) => (*ticks, TimeUnit::Millisecond),
        ScalarValue::TimestampMicrosecond(Some(ticks), _) => (*ticks, TimeUnit::Microsecond),
        ScalarValue::TimestampNanosecond(Some(ticks), _) => (*ticks, TimeUnit::Nanosecond),
        _ => return None,
    };
    let digits = match unit {
        TimeUnit::Second => 0,
        TimeUnit::Millisecond => 3,
        TimeUnit::Microsecond => 6,
        TimeUnit::Nanosecond => 9,
    };
    Some((ticks.into(), digits))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declarations_say_what_there_is_room_for() {
        use Dialect::{MySql, Postgres, Sqlite};
        let micros = DataType::Timestamp(TimeUnit::Microsecond, None);
        for (dialect, data_type, type_name, expected) in [
            (Postgres, DataType::Utf8, "name", Storage::Bytes(63)),
            (Postgres, DataType::Utf8, "character(3)", Storage::Padded),
            (Postgres, DataType::Utf8, "character(3)[]", Storage::Any),
            (Postgres, DataType::Utf8, "character varying(3)", Storage::Any),
            (Postgres, micros.clone(), "timestamp(0) without time zone", Storage::Any),
            (MySql, micros.clone(), "datetime", Storage::Digits(0)),
            (MySql, micros, "datetime(3)", Storage::Digits(3)),
            (MySql, DataType::Decimal128(10, 2), "decimal(10,2) unsigned", Storage::Digits(2)),
            (MySql, DataType::Utf8, "varchar(255)", Storage::Bytes(1020)),
            (MySql, DataType::Binary, "varbinary(2000)", Storage::Bytes(2000)),
            (MySql, DataType::Utf8, "longtext", Storage::Any),
            (Sqlite, DataType::Utf8, "name", Storage::Any),
        ] {
            assert_eq!(Storage::of(dialect, &data_type, type_name), expected, "{dialect:?} {type_name}");
        }
    }

    #[test]
    fn only_what_is_too_long_or_too_fine_is_cut() {
        let text = |length: usize| ScalarValue::from("x".repeat(length));
        for (storage, value, cut) in [
            (Storage::Bytes(63), text(63), false),
            (Storage::Bytes(63), text(64), true),
            (Storage::Any, text(5000), false),
            (Storage::Digits(2), ScalarValue::Decimal128(Some(1_000), 9, 3), false),
            (Storage::Digits(2), ScalarValue::Decimal128(Some(1_004), 9, 3), true),
            (Storage::Digits(2), ScalarValue::Decimal128(Some(14), 9, 1), false),
            (Storage::Digits(0), ScalarValue::TimestampMicrosecond(Some(3_000_000), None), false),
            (Storage::Digits(0), ScalarValue::TimestampMicrosecond(Some(-400_000), None), true),
            (Storage::Digits(3), ScalarValue::TimestampMicrosecond(Some(400_000), None), false),
            (Storage::Digits(3), ScalarValue::TimestampMicrosecond(Some(400_001), None), true),
        ] {
            assert_eq!(storage.cuts(&value), cut, "{storage:?} {value:?}");
        }
    }
}
