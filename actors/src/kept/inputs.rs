//! Reads kept output from wherever it is: this node's disk, another node, or the object store.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, statement::BatchStream};
use tokio::time::timeout;

use super::{objects::Objects, shelf::Shelf};
use crate::{
    NodeCtx,
    exchange::{EncodedStream, Fetcher, Location, Rows, Share, TaskAttempt, decode_batches, lose_worker},
    ports::worker::{KeptInputs, RunId, TaskId},
    stage_store::StoreAccess,
};

/// A node counts as lost if it takes so long for a batch that it only has to read from its disk.
const STALL_MAX: Duration = Duration::from_secs(30);

/// Reads the output of one run at one node.
pub struct OutputReader {
    ctx: Arc<NodeCtx>,
    shelf: Shelf,
    fetcher: Fetcher,
}

impl OutputReader {
    /// `shelf` is the run's output on this node, and `nodes` the number of its nodes.
    pub fn new(ctx: Arc<NodeCtx>, run: RunId, shelf: Shelf, nodes: usize) -> Self {
        Self { fetcher: Fetcher::new(ctx.clone(), run, Rows::Kept, nodes), ctx, shelf }
    }

    pub(super) fn get_shelf(&self) -> &Shelf {
        &self.shelf
    }

    /// Returns the rows of an attempt that has one partition, and is on this node's disk.
    pub fn read_result(&self, attempt: TaskAttempt) -> Result<BatchStream> {
        let partitions = self.shelf.read_partitions(attempt, 0..1)?;
        Ok(decode_batches(stream::iter(partitions).flatten().boxed()))
    }

    pub(super) fn locate_objects(&self, access: Option<&StoreAccess>, attempt: TaskAttempt) -> Result<Objects> {
        let (Some(store), Some(access)) = (self.ctx.stage_store.get(), access) else {
            return Err(MeshError::internal("output is to be kept in a store that this node does not know"));
        };
        Objects::locate(store.clone(), access, attempt)
    }
}

/// The inputs of one attempt. They stay the same while it runs, so it never mixes two attempts at one task.
pub(super) struct Inputs {
    sources: Arc<Sources>,
    /// See [`Share`].
    slots: BTreeMap<TaskId, Vec<u32>>,
}

struct Sources {
    reader: Arc<OutputReader>,
    locations: BTreeMap<TaskId, Location>,
    store: Option<StoreAccess>,
}

impl Inputs {
    pub(super) fn new(
        reader: Arc<OutputReader>,
        locations: Vec<Location>,
        store: Option<StoreAccess>,
        share: Share,
    ) -> Self {
        let locations = locations.into_iter().map(|location| (location.attempt.task, location)).collect();
        Self { sources: Arc::new(Sources { reader, locations, store }), slots: share.slots.into_iter().collect() }
    }

    /// Returns one of the `width` partitions of each of these slots, one after the other.
    fn read_slots(&self, task: TaskId, slots: Vec<u32>, width: u32, position: u32) -> BatchStream {
        let sources = self.sources.clone();
        let open = move |slot: u32| {
            let partition = slot * width + position;
            let streams = sources.read_encoded(task, partition..partition + 1, width as usize)?;
            Ok::<_, MeshError>(stream::iter(streams).flat_map(decode_batches))
        };
        stream::iter(slots).map(open).try_flatten().boxed()
    }
}

impl Sources {
    /// The attempt makes so many `calls` for each task at a time, and they share the credit.
    fn read_encoded(&self, task: TaskId, partitions: Range<u32>, calls: usize) -> Result<Vec<EncodedStream>> {
        let unknown = || MeshError::internal(format!("{task} is no input of this task"));
        let Location { attempt, node } = *self.locations.get(&task).ok_or_else(unknown)?;
        let Some(node) = node else {
            let objects = self.reader.locate_objects(self.store.as_ref(), attempt)?;
            return Ok(partitions.map(|partition| objects.clone().read_partition(partition)).collect());
        };
        if node == self.reader.ctx.node {
            return self.reader.shelf.read_partitions(attempt, partitions);
        }
        let streams = self.reader.fetcher.fetch_partitions(node, attempt, partitions, self.locations.len() * calls);
        Ok(streams.into_iter().map(|batches| fail_if_stalled(batches, node)).collect())
    }
}

impl KeptInputs for Inputs {
    fn read_rows(&self, task: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>> {
        let Some(slots) = self.slots.get(&task) else {
            return Ok(self.sources.read_encoded(task, partitions, 1)?.into_iter().map(decode_batches).collect());
        };
        let width = partitions.len() as u32;
        Ok((0..width).map(|position| self.read_slots(task, slots.clone(), width, position)).collect())
    }
}

fn fail_if_stalled(batches: EncodedStream, node: NodeId) -> EncodedStream {
    let read_next = move |mut batches: EncodedStream| async move {
        let stalled = |_| lose_worker(node, &MeshError::new(ErrorCode::Deadline, "it has stopped sending kept rows"));
        let batch = timeout(STALL_MAX, batches.next()).await.map_err(stalled)?.transpose()?;
        Ok(batch.map(|batch| (batch, batches)))
    };
    stream::try_unfold(batches, read_next).boxed()
}
