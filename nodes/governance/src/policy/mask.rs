//! Masks: parsing, adapting them to a column, and their definition. [`apply`] is the reference that the engine's own
//! expressions must match.
//!
//! INVARIANT: a mask that does not fit a column's type becomes the strongest, [`Mask::Null`], never none.

use chrono::{DateTime, Datelike, Months};
use greylag_protocol::{
    duration::DAY_MILLIS,
    filter::FilterValue,
    obligation::{DateUnit, Mask},
};
use sha2::{Digest, Sha256};

use super::catalog::{ColumnFacts, ValueKind};

/// Longest text of `redact:`, and most characters that `partial:` shows at either end.
const MASK_CHARACTERS_MAX: usize = 64;

/// What `redact` shows without a text of its own.
const REDACTED: &str = "[redacted]";

/// Parses the value of `@mask`. The error says what was expected.
pub fn parse(text: &str) -> Result<Mask, String> {
    let (kind, argument) = match text.split_once(':') {
        Some((kind, argument)) => (kind, Some(argument)),
        None => (text, None),
    };
    match (kind, argument) {
        ("null", None) => Ok(Mask::Null),
        ("full", None) => Ok(Mask::Full),
        ("hash", None) => Ok(Mask::Hash),
        ("redact", None) => Ok(Mask::Redact(REDACTED.into())),
        ("redact", Some(shown)) if shown.chars().count() <= MASK_CHARACTERS_MAX => Ok(Mask::Redact(shown.into())),
        ("partial", Some(pattern)) => partial(pattern).ok_or_else(|| {
            format!("`{pattern}` is not a pattern such as `2*4`: first characters, filler, last characters")
        }),
        ("date", Some(unit)) => match unit {
            "hour" => Ok(Mask::Truncate(DateUnit::Hour)),
            "day" => Ok(Mask::Truncate(DateUnit::Day)),
            "month" => Ok(Mask::Truncate(DateUnit::Month)),
            "quarter" => Ok(Mask::Truncate(DateUnit::Quarter)),
            "year" => Ok(Mask::Truncate(DateUnit::Year)),
            _ => Err(format!("`{unit}` is not one of hour, day, month, quarter, year")),
        },
        _ => Err(format!(
            "`{text}` is not a mask: null, redact, redact:<text>, full, hash, partial:<first><filler><last>, date:<unit>"
        )),
    }
}

fn partial(pattern: &str) -> Option<Mask> {
    let at = pattern.find(|c: char| !c.is_ascii_digit())?;
    let fill = pattern[at..].chars().next()?;
    let count = |digits: &str| match digits {
        "" => Some(0),
        digits => digits.parse::<u32>().ok().filter(|n| *n as usize <= MASK_CHARACTERS_MAX),
    };
    let (first, last) = (count(&pattern[..at])?, count(&pattern[at + fill.len_utf8()..])?);
    Some(Mask::Partial { first, last, fill })
}

/// The mask, adapted to this column.
pub fn fitting(mask: &Mask, column: &ColumnFacts) -> Mask {
    let fits = match mask {
        Mask::Null => true,
        Mask::Redact(_) | Mask::Full | Mask::Partial { .. } => column.kind == Some(ValueKind::Text),
        Mask::Hash => column.kind == Some(ValueKind::Text) || column.is_int64,
        Mask::Truncate(_) => column.kind == Some(ValueKind::Instant),
    };
    if fits { mask.clone() } else { Mask::Null }
}

/// The masked value. `None` is NULL. A value of a type that the mask does not fit becomes NULL.
pub fn apply(mask: &Mask, value: Option<FilterValue>, salt: &[u8]) -> Option<FilterValue> {
    match (mask, value) {
        (Mask::Null, _) => None,
        (Mask::Redact(text), Some(FilterValue::Text(_)) | None) => Some(FilterValue::Text(text.clone())),
        (_, None) => None,
        (Mask::Full, Some(FilterValue::Text(text))) => Some(FilterValue::Text("*".repeat(text.chars().count()))),
        (Mask::Partial { first, last, fill }, Some(FilterValue::Text(text))) => {
            Some(FilterValue::Text(partly(&text, *first as usize, *last as usize, *fill)))
        }
        (Mask::Hash, Some(FilterValue::Text(text))) => {
            let digest = salted(salt, b"text", text.as_bytes());
            Some(FilterValue::Text(hex::encode(&digest[..16])))
        }
        (Mask::Hash, Some(FilterValue::Integer(integer))) => {
            let digest = salted(salt, b"int8", &integer.to_be_bytes());
            let bits = digest[..8].iter().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte));
            Some(FilterValue::Integer((bits >> 1) as i64))
        }
        (Mask::Truncate(unit), Some(FilterValue::Instant(ms))) => truncated(ms, *unit).map(FilterValue::Instant),
        _ => None,
    }
}

/// SHA-256 of the salt, four bytes that identify the type, and the value.
fn salted(salt: &[u8], kind: &[u8; 4], value: &[u8]) -> [u8; 32] {
    Sha256::new().chain_update(salt).chain_update(kind).chain_update(value).finalize().into()
}

fn partly(text: &str, first: usize, last: usize, fill: char) -> String {
    let length = text.chars().count();
    let shown = |at: usize| length > first + last && (at < first || at >= length - last);
    text.chars().enumerate().map(|(at, c)| if shown(at) { c } else { fill }).collect()
}

const HOUR_MS: i64 = 3_600_000;

/// The start of the unit. `None` for a time outside the calendar, which covers 262,000 years before and after year 0.
fn truncated(ms: i64, unit: DateUnit) -> Option<i64> {
    let at = DateTime::from_timestamp_millis(ms)?;
    let months = match unit {
        DateUnit::Hour => return Some(ms.div_euclid(HOUR_MS) * HOUR_MS),
        DateUnit::Day => return Some(ms.div_euclid(DAY_MILLIS) * DAY_MILLIS),
        DateUnit::Month => 0,
        DateUnit::Quarter => at.month0() % 3,
        DateUnit::Year => at.month0(),
    };
    let first = at.date_naive().with_day(1)?.checked_sub_months(Months::new(months))?;
    Some(i64::from(first.to_epoch_days()) * DAY_MILLIS)
}

#[cfg(test)]
#[path = "mask_test.rs"]
mod tests;
