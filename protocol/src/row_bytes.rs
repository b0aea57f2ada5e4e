//! The size of each row in bytes, computed from its values alone, regardless of the array's layout and of other content
//! in its buffers. It determines where batches are split and how much memory functions are charged for.
//!
//! INVARIANT: never less than what the row takes when copied on its own, except for the bits that mark NULLs.

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, OffsetSizeTrait, RecordBatch},
    datatypes::{ArrowNativeType, ByteArrayType, DataType, GenericBinaryType, GenericStringType},
};

/// Bytes that a text or list takes besides its content: its offset, or the inline prefix of a view.
const ENTRY_BYTES: u64 = 16;
/// Minimum size of a list's element, bytes.
const ELEMENT_BYTES_MIN: u64 = 8;

/// Bytes of each row.
pub fn row_bytes(array: &dyn Array) -> Vec<u64> {
    match array.data_type() {
        DataType::Utf8 => lengths(array.as_string::<i32>().value_offsets()),
        DataType::LargeUtf8 => lengths(array.as_string::<i64>().value_offsets()),
        DataType::Binary => lengths(array.as_binary::<i32>().value_offsets()),
        DataType::LargeBinary => lengths(array.as_binary::<i64>().value_offsets()),
        DataType::Utf8View => views(array.as_string_view().views()).collect(),
        DataType::BinaryView => views(array.as_binary_view().views()).collect(),
        DataType::List(_) => elements(array.as_list::<i32>().value_offsets(), array.as_list::<i32>().values()),
        DataType::LargeList(_) => elements(array.as_list::<i64>().value_offsets(), array.as_list::<i64>().values()),
        DataType::Map(..) => {
            let map = array.as_map();
            let entries: ArrayRef = Arc::new(map.entries().clone());
            elements(map.value_offsets(), &entries)
        }
        DataType::FixedSizeList(_, size) => {
            let (list, size) = (array.as_fixed_size_list(), usize::try_from(*size).unwrap_or(0));
            let values = row_bytes(list.values());
            (0..list.len()).map(|row| inside(&values, row * size, (row + 1) * size)).collect()
        }
        DataType::Struct(_) => {
            let mut all = vec![1; array.len()];
            for column in array.as_struct().columns() {
                all.iter_mut().zip(row_bytes(column)).for_each(|(sum, bytes)| *sum = u64::saturating_add(*sum, bytes));
            }
            all
        }
        DataType::Dictionary(..) => {
            let dictionary = array.as_any_dictionary();
            let values = row_bytes(dictionary.values());
            let keys = dictionary.normalized_keys();
            keys.into_iter().map(|key| values.get(key).copied().unwrap_or(ENTRY_BYTES)).collect()
        }
        other => {
            // Data without a fixed width is counted in full for each row.
            vec![fixed(other).unwrap_or_else(|| array.get_array_memory_size() as u64); array.len()]
        }
    }
}

/// Total size of all rows: the sum of [`row_bytes`], computed without visiting each row where possible.
pub fn bytes(array: &dyn Array) -> u64 {
    match array.data_type() {
        DataType::Utf8 => span::<GenericStringType<i32>>(array),
        DataType::LargeUtf8 => span::<GenericStringType<i64>>(array),
        DataType::Binary => span::<GenericBinaryType<i32>>(array),
        DataType::LargeBinary => span::<GenericBinaryType<i64>>(array),
        DataType::Utf8View => views(array.as_string_view().views()).sum(),
        DataType::BinaryView => views(array.as_binary_view().views()).sum(),
        other => match fixed(other) {
            Some(width) => width.saturating_mul(array.len() as u64),
            None => row_bytes(array).into_iter().fold(0, u64::saturating_add),
        },
    }
}

/// Bytes of all rows of a batch.
pub fn batch_bytes(batch: &RecordBatch) -> u64 {
    batch.columns().iter().map(|column| bytes(column)).fold(0, u64::saturating_add)
}

/// Bytes of each row of a batch.
pub fn batch_row_bytes(batch: &RecordBatch) -> Vec<u64> {
    let mut all = vec![0; batch.num_rows()];
    for column in batch.columns() {
        all.iter_mut().zip(row_bytes(column)).for_each(|(sum, bytes)| *sum = u64::saturating_add(*sum, bytes));
    }
    all
}

