//! The periods of quotas, in UTC. There is no clock here: callers pass the time.

use std::fmt;

use chrono::{DateTime, Datelike, Months, NaiveDate, SecondsFormat, Utc};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::duration::DAY_MS;

const HOUR_MS: u64 = 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Period {
    Hour,
    Day,
    Month,
    /// Such a quota limits the rate of statements, not credits. Needs `Level::AGENTS`.
    Second,
}

impl Period {
    /// Start of the period that contains this time, and start of the next one, milliseconds.
    pub fn span(self, unix_ms: u64) -> (u64, u64) {
        let whole = |length: u64| {
            let start = unix_ms - unix_ms % length;
            (start, start.saturating_add(length))
        };
        match self {
            Period::Second => whole(1_000),
            Period::Hour => whole(HOUR_MS),
            Period::Day => whole(DAY_MS),
            Period::Month => {
                let day = utc(unix_ms).date_naive();
                let first = day.with_day(1).unwrap_or(day);
                let ms = |day: NaiveDate| u64::try_from(day.to_epoch_days()).unwrap_or_default() * DAY_MS;
                (ms(first), first.checked_add_months(Months::new(1)).map_or(u64::MAX, ms))
            }
        }
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Period::Second => "second",
            Period::Hour => "hour",
            Period::Day => "day",
            Period::Month => "month",
        })
    }
}

/// Formats a time as `2024-02-29T12:00:00Z`, without fractions of a second.
pub fn utc_text(unix_ms: u64) -> String {
    utc(unix_ms).to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// A time after the calendar's last year becomes its last moment.
fn utc(unix_ms: u64) -> DateTime<Utc> {
    i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis).unwrap_or(DateTime::<Utc>::MAX_UTC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_are_those_of_the_calendar() {
        // 2024-02-29T12:00:00Z is in a leap February; 2100 is no leap year.
        let cases = [
            (0, 0, 31),
            (1_709_208_000_000, 19_754, 29),
            (1_735_689_599_999, 20_058, 31),
            (4_105_900_800_000, 47_513, 28),
        ];
        for (at, first_day, days) in cases {
            let (start, end) = Period::Month.span(at);
            assert_eq!((start / DAY_MS, (end - start) / DAY_MS), (first_day, days), "{at}");
        }
        let (start, end) = Period::Month.span(u64::MAX);
        assert!(start < end, "a clock that is far off is no panic");
    }

    #[test]
    fn moments_are_written_by_the_calendar() {
        let cases = [
            (0, "1970-01-01T00:00:00Z"),
            (1_709_208_000_000, "2024-02-29T12:00:00Z"),
            (1_735_689_599_999, "2024-12-31T23:59:59Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00Z"),
        ];
        for (at, text) in cases {
            assert_eq!(utc_text(at), text);
        }
    }

    #[test]
    fn periods_meet_without_gap() {
        for period in [Period::Hour, Period::Day, Period::Month] {
            let mut at = 0;
            for _ in 0..5000 {
                let (start, end) = period.span(at);
                assert_eq!(start, at, "{period}");
                assert_eq!(period.span(end - 1), (start, end));
                at = end;
            }
        }
    }
}
