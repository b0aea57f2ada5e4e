//! Functions of dates, times and intervals that DataFusion lacks: PostgreSQL's, and short forms from other databases.

use arrow::{
    array::{ArrayRef, BooleanArray, Date32Array, Int32Array, Int64Array},
    compute::cast,
    datatypes::{DataType, IntervalMonthDayNano, IntervalUnit, TimeUnit},
};
use datafusion::{
    common::{Result, ScalarValue},
    functions::datetime::date_part,
    logical_expr::{Expr, lit, simplify::SimplifyContext},
};
use greylag_protocol::infinity::Infinity;

use super::{
    arguments::{Arguments, UTC},
    calendar::{Civil, DAY_NANOS, Moment, SECOND_NANOS, month_days},
    call::{
        Gives,
        Kind::{Date, Double, Integer, Interval, Text, Timestamp},
        Scalar, failed, form, out_of_range, scalar, unsupported,
    },
    growth::Growth::Constants,
    units::{Unit, unit},
};

const INTERVAL: Gives = Gives::Always(DataType::Interval(IntervalUnit::MonthDayNano));
const TIMESTAMP: Gives = Gives::Always(DataType::Timestamp(TimeUnit::Microsecond, None));

/// Declares a function that returns one part of a date or timestamp; the second argument names the part.
macro_rules! part {
    ($names:expr, $part:expr, $of:expr) => {
        Scalar {
            names: $names,
            growth: Constants,
            forms: &[
                form(&[Date], Gives::Always(DataType::Int32), |args| part(args, $of)),
                form(&[Timestamp], Gives::Always(DataType::Int32), |args| part(args, $of)),
            ],
            instead: Some(|args, _| Ok(as_part($part, args))),
        }
    };
}

pub(super) static PARTS: [Scalar; 12] = [
    part!(&["year"], "year", |moment| moment.civil().year),
    part!(&["quarter"], "quarter", |moment| (moment.civil().month + 2) / 3),
    part!(&["month"], "month", |moment| moment.civil().month),
    part!(&["week", "week_of_year", "weekofyear"], "week", |moment| moment.iso_week().1),
    part!(&["day", "day_of_month", "dayofmonth"], "day", |moment| moment.civil().day),
    part!(&["day_of_year", "dayofyear", "doy"], "doy", Moment::year_day),
    part!(&["day_of_week", "dow", "isodow"], "isodow", Moment::iso_weekday),
    part!(&["dayofweek"], "dow", |moment| moment.iso_weekday() % 7),
    part!(&["year_of_week", "isoyear", "yow"], "isoyear", |moment| moment.iso_week().0),
    part!(&["hour"], "hour", Moment::hour),
    part!(&["minute"], "minute", Moment::minute),
    // Returns whole seconds, where `date_part` includes the fraction.
    part!(&["second"], "", |moment| moment.second().0),
];

