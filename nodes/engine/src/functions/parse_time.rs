//! Reads dates and times in the notations that PostgreSQL accepts with the date style `ISO, MDY`: `2024-1-5`,
//! `20240105`, `1/5/2024`, `5 Jan 2024`, `January 5, 2024 3:04 pm PST`, `2024-01-05T15:04:05.5+02`, `epoch`.

use greylag_protocol::text::zone::Zone;

use super::{
    calendar::{Civil, DAY_NANOS, HOUR_NANOS, MINUTE_NANOS, Moment, SECOND_NANOS},
    template::{DAYS, MONTHS},
};

/// No notation is longer, bytes.
const TEXT_BYTES_MAX: usize = 128;

/// The parts that a text has.
#[derive(Default)]
struct Fields<'a> {
    /// Year, month and day, in the order of the text.
    numbers: Vec<&'a str>,
    /// Given by its name.
    month: Option<i64>,
    /// Nanoseconds, up to a whole day.
    time: Option<i64>,
    zone: Option<Zone>,
}

/// The local time, and the zone if the text names one.
pub(super) fn parse_timestamp(text: &str) -> Option<(Moment, Option<Zone>)> {
    if text.trim().eq_ignore_ascii_case("epoch") {
        return Some((Moment { day: 0, nanos: 0 }, Some(Zone::UTC)));
    }
    let fields = Fields::parse(text)?;
    let (day, time) = (fields.find_date()?.days(), fields.time.unwrap_or(0));
    Some((Moment { day: day + time / DAY_NANOS, nanos: time % DAY_NANOS }, fields.zone))
}

/// The date as it is written, whatever time follows it.
pub(super) fn parse_date(text: &str) -> Option<Civil> {
    if text.trim().eq_ignore_ascii_case("epoch") { Some(Civil::of(0)) } else { Fields::parse(text)?.find_date() }
}

/// Nanoseconds since midnight.
pub(super) fn parse_time(text: &str) -> Option<i64> {
    let fields = Fields::parse(text).filter(|fields| fields.numbers.is_empty() || fields.find_date().is_some())?;
    fields.time.filter(|nanos| *nanos < DAY_NANOS)
}

