//! Gives equal floating-point numbers equal bits, which is what Arrow compares. In PostgreSQL all NaNs are equal and greater
//! than any number, but the NaN that a processor makes of `0.0 / 0.0` has its sign bit set. Likewise, -0.0 equals 0.0.

use std::sync::Arc;

use arrow::{
    array::{
        Array, ArrayRef, ArrowNativeTypeOp, ArrowPrimitiveType, AsArray, DynComparator, RecordBatch,
        RecordBatchOptions, make_array,
    },
    compute::SortOptions,
    datatypes::{DataType, Float32Type, Float64Type},
    error::ArrowError,
};

/// Values that are equal but have several representations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Equals {
    Nans,
    Zeros,
}

/// Gives these values their usual bits, also within lists and structs. An array that needs no change is not copied.
pub(crate) fn normalize(array: &ArrayRef, equals: Equals) -> Result<ArrayRef, ArrowError> {
    Ok(match (array.data_type(), equals) {
        (DataType::Float32, Equals::Nans) => replace_equal::<Float32Type>(array, f32::NAN, f32::is_nan),
        (DataType::Float64, Equals::Nans) => replace_equal::<Float64Type>(array, f64::NAN, f64::is_nan),
        (DataType::Float32, Equals::Zeros) => replace_equal::<Float32Type>(array, 0.0, f32::is_zero),
        (DataType::Float64, Equals::Zeros) => replace_equal::<Float64Type>(array, 0.0, f64::is_zero),
        (other, _) if has_floats(other) => normalize_children(array, equals)?,
        _ => Arc::clone(array),
    })
}

/// Makes every NaN of a batch the usual one.
pub(crate) fn normalize_nans(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    if !batch.columns().iter().any(|column| has_floats(column.data_type())) {
        return Ok(batch.clone());
    }
    let columns = batch.columns().iter().map(|column| normalize(column, Equals::Nans));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(batch.schema(), columns.collect::<Result<_, _>>()?, &options)
}

/// Returns Arrow's comparator, except that both zeros are equal in it.
pub(crate) fn make_comparator(
    left: &ArrayRef,
    right: &ArrayRef,
    order: SortOptions,
) -> Result<DynComparator, ArrowError> {
    arrow::array::make_comparator(&normalize(left, Equals::Zeros)?, &normalize(right, Equals::Zeros)?, order)
}

/// Whether values of this type are floating-point numbers, or have some within them.
pub(crate) fn has_floats(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item)
        | DataType::LargeList(item)
        | DataType::FixedSizeList(item, _)
        | DataType::Map(item, _) => has_floats(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_floats(field.data_type())),
        other => other.is_floating(),
    }
}

fn replace_equal<T: ArrowPrimitiveType>(
    array: &ArrayRef,
    usual: T::Native,
    is_equal: impl Fn(T::Native) -> bool,
) -> ArrayRef {
    let numbers = array.as_primitive::<T>();
    let is_unusual = |value: T::Native| is_equal(value) & value.is_ne(usual);
    // A search that never stops early can be compiled to vector instructions, unless it compares bits.
    let has_equal = numbers.values().iter().fold(false, |found, value| found | is_equal(*value));
    let has_unusual = has_equal && numbers.values().iter().any(|value| is_unusual(*value));
    if !has_unusual {
        return Arc::clone(array);
    }
    Arc::new(numbers.unary::<_, T>(|value| if is_equal(value) { usual } else { value }))
}

fn normalize_children(array: &ArrayRef, equals: Equals) -> Result<ArrayRef, ArrowError> {
    let data = array.to_data();
    let mut children = Vec::with_capacity(data.child_data().len());
    let mut has_changed = false;
    for child in data.child_data() {
        let child = make_array(child.clone());
        let normalized = normalize(&child, equals)?;
        has_changed |= !Arc::ptr_eq(&child, &normalized);
        children.push(normalized.into_data());
    }
    if !has_changed {
        return Ok(Arc::clone(array));
    }
    data.into_builder().child_data(children).build().map(make_array)
}

/// Rounds to the nearest whole number, and ties to the even one. On the first x86-64 processors, for which the binary is
/// built, `f64::round_ties_even` is a call of the C library. Adding 2^52 leaves no room for a fraction.
#[inline]
pub(crate) fn round_to_even(value: f64) -> f64 {
    const WHOLE_MIN: f64 = (1_u64 << 52) as f64;
    let size = value.abs();
    if size < WHOLE_MIN { (size + WHOLE_MIN - WHOLE_MIN).copysign(value) } else { value }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::array::ListArray;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn rounding_is_that_of_the_standard_library(any_value: f64, bits: i64, cut in 0..64) {
            for value in [any_value, (bits >> cut) as f64 / 2.0, f64::INFINITY, -0.25] {
                prop_assert_eq!(round_to_even(value).to_bits(), value.round_ties_even().to_bits());
            }
        }
    }

    fn make_lists(nan: f32) -> ArrayRef {
        let rows = [Some(vec![Some(1.0)]), None, Some(vec![Some(nan), None, Some(-0.0)])];
        Arc::new(ListArray::from_iter_primitive::<Float32Type, _, _>(rows).slice(1, 2))
    }

    #[test]
    fn only_unusual_nans_change() {
        let usual = make_lists(f32::NAN);
        assert!(Arc::ptr_eq(&normalize(&usual, Equals::Nans).unwrap(), &usual));
        for nan in [-f32::NAN, f32::from_bits(f32::NAN.to_bits() + 1)] {
            assert_ne!(&make_lists(nan), &usual);
            assert_eq!(&normalize(&make_lists(nan), Equals::Nans).unwrap(), &usual);
        }
    }
}
