//! PostgreSQL's functions that make, truncate and subtract dates and times.

use arrow::{
    array::{ArrayRef, BooleanArray},
    datatypes::{DataType, IntervalMonthDayNano, Time64MicrosecondType, TimeUnit},
};
use datafusion::{
    common::Result,
    logical_expr::{Expr, simplify::SimplifyContext},
};
use greylag_protocol::text::zone::Zone;

use super::{
    abbreviations::ZoneName,
    arguments::Arguments,
    calendar::{Civil, DAY_NANOS, Moment, SECOND_NANOS},
    call::{
        Gives,
        Kind::{Date, Double, Instant, Integer, Interval, Local, Text, Time, Timestamp},
        Scalar, failed, form, out_of_range, scalar, unsupported,
    },
    dates::{INTERVAL, days, interval, moments},
    growth::Growth::Constants,
    overrides,
    parse_interval::truncate_interval,
    parse_time::EPOCH,
    template,
    ticks::Ticks,
    units::{Unit, round_time, unit},
    zones::{GIVES_INSTANT, GIVES_LOCAL, LOCAL, find_session_zone, instant_type, map_timestamps, read_zone},
};
use crate::floats::round_to_even;

const SAME: Gives = Gives::Computed(|types| types.get(1).cloned().map_or_else(out_of_range, Ok));
const DATE: Gives = Gives::Always(DataType::Date32);
const BOOLEAN: Gives = Gives::Always(DataType::Boolean);

pub(super) static FUNCTIONS: [Scalar; 4] = [
    scalar!(Constants, "make_timestamp" =>
        form(&[Integer, Integer, Integer, Integer, Integer, Double], GIVES_LOCAL, |args| make_timestamps(args, &LOCAL))),
    scalar!(Constants, "make_timestamptz" =>
        form(&[Integer, Integer, Integer, Integer, Integer, Double], GIVES_INSTANT, make_instants),
        form(&[Integer, Integer, Integer, Integer, Integer, Double, Text], GIVES_INSTANT, make_instants)),
    scalar!(Constants, "make_interval" =>
        form(&[Integer, Integer, Integer, Integer, Integer, Integer, Double], INTERVAL, make_intervals)),
    scalar!(Constants, "overlaps" =>
        form(&[Instant, Instant, Instant, Instant], BOOLEAN, test_overlap),
        form(&[Local, Local, Local, Local], BOOLEAN, test_overlap),
        form(&[Instant, Interval, Instant, Interval], BOOLEAN, test_overlap),
        form(&[Local, Interval, Local, Interval], BOOLEAN, test_overlap),
        form(&[Instant, Instant, Instant, Interval], BOOLEAN, test_overlap),
        form(&[Instant, Interval, Instant, Instant], BOOLEAN, test_overlap),
        form(&[Local, Local, Local, Interval], BOOLEAN, test_overlap),
        form(&[Local, Interval, Local, Local], BOOLEAN, test_overlap),
        form(&[Time, Interval, Time, Interval], BOOLEAN, test_overlap),
        form(&[Time, Time, Time, Interval], BOOLEAN, test_overlap),
        form(&[Time, Interval, Time, Time], BOOLEAN, test_overlap),
        form(&[Time, Time, Time, Time], BOOLEAN, test_overlap)),
];

pub(super) static INTERNAL: [Scalar; 3] = [
    // A cast to `timestamp(digits)`.
    scalar!(Constants, "round_timestamp" => form(&[Integer, Timestamp], SAME, round_timestamps)),
    scalar!(Constants, "time_between" => form(&[Local, Local], INTERVAL, subtract), form(&[Instant, Instant], INTERVAL, subtract)),
    scalar!(Constants, "date_at_time" => form(&[Date, Time], GIVES_LOCAL, |args| {
        moments(args, &LOCAL, |row| Some(Ok(Moment { nanos: args.moment(1, row)?.nanos, ..args.moment(0, row)? })))
    })),
];

