//! `percentile_cont` over the list of a group's values: it interpolates between the two values around a fraction.

use std::{cmp::Ordering, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray, Float64Array, IntervalMonthDayNanoArray},
    compute::cast,
    datatypes::{DataType, Float64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, IntervalUnit},
};
use datafusion::common::{Result, plan_err};

use super::{
    arguments::{Arguments, make_lists},
    calendar::DAY_NANOS,
    call::{
        Gives,
        Kind::{Any, Boolean, List},
        Scalar, failed, form, out_of_range, scalar,
    },
    dates::scale_interval,
    growth::Growth::Arguments as Times,
};

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// For more fractions than these, one sort is faster than a selection for each.
const SELECTED_FRACTIONS_MAX: usize = 4;

/// The values, a fraction or a list of them, and whether the order is descending.
pub(super) static INTERNAL: [Scalar; 1] = [
    scalar!(Times(4), "value_between" => form(&[List, Any, Boolean], Gives::Computed(choose_type), interpolate_lists)),
];

fn choose_type(types: &[DataType]) -> Result<DataType> {
    let [DataType::List(item), fractions, _] = types else { return plan_err!("expected a list") };
    let value = choose_value_type(item.data_type())?;
    Ok(if fractions.is_list() { DataType::new_list(value, true) } else { value })
}

pub(super) fn choose_value_type(given: &DataType) -> Result<DataType> {
    match given {
        DataType::Interval(_) | DataType::Duration(_) => Ok(INTERVAL),
        number if number.is_numeric() || number.is_null() => Ok(DataType::Float64),
        _ => plan_err!("`percentile_cont` takes numbers or intervals: `percentile_disc` takes any values"),
    }
}

fn interpolate_lists(args: &Arguments) -> Result<ArrayRef> {
    let types = (0..3).map(|arg| Ok(args.column(arg)?.data_type().clone())).collect::<Result<Vec<_>>>()?;
    let (mut doubles, mut intervals, mut lengths) = (Vec::new(), Vec::new(), Vec::new());
    let are_intervals = choose_type(&[types[0].clone(), DataType::Null, DataType::Null])? == INTERVAL;
    for row in 0..args.rows {
        let values = args.list(0, row).filter(|values| !values.is_empty());
        let fractions = args.list(1, row).or_else(|| args.place(1, row).map(|(all, at)| all.slice(at, 1)));
        let (Some(values), Some(fractions)) = (values, fractions) else {
            lengths.push(None);
            doubles.extend((!types[1].is_list()).then_some(None));
            intervals.extend((!types[1].is_list()).then_some(None));
            continue;
        };
        let (fractions, is_descending) = (read_doubles(&fractions)?, args.boolean(2, row) == Some(true));
        lengths.push(Some(fractions.len()));
        if are_intervals {
            let values = cast(&values, &INTERVAL)?.as_primitive::<IntervalMonthDayNanoType>().values().to_vec();
            intervals.extend(interpolate(values, is_descending, fractions.iter())?);
        } else {
            let values = read_doubles(&values)?.values().to_vec();
            doubles.extend(interpolate(values, is_descending, fractions.iter())?);
        }
    }
    let results: ArrayRef = if are_intervals {
        Arc::new(IntervalMonthDayNanoArray::from(intervals))
    } else {
        Arc::new(Float64Array::from(doubles))
    };
    if types[1].is_list() { make_lists(results, &lengths) } else { Ok(results) }
}

pub(super) fn read_doubles(numbers: &ArrayRef) -> Result<Float64Array> {
    Ok(cast(numbers, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
}

/// Finds the values around each fraction by selection, which takes linear time.
pub(super) fn interpolate<T: Continuous>(
    mut values: Vec<T>,
    is_descending: bool,
    fractions: impl ExactSizeIterator<Item = Option<f64>>,
) -> Result<Vec<Option<T>>> {
    let compare = |left: &T, right: &T| if is_descending { right.compare(left) } else { left.compare(right) };
    let is_sorted = fractions.len() > SELECTED_FRACTIONS_MAX;
    if is_sorted {
        values.sort_unstable_by(compare);
    }
    let mut find = |fraction: f64| {
        if !(0.0..=1.0).contains(&fraction) {
            return failed("a fraction of `percentile_cont` is not between 0 and 1");
        }
        let place = fraction * (values.len() - 1) as f64;
        if !is_sorted {
            values.select_nth_unstable_by(place as usize, compare);
        }
        let below = values[place as usize];
        let mut later = values[place as usize + 1..].iter().copied();
        match if is_sorted { later.next() } else { later.min_by(compare) } {
            Some(above) if place.fract() != 0.0 => below.mix(above, place.fract()),
            _ => Ok(below),
        }
    };
    fractions.map(|fraction| fraction.map(&mut find).transpose()).collect()
}

/// Values between which there are others.
pub(super) trait Continuous: Copy {
    fn compare(&self, other: &Self) -> Ordering;

    /// Returns the value that lies this part of the way to another.
    fn mix(self, to: Self, part: f64) -> Result<Self>;
}

impl Continuous for f64 {
    #[inline]
    fn compare(&self, other: &Self) -> Ordering {
        self.total_cmp(other)
    }

    fn mix(self, to: Self, part: f64) -> Result<Self> {
        Ok(self + part * (to - self))
    }
}

impl Continuous for IntervalMonthDayNano {
    /// A month counts as 30 days.
    fn compare(&self, other: &Self) -> Ordering {
        let count_nanos = |value: &Self| {
            (i128::from(value.months) * 30 + i128::from(value.days)) * i128::from(DAY_NANOS)
                + i128::from(value.nanoseconds)
        };
        count_nanos(self).cmp(&count_nanos(other))
    }

    fn mix(self, to: Self, part: f64) -> Result<Self> {
        let step = scale_interval(to.checked_sub(self).map_or_else(out_of_range, Ok)?, part)?;
        self.checked_add(step).map_or_else(out_of_range, Ok)
    }
}
