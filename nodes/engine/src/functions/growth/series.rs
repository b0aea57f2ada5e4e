//! Estimates how many elements `range` and `generate_series` return for a row, for integers, dates and timestamps.

use arrow::{
    array::AsArray,
    compute::cast,
    datatypes::{DataType, IntervalMonthDayNanoType, UInt32Type},
};
use datafusion::{common::ScalarValue, logical_expr::ColumnarValue};
use greylag_protocol::text::calendar::DAY_NANOS;

use super::Row;

/// Bytes of an element, including spare capacity while the list grows.
const ELEMENT_BYTES: u64 = 24;

/// `range(stop)`, `range(start, stop[, step])`, `generate_series(...)`
pub(super) fn series(row: &Row<'_>) -> u64 {
    let ends = match row.args {
        [stop] => Some(0).zip(instant(stop, row.at)),
        [start, stop, ..] => instant(start, row.at).zip(instant(stop, row.at)),
        [] => None,
    };
    let step = match row.args.get(2) {
        Some(step) => step_of(step, row.at),
        None => Some(Step::By(1)),
    };
    let (Some((start, stop)), Some(step)) = (ends, step) else { return 0 };
    let elements = match step {
        // The function rejects this step.
        Step::By(0) => 0,
        Step::By(step) if start != stop && (stop > start) != (step > 0) => 0,
        Step::By(step) => (stop.abs_diff(start) / step.unsigned_abs()).saturating_add(1),
        Step::Unsteady => return u64::MAX,
    };
    u64::try_from(elements).unwrap_or(u64::MAX).saturating_mul(ELEMENT_BYTES)
}

/// An integer unchanged, a date or timestamp in nanoseconds. `None` for NULL.
fn instant(value: &ColumnarValue, row: usize) -> Option<i128> {
    let (ticks, unit) = match at(value, row)? {
        ScalarValue::Int64(integer) => (integer, 1),
        decimal if decimal.data_type().is_decimal() => return scale_decimal(&decimal),
        ScalarValue::Date32(days) => (days.map(i64::from), i128::from(DAY_NANOS)),
        ScalarValue::Date64(ms) | ScalarValue::TimestampMillisecond(ms, _) => (ms, 1_000_000),
        ScalarValue::TimestampSecond(seconds, _) => (seconds, 1_000_000_000),
        ScalarValue::TimestampMicrosecond(us, _) => (us, 1_000),
        ScalarValue::TimestampNanosecond(ns, _) => (ns, 1),
        _ => return None,
    };
    ticks.map(|ticks| i128::from(ticks) * unit)
}

/// The distance between two consecutive elements.
enum Step {
    /// At least this much, as an integer or in nanoseconds.
    By(i128),
    /// The interval leads forward from some dates and not from others: the series may be endless.
    Unsteady,
}

/// `None` for NULL.
fn step_of(value: &ColumnarValue, row: usize) -> Option<Step> {
    match at(value, row)? {
        ScalarValue::Int64(step) => step.map(|step| Step::By(step.into())),
        // Too small a step to be counted may still be one.
        decimal if decimal.data_type().is_decimal() => {
            scale_decimal(&decimal).map(|step| if step == 0 { Step::Unsteady } else { Step::By(step) })
        }
        ScalarValue::IntervalMonthDayNano(interval) => {
            let (months, days, ns) = IntervalMonthDayNanoType::to_parts(interval?);
            let measure = |month_hours: i128, day_hours: i128| {
                let hours = i128::from(months) * month_hours + i128::from(days) * day_hours;
                hours * i128::from(DAY_NANOS) / 24 + i128::from(ns)
            };
            // A month has 28 to 31 days, and a day 23 to 25 hours where clocks change.
            let lengths = [measure(28 * 23, 23), measure(28 * 23, 25), measure(31 * 25, 23), measure(31 * 25, 25)];
            let shortest = lengths.into_iter().min_by_key(|length| length.abs())?;
            let is_steady = lengths.iter().all(|length| length.signum() == shortest.signum());
            Some(if is_steady { Step::By(shortest) } else { Step::Unsteady })
        }
        _ => None,
    }
}

fn at(value: &ColumnarValue, row: usize) -> Option<ScalarValue> {
    match value {
        ColumnarValue::Scalar(scalar) => Some(scalar.clone()),
        ColumnarValue::Array(array) => ScalarValue::try_from_array(array, row).ok(),
    }
}

/// In units of 10^-18, and at most as large as fits.
fn scale_decimal(decimal: &ScalarValue) -> Option<i128> {
    let ScalarValue::Float64(double) = decimal.cast_to(&DataType::Float64).ok()? else { return None };
    Some((double? * 1e18) as i128)
}

/// `array_fill(element, lengths)`
pub(super) fn filled(row: &Row<'_>) -> u64 {
    let Some(ScalarValue::List(lengths)) = row.args.get(1).and_then(|lengths| at(lengths, row.at)) else { return 0 };
    let counts = cast(&lengths.value(0), &DataType::UInt32).ok();
    let count = counts.and_then(|counts| counts.as_primitive::<UInt32Type>().iter().next().flatten());
    u64::from(count.unwrap_or(0)).saturating_mul(2 * (row.bytes(0) + ELEMENT_BYTES))
}
