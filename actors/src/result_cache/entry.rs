//! One cached result: how it is recorded, and the plan that returns it.
//!
//! Its bytes are sections, each after its length: a header, the schema, and the batches in Arrow IPC. The format needs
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

/// Of sections, so that batches are decoded without a copy.
const ALIGNMENT: usize = size_of::<u128>();
/// About what a decoded array or field takes besides its values.
const ARRAY_BYTES: usize = 256;

pub(crate) struct CachedResult {
    /// Before its statement read anything.
    pub began_unix_ms: u64,
    pub encoded: Bytes,
    /// In memory.
    pub bytes: usize,
    /// For the audit log.
    reads: Option<Vec<ColumnsRead>>,
    schema: SchemaRef,
    batches: Vec<RecordBatch>,
}

impl CachedResult {
    pub(crate) fn decode(encoded: Bytes) -> Option<Self> {
        let mut rest = encoded.clone();
        let (began_unix_ms, reads) = wire::decode(&split_section(&mut rest)?, SCHEMA_BYTES_MAX).ok()?;
        let (mut decoder, mut batches) = (Decoder::new(&split_section(&mut rest)?).ok()?, Vec::new());
        while !rest.is_empty() {
            batches.push(decoder.batch(split_section(&mut rest)?).ok()?);
        }
        let schema = decoder.schema();
        let bytes = encoded.len() + ARRAY_BYTES * (batches.len() + 1) * (schema.flattened_fields().len() + 1);
        Some(Self { began_unix_ms, encoded, bytes, reads, schema, batches })
    }
}

fn split_section(rest: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(rest.try_get_u128_le().ok()?).ok()?;
    let padded = length.checked_next_multiple_of(ALIGNMENT).filter(|padded| *padded <= rest.len())?;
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

    fn execute(&self, _: Arc<dyn SubqueryOpener>) -> Result<BatchStream> {
        Ok(Box::pin(futures::stream::iter(self.batches.clone().into_iter().map(Ok))))
    }
}

/// A result while its rows pass. Its methods return `None` if it cannot be kept.
pub(crate) struct Recording {
    encoder: Encoder,
    sections: Vec<Vec<u8>>,
    bytes: u64,
    bytes_max: u64,
    /// Of all recordings of the node.
    room: Arc<Bound>,
}

impl Recording {
    pub(crate) fn begin(
        plan: &dyn ExecutablePlan,
        began_unix_ms: u64,
        bytes_max: u64,
        room: Arc<Bound>,
    ) -> Option<Self> {
        let mut encoder = Encoder::new(plan.schema(), Compression::None).ok()?;
        let (header, schema) =
            (wire::encode(&(began_unix_ms, plan.reads()), SCHEMA_BYTES_MAX).ok()?, encoder.schema().ok()?);
        Self { encoder, sections: Vec::new(), bytes: 0, bytes_max, room }.add_section(header)?.add_section(schema)
    }

    pub(crate) fn add_batch(mut self, batch: &RecordBatch) -> Option<Self> {
        let section = (self.bytes + batch_bytes(batch) <= self.bytes_max).then(|| self.encoder.batch(batch))?.ok()?;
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

    pub(crate) fn finish(mut self) -> Option<CachedResult> {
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
