//! Timestamps with time zone. Plans hold them as instants in UTC; the session's zone decides which day and hour that is.

use std::sync::Arc;

use arrow::{
    array::ArrayRef,
    compute::cast,
    datatypes::{DataType, FieldRef, IntervalMonthDayNano, TimeUnit},
};
use datafusion::{common::Result, config::ConfigOptions};
use greylag_protocol::{infinity::Infinity, text::zone::Zone};

use super::{
    abbreviations::ZoneName,
    arguments::Arguments,
    calendar::{DAY_NANOS, Moment, SECOND_NANOS},
    call::{
        Gives,
        Kind::{Instant, Interval, Local, Text},
        Scalar, failed, form, out_of_range, scalar,
    },
    growth::Growth::Constants,
};

pub(crate) const LOCAL: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);
pub(super) const GIVES_LOCAL: Gives = Gives::Always(LOCAL);
pub(super) const GIVES_INSTANT: Gives = Gives::Computed(|_| Ok(instant_type()));

/// They pass `infinity` on.
pub(super) static FUNCTIONS: [Scalar; 1] = [scalar!(Constants, "timezone" =>
    form(&[Instant], GIVES_LOCAL, convert),
    form(&[Local], GIVES_INSTANT, convert),
    form(&[Text, Instant], GIVES_LOCAL, convert),
    form(&[Text, Local], GIVES_INSTANT, convert),
    form(&[Interval, Instant], GIVES_LOCAL, convert),
    form(&[Interval, Local], GIVES_INSTANT, convert))];

pub(super) static INTERNAL: [Scalar; 2] = [
    scalar!(Constants, "instant_plus" => form(&[Instant, Interval], GIVES_INSTANT, |args| shift(args, 1))),
    scalar!(Constants, "instant_minus" => form(&[Instant, Interval], GIVES_INSTANT, |args| shift(args, -1))),
];

pub(crate) fn instant_type() -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into()))
}

/// `None` for UTC.
pub(crate) fn find_session_zone(config: &ConfigOptions) -> Option<Zone> {
    config.execution.time_zone.as_deref().and_then(Zone::parse_label).filter(|zone| *zone != Zone::UTC)
}

/// The type with this zone in each timestamp that has one. Casting to it changes no value.
pub(crate) fn relabel_type(data_type: &DataType, label: &str) -> DataType {
    let relabel =
        |field: &FieldRef| Arc::new(field.as_ref().clone().with_data_type(relabel_type(field.data_type(), label)));
    match data_type {
        DataType::Timestamp(unit, Some(_)) => DataType::Timestamp(*unit, Some(label.into())),
        DataType::List(item) => DataType::List(relabel(item)),
        DataType::LargeList(item) => DataType::LargeList(relabel(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(relabel).collect()),
        other => other.clone(),
    }
}

/// The zone that an argument names, or that an interval gives.
pub(super) fn read_zone(args: &Arguments, arg: usize, row: usize) -> Option<Result<ZoneName>> {
    let zone = match args.interval(arg, row) {
        Some(IntervalMonthDayNano { months: 0, days: 0, nanoseconds }) => {
            Zone::fix(nanoseconds / SECOND_NANOS).map(ZoneName::Plain)
        }
        Some(_) => None,
        None => ZoneName::parse_argument(args.text(arg, row)?),
    };
    Some(zone.map_or_else(|| failed("a time zone is not known: use a name such as `Europe/Madrid`"), Ok))
}

/// `AT TIME ZONE`
fn convert(args: &Arguments) -> Result<ArrayRef> {
    let time = args.len() - 1;
    let is_instant = args.zone(time).is_some();
    map_timestamps(args, time, &if is_instant { LOCAL } else { instant_type() }, |row, moment| {
        let zone = if time == 0 { Ok(ZoneName::Plain(args.session_zone())) } else { read_zone(args, 0, row)? };
        Some(zone.map(|zone| if is_instant { zone.resolve(moment).to_local(moment) } else { zone.to_instant(moment) }))
    })
}

fn shift(args: &Arguments, sign: i32) -> Result<ArrayRef> {
    map_timestamps(args, 0, &instant_type(), |row, instant| {
        Some(add_interval(instant, args.interval(1, row)?, sign, args.zone(0)))
    })
}

/// Months and days follow the zone's calendar, and hours do not: a day may have 23 of them.
pub(super) fn add_interval(stored: Moment, by: IntervalMonthDayNano, sign: i32, zone: Option<Zone>) -> Result<Moment> {
    let zone = zone.unwrap_or(Zone::UTC);
    let add_days = |from: Moment, months: i32, days: i32| match (months, days) {
        (0, 0) => Some(from),
        _ => {
            let by = IntervalMonthDayNano::new(months.checked_mul(sign)?, days.checked_mul(sign)?, 0);
            Some(zone.to_instant(zone.to_local(from).plus(by)?))
        }
    };
    let time = by.nanoseconds.checked_mul(sign.into()).map(|nanos| IntervalMonthDayNano::new(0, 0, nanos));
    let moved = add_days(stored, by.months, 0).and_then(|moved| add_days(moved, 0, by.days)?.plus(time?));
    moved.map_or_else(out_of_range, Ok)
}

/// Timestamps of the type `to` from the stored values of an argument. Infinite ones stay so.
pub(super) fn map_timestamps(
    args: &Arguments,
    arg: usize,
    to: &DataType,
    compute: impl Fn(usize, Moment) -> Option<Result<Moment>>,
) -> Result<ArrayRef> {
    let ticks = args.integers(|row| {
        let (array, place) = args.place(arg, row)?;
        match Infinity::find(array, place) {
            Some(infinity) => Some(infinity.encode(to).map_or_else(out_of_range, Ok)),
            None => Some(compute(row, args.stored_moment(arg, row)?)?.and_then(|moment| count_ticks(moment, to))),
        }
    })?;
    Ok(cast(&ticks, to)?)
}

/// The nanoseconds of the unit in which a timestamp of this type counts.
pub(super) fn measure_tick(data_type: &DataType) -> i64 {
    match data_type {
        DataType::Timestamp(TimeUnit::Second, _) => SECOND_NANOS,
        DataType::Timestamp(TimeUnit::Millisecond, _) => 1_000_000,
        DataType::Timestamp(TimeUnit::Microsecond, _) => 1_000,
        _ => 1,
    }
}

/// The number that stores a moment in a timestamp of this type.
pub(super) fn count_ticks(moment: Moment, data_type: &DataType) -> Result<i64> {
    let tick = measure_tick(data_type);
    let ticks = moment.day.checked_mul(DAY_NANOS / tick).and_then(|days| days.checked_add(moment.nanos / tick));
    ticks.map_or_else(out_of_range, Ok)
}
