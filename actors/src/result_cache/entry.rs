//! One cached result: how it is recorded, and the plan that returns it.
//!
//! An encoded result is a list of sections, each after its length: a header, the schema, and the batches in Arrow IPC. The format needs
//! no number, since keys depend on the build. Encoding also frees the rows from their statement's memory.

use std::sync::Arc;

use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use bytes::{Buf, Bytes};
use greylag_protocol::{
    Result,
    ipc::{Compression, Decoder, Encoder, SCHEMA_BYTES_MAX},
    row_bytes::batch_bytes,
    statement::BatchStream,
    wire,
};

use crate::{
    limits::bounds::Bound,
    ports::planner::{ColumnsRead, Cores, ExecutablePlan, SubqueryOpener, SubqueryPlan},
};

/// Sections begin at multiples of this, so that batches are decoded without a copy.
const ALIGNMENT: usize = size_of::<u128>();
/// The approximate memory that a decoded array or field takes besides its values.
const ARRAY_BYTES: usize = 256;

pub(crate) struct CachedResult {
    /// The time before the result's statement read anything.
    pub began_unix_ms: u64,
    pub encoded: Bytes,
    /// The memory that the result takes.
    pub bytes: usize,
    /// The columns that the statement has read, which the audit record of a hit lists too.
    reads: Option<Vec<ColumnsRead>>,
    schema: SchemaRef,
    batches: Vec<RecordBatch>,
}

impl CachedResult {
    /// Returns `None` if the bytes are damaged.
    pub(super) fn decode(encoded: Bytes) -> Option<Self> {
        let mut rest = encoded.clone();
        let (began_unix_ms, reads) = wire::decode(&split_section(&mut rest)?, SCHEMA_BYTES_MAX).ok()?;
        let mut decoder = Decoder::new(&split_section(&mut rest)?).ok()?;
        let mut batches = Vec::new();
        while !rest.is_empty() {
            batches.push(decoder.batch(split_section(&mut rest)?).ok()?);
        }
        let schema = decoder.schema();
        let arrays = (batches.len() + 1) * (schema.flattened_fields().len() + 1);
        let bytes = encoded.len() + ARRAY_BYTES * arrays;
        Some(Self { began_unix_ms, encoded, bytes, reads, schema, batches })
    }
}

/// Takes the first section off `rest`.
fn split_section(rest: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(rest.try_get_u128_le().ok()?).ok()?;
    let padded = length.checked_next_multiple_of(ALIGNMENT)?;
    if padded > rest.len() {
        return None;
    }
    Some(rest.split_to(padded).slice(..length))
}

impl ExecutablePlan for CachedResult {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn parameters(&self) -> SchemaRef {
        Arc::new(Schema::empty())
    }

    fn subqueries(&self) -> Vec<SubqueryPlan> {
        Vec::new()
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn reads(&self) -> Option<&[ColumnsRead]> {
        self.reads.as_deref()
    }

    fn cores(&self) -> Cores {
        Cores::Shared
    }

    fn has_answer(&self) -> bool {
        true
    }

    fn execute(&self, _: Arc<dyn SubqueryOpener>) -> Result<BatchStream> {
        Ok(Box::pin(futures::stream::iter(self.batches.clone().into_iter().map(Ok))))
    }
}

/// A result while its rows pass. The methods return `None` as soon as the result cannot be kept.
pub(super) struct Recording {
    encoder: Encoder,
    sections: Vec<Vec<u8>>,
    bytes: u64,
    bytes_max: u64,
    /// The memory that all recordings of the node share.
    room: Arc<Bound>,
}

impl Recording {
    pub(super) fn begin(
        plan: &dyn ExecutablePlan,
        began_unix_ms: u64,
        bytes_max: u64,
        room: Arc<Bound>,
    ) -> Option<Self> {
        let mut encoder = Encoder::new(plan.schema(), Compression::None).ok()?;
        let header = wire::encode(&(began_unix_ms, plan.reads()), SCHEMA_BYTES_MAX).ok()?;
        let schema = encoder.schema().ok()?;
        let recording = Self { encoder, sections: Vec::new(), bytes: 0, bytes_max, room };
        recording.add_section(header)?.add_section(schema)
    }

    pub(super) fn add_batch(mut self, batch: &RecordBatch) -> Option<Self> {
        // A batch that is too large is not encoded at all.
        if self.bytes + batch_bytes(batch) > self.bytes_max {
            return None;
        }
        let section = self.encoder.batch(batch).ok()?;
        self.add_section(section)
    }

    fn add_section(mut self, section: Vec<u8>) -> Option<Self> {
        let bytes = (ALIGNMENT + section.len().next_multiple_of(ALIGNMENT)) as u64;
        if self.bytes + bytes > self.bytes_max || !self.room.reserve(bytes) {
            return None;
        }
        self.bytes += bytes;
        self.sections.push(section);
        Some(self)
    }

    pub(super) fn finish(mut self) -> Option<CachedResult> {
        let mut encoded = Vec::with_capacity(self.bytes as usize);
        for section in self.sections.drain(..) {
            encoded.extend((section.len() as u128).to_le_bytes());
            encoded.extend_from_slice(&section);
            encoded.resize(encoded.len().next_multiple_of(ALIGNMENT), 0);
        }
        CachedResult::decode(encoded.into())
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        self.room.release(self.bytes);
    }
}