pub(super) static DATE_TRUNC: Scalar = Scalar {
    names: &["date_trunc"],
    growth: Constants,
    forms: &[
        form(&[Text, Instant], SAME, truncate_timestamps),
        form(&[Text, Timestamp], SAME, truncate_timestamps),
        form(&[Text, Instant, Text], SAME, truncate_timestamps),
        form(&[Text, Interval], INTERVAL, truncate_intervals),
    ],
    instead: Some(use_plain_truncation),
};
pub(super) static DATE_BIN: Scalar = scalar!(Constants, "date_bin" =>
    form(&[Interval, Instant, Instant], SAME, find_bins), form(&[Interval, Local, Local], SAME, find_bins));
pub(super) static MAKE_DATE: Scalar = scalar!(Constants, "make_date" => form(&[Integer, Integer, Integer], DATE, |args| {
    days(args, |row| read_date(args, row))
}));
pub(super) static MAKE_TIME: Scalar = scalar!(Constants, "make_time" =>
form(&[Integer, Integer, Double], Gives::Always(DataType::Time64(TimeUnit::Microsecond)), |args| {
    args.numbers::<Time64MicrosecondType>(|row| Some(read_time(args, 0, row)?.map(|nanos| nanos / 1_000)))
}));
pub(super) static TO_DATE: Scalar = scalar!(Constants, "to_date" => form(&[Text, Text], DATE, |args| {
    let read = read_with_templates(args);
    days(args, |row| Some(read(row)?.map(|(local, _)| local.day)))
}));
pub(super) static TO_TIMESTAMP: Scalar = scalar!(Constants, "to_timestamp" =>
form(&[Double], GIVES_INSTANT, count_from_epoch),
form(&[Text, Text], GIVES_INSTANT, |args| {
    let read = read_with_templates(args);
    let session = args.session_zone();
    moments(args, &instant_type(), |row| Some(read(row)?.map(|(local, zone)| zone.unwrap_or(session).to_instant(local))))
}));

fn read_with_templates(args: &Arguments) -> impl Fn(usize) -> Option<Result<(Moment, Option<Zone>)>> {
    let templates = args.parse_texts(1, |text| Ok(template::parse(text)));
    move |row| {
        let text = args.text(0, row)?;
        Some(templates.find(row)?.and_then(|items| template::read(&items, text)))
    }
}

fn count_from_epoch(args: &Arguments) -> Result<ArrayRef> {
    let micros = args.integers(|row| {
        let seconds = args.double(0, row)?;
        let whole = seconds as i64;
        let fraction = round_to_even((seconds - whole as f64) * 1e6) as i64;
        let micros = whole.checked_mul(1_000_000).and_then(|whole| whole.checked_add(fraction));
        Some(match seconds {
            f64::INFINITY => Ok(i64::MAX),
            f64::NEG_INFINITY => Ok(i64::MIN),
            _ => micros.filter(|_| !seconds.is_nan()).map_or_else(out_of_range, Ok),
        })
    })?;
    Ok(arrow::compute::cast(&micros, &instant_type())?)
}

/// Days since 1970 of the first three arguments. The year before 1 is -1.
#[inline]
fn read_date(args: &Arguments, row: usize) -> Option<Result<i64>> {
    let (year, month, day) = (args.integer(0, row)?, args.integer(1, row)?, args.integer(2, row)?);
    let is_valid = year != 0 && (-4_713..=5_874_897).contains(&year);
    let date = is_valid.then(|| Civil::checked(if year < 0 { year + 1 } else { year }, month, day)).flatten();
    Some(date.map_or_else(|| failed("there is no such date"), |date| Ok(date.days())))
}

/// Nanoseconds of three arguments from `first` on.
#[inline]
fn read_time(args: &Arguments, first: usize, row: usize) -> Option<Result<i64>> {
    let (hour, minute, second) =
        (args.integer(first, row)?, args.integer(first + 1, row)?, args.double(first + 2, row)?);
    if !((0..24).contains(&hour) && (0..60).contains(&minute) && (0.0..60.0).contains(&second)) {
        return Some(failed("there is no such time"));
    }
    Some(Ok((hour * 3_600 + minute * 60) * SECOND_NANOS + round_to_even(second * 1e6) as i64 * 1_000))
}