fn fixed(data_type: &DataType) -> Option<u64> {
    match data_type {
        DataType::Null | DataType::Boolean => Some(1),
        DataType::FixedSizeBinary(width) => u64::try_from(*width).ok(),
        other => other.primitive_width().map(|width| width as u64),
    }
}

fn span<T: ByteArrayType>(array: &dyn Array) -> u64 {
    let offsets = array.as_bytes::<T>().value_offsets();
    let at = |offset: Option<&T::Offset>| offset.map_or(0, |offset| offset.as_usize() as u64);
    at(offsets.last()) - at(offsets.first()) + ENTRY_BYTES * array.len() as u64
}

fn lengths<O: OffsetSizeTrait>(offsets: &[O]) -> Vec<u64> {
    offsets.windows(2).map(|pair| (pair[1] - pair[0]).as_usize() as u64 + ENTRY_BYTES).collect()
}

/// The low half of a view is its length.
fn views(views: &[u128]) -> impl Iterator<Item = u64> {
    views.iter().map(|view| u64::from(*view as u32) + ENTRY_BYTES)
}

fn elements<O: OffsetSizeTrait>(offsets: &[O], values: &ArrayRef) -> Vec<u64> {
    let values = row_bytes(values);
    let row = |pair: &[O]| ENTRY_BYTES.saturating_add(inside(&values, pair[0].as_usize(), pair[1].as_usize()));
    offsets.windows(2).map(row).collect()
}

fn inside(values: &[u64], from: usize, to: usize) -> u64 {
    let values = values.get(from..to).unwrap_or(&[]);
    values.iter().fold(0, |sum, bytes| sum.saturating_add((*bytes).max(ELEMENT_BYTES_MIN)))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use arrow::{
        array::{
            BooleanArray, DictionaryArray, Int64Array, ListArray, StringArray, StringViewArray, StructArray,
            UInt64Array,
        },
        compute::{concat, take},
        datatypes::{Int32Type, Int64Type},
    };

    use super::*;

    fn arrays() -> Vec<ArrayRef> {
        let texts = vec![Some("a"), None, Some("a text that is longer than a view"), Some("")];
        let numbers = vec![Some(vec![Some(1), None]), None, Some(vec![]), Some(vec![Some(7); 100])];
        let text: ArrayRef = Arc::new(StringArray::from(texts.clone()));
        vec![
            text.clone(),
            Arc::new(StringViewArray::from(texts.clone())),
            Arc::new(texts.into_iter().collect::<DictionaryArray<Int32Type>>()),
            Arc::new(Int64Array::from(vec![1, 2, 3, 4])),
            Arc::new(BooleanArray::from(vec![true; 4])),
            Arc::new(ListArray::from_iter_primitive::<Int64Type, _, _>(numbers)),
            Arc::new(StructArray::try_from(vec![("t", text)]).unwrap()),
        ]
    }

    #[test]
    fn rows_take_the_same_wherever_they_stand() {
        for array in arrays() {
            let rows = row_bytes(&array);
            assert_eq!(rows.len(), array.len(), "{}", array.data_type());
            assert_eq!(rows.iter().sum::<u64>(), bytes(&array), "{}", array.data_type());
            for (at, expected) in rows.iter().enumerate() {
                let alone = array.slice(at, 1);
                assert_eq!(row_bytes(&alone), [*expected], "{} {at}", array.data_type());
                assert_eq!(bytes(&alone), *expected, "{} {at}", array.data_type());
            }
            let twice = concat(&[&array, &array]).unwrap();
            assert_eq!(row_bytes(&twice), [rows.clone(), rows].concat(), "{}", array.data_type());
        }
    }

    #[test]
    fn a_row_takes_no_less_than_its_copy() {
        // Copying a row of a dictionary array copies all dictionary values.
        let plain = |array: &ArrayRef| !matches!(array.data_type(), DataType::Dictionary(..));
        for array in arrays().into_iter().filter(plain) {
            for at in 0..array.len() {
                let copy = take(&array, &UInt64Array::from(vec![at as u64]), None).unwrap();
                let row = copy.to_data().get_slice_memory_size().unwrap();
                // One bit per value, which may take a whole byte.
                let counted = bytes(&array.slice(at, 1)) as usize;
                assert!(counted + counted / 8 + 1 >= row, "{} {at}: {row}", array.data_type());
            }
        }
    }
}
