//! The output of one attempt in the object store, where it outlives its worker.
//!
//! The chunks of all partitions are appended to numbered segments. A last object, the index, has a table of offsets and
//! then an encrypted section for each partition, which lists its chunks. So a reader fetches only its own bytes.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Buf;
use futures::{StreamExt, TryFutureExt, stream};
use greylag_protocol::{ErrorCode, MeshError, Result, wire};
use tokio::{
    sync::{Mutex, Semaphore},
    time::timeout,
};

use super::chunk::{Extent, open_chunk, seal_chunk};
use crate::{
    exchange::{EncodedBatch, EncodedStream, TaskAttempt},
    ports::history::HistoryStore,
    spill::Cipher,
    stage_store::StoreAccess,
};

/// A segment is uploaded once it has so many bytes.
const SEGMENT_BYTES: usize = 8 << 20;
/// Most segments of one attempt that are uploaded at the same time.
const UPLOADS_MAX: usize = 2;
/// A store that takes longer for one request counts as failed. Its client alone would wait for minutes.
const REQUEST_MAX: Duration = Duration::from_secs(20);
/// Most bytes of the section of one partition, which is enough for a million chunks.
const SECTION_BYTES_MAX: usize = 64 << 20;
/// The section of partition `p` is encrypted with the number `FIRST_SECTION + p`, which no chunk has.
const FIRST_SECTION: u64 = 1 << 63;
const OFFSET_BYTES: u64 = size_of::<u64>() as u64;

/// The objects of one attempt. Clones refer to the same ones.
#[derive(Clone)]
pub struct Objects {
    store: Arc<dyn HistoryStore>,
    prefix: Arc<str>,
    cipher: Arc<Cipher>,
}

impl Objects {
    pub fn locate(store: Arc<dyn HistoryStore>, access: &StoreAccess, attempt: TaskAttempt) -> Result<Self> {
        let prefix = format!("{}.{}-{}-{}", access.prefix, attempt.task.stage, attempt.task.task, attempt.number);
        let cipher = Cipher::derive(&access.secret, prefix.as_bytes())?;
        Ok(Self { store, prefix: prefix.into(), cipher: Arc::new(cipher) })
    }

    /// Returns the batches of a partition. Nothing is requested before the first poll.
    pub fn read_partition(self, partition: u32) -> EncodedStream {
        let chunks = async move {
            let extents = self.read_section(partition).await?;
            Ok(stream::iter(extents).then(move |extent| self.clone().read_chunk(extent)))
        };
        chunks.try_flatten_stream().boxed()
    }

    async fn read_section(&self, partition: u32) -> Result<Vec<Extent>> {
        let entry = u64::from(partition) * OFFSET_BYTES;
        let offsets = self.read_range("index", entry, 2 * OFFSET_BYTES).await?;
        let mut offsets = offsets.as_slice();
        let start = offsets.try_get_u64_le().map_err(|_| report_change())?;
        let end = offsets.try_get_u64_le().map_err(|_| report_change())?;
        let bytes = end.checked_sub(start).filter(|bytes| *bytes <= SECTION_BYTES_MAX as u64);
        let sealed = self.read_range("index", start, bytes.ok_or_else(report_change)?).await?;
        let section = self.cipher.decrypt(FIRST_SECTION + u64::from(partition), sealed).ok_or_else(report_change)?;
        wire::decode(&section, SECTION_BYTES_MAX)
    }

    async fn read_chunk(self, extent: Extent) -> Result<EncodedBatch> {
        let sealed = self.read_range(&extent.segment.to_string(), extent.offset, extent.bytes).await?;
        open_chunk(&self.cipher, extent.number, sealed).ok_or_else(report_change)
    }

    async fn read_range(&self, name: &str, offset: u64, bytes: u64) -> Result<Vec<u8>> {
        let key = format!("{}.{name}", self.prefix);
        await_store(self.store.get_range(&key, offset..offset + bytes)).await.map(Vec::from)
    }

    async fn write_object(&self, name: &str, content: Vec<u8>) -> Result<()> {
        await_store(self.store.put(&format!("{}.{name}", self.prefix), content.into())).await
    }
}

/// Writes the objects of one attempt. Its partitions may write at the same time.
pub struct ObjectWriter {
    objects: Objects,
    chunks: AtomicU64,
    open: Mutex<Segment>,
    uploads: Semaphore,
}

#[derive(Default)]
struct Segment {
    number: u32,
    content: Vec<u8>,
}

impl ObjectWriter {
    pub fn new(objects: Objects) -> Self {
        Self { objects, chunks: AtomicU64::new(0), open: Mutex::default(), uploads: Semaphore::new(UPLOADS_MAX) }
    }

    pub async fn write_batch(&self, batch: &EncodedBatch) -> Result<Extent> {
        let number = self.chunks.fetch_add(1, Ordering::Relaxed);
        let sealed = seal_chunk(&self.objects.cipher, number, batch)?;
        let mut open = self.open.lock().await;
        let extent =
            Extent { number, segment: open.number, offset: open.content.len() as u64, bytes: sealed.len() as u64 };
        open.content.extend_from_slice(&sealed);
        if open.content.len() >= SEGMENT_BYTES {
            // The other partitions wait for the lock meanwhile, which limits the memory of all segments.
            let _upload = self.uploads.acquire().await;
            let full = std::mem::take(&mut open.content);
            open.number += 1;
            drop(open);
            self.objects.write_object(&extent.segment.to_string(), full).await?;
        }
        Ok(extent)
    }

    /// Makes the output readable, once all calls of [`Self::write_batch`] have returned.
    pub async fn publish(&self, partitions: &[Vec<Extent>]) -> Result<()> {
        let last = std::mem::take(&mut *self.open.lock().await);
        if !last.content.is_empty() {
            self.objects.write_object(&last.number.to_string(), last.content).await?;
        }
        let table_bytes = (partitions.len() as u64 + 1) * OFFSET_BYTES;
        let mut index = table_bytes.to_le_bytes().to_vec();
        let mut sections = Vec::new();
        for (number, extents) in (FIRST_SECTION..).zip(partitions) {
            sections.extend(self.objects.cipher.encrypt(number, wire::encode(extents, SECTION_BYTES_MAX)?)?);
            index.extend((table_bytes + sections.len() as u64).to_le_bytes());
        }
        index.extend(sections);
        self.objects.write_object("index", index).await
    }
}

/// A store that fails or stalls is treated like a full disk: other workers get the task, and at last the statement streams.
async fn await_store<T>(request: impl Future<Output = Result<T>>) -> Result<T> {
    let cause = match timeout(REQUEST_MAX, request).await {
        Ok(Ok(reply)) => return Ok(reply),
        Ok(Err(error)) => format!("{} {}", error.code, error.message),
        Err(_) => format!("it has not answered within {} seconds", REQUEST_MAX.as_secs()),
    };
    Err(MeshError::new(ErrorCode::DiskFull, format!("`stages.store` has failed: {cause}")))
}

fn report_change() -> MeshError {
    MeshError::new(ErrorCode::DiskFull, "an object in `stages.store` has changed since it was written")
}