pub(super) static FUNCTIONS: [Scalar; 14] = [
    Scalar {
        names: &["age"],
        growth: Constants,
        forms: &[form(&[Timestamp, Timestamp], INTERVAL, age), form(&[Timestamp], INTERVAL, age)],
        instead: Some(since_today),
    },
    // `semantics::dates` replaces the call with casts if the zone is a constant.
    scalar!(Constants, "timezone" =>
        form(&[Text, Timestamp], Gives::Computed(clock), |_| unsupported("a time zone that is not constant"))),
    scalar!(Constants, "interval_times" => form(&[Interval, Double], INTERVAL, |args| scaled(args, |factor| factor))),
    scalar!(Constants, "interval_part" => form(&[Interval, Double], INTERVAL, |args| scaled(args, f64::recip))),
    scalar!(Constants, "justify_hours" => form(&[Interval], INTERVAL, |args| justify(args, true, false))),
    scalar!(Constants, "justify_days" => form(&[Interval], INTERVAL, |args| justify(args, false, true))),
    scalar!(Constants, "justify_interval" => form(&[Interval], INTERVAL, |args| justify(args, true, true))),
    scalar!(Constants, "isfinite" =>
        form(&[Date], Gives::Always(DataType::Boolean), finite),
        form(&[Timestamp], Gives::Always(DataType::Boolean), finite),
        form(&[Interval], Gives::Always(DataType::Boolean), finite)),
    scalar!(Constants, "make_timestamp" =>
        form(&[Integer, Integer, Integer, Integer, Integer, Double], TIMESTAMP, made)),
    scalar!(Constants, "last_day" =>
        form(&[Date], Gives::Always(DataType::Date32), last_day),
        form(&[Timestamp], Gives::Always(DataType::Date32), last_day)),
    scalar!(Constants, "date_add" =>
        form(&[Date, Integer], Gives::Always(DataType::Date32), |args| days_later(args, 1)),
        form(&[Timestamp, Interval], Gives::Computed(|types| local(types, 0)), |args| later(args, 1)),
        form(&[Text, Integer, Date], Gives::Always(DataType::Date32), units_later),
        form(&[Text, Integer, Timestamp], Gives::Computed(|types| local(types, 2)), units_later)),
    scalar!(Constants, "date_sub" =>
        form(&[Date, Integer], Gives::Always(DataType::Date32), |args| days_later(args, -1)),
        form(&[Timestamp, Interval], Gives::Computed(|types| local(types, 0)), |args| later(args, -1))),
    scalar!(Constants, "date_diff" =>
        form(&[Text, Timestamp, Timestamp], Gives::Always(DataType::Int64), |args| difference(args, Unit::between))),
    scalar!(Constants, "datediff" =>
        form(&[Text, Timestamp, Timestamp], Gives::Always(DataType::Int64), |args| difference(args, Unit::begun)),
        form(&[Timestamp, Timestamp], Gives::Always(DataType::Int64), days_between)),
];

pub(crate) fn list_date_functions() -> impl Iterator<Item = &'static str> {
    FUNCTIONS.iter().chain(&PARTS).map(Scalar::name)
}

fn part(args: &Arguments, of: fn(Moment) -> i64) -> Result<ArrayRef> {
    args.each::<i32, Int32Array>(|row| Some(i32::try_from(of(args.moment(0, row)?)).or_else(|_| out_of_range())))
}

/// Rewrites the call as DataFusion's `date_part`, which can be pushed down and turned into a range.
fn as_part(part: &'static str, args: &[Expr]) -> Option<Expr> {
    (!part.is_empty()).then(|| date_part().call([vec![lit(part)], args.to_vec()].concat()))
}

/// `age(x)` counts from midnight today.
fn since_today(args: &[Expr], info: &SimplifyContext) -> Result<Option<Expr>> {
    let ([born], Some(now)) = (args, info.query_execution_start_time()) else { return Ok(None) };
    let seconds = now.timestamp();
    let today = ScalarValue::TimestampMicrosecond(Some((seconds - seconds.rem_euclid(86_400)) * 1_000_000), None);
    let Some(age) = FUNCTIONS.first() else { return Ok(None) };
    Ok(Some(age.function().call(vec![lit(today), born.clone()])))
}

/// The difference in years, months, days and time, each counted by the calendar.
fn age(args: &Arguments) -> Result<ArrayRef> {
    if args.len() < 2 {
        return unsupported("`age` with one argument here");
    }
    args.intervals(|row| {
        let (to, from) = (args.moment(0, row)?, args.moment(1, row)?);
        let (later, earlier) = if to < from { (from, to) } else { (to, from) };
        let (last, first) = (later.civil(), earlier.civil());
        let mut months = (last.year - first.year) * 12 + last.month - first.month;
        let (mut days, mut nanos) = (last.day - first.day, later.nanos - earlier.nanos);
        if nanos < 0 {
            (nanos, days) = (nanos + DAY_NANOS, days - 1);
        }
        // Days are borrowed from the earlier date's month.
        while days < 0 {
            days += month_days(first.year, first.month);
            months -= 1;
        }
        let sign = if to < from { -1 } else { 1 };
        Some(interval(sign * months, sign * days, sign * nanos))
    })
}

fn interval(months: i64, days: i64, nanos: i64) -> Result<IntervalMonthDayNano> {
    match (i32::try_from(months), i32::try_from(days)) {
        (Ok(months), Ok(days)) => Ok(IntervalMonthDayNano::new(months, days, nanos)),
        _ => out_of_range(),
    }
}

