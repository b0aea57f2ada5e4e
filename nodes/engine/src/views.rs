//! Copies texts and bytes out of Arrow's views before they leave a plan: a view would hold on to the pages of all rows
//! that were read.

use std::sync::Arc;

use arrow::{
    array::{
        Array, ArrayRef, AsArray, GenericByteArray, GenericByteViewArray, MAX_INLINE_VIEW_LEN, RecordBatch,
        RecordBatchOptions,
    },
    buffer::OffsetBuffer,
    datatypes::{BinaryType, ByteArrayType, ByteViewType, DataType, Field, Schema, Utf8Type},
    error::ArrowError,
};

const INLINE_BYTES: usize = MAX_INLINE_VIEW_LEN as usize;
const VIEW_BYTES: usize = size_of::<u128>();

/// The type that [`compact_views`] gives a column.
pub fn compact_type(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::Utf8View => &DataType::Utf8,
        DataType::BinaryView => &DataType::Binary,
        other => other,
    }
}

pub fn compact_views(batch: RecordBatch) -> Result<RecordBatch, ArrowError> {
    let fields = batch.schema_ref().fields();
    if fields.iter().all(|field| compact_type(field.data_type()) == field.data_type()) {
        return Ok(batch);
    }
    let fields = fields.iter().map(|field| Field::clone(field).with_data_type(compact_type(field.data_type()).clone()));
    let columns = batch.columns().iter().map(compact_column);
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(schema, columns.collect::<Result<_, _>>()?, &options)
}

pub(crate) fn compact_column(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    match column.data_type() {
        DataType::Utf8View => copy_values::<_, Utf8Type>(column.as_string_view()),
        DataType::BinaryView => copy_values::<_, BinaryType>(column.as_binary_view()),
        _ => Ok(column.clone()),
    }
}

/// Arrow's cast calls `memcpy` for each value. Here a short one is a move of a fixed size, and the next value
/// overwrites its padding.
fn copy_values<View, Plain>(array: &GenericByteViewArray<View>) -> Result<ArrayRef, ArrowError>
where
    View: ByteViewType,
    Plain: ByteArrayType<Offset = i32, Native = View::Native>,
{
    let nulls = array.nulls().filter(|nulls| nulls.null_count() > 0);
    // The view of a NULL may hold any value.
    let offsets = match nulls {
        Some(nulls) => sum_lengths(array.lengths().zip(nulls).map(|(length, is_valid)| length * u32::from(is_valid))),
        None => sum_lengths(array.lengths()),
    }?;
    let total = offsets[array.len()] as usize;
    let mut bytes = vec![0; total + VIEW_BYTES];
    for (row, (view, ends)) in array.views().iter().zip(offsets.windows(2)).enumerate() {
        let start = ends[0] as usize;
        let end = ends[1] as usize;
        if end - start <= INLINE_BYTES {
            let without_length = view >> u32::BITS;
            bytes[start..start + VIEW_BYTES].copy_from_slice(&without_length.to_le_bytes());
        } else {
            bytes[start..end].copy_from_slice(array.value(row).as_ref());
        }
    }
    bytes.truncate(total);
    // SAFETY: the offsets enclose whole values of a valid array of the same native type, one for each row.
    Ok(Arc::new(unsafe { GenericByteArray::<Plain>::new_unchecked(offsets, bytes.into(), nulls.cloned()) }))
}

fn sum_lengths(lengths: impl Iterator<Item = u32>) -> Result<OffsetBuffer<i32>, ArrowError> {
    let mut total = 0;
    let ends = [0].into_iter().chain(lengths).map(|length| {
        total += length as usize;
        total as i32
    });
    let ends: Vec<_> = ends.collect();
    i32::try_from(total).map_err(|_| ArrowError::OffsetOverflowError(total))?;
    Ok(OffsetBuffer::new(ends.into()))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use arrow::{
        array::{BinaryViewArray, BooleanArray, StringViewArray, make_view},
        compute::{cast, nullif},
    };
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn values_equal_those_of_arrows_cast() {
        let mut random = StdRng::seed_from_u64(32);
        for round in 0..600 {
            let rows = random.random_range(0..40);
            let texts = StringViewArray::from_iter_values((0..rows).map(|_| {
                let length = random.random_range(0..14);
                (0..length).map(|_| ['a', 'z', '\0', 'å', '🪿'][random.random_range(0..5)]).collect::<String>()
            }));
            let hidden: BooleanArray = (0..rows).map(|_| random.random_bool([0.0, 0.3, 1.0][round % 3])).collect();
            let from = random.random_range(0..=rows);
            let texts = nullif(&texts, &hidden).unwrap().slice(from, random.random_range(0..=rows - from));
            for column in [cast(&texts, &DataType::BinaryView).unwrap(), texts] {
                let expected = cast(&column, compact_type(column.data_type())).unwrap().to_data();
                let compacted = compact_column(&column).unwrap().to_data();
                compacted.validate_full().unwrap();
                // Equal buffers: nothing that a NULL hides is sent along.
                assert_eq!((&compacted, compacted.buffers()), (&expected, expected.buffers()), "round {round}");
            }
        }
    }

    #[test]
    fn more_than_offsets_can_address_is_an_error() {
        let page = vec![7_u8; 1 << 20];
        let column = BinaryViewArray::new(vec![make_view(&page, 0, 0); 2048].into(), vec![page.into()], None);
        assert!(matches!(compact_column(&(Arc::new(column) as ArrayRef)), Err(ArrowError::OffsetOverflowError(_))));
    }
}
