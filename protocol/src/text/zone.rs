//! Time zones, with PostgreSQL's names for them and its choices where clocks change.

use chrono::{DateTime, Offset, TimeZone};
use chrono_tz::{OffsetComponents, TZ_VARIANTS, Tz};

use super::calendar::{Civil, DAY_NANOS, Moment, SECOND_NANOS, month_days};

/// The tz database lists changes of clocks up to this year. Later years repeat its rules.
const LAST_YEAR: i64 = 2099;
const DAY_SECONDS: i32 = 86_400;
/// Abbreviations with their minutes east of Greenwich. They stand for one offset all year.
const ABBREVIATIONS: [(&str, i32); 30] = [
    ("acst", 570),
    ("aedt", 660),
    ("aest", 600),
    ("akdt", -480),
    ("akst", -540),
    ("bst", 60),
    ("cdt", -300),
    ("cest", 120),
    ("cet", 60),
    ("cst", -360),
    ("edt", -240),
    ("eest", 180),
    ("eet", 120),
    ("est", -300),
    ("gmt", 0),
    ("hkt", 480),
    ("hst", -600),
    ("jst", 540),
    ("kst", 540),
    ("mdt", -360),
    ("mst", -420),
    ("nzdt", 780),
    ("nzst", 720),
    ("pdt", -420),
    ("pst", -480),
    ("sast", 120),
    ("utc", 0),
    ("wet", 0),
    ("z", 0),
    ("zulu", 0),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Zone {
    /// Seconds east of Greenwich.
    Fixed(i32),
    Named(Tz),
}

impl Zone {
    pub const UTC: Self = Self::Fixed(0);

    /// A value of `SET TIME ZONE`. A plain number counts hours east; other offsets count west, as in POSIX.
    pub fn parse_setting(text: &str) -> Option<Self> {
        let text = text.trim();
        match text.parse::<f64>() {
            Ok(hours) if hours.is_finite() => Self::fix((hours * 60.0).round() as i64 * 60),
            _ => Self::parse_name(text).or_else(|| Self::parse_posix(text)).or_else(|| Self::parse_abbreviation(text)),
        }
    }

    /// The zone of `AT TIME ZONE`.
    pub fn parse_argument(text: &str) -> Option<Self> {
        Self::parse_abbreviation(text).or_else(|| Self::parse_name(text)).or_else(|| Self::parse_posix(text))
    }

    /// The zone at the end of a timestamp, where offsets count east.
    pub fn parse_suffix(text: &str) -> Option<Self> {
        parse_offset(text).map_or_else(|| Self::parse_argument(text), Self::fix)
    }

    /// The zone of an Arrow type.
    pub fn parse_label(label: &str) -> Option<Self> {
        match label {
            "UTC" | "+00:00" | "Z" | "Etc/UTC" => Some(Self::UTC),
            _ => parse_offset(label).map_or_else(|| label.parse().ok().map(Self::Named), Self::fix),
        }
    }

    /// The name by which Arrow knows it.
    pub fn write_label(self) -> String {
        match self {
            Self::UTC => "UTC".to_owned(),
            Self::Fixed(seconds) => write_offset(seconds, true),
            Self::Named(zone) => zone.name().to_owned(),
        }
    }

    /// As `SHOW TIME ZONE` has it, and `parse_setting` reads it.
    pub fn write_setting(self) -> String {
        match self {
            Self::Fixed(seconds) if seconds != 0 => {
                format!("<{}>{}", write_offset(seconds, false), write_offset(-seconds, false))
            }
            _ => self.write_label(),
        }
    }

    /// `None` for an offset of a day or more.
    pub fn fix(seconds: i64) -> Option<Self> {
        i32::try_from(seconds).ok().filter(|seconds| seconds.unsigned_abs() < DAY_SECONDS as u32).map(Self::Fixed)
    }

    fn parse_name(text: &str) -> Option<Self> {
        let zone = text
            .parse()
            .ok()
            .or_else(|| TZ_VARIANTS.into_iter().find(|zone| zone.name().eq_ignore_ascii_case(text)))?;
        Some(if matches!(zone, Tz::UTC | Tz::Etc__UTC | Tz::GMT) { Self::UTC } else { Self::Named(zone) })
    }

    fn parse_abbreviation(text: &str) -> Option<Self> {
        let found = ABBREVIATIONS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        found.map(|(_, minutes)| Self::Fixed(minutes * 60))
    }

    /// `UTC+3`, `<+03>-03` or `-03:00`.
    fn parse_posix(text: &str) -> Option<Self> {
        let offset = match text.strip_prefix('<') {
            Some(quoted) => quoted.split_once('>')?.1,
            None => text.trim_start_matches(|letter: char| letter.is_ascii_alphabetic()),
        };
        Self::fix(-parse_offset(offset).or_else(|| parse_offset(&format!("+{offset}")))?)
    }

    /// Seconds east of Greenwich at an instant.
    pub fn find_offset(self, instant: Moment) -> i32 {
        match self {
            Self::Fixed(seconds) => seconds,
            Self::Named(zone) => find_rule(zone, instant).fix().local_minus_utc(),
        }
    }

    /// All zones of the tz database.
    pub fn list_named() -> impl Iterator<Item = Self> {
        TZ_VARIANTS.into_iter().map(Self::Named)
    }

    pub fn is_summer_time(self, instant: Moment) -> bool {
        matches!(self, Self::Named(zone) if !find_rule(zone, instant).dst_offset().is_zero())
    }

    /// Such as `CEST`, or the offset where there is no abbreviation.
    pub fn abbreviate(self, instant: Moment) -> String {
        let letters = match self {
            Self::UTC => Some("UTC".to_owned()),
            Self::Fixed(_) => None,
            Self::Named(zone) => Some(find_rule(zone, instant).to_string()),
        };
        letters.unwrap_or_else(|| write_offset(self.find_offset(instant), false))
    }

    /// What its clocks show at an instant.
    pub fn to_local(self, instant: Moment) -> Moment {
        add_seconds(instant, self.find_offset(instant))
    }

    /// When its clocks show this. A time that they skip has the offset before the change, and one that they show twice
    /// has the offset after it.
    pub fn to_instant(self, local: Moment) -> Moment {
        let [before, after] = [-1, 1].map(|days| self.find_offset(Moment { day: local.day + days, ..local }));
        let later = add_seconds(local, -after);
        if before == after || self.find_offset(later) == after { later } else { add_seconds(local, -before) }
    }
}

fn find_rule(zone: Tz, instant: Moment) -> chrono_tz::TzOffset {
    let date = instant.civil();
    let day = match date.year {
        ..1 => Civil { year: 1, month: 1, day: 1 }.days(),
        1..=LAST_YEAR => instant.day,
        // A year with the same calendar.
        _ => {
            let first_weekday = |year| Civil { year, month: 1, day: 1 }.days().rem_euclid(7);
            let is_alike = |year: &i64| {
                month_days(*year, 2) == month_days(date.year, 2) && first_weekday(*year) == first_weekday(date.year)
            };
            Civil { year: (LAST_YEAR - 28..LAST_YEAR).find(is_alike).unwrap_or(LAST_YEAR), ..date }.days()
        }
    };
    let seconds = day * i64::from(DAY_SECONDS) + instant.nanos / SECOND_NANOS;
    zone.offset_from_utc_datetime(&DateTime::from_timestamp(seconds, 0).unwrap_or_default().naive_utc())
}

fn add_seconds(moment: Moment, seconds: i32) -> Moment {
    let nanos = moment.nanos + i64::from(seconds) * SECOND_NANOS;
    Moment { day: moment.day + nanos.div_euclid(DAY_NANOS), nanos: nanos.rem_euclid(DAY_NANOS) }
}

/// Seconds of `+2`, `-0330`, `+05:45` or `-00:14:44`.
fn parse_offset(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-'])?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b':') {
        return None;
    }
    let parts: Vec<&str> = match digits.len() {
        3 | 4 if !digits.contains(':') => vec![&digits[..digits.len() - 2], &digits[digits.len() - 2..]],
        _ => digits.split(':').collect(),
    };
    let mut seconds = 0;
    for (part, unit) in parts.iter().zip([3_600, 60, 1]) {
        seconds += unit * i64::from(part.parse::<u8>().ok().filter(|number| *number < 60)?);
    }
    (parts.len() <= 3).then_some(if text.starts_with('-') { -seconds } else { seconds })
}

