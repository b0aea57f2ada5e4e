//! Accepts the text forms that PostgreSQL accepts for other types: `2024-1-5`, `20240105`, `1 day 04:05`,
//! `P1Y2M`, `1e3`. Arrow parses fewer, so texts are rewritten to its form.

use std::fmt::Write;

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use greylag_protocol::text::{point, zone::Zone};

use super::{
    abbreviations::ZoneName,
    calendar::{DAY_NANOS, Moment},
    parse_interval::{Qualifier, parse_interval},
    parse_time::{Point, parse_point},
};

/// Most digits of a decimal.
const DECIMAL_DIGITS: usize = 76;

/// Rewrites a text to the form that a cast to this type accepts. `None` if it needs no change or is invalid.
pub(crate) fn readable(text: &str, to: &DataType) -> Option<String> {
    match to {
        DataType::Date32 | DataType::Date64 => match parse_point(text, None)? {
            Point::Finite { day, .. } => Some(point(Moment { day, nanos: 0 }, &DataType::Date32, ' ')),
            Point::Infinite(_) => None,
        },
        DataType::Timestamp(_, label) => {
            let Point::Finite { day, nanos, zone } = parse_point(text, None)? else { return None };
            let local = Moment { day: day + nanos / DAY_NANOS, nanos: nanos % DAY_NANOS };
            // A timestamp without time zone drops the zone of its text, and does not apply it.
            let zone = label.as_ref().and(zone).unwrap_or(ZoneName::Plain(Zone::UTC));
            Some(point(zone.to_instant(local), to, 'T'))
        }
        DataType::Interval(_) => parse_interval(text, Qualifier::NONE)?.to_interval().map(|interval| {
            format!("{} months {} days {} nanoseconds", interval.months, interval.days, interval.nanoseconds)
        }),
        DataType::Decimal128(..) | DataType::Decimal256(..) => without_exponent(text.trim()),
        _ => None,
    }
}

/// `1.5e3` as `1500`. None without an exponent.
pub(crate) fn without_exponent(text: &str) -> Option<String> {
    let (sign, number) = match text.strip_prefix('-') {
        Some(number) => ("-", number),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let (mantissa, exponent) = number.split_once(['e', 'E'])?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent: i64 = exponent.parse().ok()?;
    let shift =
        usize::try_from(exponent.unsigned_abs()).ok().filter(|shift| *shift + mantissa.len() <= DECIMAL_DIGITS)?;
    let mut out = String::from(sign);
    if exponent < 0 {
        let padded = format!("{}{whole}{fraction}", "0".repeat(shift + 1));
        let point = padded.len() - shift - fraction.len();
        let whole = padded[..point].trim_start_matches('0');
        let _ = write!(out, "{}.{}", if whole.is_empty() { "0" } else { whole }, &padded[point..]);
    } else if shift < fraction.len() {
        let _ = write!(out, "{whole}{}.{}", &fraction[..shift], &fraction[shift..]);
    } else {
        let _ = write!(out, "{whole}{fraction}{}", "0".repeat(shift - fraction.len()));
    }
    Some(out)
}

/// The bytes that a text represents: hexadecimal digits as in `\x00ff`, or characters with the escapes `\\` and `\377`.
pub(crate) fn read_bytes(text: &str) -> Option<Vec<u8>> {
    if let Some(digits) = text.strip_prefix("\\x") {
        // Blanks may stand between bytes, but not within one.
        let pairs = digits.split_ascii_whitespace().flat_map(|run| run.as_bytes().chunks(2));
        let read_digit = |digit: Option<&u8>| char::from(*digit?).to_digit(16).map(|value| value as u8);
        return pairs.map(|pair| Some(read_digit(pair.first())? << 4 | read_digit(pair.get(1))?)).collect();
    }
    let (mut out, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let Some((byte, after)) = rest.split_first() {
        rest = after;
        match (byte, after) {
            (b'\\', [b'\\', after @ ..]) => {
                out.push(b'\\');
                rest = after;
            }
            (b'\\', [high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', after @ ..]) => {
                out.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                rest = after;
            }
            (b'\\', _) => return None,
            (byte, _) => out.push(*byte),
        }
    }
    Some(out)
}

/// A number as the decimal that has exactly its digits. `None` for any other text, and for more than 38 digits.
pub(crate) fn read_decimal(text: &str) -> Option<ScalarValue> {
    let text = text.trim();
    let plain = if text.contains(['e', 'E']) { without_exponent(text)? } else { text.to_owned() };
    let (whole, fraction) = plain.split_once('.').unwrap_or((&plain, ""));
    if !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let precision = digits.unsigned_abs().to_string().len().max(fraction.len());
    ScalarValue::try_new_decimal128(digits, u8::try_from(precision).ok()?, i8::try_from(fraction.len()).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::TimeUnit;

    use super::*;

    #[test]
    fn dates_and_times_are_written_as_iso_8601_has_them() {
        let timestamp = DataType::Timestamp(TimeUnit::Microsecond, None);
        let cases = [
            ("2024-1-5", "2024-01-05T00:00:00"),
            (" 20240105 ", "2024-01-05T00:00:00"),
            ("2024/01/05 7:30", "2024-01-05T07:30:00"),
            ("2023-12-31 24:00:00", "2024-01-01T00:00:00"),
            ("2023-12-31T23:59:59.5 +02", "2023-12-31T23:59:59.5"),
        ];
        for (text, expected) in cases {
            assert_eq!(readable(text, &timestamp).as_deref(), Some(expected));
        }
        assert_eq!(readable("2023-12-31 24:00", &DataType::Date32).as_deref(), Some("2023-12-31"));
        for text in ["2023-02-29", "13.1.2024", "x", "", "2024-01", "2024-01-05-06"] {
            assert_eq!(readable(text, &timestamp), None, "{text}");
        }
        assert_eq!(readable("2024-01-05 25", &timestamp), None);
    }

    #[test]
    fn numbers_and_bytes() {
        assert_eq!(without_exponent("-1.25e3").as_deref(), Some("-1250"));
        assert_eq!(without_exponent("1.25e1").as_deref(), Some("12.5"));
        assert_eq!(without_exponent("1.5E-3").as_deref(), Some("0.0015"));
        assert_eq!(without_exponent("12"), None);
        assert_eq!(read_bytes("\\x00fF"), Some(vec![0, 255]));
        assert_eq!(read_bytes("a\\\\\\001"), Some(vec![b'a', b'\\', 1]));
        assert_eq!((read_bytes("\\x0"), read_bytes("\\9")), (None, None));
    }
}
