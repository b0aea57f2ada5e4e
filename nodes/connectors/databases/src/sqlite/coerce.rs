//! Reads the forms in which libraries store what SQLite has no storage class for: timestamps, dates and decimals.
//!
//! Unlike in `exact`, several stored values may be read as the same one, so SQLite's comparisons do not hold for them.

use std::ops::{Range, RangeInclusive};

use arrow::datatypes::TimeUnit;
use greylag_connectors_base::{conversion::count_tick_nanos, exact};
use greylag_protocol::duration::{DAY_MILLIS, DAY_SECONDS};
use rusqlite::types::ValueRef;

const SECOND_NANOS: i128 = 1_000_000_000;
const DAY_NANOS: i128 = DAY_SECONDS as i128 * SECOND_NANOS;
/// Julian days of the years 0 to 9999.
const JULIAN_DAYS: Range<f64> = 1_721_059.5..5_373_484.5;
const JULIAN_DAY_OF_1970: f64 = 2_440_587.5;
/// Unix times of the start of year 1 and the end of year 9999, which programs store for "never" and "forever".
const SENTINEL_SECONDS: [i64; 2] = [-62_135_596_800, 253_402_300_799];
/// These may as well be `YYYYMMDD` as seconds of 1970, so they are refused.
const PACKED_DATES: RangeInclusive<i64> = 19_000_101..=21_001_231;
/// Length of `YYYY-MM-DD`.
const DATE_BYTES: usize = 10;

/// Ticks since 1970 in UTC. Digits that the unit cannot hold are dropped.
pub(super) fn read_timestamp(value: ValueRef<'_>, unit: TimeUnit) -> Option<i64> {
    if let ValueRef::Text(text) = value
        && let Some(ticks) = exact::timestamp(text, unit)
    {
        return Some(ticks);
    }
    let tick_nanos = i128::from(count_tick_nanos(unit));
    read_nanos(value)?.div_euclid(tick_nanos).try_into().ok()
}

/// Days since 1970 of the date that a text begins with. A number has no zone, so it must be midnight in UTC.
pub(super) fn read_date(value: ValueRef<'_>) -> Option<i32> {
    let ValueRef::Text(text) = value else {
        return (read_nanos(value).filter(|nanos| nanos % DAY_NANOS == 0)? / DAY_NANOS).try_into().ok();
    };
    let (day, rest) = text.split_at_checked(DATE_BYTES)?;
    let days = exact::date(day)?;
    (rest.is_empty() || read_nanos(value).is_some()).then_some(days)
}

/// The unscaled value, rounded half away from zero, as a database with decimals would have stored it.
pub(super) fn read_decimal(value: ValueRef<'_>, precision: u8, scale: i8) -> Option<i128> {
    match value {
        ValueRef::Integer(integer) => exact::decimal_from_integer(integer, precision, scale),
        ValueRef::Real(real) => exact::decimal_from_double(real, precision, scale)
            .or_else(|| round_decimal(real.to_string().as_bytes(), precision, scale)),
        ValueRef::Text(text) => {
            exact::decimal(text, precision, scale).or_else(|| round_decimal(text, precision, scale))
        }
        ValueRef::Null | ValueRef::Blob(_) => None,
    }
}

/// Rounds a number that has more than `scale` digits after its point.
fn round_decimal(text: &[u8], precision: u8, scale: i8) -> Option<i128> {
    let point = text.iter().position(|byte| *byte == b'.')?;
    let (kept, surplus) = text.split_at_checked(point + 1 + usize::try_from(scale).ok()?)?;
    let carry = i128::from(*surplus.first()? >= b'5');
    let rounded = exact::decimal(kept, precision, scale)? + if text.starts_with(b"-") { -carry } else { carry };
    if surplus.iter().all(u8::is_ascii_digit) { exact::within(rounded, precision) } else { None }
}

fn read_nanos(value: ValueRef<'_>) -> Option<i128> {
    match value {
        ValueRef::Text(text) => parse_timestamp(std::str::from_utf8(text).ok()?),
        ValueRef::Integer(ticks) => {
            read_julian_day(ticks as f64).or_else(|| Some(i128::from(ticks) * infer_tick_nanos(ticks)?))
        }
        ValueRef::Real(ticks) if ticks.abs() < i64::MAX as f64 => read_julian_day(ticks).or_else(|| {
            let tick_nanos = infer_tick_nanos(ticks as i64)?;
            // A double has no more digits than those of microseconds.
            let micros = (ticks.fract() * tick_nanos as f64 / 1e3).round();
            Some(ticks as i128 * tick_nanos + micros as i128 * 1_000)
        }),
        _ => None,
    }
}

