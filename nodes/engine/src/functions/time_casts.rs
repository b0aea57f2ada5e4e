//! Casts to dates, times and timestamps that Arrow lacks: from texts in PostgreSQL's notations and range, and between
//! times of day and intervals.

use arrow::{
    array::{ArrayRef, AsArray, Int64Array},
    compute::{CastOptions, cast, cast_with_options},
    datatypes::{DataType, Int64Type, IntervalMonthDayNano, TimeUnit},
};
use datafusion::common::{Result, ScalarValue};
use greylag_protocol::{
    infinity::Infinity,
    text::{text_at, zone::Zone},
};

use super::{
    abbreviations::ZoneName,
    arguments::Arguments,
    calendar::{DAY_NANOS, Moment, SECOND_NANOS},
    call::{
        Gives,
        Kind::{Any, Boolean, Integer, Interval, Text, Time, Timestamp},
        Scalar, failed, form, out_of_range, scalar, unsupported,
    },
    dates::INTERVAL,
    growth::Growth::{Arguments as Times, Constants},
    nesting::{find_element_type, map_elements},
    parse_interval::limit_interval,
    parse_time::{FIRST_DAY, LAST_DAY, Now, Point, parse_point, parse_time},
    units::Unit,
    zones::{count_ticks, find_session_zone},
};

const TIME: DataType = DataType::Time64(TimeUnit::Microsecond);
const LIKE_MODEL: Gives = Gives::Computed(|types| types.get(1).cloned().map_or_else(out_of_range, Ok));

/// Takes a text, a NULL of the result's type, whether an invalid text gives NULL, and perhaps the statement's time.
pub(crate) static READ_MOMENT: &Scalar = &INTERNAL[0];
pub(crate) static TIME_AS_INTERVAL: &Scalar = &INTERNAL[1];
pub(crate) static INTERVAL_AS_TIME: &Scalar = &INTERNAL[2];

pub(super) static INTERNAL: [Scalar; 6] = [
    scalar!(Constants, "read_moment" =>
        form(&[Text, Any, Boolean], LIKE_MODEL, read_texts),
        form(&[Text, Any, Boolean, Timestamp], LIKE_MODEL, read_texts)),
    scalar!(Constants, "time_as_interval" => form(&[Time], INTERVAL, |args| {
        args.intervals(|row| Some(Ok(IntervalMonthDayNano::new(0, 0, args.moment(0, row)?.nanos))))
    })),
    scalar!(Constants, "interval_as_time" => form(&[Interval], Gives::Always(TIME), |args| {
        make_times(args, |row| Some(args.interval(0, row)?.nanoseconds.rem_euclid(DAY_NANOS)))
    })),
    // A cast to `time(digits)`.
    scalar!(Constants, "round_time" => form(&[Integer, Time], Gives::Always(TIME), |args| {
        make_times(args, |row| {
            let tick = SECOND_NANOS / 10_i64.pow(args.integer(0, row)?.clamp(0, 6) as u32);
            Some((args.moment(1, row)?.nanos + tick / 2) / tick * tick)
        })
    })),
    // A cast to an interval with a qualifier, of which it takes the last field and the digits of a second.
    scalar!(Constants, "limit_interval" => form(&[Interval, Text, Integer], INTERVAL, |args| {
        args.intervals(|row| {
            let digits = args.integer(2, row)?.clamp(0, 9) as u32;
            Some(limit_interval(args.interval(0, row)?, args.text(1, row)?, digits).map_or_else(out_of_range, Ok))
        })
    })),
    // A cast to an array of dates or times. It takes an array of texts, and a NULL of the result's type.
    scalar!(Times(8), "read_moments" => form(&[Any, Any], LIKE_MODEL, |args| {
        let zone = find_session_zone(&args.config()).unwrap_or(Zone::UTC);
        read_elements(args.column(0)?, args.column(1)?.data_type(), zone)
    })),
];

/// Reads the texts of arrays as dates or times. `to` is the type of the resulting arrays.
pub(crate) fn read_elements(texts: &ArrayRef, to: &DataType, session: Zone) -> Result<ArrayRef> {
    let moments = map_elements(texts, |texts| read_column(texts, find_element_type(to), session))?;
    Ok(cast(&moments, to)?)
}

fn read_column(texts: &ArrayRef, to: &DataType, session: Zone) -> Result<ArrayRef> {
    let read =
        |text| encode_moment(text, to, session).map_or_else(|| failed("an element of an array is no date or time"), Ok);
    let mut ticks = Vec::with_capacity(texts.len());
    for at in 0..texts.len() {
        let text = if texts.is_valid(at) { text_at(texts, at) } else { None };
        ticks.push(text.map(read).transpose()?);
    }
    convert_ticks(&Int64Array::from(ticks), to)
}

fn encode_moment(text: &str, to: &DataType, session: Zone) -> Option<i64> {
    match read_ticks(text, to, session, None)?.ok()? {
        Ticks::Finite(ticks) => Some(ticks),
        Ticks::Infinite(infinity) => infinity.encode(to),
    }
}

/// Whether `read_moment` gives values of this type.
pub(crate) fn is_moment(data_type: &DataType) -> bool {
    use DataType::{Date32, Date64, Time32, Time64};
    matches!(data_type, Date32 | Date64 | Time32(_) | Time64(_) | DataType::Timestamp(..))
}

