//! How a materialized view is stored and refreshed.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::following::{FOLLOW_EVERY_MS, Following};
use crate::{
    duration::{DAY_MS, parse_duration, write_duration},
    level::Level,
    text::{
        calendar::{Moment, SECOND_NANOS},
        zone::Zone,
    },
};

const MINUTE_NANOS: i64 = 60 * SECOND_NANOS;
const MILLISECOND_NANOS: i64 = SECOND_NANOS / 1_000;

/// Where and when a view's rows are stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Materialization {
    /// A writable source. The coordinator replaces an empty name by the only one.
    pub source: String,
    /// A view without an interval and times of day runs after the materialized views that it reads, and on request.
    pub every_ms: Option<u64>,
    /// A refresh replaces only the rows from the greatest value that this column has had.
    pub incremental_by: Option<String>,
    /// The times of day at which the view is refreshed, in its time zone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refresh_at: Vec<TimeOfDay>,
    /// The zone in which the query is computed, by its name in Arrow. `None` stands for UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// How far below the greatest value an increment begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub look_back: Option<LookBack>,
    /// A row of an increment replaces the stored row that has the same values in these columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unique_key: Vec<String>,
    /// The partition columns of the stored table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partition_by: Vec<String>,
    /// It is set if a refresh reads only the rows that the table's database reports as changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub following: Option<Following>,
    /// Statements over the view's inputs use its rows unasked while these are at most so old.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usable_within_ms: Option<u64>,
}

/// The minutes since midnight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TimeOfDay(u16);

/// A distance between two values of a growing column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LookBack {
    /// The column is a date or a timestamp.
    Milliseconds(u64),
    /// The column is an integer.
    Count(u64),
}

impl Materialization {
    pub fn find_zone(&self) -> Zone {
        self.time_zone.as_deref().and_then(Zone::parse_label).unwrap_or(Zone::UTC)
    }

    pub fn set_zone(&mut self, zone: Zone) {
        self.time_zone = (zone != Zone::UTC).then(|| zone.write_label());
    }

    /// Returns whether the clock makes refreshes due.
    pub fn is_scheduled(&self) -> bool {
        self.find_interval_ms().is_some() || !self.refresh_at.is_empty()
    }

    pub fn find_interval_ms(&self) -> Option<u64> {
        self.every_ms.or(self.following.map(|_| FOLLOW_EVERY_MS))
    }

    /// Returns the first of the view's times of day that follows an instant.
    pub fn find_time_after(&self, unix_ms: u64) -> Option<u64> {
        let zone = self.find_zone();
        // No zone is a whole day away from UTC, so the local days around the day in UTC have the answer.
        let day = (unix_ms / DAY_MS) as i64;
        let locals = (day - 1..=day + 2).flat_map(|day| self.refresh_at.iter().map(move |time| time.place_on(day)));
        let instants = locals.filter_map(|local| count_milliseconds(zone.to_instant(local)));
        instants.filter(|instant| *instant > unix_ms).min()
    }

    /// Returns whether rows that were stored under one declaration are valid under the other.
    pub fn has_same_rows(&self, other: &Self) -> bool {
        self.source == other.source
            && self.incremental_by == other.incremental_by
            && self.time_zone == other.time_zone
            && self.unique_key == other.unique_key
            && self.partition_by == other.partition_by
            && self.following.is_some() == other.following.is_some()
    }

    /// Returns the protocol level that a mesh needs for these settings.
    pub fn level(&self) -> Level {
        let is_plain = self.refresh_at.is_empty()
            && self.time_zone.is_none()
            && self.look_back.is_none()
            && self.unique_key.is_empty()
            && self.partition_by.is_empty()
            && self.following.is_none()
            && self.usable_within_ms.is_none();
        if is_plain { Level::RESULTS } else { Level::WRITES }
    }
}

impl TimeOfDay {
    /// Completes "must be".
    pub const FORM: &str = "a time from `00:00` to `23:59`";

    pub fn parse(text: &str) -> Option<Self> {
        let (hour, minute) = text.split_once(':')?;
        let is_number = |digits: &str| digits.bytes().all(|digit| digit.is_ascii_digit());
        if !is_number(hour) || !is_number(minute) || minute.len() != 2 {
            return None;
        }
        let hour: u16 = hour.parse().ok()?;
        let minute: u16 = minute.parse().ok()?;
        (hour < 24 && minute < 60).then(|| Self(hour * 60 + minute))
    }

    fn place_on(self, day: i64) -> Moment {
        Moment { day, nanos: i64::from(self.0) * MINUTE_NANOS }
    }
}

impl fmt::Display for TimeOfDay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:02}:{:02}", self.0 / 60, self.0 % 60)
    }
}

impl LookBack {
    /// Completes "must be".
    pub const FORM: &str = "a time such as `10 minutes`, or a number for an integer column";

    pub fn parse(text: &str) -> Option<Self> {
        match text.trim().parse() {
            Ok(count) => Some(Self::Count(count)),
            Err(_) => parse_duration(text).map(|time| Self::Milliseconds(time.as_millis() as u64)),
        }
    }
}

impl fmt::Display for LookBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Milliseconds(ms) => f.write_str(&write_duration(*ms)),
            Self::Count(count) => count.fmt(f),
        }
    }
}

fn count_milliseconds(instant: Moment) -> Option<u64> {
    let day_ms = u64::try_from(instant.day).ok()?.checked_mul(DAY_MS)?;
    day_ms.checked_add_signed(instant.nanos / MILLISECOND_NANOS)
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use chrono::DateTime;

    use super::*;

    fn read_instant(text: &str) -> u64 {
        DateTime::parse_from_rfc3339(text).unwrap().timestamp_millis().unsigned_abs()
    }

    #[test]
    fn a_time_of_day_comes_once_a_day_also_when_clocks_change() {
        for (zone, times, after, next) in [
            ("UTC", &["06:00", "18:30"][..], "2026-01-01T06:00:00Z", "2026-01-01T18:30:00Z"),
            ("UTC", &["18:30", "06:00"], "2026-01-01T18:30:00Z", "2026-01-02T06:00:00Z"),
            ("Pacific/Kiritimati", &["00:00"], "2026-01-01T10:00:00Z", "2026-01-02T10:00:00Z"),
            ("Pacific/Pago_Pago", &["23:59"], "2026-01-01T00:00:00Z", "2026-01-01T10:59:00Z"),
            // Berlin skips 02:30 on 29 March, and has it twice on 25 October.
            ("Europe/Berlin", &["02:30"], "2026-03-28T12:00:00Z", "2026-03-29T01:30:00Z"),
            ("Europe/Berlin", &["02:30"], "2026-10-24T12:00:00Z", "2026-10-25T01:30:00Z"),
            ("Europe/Berlin", &["02:30"], "2026-10-25T01:30:00Z", "2026-10-26T01:30:00Z"),
        ] {
            let refresh_at = times.iter().map(|time| TimeOfDay::parse(time).unwrap()).collect();
            let view = Materialization { refresh_at, time_zone: Some(zone.into()), ..Materialization::default() };
            assert_eq!(view.find_time_after(read_instant(after)), Some(read_instant(next)), "{zone} {after}");
        }
        for wrong in ["24:00", "6", "6:0", "+6:00", "06:60", "06:00:00", ":00"] {
            assert_eq!(TimeOfDay::parse(wrong), None, "{wrong}");
        }
    }
}