impl<'a> Fields<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut fields = Self::default();
        for word in Some(text).filter(|text| text.len() <= TEXT_BYTES_MAX)?.split([' ', ',', '\t', '\n', '\r']) {
            let is_joined = |at: &usize| word.starts_with(|first: char| first.is_ascii_digit()) && *at >= 8;
            match word.find(['T', 't']).filter(is_joined).filter(|at| !word[..*at].contains(char::is_alphabetic)) {
                Some(at) if !word[..at].contains(':') => {
                    fields.add_date(&word[..at])?;
                    fields.add_time(&word[at + 1..])?;
                }
                _ => fields.add_word(word)?,
            }
        }
        Some(fields)
    }

    fn add_word(&mut self, word: &'a str) -> Option<()> {
        let Some(first) = word.chars().next() else { return Some(()) };
        if first.is_ascii_digit() {
            return if word.contains(':') { self.add_time(word) } else { self.add_date(word) };
        }
        let lower = word.to_ascii_lowercase();
        match lower.as_str() {
            "ad" | "at" | "on" => Some(()),
            "am" | "pm" => {
                let time = self.time.filter(|time| *time < 13 * HOUR_NANOS)? % (12 * HOUR_NANOS);
                self.time = Some(if lower == "pm" { time + 12 * HOUR_NANOS } else { time });
                Some(())
            }
            _ if find_name(&DAYS, word).is_some() => Some(()),
            _ if find_name(&MONTHS, word.split(['-', '/']).next()?).is_some() => self.add_date(word),
            _ => self.zone.replace(Zone::parse_suffix(word)?).is_none().then_some(()),
        }
    }

    fn add_date(&mut self, word: &'a str) -> Option<()> {
        if word.len() == 8 && is_number(word) {
            self.numbers.extend([&word[..4], &word[4..6], &word[6..]]);
            return Some(());
        }
        for part in word.split(['-', '/']) {
            if is_number(part) {
                self.numbers.push(part);
            } else if self.month.replace(find_name(&MONTHS, part)?).is_some() {
                return None;
            }
        }
        Some(())
    }

    /// `15:04`, `15:04:05.5` or `150405`, and what follows without a blank.
    fn add_time(&mut self, word: &'a str) -> Option<()> {
        let (clock, rest) =
            word.split_at(word.find(|c: char| !matches!(c, '0'..='9' | ':' | '.')).unwrap_or(word.len()));
        let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
        let parts: Vec<&str> = match clock.len() {
            6 if is_number(clock) => vec![&clock[..2], &clock[2..4], &clock[4..]],
            _ => clock.split(':').collect(),
        };
        let numbers: Vec<i64> =
            parts.iter().map(|part| part.parse::<u8>().ok().map(i64::from)).collect::<Option<_>>()?;
        let (hour, minute, second) = match numbers[..] {
            [hour, minute] if fraction.is_empty() => (hour, minute, 0),
            [hour, minute, second] if fraction.is_empty() || is_number(fraction) => (hour, minute, second),
            _ => return None,
        };
        let nanos: i64 = format!("{fraction:0<9}")[..9].parse().ok()?;
        let time = hour * HOUR_NANOS + minute * MINUTE_NANOS + second * SECOND_NANOS + nanos;
        (minute < 60 && second <= 60 && time <= DAY_NANOS && self.time.replace(time).is_none()).then_some(())?;
        if rest.is_empty() { Some(()) } else { self.add_word(rest) }
    }

    fn find_date(&self) -> Option<Civil> {
        let (year, month, day) = match (&self.numbers[..], self.month) {
            ([year, month, day], None) if year.len() > 2 => (year, month.parse().ok()?, day),
            ([month, day, year], None) => (year, month.parse().ok()?, day),
            ([year, day], Some(month)) if year.len() > 2 => (year, month, day),
            ([day, year], Some(month)) => (year, month, day),
            _ => return None,
        };
        let year = match (year.parse::<i64>().ok()?, year.len()) {
            (short @ ..70, ..=2) => 2000 + short,
            (short, ..=2) => 1900 + short,
            (year, _) => year,
        };
        (1..=9999).contains(&year).then_some(())?;
        Civil::checked(year, month, day.parse().ok()?)
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The position, from 1, of a name or of its first three letters.
fn find_name(names: &[&str], word: &str) -> Option<i64> {
    let is_named = |name: &&str| name.eq_ignore_ascii_case(word) || name[..3].eq_ignore_ascii_case(word);
    names.iter().position(is_named).map(|at| at as i64 + 1)
}

#[cfg(test)]
mod tests {
    use greylag_protocol::text::point;
    use proptest::prelude::*;

    use super::{super::zones::LOCAL, *};

    #[test]
    fn notations_are_read_as_in_postgresql() {
        let hours = |hours: i32| Some(Zone::Fixed(hours * 3_600));
        for (text, local, zone) in [
            (" 2024-1-5 ", "2024-01-05 00:00:00", None),
            ("20240105T150405Z", "2024-01-05 15:04:05", hours(0)),
            ("1/5/24 7:30", "2024-01-05 07:30:00", None),
            ("Friday, January 5, 2024 12:04 am PST", "2024-01-05 00:04:00", hours(-8)),
            ("05-Oct-2024 3:04pm", "2024-10-05 15:04:00", None),
            ("2023-12-31 24:00", "2024-01-01 00:00:00", None),
            ("2023-12-31T23:59:59.5 +02", "2023-12-31 23:59:59.5", hours(2)),
            ("2023-12-31 10:00:00-0500", "2023-12-31 10:00:00", hours(-5)),
        ] {
            let found = parse_timestamp(text).map(|(moment, zone)| (point(moment, &LOCAL, ' '), zone));
            assert_eq!(found, Some((local.to_owned(), zone)), "{text}");
        }
        for text in ["2023-02-29", "x", "", "2024-01", "2024-01-05-06", "2024-01-05 25", "13/1/2024", "2024-01-05 1:60"]
        {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn what_is_read_is_read_again_from_its_own_text(text in "(2024|1|05|31|Jan|pm|é|[-/:. T+]){0,14}") {
            if let Some((moment, _)) = parse_timestamp(&text) {
                prop_assert_eq!(parse_timestamp(&point(moment, &LOCAL, ' ')), Some((moment, None)));
            }
        }
    }
}
