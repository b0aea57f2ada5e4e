//! Functions of dates, times and intervals that DataFusion lacks: PostgreSQL's, and short forms from other databases.

use arrow::{
    array::{ArrayRef, BooleanArray},
    compute::cast,
    datatypes::{DataType, Date32Type, Int32Type, IntervalMonthDayNano, IntervalUnit},
};
use datafusion::{
    common::{Result, ScalarValue},
    functions::datetime::date_part,
    logical_expr::{Expr, lit, simplify::SimplifyContext},
};
use greylag_protocol::{duration::DAY_SECONDS, infinity::Infinity, text::zone::Zone};

use super::{
    arguments::Arguments,
    calendar::{Civil, DAY_NANOS, Moment, SECOND_NANOS, month_days},
    call::{
        Gives,
        Kind::{Date, Double, Integer, Interval, Text, Timestamp},
        Scalar, failed, form, out_of_range, scalar, unsupported,
    },
    fields,
    growth::Growth::Constants,
    series, snowflake, timestamps,
    units::{Unit, unit},
    zones::{add_interval, count_ticks, find_session_zone},
};

pub(super) const INTERVAL: Gives = Gives::Always(DataType::Interval(IntervalUnit::MonthDayNano));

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
            instead: Some(|args, context| as_part($part, args, context)),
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

pub(super) static FUNCTIONS: [Scalar; 12] = [
    Scalar {
        names: &["age"],
        growth: Constants,
        forms: &[form(&[Timestamp, Timestamp], INTERVAL, age), form(&[Timestamp], INTERVAL, age)],
        instead: Some(since_today),
    },
    scalar!(Constants, "interval_times" => form(&[Interval, Double], INTERVAL, |args| scaled(args, |factor| factor))),
    scalar!(Constants, "interval_part" => form(&[Interval, Double], INTERVAL, |args| scaled(args, f64::recip))),
    scalar!(Constants, "justify_hours" => form(&[Interval], INTERVAL, |args| justify(args, true, false))),
    scalar!(Constants, "justify_days" => form(&[Interval], INTERVAL, |args| justify(args, false, true))),
    scalar!(Constants, "justify_interval" => form(&[Interval], INTERVAL, |args| justify(args, true, true))),
    scalar!(Constants, "isfinite" =>
        form(&[Date], Gives::Always(DataType::Boolean), finite),
        form(&[Timestamp], Gives::Always(DataType::Boolean), finite),
        form(&[Interval], Gives::Always(DataType::Boolean), finite)),
    scalar!(Constants, "last_day" =>
        form(&[Date], Gives::Always(DataType::Date32), last_day),
        form(&[Timestamp], Gives::Always(DataType::Date32), last_day)),
    scalar!(Constants, "date_add" =>
        form(&[Date, Integer], Gives::Always(DataType::Date32), |args| days_later(args, 1)),
        form(&[Timestamp, Interval], Gives::Computed(|types| copy_type(types, 0)), |args| later(args, 1)),
        form(&[Text, Integer, Date], Gives::Always(DataType::Date32), units_later),
        form(&[Text, Integer, Timestamp], Gives::Computed(|types| copy_type(types, 2)), units_later)),
    scalar!(Constants, "date_sub" =>
        form(&[Date, Integer], Gives::Always(DataType::Date32), |args| days_later(args, -1)),
        form(&[Timestamp, Interval], Gives::Computed(|types| copy_type(types, 0)), |args| later(args, -1))),
    scalar!(Constants, "date_diff" =>
        form(&[Text, Timestamp, Timestamp], Gives::Always(DataType::Int64), |args| difference(args, Unit::between))),
    scalar!(Constants, "datediff" =>
        form(&[Text, Timestamp, Timestamp], Gives::Always(DataType::Int64), |args| difference(args, Unit::begun)),
        form(&[Timestamp, Timestamp], Gives::Always(DataType::Int64), days_between)),
];

/// Those that cannot compute with `infinity`.
pub(crate) fn list_date_functions() -> impl Iterator<Item = &'static str> {
    let others = fields::INTERNAL.iter().chain(&timestamps::INTERNAL).chain(&series::INTERNAL);
    FUNCTIONS.iter().chain(&PARTS).chain(others).chain(&snowflake::dates::INTERNAL).map(Scalar::name)
}

fn part(args: &Arguments, of: fn(Moment) -> i64) -> Result<ArrayRef> {
    args.numbers::<Int32Type>(|row| Some(i32::try_from(of(args.moment(0, row)?)).or_else(|_| out_of_range())))
}

/// Rewrites the call as DataFusion's `date_part`, which can be pushed down and turned into a range.
fn as_part(part: &'static str, args: &[Expr], context: &SimplifyContext) -> Result<Option<Expr>> {
    let [value] = args else { return Ok(None) };
    let is_instant = matches!(context.get_data_type(value)?, DataType::Timestamp(_, Some(_)));
    let is_plain = !(part.is_empty() || is_instant && find_session_zone(context.config_options()).is_some());
    Ok(is_plain.then(|| date_part().call(vec![lit(part), value.clone()])))
}