/// Local time for a timestamp with time zone, and the reverse for one without.
fn clock(types: &[DataType]) -> Result<DataType> {
    let zone = if matches!(types, [_, DataType::Timestamp(_, Some(_))]) { None } else { Some("UTC".into()) };
    Ok(DataType::Timestamp(TimeUnit::Microsecond, zone))
}

/// Multiplies an interval: fractions of a month become days, and fractions of a day become time.
fn scaled(args: &Arguments, factor: fn(f64) -> f64) -> Result<ArrayRef> {
    args.intervals(|row| {
        let (given, number) = (args.interval(0, row)?, args.double(1, row)?);
        let factor = factor(number);
        if !factor.is_finite() {
            return Some(failed("an interval is divided by zero or multiplied by a value that is not finite"));
        }
        // Rounds to microseconds.
        let exact = |value: f64| (value * 1e6).round() / 1e6;
        let (months, days) = (f64::from(given.months) * factor, f64::from(given.days) * factor);
        let month_days = exact((months - months.trunc()) * 30.0);
        let seconds = exact((days - days.trunc() + month_days - month_days.trunc()) * 86_400.0);
        let nanos = (given.nanoseconds as f64 / 1e3 * factor + seconds * 1e6).round_ties_even() * 1e3;
        if nanos.abs() >= i64::MAX as f64 {
            return Some(out_of_range());
        }
        Some(interval(months as i64, days.trunc() as i64 + month_days as i64, nanos as i64))
    })
}

/// Converts with days of 24 hours and months of 30 days, and gives all parts the same sign.
fn justify(args: &Arguments, hours: bool, month: bool) -> Result<ArrayRef> {
    args.intervals(|row| {
        let given = args.interval(0, row)?;
        let (mut months, mut days, mut nanos) = (i64::from(given.months), i64::from(given.days), given.nanoseconds);
        if hours {
            (days, nanos) = (days + nanos / DAY_NANOS, nanos % DAY_NANOS);
        }
        if month {
            (months, days) = (months + days / 30, days % 30);
            if months > 0 && (days < 0 || (hours && days == 0 && nanos < 0)) {
                (months, days) = (months - 1, days + 30);
            } else if months < 0 && (days > 0 || (hours && days == 0 && nanos > 0)) {
                (months, days) = (months + 1, days - 30);
            }
        }
        if hours && days > 0 && nanos < 0 {
            (days, nanos) = (days - 1, nanos + DAY_NANOS);
        } else if hours && days < 0 && nanos > 0 {
            (days, nanos) = (days + 1, nanos - DAY_NANOS);
        }
        Some(interval(months, days, nanos))
    })
}

fn finite(args: &Arguments) -> Result<ArrayRef> {
    args.each::<bool, BooleanArray>(|row| {
        args.place(0, row).map(|(dates, row)| Ok(Infinity::find(dates, row).is_none()))
    })
}

fn made(args: &Arguments) -> Result<ArrayRef> {
    moments(args, &DataType::Timestamp(TimeUnit::Microsecond, None), |row| {
        let part = |arg| args.integer(arg, row);
        let (year, month, day) = (part(0)?, part(1)?, part(2)?);
        let (hour, minute, second) = (part(3)?, part(4)?, args.double(5, row)?);
        let year = if year < 0 { year + 1 } else { year };
        let valid = (0..24).contains(&hour) && (0..60).contains(&minute) && (0.0..60.0).contains(&second);
        let date = (valid && part(0) != Some(0)).then(|| Civil::checked(year, month, day)).flatten();
        Some(match date {
            Some(date) => {
                let micros = (second * 1e6).round_ties_even() as i64;
                let nanos = (hour * 3600 + minute * 60) * SECOND_NANOS + micros * 1000;
                Ok(Moment { day: date.days() + nanos / DAY_NANOS, nanos: nanos % DAY_NANOS })
            }
            None => failed("there is no such date or time"),
        })
    })
}

fn last_day(args: &Arguments) -> Result<ArrayRef> {
    days(args, |row| {
        let date = args.moment(0, row)?.civil();
        Some(Ok(Civil { day: month_days(date.year, date.month), ..date }.days()))
    })
}