fn read_moment(args: &Arguments, row: usize) -> Option<Result<Moment>> {
    let (day, nanos) = (read_date(args, row)?, read_time(args, 3, row)?);
    Some(day.and_then(|day| nanos.map(|nanos| Moment { day: day + nanos / DAY_NANOS, nanos: nanos % DAY_NANOS })))
}

fn make_timestamps(args: &Arguments, to: &DataType) -> Result<ArrayRef> {
    moments(args, to, |row| read_moment(args, row))
}

fn make_instants(args: &Arguments) -> Result<ArrayRef> {
    moments(args, &instant_type(), |row| {
        let zone = match args.len() {
            // Here an offset counts east, as at the end of a timestamp.
            7 => ZoneName::parse_suffix(args.text(6, row)?).map_or_else(|| failed("a time zone is not known"), Ok),
            _ => Ok(ZoneName::Plain(args.session_zone())),
        };
        Some(read_moment(args, row)?.and_then(|local| Ok(zone?.to_instant(local))))
    })
}

fn make_intervals(args: &Arguments) -> Result<ArrayRef> {
    args.intervals(|row| {
        let sum = |large: usize, factor: i128| {
            Some(i128::from(args.integer(large, row)?) * factor + i128::from(args.integer(large + 1, row)?))
        };
        let (months, days, minutes, seconds) = (sum(0, 12)?, sum(2, 7)?, sum(4, 60)?, args.double(6, row)?);
        let micros = (minutes * 60_000_000).saturating_add((seconds * 1e6).round_ties_even() as i128);
        Some(match [months, days, micros.saturating_mul(1_000)].map(i64::try_from) {
            [Ok(months), Ok(days), Ok(nanos)] if !seconds.is_nan() => interval(months, days, nanos),
            _ => out_of_range(),
        })
    })
}

/// Whole days of 24 hours, and the rest.
fn subtract(args: &Arguments) -> Result<ArrayRef> {
    args.intervals(|row| {
        let (nanos, day) = (args.stored_moment(0, row)?.since(args.stored_moment(1, row)?), i128::from(DAY_NANOS));
        Some(interval(0, (nanos / day) as i64, (nanos % day) as i64))
    })
}

/// DataFusion's function keeps an order, and can be pushed down.
fn use_plain_truncation(args: &[Expr], context: &SimplifyContext) -> Result<Option<Expr>> {
    let [Expr::Literal(name, _), value] = args else { return Ok(None) };
    let is_local = match context.get_data_type(value)? {
        DataType::Timestamp(_, zone) => zone.is_none() || find_session_zone(context.config_options()).is_none(),
        _ => false,
    };
    let is_known = name.try_as_str().flatten().and_then(unit).is_some();
    Ok((is_local && is_known).then(|| overrides::date_trunc().call(args.to_vec())))
}

fn read_unit(name: &str) -> Result<Unit> {
    unit(name).map_or_else(|| failed("`date_trunc` has no such unit"), |(unit, _)| Ok(unit))
}

fn truncate_timestamps(args: &Arguments) -> Result<ArrayRef> {
    let units = args.parse_texts(0, read_unit);
    map_timestamps(args, 1, args.column(1)?.data_type(), |row, stored| {
        let zone = if args.len() == 3 {
            read_zone(args, 2, row)?.map(|name| name.resolve(stored))
        } else {
            Ok(args.zone(1).unwrap_or(Zone::UTC))
        };
        Some(units.find(row)?.and_then(|unit| {
            let zone = match (*unit, zone?) {
                // Within a day the offset stays, also in an hour that is repeated.
                (Unit::Nanos(..DAY_NANOS), zone) => Zone::Fixed(zone.find_offset(stored)),
                (_, zone) => zone,
            };
            Ok(zone.to_instant(unit.truncate(zone.to_local(stored))))
        }))
    })
}

fn truncate_intervals(args: &Arguments) -> Result<ArrayRef> {
    let units = args.parse_texts(0, read_unit);
    args.intervals(|row| {
        let given = args.interval(1, row)?;
        Some(units.find(row)?.and_then(|unit| {
            truncate_interval(given, *unit).map_or_else(|| unsupported("`date_trunc` of an interval to weeks"), Ok)
        }))
    })
}