/// `+02`, `+05:30` or `-00:14:44`.
pub fn write_offset(seconds: i32, always_minutes: bool) -> String {
    let (sign, all) = (if seconds < 0 { '-' } else { '+' }, seconds.unsigned_abs());
    match (all / 3_600, all / 60 % 60, all % 60) {
        (hours, 0, 0) if !always_minutes => format!("{sign}{hours:02}"),
        (hours, minutes, 0) => format!("{sign}{hours:02}:{minutes:02}"),
        (hours, minutes, seconds) => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::{super::calendar::MINUTE_NANOS, *};

    fn at(year: i64, month: i64, day: i64, minutes: i64) -> Moment {
        Moment { day: Civil { year, month, day }.days(), nanos: minutes * MINUTE_NANOS }
    }

    #[test]
    fn offsets_count_east_or_west_by_where_they_stand() {
        let hours = |hours: f64| Some(Zone::Fixed((hours * 3_600.0) as i32));
        assert_eq!(Zone::parse_setting("-7"), hours(-7.0));
        assert_eq!(Zone::parse_setting("5.5"), hours(5.5));
        assert_eq!(Zone::parse_setting("GMT-03:00"), hours(3.0));
        assert_eq!(Zone::parse_setting("<+03>-03"), hours(3.0));
        assert_eq!(Zone::parse_argument("+05:30"), hours(-5.5));
        assert_eq!(Zone::parse_suffix("+0530"), hours(5.5));
        assert_eq!(Zone::parse_argument("cet"), hours(1.0));
        assert_eq!(Zone::parse_setting("cet"), Some(Zone::Named(Tz::CET)));
        for wrong in ["", "Nowhere", "24", "+1:60", "nan", "UTC+"] {
            assert_eq!(Zone::parse_setting(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn skipped_and_repeated_times_are_those_of_postgresql() {
        let madrid = Zone::parse_setting("europe/madrid").unwrap();
        assert_eq!(madrid.to_instant(at(2025, 3, 30, 150)), at(2025, 3, 30, 90));
        assert_eq!(madrid.to_instant(at(2025, 10, 26, 150)), at(2025, 10, 26, 90));
        assert_eq!(madrid.to_instant(at(2025, 10, 26, 60)), at(2025, 10, 25, 23 * 60));
        assert_eq!(madrid.abbreviate(at(2400, 7, 1, 0)), "CEST");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_setting_is_found_again_by_its_label(text in "[<>a-cU+:.0-9é-]{0,8}", day in -800_000_i64..3_000_000) {
            if let Some(zone) = Zone::parse_setting(&text).filter(|zone| zone.find_offset(at(2000, 1, 1, 0)) % 60 == 0) {
                prop_assert_eq!(Zone::parse_label(&zone.write_label()), Some(zone));
            }
            let (zone, instant) = (Zone::Named(Tz::America__New_York), Moment { day, nanos: 0 });
            prop_assert_eq!(zone.to_instant(zone.to_local(instant)), instant);
        }
    }
}