/// `age(x)` counts from midnight today. `sql::clock` has to know each function that reads the time like this.
fn since_today(args: &[Expr], info: &SimplifyContext) -> Result<Option<Expr>> {
    let ([born], Some(now)) = (args, info.query_execution_start_time()) else { return Ok(None) };
    let now = Moment {
        day: now.timestamp().div_euclid(DAY_SECONDS),
        nanos: now.timestamp().rem_euclid(DAY_SECONDS) * SECOND_NANOS,
    };
    let day = find_session_zone(info.config_options()).map_or(now, |zone| zone.to_local(now)).day;
    let today = ScalarValue::TimestampMicrosecond(Some(day * (DAY_NANOS / 1_000)), None);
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

pub(super) fn interval(months: i64, days: i64, nanos: i64) -> Result<IntervalMonthDayNano> {
    match (i32::try_from(months), i32::try_from(days)) {
        (Ok(months), Ok(days)) => Ok(IntervalMonthDayNano::new(months, days, nanos)),
        _ => out_of_range(),
    }
}

fn scaled(args: &Arguments, factor: fn(f64) -> f64) -> Result<ArrayRef> {
    args.intervals(|row| Some(scale_interval(args.interval(0, row)?, factor(args.double(1, row)?))))
}

/// Multiplies an interval: fractions of a month become days, and fractions of a day become time.
pub(super) fn scale_interval(given: IntervalMonthDayNano, factor: f64) -> Result<IntervalMonthDayNano> {
    if !factor.is_finite() {
        return failed("an interval is divided by zero or multiplied by a value that is not finite");
    }
    // Rounds to microseconds.
    let exact = |value: f64| (value * 1e6).round_ties_even() / 1e6;
    let (months, days) = (exact(f64::from(given.months) * factor), exact(f64::from(given.days) * factor));
    let month_days = exact((f64::from(given.months) * factor - months.trunc()) * 30.0);
    let day_part = f64::from(given.days) * factor - days.trunc();
    let seconds = exact((day_part + month_days - month_days.trunc()) * DAY_SECONDS as f64);
    let more_days = (seconds / DAY_SECONDS as f64).trunc();
    let micros =
        (given.nanoseconds as f64 / 1e3 * factor + (seconds - more_days * DAY_SECONDS as f64) * 1e6).round_ties_even();
    let nanos = (micros as i64).checked_mul(1_000).map_or_else(out_of_range, Ok)?;
    interval(months as i64, (days.trunc() + month_days.trunc() + more_days) as i64, nanos)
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

fn copy_type(types: &[DataType], arg: usize) -> Result<DataType> {
    types.get(arg).cloned().map_or_else(out_of_range, Ok)
}

fn later(args: &Arguments, sign: i32) -> Result<ArrayRef> {
    moments(args, args.column(0)?.data_type(), |row| {
        Some(add_interval(args.stored_moment(0, row)?, args.interval(1, row)?, sign, args.zone(0)))
    })
}

/// `date_add('month', 3, x)`
fn units_later(args: &Arguments) -> Result<ArrayRef> {
    let to = args.column(2)?.data_type().clone();
    let value = |row| {
        let (name, count, moment) = (args.text(0, row)?, args.integer(1, row)?, args.stored_moment(2, row)?);
        Some(match unit(name) {
            Some((Unit::Nanos(nanos), _)) if to == DataType::Date32 && nanos < DAY_NANOS => {
                unsupported(format_args!("`date_add` of `{name}` to a date"))
            }
            Some((unit, _)) => {
                let zone = choose_calendar(unit, args.zone(2));
                unit.add(zone.to_local(moment), count).map_or_else(out_of_range, |local| Ok(zone.to_instant(local)))
            }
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
        let (name, from, to) = (args.text(0, row)?, args.stored_moment(1, row)?, args.stored_moment(2, row)?);
        Some(match unit(name) {
            Some((unit, _)) => {
                let [from, to] =
                    [(1, from), (2, to)].map(|(arg, at)| choose_calendar(unit, args.zone(arg)).to_local(at));
                i64::try_from(count(unit, from, to)).or_else(|_| out_of_range())
            }
            None => unsupported(format_args!("the unit `{name}`")),
        })
    })
}

fn days_between(args: &Arguments) -> Result<ArrayRef> {
    args.integers(|row| Some(Ok(args.moment(0, row)?.day - args.moment(1, row)?.day)))
}

pub(super) fn days(args: &Arguments, day: impl Fn(usize) -> Option<Result<i64>>) -> Result<ArrayRef> {
    args.numbers::<Date32Type>(|row| Some(day(row)?.and_then(|day| i32::try_from(day).or_else(|_| out_of_range()))))
}

/// Hours and shorter units are counted without regard to clocks that change.
fn choose_calendar(unit: Unit, zone: Option<Zone>) -> Zone {
    zone.filter(|_| !matches!(unit, Unit::Nanos(..DAY_NANOS))).unwrap_or(Zone::UTC)
}

/// A column of timestamps of this type, from the moments that it stores.
pub(super) fn moments(
    args: &Arguments,
    to: &DataType,
    moment: impl Fn(usize) -> Option<Result<Moment>>,
) -> Result<ArrayRef> {
    Ok(cast(&args.integers(|row| Some(moment(row)?.and_then(|moment| count_ticks(moment, to))))?, to)?)
}