fn days_later(args: &Arguments, sign: i64) -> Result<ArrayRef> {
    days(args, |row| {
        let (moment, count) = (args.moment(0, row)?, args.integer(1, row)?);
        Some(count.checked_mul(sign).and_then(|count| moment.day.checked_add(count)).map_or_else(out_of_range, Ok))
    })
}

/// The type of a timestamp argument. One with a time zone other than UTC has been converted to local time.
fn local(types: &[DataType], arg: usize) -> Result<DataType> {
    match types.get(arg) {
        Some(DataType::Timestamp(unit, Some(zone))) if !UTC.contains(&zone.as_ref()) => {
            Ok(DataType::Timestamp(*unit, None))
        }
        Some(other) => Ok(other.clone()),
        None => out_of_range(),
    }
}

fn own_type(args: &Arguments, arg: usize) -> Result<DataType> {
    let types: Vec<DataType> = (0..args.len()).filter_map(|arg| Some(args.field(arg)?.data_type().clone())).collect();
    local(&types, arg)
}

fn later(args: &Arguments, sign: i32) -> Result<ArrayRef> {
    moments(args, &own_type(args, 0)?, |row| {
        let (moment, by) = (args.moment(0, row)?, args.interval(1, row)?);
        let by =
            by.months.checked_mul(sign).zip(by.days.checked_mul(sign)).zip(by.nanoseconds.checked_mul(sign.into()));
        let by = by.map(|((months, days), nanos)| IntervalMonthDayNano::new(months, days, nanos));
        Some(by.and_then(|by| moment.plus(by)).map_or_else(out_of_range, Ok))
    })
}

/// `date_add('month', 3, x)`
fn units_later(args: &Arguments) -> Result<ArrayRef> {
    let to = own_type(args, 2)?;
    let value = |row| {
        let (name, count, moment) = (args.text(0, row)?, args.integer(1, row)?, args.moment(2, row)?);
        Some(match unit(name) {
            Some((Unit::Nanos(nanos), _)) if to == DataType::Date32 && nanos < DAY_NANOS => {
                unsupported(format_args!("`date_add` of `{name}` to a date"))
            }
            Some((unit, _)) => unit.add(moment, count).map_or_else(out_of_range, Ok),
            None => unsupported(format_args!("the unit `{name}`")),
        })
    };
    match to {
        DataType::Date32 => days(args, |row| value(row).map(|moment| moment.map(|moment| moment.day))),
        _ => moments(args, &to, value),
    }
}

fn difference(args: &Arguments, count: fn(Unit, Moment, Moment) -> i128) -> Result<ArrayRef> {
    args.integers(|row| {
        let (name, from, to) = (args.text(0, row)?, args.moment(1, row)?, args.moment(2, row)?);
        Some(match unit(name) {
            Some((unit, _)) => i64::try_from(count(unit, from, to)).or_else(|_| out_of_range()),
            None => unsupported(format_args!("the unit `{name}`")),
        })
    })
}

fn days_between(args: &Arguments) -> Result<ArrayRef> {
    args.integers(|row| Some(Ok(args.moment(0, row)?.day - args.moment(1, row)?.day)))
}

pub(super) fn days(args: &Arguments, day: impl Fn(usize) -> Option<Result<i64>>) -> Result<ArrayRef> {
    args.each::<i32, Date32Array>(|row| Some(day(row)?.and_then(|day| i32::try_from(day).or_else(|_| out_of_range()))))
}

/// A column of timestamps of this type.
pub(super) fn moments(
    args: &Arguments,
    to: &DataType,
    moment: impl Fn(usize) -> Option<Result<Moment>>,
) -> Result<ArrayRef> {
    let per_second = match to {
        DataType::Timestamp(TimeUnit::Second, _) => 1,
        DataType::Timestamp(TimeUnit::Millisecond, _) => 1_000,
        DataType::Timestamp(TimeUnit::Microsecond, _) => 1_000_000,
        _ => SECOND_NANOS,
    };
    let value = |moment: Moment| {
        let days = moment.day.checked_mul(86_400 * per_second)?;
        days.checked_add(moment.nanos / (SECOND_NANOS / per_second))
    };
    let values = args.each::<i64, Int64Array>(|row| {
        Some(moment(row)?.and_then(|moment| value(moment).map_or_else(out_of_range, Ok)))
    })?;
    Ok(cast(&values, to)?)
}
