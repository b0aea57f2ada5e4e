//! Adds Arrow's views to texts, on all cores: polars needs them, and would make them on one. Results do not
//! have views from the start, because pyarrow and pandas can compute little with them.

use std::{num::NonZero, sync::Arc, thread};

use arrow::{
    array::{Array, ArrayRef, AsArray, MAX_INLINE_VIEW_LEN, RecordBatch, StringArray, StringViewArray, make_view},
    datatypes::{DataType, Field, Schema, SchemaRef},
    error::ArrowError,
};

/// Fewer are not worth a thread.
const THREAD_BATCHES_MIN: usize = 8;

/// The views point into the buffers of `batches`.
pub fn add_views(schema: &SchemaRef, batches: &[RecordBatch]) -> Result<(SchemaRef, Vec<RecordBatch>), ArrowError> {
    let fields = schema.fields().iter().map(|field| match field.data_type() {
        DataType::Utf8 => Field::clone(field).with_data_type(DataType::Utf8View),
        _ => Field::clone(field),
    });
    let viewed = Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()));
    if viewed == *schema {
        return Ok((viewed, batches.to_vec()));
    }
    let convert_batch = |batch: &RecordBatch| {
        let columns =
            batch.columns().iter().map(|column| column.as_string_opt().map_or_else(|| column.clone(), view_texts));
        RecordBatch::try_new(viewed.clone(), columns.collect())
    };
    let share = batches.len().div_ceil(thread::available_parallelism().map_or(1, NonZero::get));
    let converted = thread::scope(|scope| {
        let threads: Vec<_> = (batches.chunks(share.max(THREAD_BATCHES_MIN)))
            .map(|part| scope.spawn(|| part.iter().map(convert_batch).collect::<Vec<_>>()))
            .collect();
        let parts =
            threads.into_iter().map(|part| part.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        parts.flatten().collect::<Result<_, _>>()
    })?;
    Ok((viewed, converted))
}

/// Arrow's cast branches on each length. Here a short text is one load and a mask.
fn view_texts(texts: &StringArray) -> ArrayRef {
    let bytes = texts.value_data();
    let views = texts.value_offsets().windows(2).map(|ends| {
        let (start, length) = (ends[0] as u32, (ends[1] - ends[0]) as u32);
        let rest = &bytes[start as usize..];
        match rest.first_chunk() {
            Some(head) if length <= MAX_INLINE_VIEW_LEN => {
                ((u128::from_le_bytes(*head) & !(u128::MAX << (8 * length))) << 32) | u128::from(length)
            }
            _ => make_view(&rest[..length as usize], 0, start),
        }
    });
    // SAFETY: each view holds one text of a valid array, padded with zeros, or points to it in the only buffer.
    Arc::new(unsafe {
        StringViewArray::new_unchecked(views.collect(), vec![texts.values().clone()], texts.nulls().cloned())
    })
}
