//! `avg` of intervals: their sum, part by part, divided by their number.

use arrow::{
    array::{ArrayRef, AsArray},
    datatypes::{Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType},
};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::Accumulator,
};

use super::{call::out_of_range, dates::scale_interval};

#[derive(Debug, Default)]
pub(super) struct IntervalAverage {
    sum: IntervalMonthDayNano,
    count: i64,
}

impl IntervalAverage {
    /// Returns how many intervals there were.
    fn add(&mut self, intervals: &ArrayRef, sign: i64) -> Result<i64> {
        for interval in intervals.as_primitive::<IntervalMonthDayNanoType>().iter().flatten() {
            let sum = if sign > 0 { self.sum.checked_add(interval) } else { self.sum.checked_sub(interval) };
            self.sum = sum.map_or_else(out_of_range, Ok)?;
        }
        Ok((intervals.len() - intervals.null_count()) as i64)
    }
}

impl Accumulator for IntervalAverage {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.count += self.add(&values[0], 1)?;
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.count -= self.add(&values[0], -1)?;
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::IntervalMonthDayNano(Some(self.sum)), self.count.into()])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.count += states[1].as_primitive::<Int64Type>().iter().flatten().sum::<i64>();
        self.add(&states[0], 1).map(drop)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let average = (self.count > 0).then(|| scale_interval(self.sum, (self.count as f64).recip()));
        Ok(ScalarValue::IntervalMonthDayNano(average.transpose()?))
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }
}