/// To the millisecond, as in SQLite's own functions.
fn read_julian_day(day: f64) -> Option<i128> {
    JULIAN_DAYS.contains(&day).then(|| ((day - JULIAN_DAY_OF_1970) * DAY_MILLIS as f64).round() as i128 * 1_000_000)
}

/// The unit of a Unix time, by its digits. The gaps leave out `YYYYMMDDhhmmss` and the ticks of .NET and Windows.
fn infer_tick_nanos(ticks: i64) -> Option<i128> {
    match ticks.unsigned_abs().checked_ilog10().unwrap_or(0) + 1 {
        _ if SENTINEL_SECONDS.contains(&ticks) => Some(SECOND_NANOS),
        _ if PACKED_DATES.contains(&ticks) => None,
        ..=10 => Some(SECOND_NANOS),
        11..=13 => Some(1_000_000),
        15..=16 => Some(1_000),
        19 => Some(1),
        _ => None,
    }
}

/// ISO 8601 with any number of fraction digits. The zone may follow a blank: ` +01:00`, ` UTC`, or Go's ` +0100 CET`.
fn parse_timestamp(text: &str) -> Option<i128> {
    let (day, rest) = text.split_at_checked(DATE_BYTES + 1)?;
    let (clock, zone) = rest.split_at(rest.find(|c| !matches!(c, '0'..='9' | ':' | '.')).unwrap_or(rest.len()));
    let (clock, fraction) = match clock.split_once('.') {
        Some((clock, fraction)) if clock.len() == "hh:mm:ss".len() && !fraction.contains([':', '.']) => {
            (clock, fraction)
        }
        _ => (clock, "0"),
    };
    let offset = match zone.trim() {
        "" | "UTC" | "GMT" | "Z" => "",
        zone if zone.starts_with(['+', '-']) => zone.split(' ').next()?,
        _ => return None,
    };
    let seconds = exact::timestamp(format!("{day}{clock}{offset}").as_bytes(), TimeUnit::Second)?;
    Some(i128::from(seconds) * SECOND_NANOS + format!("{fraction:0<9.9}").parse::<i128>().ok()?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn every_form_of_an_instant_is_the_same(nanos in 1_000_000_000_000_000_000..i64::MAX, minutes in -720..840) {
            let zone = chrono::FixedOffset::east_opt(minutes * 60).unwrap();
            let time = chrono::DateTime::from_timestamp_nanos(nanos).with_timezone(&zone);
            for form in ["%F %T%.9f%:z", "%FT%T%.6f%z", "%F %T%.f %:z", "%F %T%.f %z CET m=+0.01"] {
                let text = time.format(form).to_string();
                prop_assert_eq!(read_timestamp(text.as_str().into(), TimeUnit::Microsecond), Some(nanos / 1000));
            }
            for tick in [1, 1_000, 1_000_000, 1_000_000_000] {
                let read = read_timestamp(ValueRef::Integer(nanos / tick), TimeUnit::Nanosecond);
                prop_assert_eq!(read, Some(nanos / tick * tick));
            }
        }

        #[test]
        fn a_sum_of_doubles_is_the_sum_of_their_decimals(a in any::<i32>(), b in any::<i32>()) {
            let sum = ValueRef::Real(f64::from(a) / 100.0 + f64::from(b) / 100.0);
            prop_assert_eq!(read_decimal(sum, 12, 2), Some(i128::from(a) + i128::from(b)));
        }

        #[test]
        fn no_value_panics(text in "(2024-01-02)?( 03:04:05)?[-+0-9:. TZé]{0,20}", bits in any::<u64>()) {
            for value in [text.as_str().into(), ValueRef::Real(f64::from_bits(bits)), ValueRef::Integer(bits.cast_signed())] {
                let _ = (read_timestamp(value, TimeUnit::Nanosecond), read_date(value), read_decimal(value, 38, 2));
            }
        }
    }
}
