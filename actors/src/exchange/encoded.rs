//! Batches in the form in which they cross the network and rest on disk, so that kept rows are sent without decoding.

use std::future::ready;

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use greylag_protocol::{
    Result,
    ipc::{Compression, Decoder, Encoder},
    row_bytes::batch_bytes,
    statement::BatchStream,
};

/// Larger batches are encoded in slices, bytes.
const SLICE_BYTES_MAX: u64 = 8 << 20;

/// The payloads of a `Schema` and a `Batch` frame. Operators of one plan may differ in which columns they declare
/// nullable, so each batch has its own schema.
#[derive(Debug, Clone)]
pub struct EncodedBatch {
    pub schema: Bytes,
    pub rows: Bytes,
}

pub type EncodedStream = BoxStream<'static, Result<EncodedBatch>>;

/// Encodes the batches of one partition.
pub struct BatchEncoder {
    compression: Compression,
    /// The encoder for the schema of the last batch.
    known: Option<SchemaEncoder>,
}

impl BatchEncoder {
    pub fn new(compression: Compression) -> Self {
        Self { compression, known: None }
    }

    /// Encodes one of the slices that [`slice_batch`] returns.
    pub fn encode(&mut self, slice: &RecordBatch) -> Result<EncodedBatch> {
        let known = match &mut self.known {
            Some(known) if known.schema == *slice.schema_ref() => known,
            other => other.insert(SchemaEncoder::new(slice.schema(), self.compression)?),
        };
        Ok(EncodedBatch { schema: known.payload.clone(), rows: known.encoder.batch(slice)?.into() })
    }
}

/// Encodes batches as they are requested.
pub(super) fn encode_batches(batches: BatchStream, compression: Compression) -> EncodedStream {
    let mut encoder = BatchEncoder::new(compression);
    let slices = batches.map_ok(|batch| stream::iter(slice_batch(batch)).map(Ok)).try_flatten();
    slices.and_then(move |slice| ready(encoder.encode(&slice))).boxed()
}

pub fn decode_batches(encoded: EncodedStream) -> BatchStream {
    let mut known: Option<(Bytes, Decoder)> = None;
    let mut decode = move |EncodedBatch { schema, rows }| {
        let (_, decoder) = match &mut known {
            Some(same) if same.0 == schema => same,
            other => other.insert((Bytes::copy_from_slice(&schema), Decoder::new(&schema)?)),
        };
        decoder.copy_batch(rows)
    };
    encoded.and_then(move |batch| ready(decode(batch))).boxed()
}

/// Divides a batch into slices that fit into a frame. A batch without rows has none.
pub fn slice_batch(batch: RecordBatch) -> impl Iterator<Item = RecordBatch> {
    let all_rows = batch.num_rows();
    let slices = batch_bytes(&batch).div_ceil(SLICE_BYTES_MAX).max(1) as usize;
    let rows = all_rows.div_ceil(slices).max(1);
    (0..all_rows).step_by(rows).map(move |first| batch.slice(first, rows.min(all_rows - first)))
}

struct SchemaEncoder {
    schema: SchemaRef,
    /// The encoded schema.
    payload: Bytes,
    encoder: Encoder,
}

impl SchemaEncoder {
    fn new(schema: SchemaRef, compression: Compression) -> Result<Self> {
        let mut encoder = Encoder::new(schema.clone(), compression)?;
        Ok(Self { schema, payload: encoder.schema()?.into(), encoder })
    }
}
