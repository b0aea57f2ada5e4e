//! The running moments of a variance. Each value is first reduced by the first one of its group, so the digits in which
//! large values differ are kept. An integer or a decimal with more digits than a double has is split into two for that.

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, Float64Array},
    datatypes::{ArrowPrimitiveType, DataType, Decimal128Type, Decimal256Type, Int64Type, i256},
};
use datafusion::common::Result;

use crate::functions::moments::Moments;

/// A sum that keeps what its additions have rounded away, by Kahan's method.
#[derive(Debug, Clone, Copy, Default)]
struct CompensatedSum {
    rounded: f64,
    lost: f64,
}

impl CompensatedSum {
    #[inline]
    fn add(self, value: f64) -> Self {
        let rounded = self.rounded + value;
        let added = rounded - self.rounded;
        let lost = (self.rounded - (rounded - added)) + (value - added);
        Self { rounded, lost: self.lost + lost }
    }

    fn total(self) -> f64 {
        if self.rounded.is_finite() { self.rounded + self.lost } else { self.rounded }
    }
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Spread {
    count: f64,
    /// The first value, as its leading digits and the rest.
    origin: [f64; 2],
    /// The sum of the values' distances from the origin.
    distances: CompensatedSum,
    /// The sum of the values' squared distances from their mean.
    squares: CompensatedSum,
}

impl Spread {
    /// A sample has one degree of freedom less than it has values.
    pub(super) fn divide_squares(&self, lost_freedom: f64) -> Option<f64> {
        let freedom = self.count - lost_freedom;
        (freedom > 0.0).then(|| self.squares.total() / freedom)
    }

    #[inline]
    fn compute_mean_distance(&self) -> f64 {
        (self.distances.rounded + self.distances.lost) / self.count
    }
}

#[inline]
fn subtract([leading, rest]: [f64; 2], origin: [f64; 2]) -> f64 {
    (leading - origin[0]) + (rest - origin[1])
}

impl Moments<2, 7> for Spread {
    const NAMES: [&str; 7] =
        ["count", "origin", "origin_rest", "distances", "distances_lost", "squares", "squares_lost"];

    /// A decimal counts without its point.
    fn convert_arguments(arguments: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
        let values = &arguments[0];
        Ok(match values.data_type() {
            DataType::Int64 => split_all::<Int64Type>(values, split_integer),
            DataType::Decimal128(..) => split_all::<Decimal128Type>(values, split_narrow),
            DataType::Decimal256(..) => split_all::<Decimal256Type>(values, split_wide),
            _ => vec![Arc::clone(values), Arc::new(Float64Array::from(vec![0.0; values.len()]))],
        })
    }

    #[inline]
    fn of_row(origin: [f64; 2]) -> Self {
        let squares = CompensatedSum { rounded: if origin[0].is_finite() { 0.0 } else { f64::NAN }, lost: 0.0 };
        Self { count: 1.0, origin, distances: CompensatedSum::default(), squares }
    }

    fn of_rows(rows: impl Iterator<Item = [f64; 2]> + Clone) -> Self {
        let Some(origin) = rows.clone().next() else { return Self::default() };
        let each = rows.map(|value| subtract(value, origin));
        let count = each.clone().count() as f64;
        let distances = each.clone().fold(CompensatedSum::default(), CompensatedSum::add);
        let mean = distances.total() / count;
        let squares = each.map(|distance| (distance - mean) * (distance - mean));
        Self { count, origin, distances, squares: squares.fold(CompensatedSum::default(), CompensatedSum::add) }
    }

    #[inline]
    fn add(&mut self, other: Self) {
        if self.count == 0.0 {
            *self = other;
        } else if other.count > 0.0 {
            let other_mean = subtract(other.origin, self.origin) + other.compute_mean_distance();
            let gap = other_mean - self.compute_mean_distance();
            let weight = self.count * other.count / (self.count + other.count);
            self.squares = self.squares.add(other.squares.total() + gap * gap * weight);
            self.distances = self.distances.add(other_mean * other.count);
            self.count += other.count;
        }
    }

    fn read_fields([count, leading, rest, distances, distances_lost, squares, squares_lost]: [f64; 7]) -> Self {
        Self {
            count,
            origin: [leading, rest],
            distances: CompensatedSum { rounded: distances, lost: distances_lost },
            squares: CompensatedSum { rounded: squares, lost: squares_lost },
        }
    }

    fn write_fields(&self) -> [f64; 7] {
        let Self { count, origin: [leading, rest], distances, squares } = *self;
        [count, leading, rest, distances.rounded, distances.lost, squares.rounded, squares.lost]
    }
}

fn split_all<T: ArrowPrimitiveType>(values: &ArrayRef, split: impl Fn(T::Native) -> (f64, f64)) -> Vec<ArrayRef> {
    let parts: (Vec<f64>, Vec<f64>) = values.as_primitive::<T>().values().iter().map(|value| split(*value)).unzip();
    vec![Arc::new(Float64Array::new(parts.0.into(), values.nulls().cloned())), Arc::new(Float64Array::from(parts.1))]
}

/// Returns the 53 leading bits of an integer, which a double holds exactly, and the rest.
#[inline]
fn split_integer(value: i64) -> (f64, f64) {
    let rest = value % (1 << (i64::BITS - f64::MANTISSA_DIGITS));
    ((value - rest) as f64, rest as f64)
}

#[inline]
fn split_narrow(value: i128) -> (f64, f64) {
    if let Ok(short) = i64::try_from(value) {
        return split_integer(short);
    }
    let leading = value as f64;
    (leading, (value - leading as i128) as f64)
}

/// Only the 126 leading bits count. Two doubles have room for fewer.
fn split_wide(value: i256) -> (f64, f64) {
    let bits = 256 - value.wrapping_abs().leading_zeros();
    let shift = bits.saturating_sub(126) as u8;
    let (leading, rest) = split_narrow((value >> shift).as_i128());
    let unit = 2_f64.powi(shift.into());
    (leading * unit, rest * unit)
}
