//! The output that the attempts of one run have left on this node's disk. It is in one file without a name, with a key
//! that exists only in memory, so nothing is left of it however the run or the process ends.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use futures::{StreamExt, stream};
use greylag_macros::outline_futures;
use greylag_protocol::{MeshError, NodeId, Result};
use parking_lot::Mutex;

use super::chunk::{Extent, open_chunk, seal_chunk};
use crate::{
    NodeCtx,
    exchange::{EncodedBatch, EncodedStream, Outputs, TaskAttempt, lose_worker},
    spill::{ByteFile, Cipher, report_damage},
};

/// Clones refer to the same output.
#[derive(Clone)]
pub struct Shelf(Arc<Content>);

struct Content {
    node: NodeId,
    file: ByteFile,
    cipher: Cipher,
    chunks: AtomicU64,
    /// The chunks of each partition of each finished attempt.
    outputs: Mutex<BTreeMap<TaskAttempt, Vec<Vec<Extent>>>>,
}

impl Shelf {
    /// The file is created with the first batch.
    pub fn open(ctx: &NodeCtx) -> Result<Self> {
        Ok(Self(Arc::new(Content {
            node: ctx.node,
            file: ctx.spill.open_byte_file(),
            cipher: Cipher::generate()?,
            chunks: AtomicU64::new(0),
            outputs: Mutex::default(),
        })))
    }

    /// GL5006 if the node's limit is reached or the disk is full.
    pub(super) async fn write_batch(&self, batch: &EncodedBatch) -> Result<Extent> {
        let number = self.0.chunks.fetch_add(1, Ordering::Relaxed);
        let sealed = seal_chunk(&self.0.cipher, number, batch)?;
        let bytes = sealed.len() as u64;
        let offset = self.0.file.append(sealed).await?;
        Ok(Extent { number, segment: 0, offset, bytes })
    }

    /// Makes the complete output of an attempt readable.
    pub(super) fn publish(&self, attempt: TaskAttempt, partitions: Vec<Vec<Extent>>) {
        self.0.outputs.lock().insert(attempt, partitions);
    }

    pub(super) fn read_partitions(&self, attempt: TaskAttempt, partitions: Range<u32>) -> Result<Vec<EncodedStream>> {
        let outputs = self.0.outputs.lock();
        let requested = partitions.start as usize..partitions.end as usize;
        let unknown = || MeshError::internal(format!("no such output of {} is kept here", attempt.task));
        let found = outputs.get(&attempt).and_then(|all| all.get(requested)).ok_or_else(unknown)?;
        let read = |extents: &Vec<Extent>| {
            let shelf = self.clone();
            stream::iter(extents.clone()).then(move |extent| shelf.clone().read_chunk(extent)).boxed()
        };
        Ok(found.iter().map(read).collect())
    }

    /// A disk that does not return its chunks counts as a lost worker, so that its tasks run elsewhere.
    async fn read_chunk(self, extent: Extent) -> Result<EncodedBatch> {
        let sealed = self.0.file.read(extent.offset, extent.bytes).await;
        let batch =
            sealed.and_then(|sealed| open_chunk(&self.0.cipher, extent.number, sealed).ok_or_else(report_damage));
        batch.map_err(|error| lose_worker(self.0.node, &error))
    }
}

#[async_trait]
#[outline_futures]
impl Outputs for Shelf {
    async fn open_partitions(&self, attempt: TaskAttempt, partitions: Range<u32>) -> Result<Vec<EncodedStream>> {
        self.read_partitions(attempt, partitions)
    }
}
