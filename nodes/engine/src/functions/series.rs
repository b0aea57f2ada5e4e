//! The values of `generate_series` as a list, which the statement then turns into rows.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, Decimal128Array, Int64Array},
    compute::cast,
    datatypes::{DECIMAL128_MAX_PRECISION, DataType},
};
use datafusion::common::Result;

use super::{
    arguments::Arguments,
    calendar::DAY_NANOS,
    call::{
        Gives,
        Kind::{Decimal, Instant, Integer, Interval, Local},
        Scalar, failed, form, out_of_range, scalar,
    },
    growth::Growth,
    zones::{add_interval, count_ticks},
};

const TIMES: Gives = Gives::Computed(|types| Ok(DataType::new_list(choose_time_type(types.first()), true)));

pub(super) static INTERNAL: [Scalar; 1] = [scalar!(Growth::SERIES, "series_values" =>
    form(&[Integer, Integer, Integer], Gives::Computed(|_| Ok(DataType::new_list(DataType::Int64, true))), list_integers),
    form(&[Decimal, Decimal, Decimal], Gives::Computed(|types| Ok(DataType::new_list(choose_decimal_type(types), true))), list_decimals),
    form(&[Instant, Instant, Interval], TIMES, list_times),
    form(&[Local, Local, Interval], TIMES, list_times))];

fn choose_time_type(start: Option<&DataType>) -> DataType {
    match start {
        Some(DataType::Timestamp(_, Some(_))) => super::zones::instant_type(),
        _ => super::zones::LOCAL,
    }
}

fn find_scale(types: &[DataType]) -> i8 {
    let scales = types.iter().map(|number| match number {
        DataType::Decimal128(_, scale) => *scale,
        // Unconstrained numbers have more places than fit.
        _ => 16,
    });
    scales.max().unwrap_or(0)
}

fn choose_decimal_type(types: &[DataType]) -> DataType {
    DataType::Decimal128(DECIMAL128_MAX_PRECISION, find_scale(types))
}

fn count_up(start: i128, stop: i128, step: i128) -> Result<impl Iterator<Item = i128>> {
    if step == 0 {
        return reject_step();
    }
    let all = std::iter::successors(Some(start), move |last| last.checked_add(step));
    Ok(all.take_while(move |value| if step > 0 { *value <= stop } else { *value >= stop }))
}

fn reject_step<T>() -> Result<T> {
    failed("the step of `generate_series` is 0")
}

fn list_integers(args: &Arguments) -> Result<ArrayRef> {
    let list = |row| {
        let values = count_up(args.integer(0, row)?.into(), args.integer(1, row)?.into(), args.integer(2, row)?.into());
        Some(values.map(|values| values.map(|value| value as i64).collect()))
    };
    args.lists(list, |all| Ok(Arc::new(Int64Array::from(all))))
}

fn list_decimals(args: &Arguments) -> Result<ArrayRef> {
    let types = (0..3).map(|arg| Ok(args.column(arg)?.data_type().clone())).collect::<Result<Vec<_>>>()?;
    let (scale, to) = (find_scale(&types), choose_decimal_type(&types));
    let list = |row| {
        let rescale =
            |(digits, own): (i128, i8)| digits.checked_mul(10_i128.checked_pow(u32::try_from(scale - own).ok()?)?);
        Some(match [args.decimal(0, row)?, args.decimal(1, row)?, args.decimal(2, row)?].map(rescale) {
            [Some(start), Some(stop), Some(step)] => count_up(start, stop, step).map(Iterator::collect),
            _ => out_of_range(),
        })
    };
    args.lists(list, |all: Vec<i128>| Ok(Arc::new(Decimal128Array::from(all).with_data_type(to))))
}

fn list_times(args: &Arguments) -> Result<ArrayRef> {
    let to = choose_time_type(Some(args.column(0)?.data_type()));
    let list = |row| {
        let (start, stop, step) = (args.stored_moment(0, row)?, args.stored_moment(1, row)?, args.interval(2, row)?);
        let length = (i128::from(step.months) * 30 + i128::from(step.days)) * i128::from(DAY_NANOS)
            + i128::from(step.nanoseconds);
        let (mut ticks, mut moment) = (Vec::new(), Ok(start));
        loop {
            match moment {
                _ if length == 0 => return Some(reject_step()),
                Ok(next) if if length > 0 { next > stop } else { next < stop } => return Some(Ok(ticks)),
                Ok(next) => {
                    moment = count_ticks(next, &to).and_then(|tick| {
                        // A day that the zone skips, or less than a microsecond, would be no step.
                        if ticks.last() == Some(&tick) {
                            return reject_step();
                        }
                        ticks.push(tick);
                        add_interval(next, step, 1, args.zone(0))
                    });
                }
                Err(error) => return Some(Err(error)),
            }
        }
    };
    args.lists(list, |all: Vec<i64>| Ok(cast(&Int64Array::from(all), &to)?))
}