/// Bins of months, which PostgreSQL lacks, follow the calendar.
fn find_bins(args: &Arguments) -> Result<ArrayRef> {
    if let Some(bins) = find_fixed_bins(args) {
        return bins;
    }
    map_timestamps(args, 1, args.column(1)?.data_type(), |row, stored| {
        let (stride, origin) = (args.interval(0, row)?, args.stored_moment(2, row)?);
        let (day, months) = (i128::from(DAY_NANOS), i64::from(stride.months));
        Some(match (months, count_nanos(stride)) {
            (0, nanos @ 1..) => {
                let start = stored.since(EPOCH) - stored.since(origin).rem_euclid(nanos);
                Ok(Moment { day: start.div_euclid(day) as i64, nanos: start.rem_euclid(day) as i64 })
            }
            (1.., 0) => {
                let near = Unit::Months(months).between(origin, stored) as i64;
                let starts = [near, near - 1].map(|count| Unit::Months(months).add(origin, count));
                starts.into_iter().flatten().find(|start| *start <= stored).map_or_else(out_of_range, Ok)
            }
            _ => failed("the stride of `date_bin` is positive, and either whole months or less than one"),
        })
    })
}

/// Bins the whole column at once, if all rows have the same bins of a fixed length.
fn find_fixed_bins(args: &Arguments) -> Option<Result<ArrayRef>> {
    if !args.is_constant(0) || !args.is_constant(2) {
        return None;
    }
    let stride = args.interval(0, 0).filter(|stride| stride.months == 0)?;
    Ticks::read(args, 1)?.find_bins(count_nanos(stride), args.stored_moment(2, 0)?.since(EPOCH))
}

/// The length of an interval without its months.
fn count_nanos(interval: IntervalMonthDayNano) -> i128 {
    i128::from(interval.days) * i128::from(DAY_NANOS) + i128::from(interval.nanoseconds)
}

/// Periods include their start and not their end. An unknown end counts only where it could decide.
fn test_overlap(args: &Arguments) -> Result<ArrayRef> {
    let read_period = |first: usize, row: usize| -> Result<Option<(Moment, Option<Moment>)>> {
        let start = args.stored_moment(first, row);
        let end = match (start, args.interval(first + 1, row)) {
            // A time of day wraps around at midnight.
            (Some(start), Some(length)) if matches!(args.column(first)?.data_type(), DataType::Time64(_)) => {
                Some(Moment { day: 0, nanos: (start.nanos + length.nanoseconds % DAY_NANOS).rem_euclid(DAY_NANOS) })
            }
            (Some(start), Some(length)) => Some(super::zones::add_interval(start, length, 1, args.zone(first))?),
            _ => args.stored_moment(first + 1, row),
        };
        Ok(match (start, end) {
            (Some(start), Some(end)) => Some((start.min(end), Some(start.max(end)))),
            _ => start.or(end).map(|known| (known, None)),
        })
    };
    args.each::<bool, BooleanArray>(|row| {
        let periods = read_period(0, row).and_then(|one| Ok(one.zip(read_period(2, row)?))).transpose()?;
        let overlap = periods.map(|(one, other)| {
            let (earlier, later) = if one.0 <= other.0 { (one, other) } else { (other, one) };
            if earlier.0 != later.0 && later.0 < earlier.1? {
                return Some(true);
            }
            earlier.1.and(later.1).map(|_| earlier.0 == later.0)
        });
        overlap.transpose()
    })
}

fn round_timestamps(args: &Arguments) -> Result<ArrayRef> {
    map_timestamps(args, 1, args.column(1)?.data_type(), |row, stored| {
        let tick = SECOND_NANOS / 10_i64.pow(args.integer(0, row)?.clamp(0, 9) as u32);
        let nanos = round_time(stored, tick);
        Some(Ok(Moment { day: stored.day + nanos / DAY_NANOS, nanos: nanos % DAY_NANOS }))
    })
}