/// A constant text as a value of such a type. `None` if it is invalid, out of range, or depends on the clock.
pub(crate) fn read_moment(text: &str, to: &DataType, session: Zone) -> Option<ScalarValue> {
    let ticks = encode_moment(text, to, session)?;
    ScalarValue::try_from_array(&convert_ticks(&Int64Array::from(vec![ticks]), to).ok()?, 0).ok()
}

/// The time of day in a text, and the seconds east of Greenwich if it names a fixed offset.
pub(crate) fn read_time_with_offset(text: &str) -> Option<(i64, i32)> {
    match parse_time(text, None)? {
        (nanos, Some(ZoneName::Plain(Zone::Fixed(seconds)))) => Some((nanos, seconds)),
        _ => None,
    }
}

/// The number that stores a value.
enum Ticks {
    Finite(i64),
    Infinite(Infinity),
}

/// `None` for a text that PostgreSQL would not read, and an error for one that Arrow cannot hold.
fn read_ticks(text: &str, to: &DataType, session: Zone, now: Option<Now>) -> Option<Result<Ticks>> {
    if let DataType::Time32(unit) | DataType::Time64(unit) = to {
        return Some(count_time_ticks(round_nanos(parse_time(text, now)?.0, *unit), *unit).map(Ticks::Finite));
    }
    let (day, nanos, zone) = match parse_point(text, now)? {
        Point::Finite { day, nanos, zone } => (day, nanos, zone),
        Point::Infinite(infinity) => return Some(Ok(Ticks::Infinite(infinity))),
    };
    let DataType::Timestamp(unit, label) = to else {
        let day_ticks = if *to == DataType::Date64 { DAY_NANOS / 1_000_000 } else { 1 };
        return (FIRST_DAY..=LAST_DAY).contains(&day).then(|| Ok(Ticks::Finite(day * day_ticks)));
    };
    let nanos = round_nanos(nanos, *unit);
    let local = Moment { day: day + nanos / DAY_NANOS, nanos: nanos % DAY_NANOS };
    // A timestamp without time zone drops the zone of its text, and does not apply it.
    let stored = if label.is_some() { zone.unwrap_or(ZoneName::Plain(session)).to_instant(local) } else { local };
    if stored.day < FIRST_DAY {
        return None;
    }
    Some(match count_ticks(stored, to) {
        Ok(ticks) => Ok(Ticks::Finite(ticks)),
        Err(_) if *unit == TimeUnit::Nanosecond => return None,
        Err(_) => unsupported("a timestamp after the year 294246"),
    })
}

/// Rounds to microseconds, with ties to even, unless the unit is finer.
fn round_nanos(nanos: i64, unit: TimeUnit) -> i64 {
    if unit == TimeUnit::Nanosecond { nanos } else { (nanos as f64 / 1e3).round_ties_even() as i64 * 1_000 }
}

fn count_time_ticks(nanos: i64, unit: TimeUnit) -> Result<i64> {
    if nanos >= DAY_NANOS {
        return unsupported("the time of day 24:00:00");
    }
    count_ticks(Moment { day: 0, nanos }, &DataType::Timestamp(unit, None))
}

fn make_times(args: &Arguments, nanos: impl Fn(usize) -> Option<i64>) -> Result<ArrayRef> {
    Ok(cast(&args.integers(|row| Some(count_time_ticks(nanos(row)?, TimeUnit::Microsecond)))?, &TIME)?)
}

fn convert_ticks(ticks: &Int64Array, to: &DataType) -> Result<ArrayRef> {
    let is_narrow = matches!(to, DataType::Date32 | DataType::Time32(_));
    Ok(if is_narrow { cast(&cast(ticks, &DataType::Int32)?, to)? } else { cast(ticks, to)? })
}

fn read_texts(args: &Arguments) -> Result<ArrayRef> {
    let to = args.field(1).map_or(&DataType::Null, |model| model.data_type());
    let is_safe = args.boolean(2, 0) == Some(true);
    let zone = args.session_zone();
    // `'now'` equals `now()`, which drops the clock's nanoseconds.
    let now = args.stored_moment(3, 0).map(|clock| Now { instant: Unit::Nanos(1_000).truncate(clock), zone });
    let ticks = args.integers(|row| match read_ticks(args.text(0, row)?, to, zone, now) {
        Some(Ok(Ticks::Finite(ticks))) => Some(Ok(ticks)),
        Some(Err(_) | Ok(Ticks::Infinite(_))) if is_safe => None,
        Some(Err(error)) => Some(Err(error)),
        // Only plans with an infinite literal are prepared to compute with it.
        Some(Ok(Ticks::Infinite(_))) => Some(unsupported("a cast of `infinity` from a text that is no literal")),
        None => {
            let (texts, place) = args.place(0, row)?;
            read_with_arrow(&texts.slice(place, 1), to, is_safe).transpose()
        }
    })?;
    convert_ticks(ticks.as_primitive::<Int64Type>(), to)
}

/// Arrow reads a few more notations, and reports the invalid texts.
fn read_with_arrow(text: &ArrayRef, to: &DataType, is_safe: bool) -> Result<Option<i64>> {
    let value = cast_with_options(text, to, &CastOptions { safe: is_safe, ..CastOptions::default() })?;
    Ok(cast(&value, &DataType::Int64)?.as_primitive::<Int64Type>().iter().next().flatten())
}
