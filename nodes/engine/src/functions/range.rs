//! PostgreSQL's built-in ranges: `[1,5]` is `[1,6)`, and ranges sort by their lower bound, then by the upper one.

use std::{cmp::Ordering, fmt};

use arrow::{
    compute::kernels::cast_utils::string_to_datetime,
    datatypes::{DataType, TimeUnit},
};
use chrono::{NaiveDate, NaiveDateTime, Utc};
use greylag_protocol::{
    duration::DAY_MICROS,
    text::{calendar::Moment, point},
};

use super::{number_key::make_number_key, readable};
use crate::catalog::logical_type::RangeOf;

pub(crate) enum Range {
    Empty,
    /// `None` is unbounded.
    Between(Option<Bound>, Option<Bound>),
}

pub(crate) struct Bound {
    text: String,
    key: String,
    is_inclusive: bool,
}

impl Range {
    pub(crate) fn parse(text: &str, of: RangeOf) -> Option<Self> {
        let text = text.trim();
        if text.eq_ignore_ascii_case("empty") {
            return Some(Self::Empty);
        }
        let (lower, upper) = text.strip_prefix(['[', '('])?.strip_suffix([']', ')'])?.split_once(',')?;
        let parse = |bound: &str, is_inclusive| match bound {
            "" => Some(None),
            bound => Bound::parse(bound.trim().trim_matches('"'), of, is_inclusive).map(Some),
        };
        match Self::between(parse(lower, text.starts_with('['))?, parse(upper, text.ends_with(']'))?)? {
            Self::Empty => Some(Self::Empty),
            Self::Between(mut lower, mut upper) => {
                // Ranges of discrete values include their lower bound and exclude the upper one.
                let excluded = lower.iter_mut().filter(|bound| !bound.is_inclusive);
                for bound in excluded.chain(upper.iter_mut().filter(|bound| bound.is_inclusive)) {
                    bound.advance(of)?;
                }
                Self::between(lower, upper)
            }
        }
    }

    fn between(lower: Option<Bound>, upper: Option<Bound>) -> Option<Self> {
        if let (Some(lower), Some(upper)) = (&lower, &upper) {
            match lower.key.cmp(&upper.key) {
                Ordering::Greater => return None,
                Ordering::Equal if !(lower.is_inclusive && upper.is_inclusive) => return Some(Self::Empty),
                _ => {}
            }
        }
        Some(Self::Between(lower, upper))
    }

    /// `None` for an operator that ranges lack here.
    pub(super) fn relate(&self, operator: &str, other: &Self) -> Option<bool> {
        let (own, others) = (self.locate_ends(), other.locate_ends());
        Some(match operator {
            "@>" => others.is_none_or(|(from, to)| own.is_some_and(|(lower, upper)| lower <= from && to <= upper)),
            "&&" => own.zip(others).is_some_and(|((lower, upper), (from, to))| lower <= to && from <= upper),
            "<<" => own.zip(others).is_some_and(|((_, upper), (from, _))| upper < from),
            "<@" => other.relate("@>", self)?,
            ">>" => other.relate("<<", self)?,
            _ => return None,
        })
    }

    /// Keys of the first and the last place that it includes. An excluded bound lies just beside its value.
    fn locate_ends(&self) -> Option<(String, String)> {
        let Self::Between(lower, upper) = self else { return None };
        let lower = lower.as_ref().map_or("0".into(), |at| format!("1{}{}", at.key, 2 - u8::from(at.is_inclusive)));
        Some((lower, upper.as_ref().map_or("2".into(), |at| format!("1{}{}", at.key, u8::from(at.is_inclusive)))))
    }

    pub(crate) fn make_key(&self) -> String {
        let Self::Between(lower, upper) = self else { return String::new() };
        let lower = lower.as_ref().map_or("0".into(), |at| format!("1{}{}", at.key, u8::from(!at.is_inclusive)));
        let upper = upper.as_ref().map_or("2".into(), |at| format!("1{}{}", at.key, u8::from(at.is_inclusive)));
        lower + &upper
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Between(lower, upper) = self else { return f.write_str("empty") };
        match lower {
            Some(bound) => write!(f, "{}{},", if bound.is_inclusive { '[' } else { '(' }, bound.text)?,
            None => f.write_str("(,")?,
        }
        match upper {
            Some(bound) => write!(f, "{}{}", bound.text, if bound.is_inclusive { ']' } else { ')' }),
            None => f.write_str(")"),
        }
    }
}

impl Bound {
    fn parse(text: &str, of: RangeOf, is_inclusive: bool) -> Option<Self> {
        let (text, number) = match of {
            RangeOf::Integer => (text.parse::<i64>().ok()?.to_string(), None),
            RangeOf::Numeric => (text.to_owned(), None),
            _ if text.trim_start_matches('-').eq_ignore_ascii_case("infinity") => (text.to_ascii_lowercase(), None),
            _ if text.to_ascii_uppercase().ends_with("BC") => return None,
            RangeOf::Date => {
                let date = readable(text, &DataType::Date32)?;
                (date.clone(), Some(date.replace('-', "")))
            }
            RangeOf::Timestamp | RangeOf::Timestamptz => {
                let has_zone = of == RangeOf::Timestamptz;
                let data_type = DataType::Timestamp(TimeUnit::Microsecond, has_zone.then(|| "UTC".into()));
                let micros = parse_micros(&readable(text, &data_type)?, has_zone)?;
                let moment =
                    Moment { day: micros.div_euclid(DAY_MICROS), nanos: micros.rem_euclid(DAY_MICROS) * 1_000 };
                (format!("\"{}\"", point(moment, &data_type, ' ')), Some(micros.to_string()))
            }
        };
        Some(Self { key: make_number_key(number.as_ref().unwrap_or(&text))?, text, is_inclusive })
    }

    /// Says the same with the next value, if the type has one.
    fn advance(&mut self, of: RangeOf) -> Option<()> {
        let next = match (of, self.text.parse::<NaiveDate>()) {
            (RangeOf::Integer, _) => self.text.parse::<i64>().ok()?.checked_add(1)?.to_string(),
            (RangeOf::Date, Ok(date)) => date.succ_opt()?.to_string(),
            _ => return Some(()),
        };
        *self = Self::parse(&next, of, !self.is_inclusive)?;
        Some(())
    }
}

fn parse_micros(text: &str, has_zone: bool) -> Option<i64> {
    let time = match has_zone {
        true => string_to_datetime(&Utc, text).ok()?,
        false => text.parse::<NaiveDateTime>().ok()?.and_utc(),
    };
    Some(time.timestamp_micros())
}
