//! Numbers, dates and times in little memory: each as its distance from the least of its block, in as few bytes as the
//! greatest needs. Unlike in a compressed page, keys are found and single rows are taken without unpacking the others.
//!
//! INVARIANT: a row is returned with exactly the bits that it was packed with.

use std::{ops::RangeInclusive, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array},
    buffer::{BooleanBuffer, NullBuffer},
    compute::{cast, max, min},
    datatypes::{DataType, Decimal128Type, Float64Type, Int64Type},
    error::Result,
};
use greylag_engine::SearchedKeys;

/// Whether every value of a type fits in 64 bits.
pub(super) fn can_pack(data_type: &DataType) -> bool {
    use DataType::{Date32, Decimal128, Float64, Timestamp, UInt64};
    matches!(data_type, Date32 | Timestamp(..) | Float64 | Decimal128(..=18, _))
        || data_type.is_integer() && *data_type != UInt64
}

/// Consecutive values of one column.
#[derive(Debug)]
pub(super) struct Block {
    range: RangeInclusive<i64>,
    distances: Distances,
    nulls: Option<NullBuffer>,
}

#[derive(Debug)]
enum Distances {
    One(Vec<u8>),
    Two(Vec<u16>),
    Four(Vec<u32>),
    Eight(Vec<u64>),
}

/// The same code for distances of each width.
macro_rules! with_distances {
    ($block:expr, $distances:ident => $code:expr) => {
        match &$block.distances {
            Distances::One($distances) => $code,
            Distances::Two($distances) => $code,
            Distances::Four($distances) => $code,
            Distances::Eight($distances) => $code,
        }
    };
}

impl Block {
    /// Packs values of a type that [`can_pack`]. `None` if a decimal has more digits than its type allows.
    pub(super) fn of(values: &dyn Array) -> Option<Self> {
        let numbers: Int64Array = match values.data_type() {
            DataType::Decimal128(..) => values.as_primitive::<Decimal128Type>().try_unary(i64::try_from).ok()?,
            DataType::Float64 => values.as_primitive::<Float64Type>().unary(|value| value.to_bits() as i64),
            _ => cast(values, &DataType::Int64).ok()?.as_primitive::<Int64Type>().clone(),
        };
        let (least, greatest) = min(&numbers).zip(max(&numbers)).unwrap_or_default();
        let all = numbers.values().iter().map(|number| number.wrapping_sub(least));
        let distances = match greatest.abs_diff(least) {
            ..=0xff => Distances::One(all.map(|distance| distance as u8).collect()),
            0x100..=0xffff => Distances::Two(all.map(|distance| distance as u16).collect()),
            0x1_0000..=0xffff_ffff => Distances::Four(all.map(|distance| distance as u32).collect()),
            _ => Distances::Eight(all.map(|distance| distance as u64).collect()),
        };
        let nulls = numbers.nulls().filter(|nulls| nulls.null_count() > 0).cloned();
        Some(Self { range: least..=greatest, distances, nulls })
    }

    pub(super) fn bytes(&self) -> usize {
        let nulls = self.nulls.as_ref().map_or(0, |nulls| nulls.buffer().capacity());
        size_of::<Self>() + nulls + with_distances!(self, all => size_of_val(&all[..]))
    }

    /// The rows that have one of the keys, and possibly some with NULL. `None` if the range shows that there are none.
    pub(super) fn find(&self, keys: &SearchedKeys) -> Option<BooleanBuffer> {
        keys.overlaps(&self.range).then(|| with_distances!(self, all => keys.find(all, |one| self.number(one))))
    }

    /// These rows, in the type that they were packed from.
    pub(super) fn take(&self, rows: &[usize], data_type: &DataType) -> Result<ArrayRef> {
        let numbers: Vec<i64> = with_distances!(self, all => rows.iter().map(|row| self.number(all[*row])).collect());
        let nulls = self.nulls.as_ref().map(|nulls| rows.iter().map(|row| nulls.is_valid(*row)).collect());
        let numbers = Int64Array::try_new(numbers.into(), nulls)?;
        Ok(match data_type {
            DataType::Decimal128(..) => {
                Arc::new(numbers.unary::<_, Decimal128Type>(i128::from).with_data_type(data_type.clone()))
            }
            DataType::Float64 => Arc::new(numbers.unary::<_, Float64Type>(|bits| f64::from_bits(bits as u64))),
            _ => cast(&numbers, data_type)?,
        })
    }

    fn number(&self, distance: impl Into<u64>) -> i64 {
        self.range.start().wrapping_add_unsigned(distance.into())
    }
}
