//! Notations that several dialects share: quoted names and texts, hexadecimal bytes, dates and times, decimal digits.

use std::fmt::Write as _;

use arrow::datatypes::TimeUnit;
use chrono::{Datelike, NaiveDate};
use datafusion::common::ScalarValue;
use greylag_protocol::{duration::DAY_SECONDS, text::written};

/// Most digits of a literal that every dialect reads exactly: the limit is MySQL's.
const DECIMAL_DIGITS_MAX: usize = 65;
/// Years that every dialect writes with four digits.
const YEARS: std::ops::RangeInclusive<i32> = 1000..=9999;

/// Quotes a text and doubles the quotes inside it.
pub(super) fn quoted(text: &str, quote: char) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push(quote);
    for piece in text.split_inclusive(quote) {
        out.push_str(piece);
        if piece.ends_with(quote) {
            out.push(quote);
        }
    }
    out.push(quote);
    out
}

/// The text of a text value.
pub(super) fn text(value: &ScalarValue) -> Option<&str> {
    match value {
        ScalarValue::Utf8(Some(text)) | ScalarValue::LargeUtf8(Some(text)) | ScalarValue::Utf8View(Some(text)) => {
            Some(text)
        }
        _ => None,
    }
}

pub(super) fn bytes(value: &ScalarValue) -> Option<&[u8]> {
    match value {
        ScalarValue::Binary(Some(bytes))
        | ScalarValue::LargeBinary(Some(bytes))
        | ScalarValue::BinaryView(Some(bytes)) => Some(bytes),
        _ => None,
    }
}

/// Digits of an integer of any width.
pub(super) fn integer(value: &ScalarValue) -> Option<String> {
    Some(match value {
        ScalarValue::Int8(Some(v)) => v.to_string(),
        ScalarValue::Int16(Some(v)) => v.to_string(),
        ScalarValue::Int32(Some(v)) => v.to_string(),
        ScalarValue::Int64(Some(v)) => v.to_string(),
        ScalarValue::UInt8(Some(v)) => v.to_string(),
        ScalarValue::UInt16(Some(v)) => v.to_string(),
        ScalarValue::UInt32(Some(v)) => v.to_string(),
        ScalarValue::UInt64(Some(v)) => v.to_string(),
        _ => return None,
    })
}

/// A finite floating-point value. Every single-precision value is exactly a double.
pub(super) fn double(value: &ScalarValue) -> Option<f64> {
    match value {
        ScalarValue::Float64(Some(v)) => Some(*v),
        ScalarValue::Float32(Some(v)) => Some(f64::from(*v)),
        _ => None,
    }
    .filter(|v| v.is_finite())
}

/// `-12.340` for an unscaled value of -12340 and a scale of 3.
pub(super) fn decimal(value: &ScalarValue) -> Option<String> {
    match value {
        ScalarValue::Decimal128(Some(_), _, 0..) => written(&value.to_array().ok()?, 0).ok(),
        ScalarValue::Decimal256(Some(_), _, 0..) => {
            written(&value.to_array().ok()?, 0).ok().filter(|text| text.len() <= DECIMAL_DIGITS_MAX)
        }
        _ => None,
    }
}

/// `YYYY-MM-DD`.
pub(super) fn date(value: &ScalarValue) -> Option<String> {
    let ScalarValue::Date32(Some(days)) = value else { return None };
    day(i64::from(*days))
}

/// `YYYY-MM-DD HH:MM:SS.ffffff` with as many digits as the unit has, and the time zone.
pub(super) fn timestamp(value: &ScalarValue) -> Option<(String, Option<&str>)> {
    let (ticks, unit, zone) = match value {
        ScalarValue::TimestampSecond(Some(v), zone) => (*v, TimeUnit::Second, zone),
        ScalarValue::TimestampMillisecond(Some(v), zone) => (*v, TimeUnit::Millisecond, zone),
        ScalarValue::TimestampMicrosecond(Some(v), zone) => (*v, TimeUnit::Microsecond, zone),
        ScalarValue::TimestampNanosecond(Some(v), zone) => (*v, TimeUnit::Nanosecond, zone),
        _ => return None,
    };
    let (per_second, digits) = match unit {
        TimeUnit::Second => (1, 0),
        TimeUnit::Millisecond => (1_000, 3),
        TimeUnit::Microsecond => (1_000_000, 6),
        TimeUnit::Nanosecond => (1_000_000_000, 9),
    };
    let (seconds, fraction) = (ticks.div_euclid(per_second), ticks.rem_euclid(per_second));
    let days = seconds.div_euclid(DAY_SECONDS);
    let clock = seconds.rem_euclid(DAY_SECONDS);
    let mut out = day(days)?;
    let _ = write!(out, " {:02}:{:02}:{:02}", clock / 3600, clock / 60 % 60, clock % 60);
    if digits > 0 {
        let _ = write!(out, ".{fraction:0digits$}");
    }
    Some((out, zone.as_deref()))
}

/// Whether a zone is UTC, so that a time needs no conversion.
pub(crate) fn is_utc(zone: &str) -> bool {
    matches!(zone, "UTC" | "+00:00" | "Z" | "Etc/UTC")
}

fn day(days: i64) -> Option<String> {
    let date = NaiveDate::from_epoch_days(i32::try_from(days).ok()?)?;
    YEARS.contains(&date.year()).then(|| date.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings() {
        assert_eq!(quoted("it's", '\''), "'it''s'");
        let decimals = [
            (0, 2, "0.00"),
            (-5, 2, "-0.05"),
            (12340, 3, "12.340"),
            (7, 0, "7"),
            (i128::MIN + 1, 0, "-170141183460469231731687303715884105727"),
        ];
        for (unscaled, scale, expected) in decimals {
            assert_eq!(decimal(&ScalarValue::Decimal128(Some(unscaled), 38, scale)).as_deref(), Some(expected));
        }
        assert_eq!(decimal(&ScalarValue::Decimal128(Some(1), 5, -2)), None);
        let dates = [
            (0, Some("1970-01-01")),
            (-1, Some("1969-12-31")),
            (11_016, Some("2000-02-29")),
            (9_204, Some("1995-03-15")),
            (i32::MAX, None),
            (i32::MIN, None),
        ];
        for (days, expected) in dates {
            assert_eq!(date(&ScalarValue::Date32(Some(days))).as_deref(), expected, "{days}");
        }
        let before = ScalarValue::TimestampMicrosecond(Some(-1), None);
        assert_eq!(timestamp(&before), Some(("1969-12-31 23:59:59.999999".into(), None)));
        let second = ScalarValue::TimestampSecond(Some(951_782_400), Some("UTC".into()));
        assert_eq!(timestamp(&second), Some(("2000-02-29 00:00:00".into(), Some("UTC"))));
        assert_eq!(timestamp(&ScalarValue::TimestampSecond(Some(i64::MAX), None)), None);
    }
}
