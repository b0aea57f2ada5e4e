//! The length of a day, and lengths of time as people declare them: `30s`, `5 minutes`, `1 day`.

use std::time::Duration;

/// A day in UTC. Unix time has no leap seconds, so all days are equally long.
pub const DAY: Duration = Duration::from_secs(86_400);
/// Milliseconds of a day, for clock readings and limits, which are unsigned.
pub const DAY_MS: u64 = DAY.as_secs() * 1_000;
/// Seconds of a day, for values of SQL, which are signed.
pub const DAY_SECONDS: i64 = DAY.as_secs() as i64;
/// Milliseconds of a day, for values of SQL.
pub const DAY_MILLIS: i64 = DAY_SECONDS * 1_000;
/// Microseconds of a day, for values of SQL. Nanoseconds are in [`DAY_NANOS`](crate::text::calendar::DAY_NANOS).
pub const DAY_MICROS: i64 = DAY_MILLIS * 1_000;

/// Completes "must be".
pub const DURATION_FORM: &str = "a number and a unit, such as `30s`, `5 minutes` or `1 day`, of at most 366 days";

const DURATION_MS_MAX: u64 = 366 * DAY_MS;
/// The longest first.
const UNITS: [(u64, &str, &[&str]); 6] = [
    (7 * DAY_MS, "week", &["w"]),
    (DAY_MS, "day", &["d"]),
    (3_600_000, "hour", &["h"]),
    (60_000, "minute", &["m", "min"]),
    (1_000, "second", &["s", "sec"]),
    (1, "millisecond", &["ms"]),
];

/// Only zero needs no unit.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.trim().to_ascii_lowercase();
    let (count, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let (count, unit) = (count.parse::<u64>().ok()?, unit.trim_start());
    if count == 0 && unit.is_empty() {
        return Some(Duration::ZERO);
    }
    let singular = unit.strip_suffix('s').unwrap_or(unit);
    let (unit_ms, ..) = UNITS.iter().find(|(_, name, short)| *name == singular || short.contains(&unit))?;
    count.checked_mul(*unit_ms).filter(|ms| *ms <= DURATION_MS_MAX).map(Duration::from_millis)
}

/// In the longest unit that loses nothing.
pub fn write_duration(ms: u64) -> String {
    let (unit_ms, name, _) =
        UNITS.into_iter().find(|(unit, ..)| ms > 0 && ms.is_multiple_of(*unit)).unwrap_or(UNITS[4]);
    format!("{} {name}{}", ms / unit_ms, if ms == unit_ms { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::calendar::DAY_NANOS;

    #[test]
    fn a_day_is_equally_long_in_all_units() {
        assert_eq!(DAY_MS, 86_400_000);
        assert_eq!(DAY_SECONDS, 86_400);
        assert_eq!(DAY_MILLIS, 86_400_000);
        assert_eq!(DAY_MICROS * 1_000, DAY_NANOS);
    }

    #[test]
    fn a_duration_is_a_whole_number_and_a_unit() {
        for (text, ms) in [("0", 0), ("30s", 30_000), (" 5 Minutes", 300_000), ("1 day", 86_400_000), ("7ms", 7)] {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "5", "s", "-1s", "1.5h", "1 month", "367d", "99999999999999999w", "1h 5m", "٣s"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn what_is_written_is_read_back() {
        for ms in UNITS.iter().flat_map(|(unit, ..)| (0..52).map(move |count| count * unit)) {
            assert_eq!(parse_duration(&write_duration(ms)), Some(Duration::from_millis(ms)));
        }
    }
}
