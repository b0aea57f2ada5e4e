//! A column of timestamps as the numbers that store them. Units of a fixed length are plain arithmetic on these, and need
//! no calendar.

use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array},
    compute::cast,
    datatypes::{DataType, Int64Type},
};
use datafusion::common::Result;
use greylag_protocol::text::zone::Zone;

use super::{
    arguments::Arguments,
    calendar::{DAY_NANOS, Moment},
    units::Unit,
    zones::measure_tick,
};

/// Numbers up to this size are not infinite, and the sum of three does not overflow.
const TICKS_MAX: u64 = 1 << 61;

pub(super) struct Ticks<'a> {
    pub(super) counts: Int64Array,
    /// The length of one tick.
    pub(super) nanos: i64,
    data_type: &'a DataType,
}

impl<'a> Ticks<'a> {
    /// Returns an argument's ticks if it has a timestamp for each row, in UTC or without a zone, and none is extreme.
    pub(super) fn read(args: &'a Arguments, arg: usize) -> Option<Self> {
        let column = args.column(arg).ok()?;
        let data_type = column.data_type();
        let is_local = args.zone(arg).is_none_or(|zone| zone == Zone::UTC);
        if !is_local || !matches!(data_type, DataType::Timestamp(..)) || column.len() != args.rows {
            return None;
        }
        let counts = cast(column, &DataType::Int64).ok()?.as_primitive::<Int64Type>().clone();
        let sizes = counts.values().iter().fold(0, |bits, count| bits | count.unsigned_abs());
        (sizes < TICKS_MAX).then_some(Self { counts, nanos: measure_tick(data_type), data_type })
    }

    /// Returns the start of each timestamp's bin, if the bins consist of whole ticks. Both arguments are nanoseconds, and
    /// the origin counts from 1970.
    pub(super) fn find_bins(&self, stride: i128, origin: i128) -> Option<Result<ArrayRef>> {
        let tick = i128::from(self.nanos);
        if stride % tick != 0 || origin % tick != 0 || !(1..TICKS_MAX.into()).contains(&(stride / tick)) {
            return None;
        }
        let offset = i64::try_from(origin.rem_euclid(stride) / tick).ok()?;
        let stride = i64::try_from(stride / tick).ok()?;
        let starts: Int64Array = self.counts.unary(|count| count - (count - offset).rem_euclid(stride));
        Some(cast(&starts, self.data_type).map_err(Into::into))
    }

    /// Returns the start of each timestamp's unit, which consists of whole days. Neighbouring rows are often of one day, so
    /// the calendar is asked only when the day changes.
    pub(super) fn truncate_days(&self, unit: Unit) -> Option<Result<ArrayRef>> {
        let day_ticks = DAY_NANOS / self.nanos;
        let mut known_day = 0..0;
        let mut start = 0;
        let mut starts = Vec::with_capacity(self.counts.len());
        for count in self.counts.values() {
            if !known_day.contains(count) {
                let day = count.div_euclid(day_ticks);
                known_day = day * day_ticks..(day + 1) * day_ticks;
                start = unit.truncate(Moment { day, nanos: 0 }).day.checked_mul(day_ticks)?;
            }
            starts.push(start);
        }
        Some(cast(&Int64Array::new(starts.into(), self.counts.nulls().cloned()), self.data_type).map_err(Into::into))
    }
}
