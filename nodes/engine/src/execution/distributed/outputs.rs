//! How a task reads what the library's operators do not read for it: the keys of other tasks, and the common tables of
//! the coordinator.

use std::{
    ops::Range,
    sync::{Arc, Weak},
};

use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_ports::worker::{KeptInputs, TaskId};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, statement::BatchStream};

use crate::execution::common_tables::RemoteRows;

/// The common tables of a run count as the tasks of this stage.
pub(super) const COMMON_STAGE: u32 = 0;

/// Reads the rows that any node of a run streams.
#[async_trait]
pub(super) trait StreamedOutputs: Send + Sync {
    async fn read_streamed(&self, node: NodeId, task: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>>;
}

#[derive(Clone)]
pub(super) struct Outputs {
    /// The reference is weak because the set of tasks owns the task that holds it.
    pub(super) streamed: Weak<dyn StreamedOutputs>,
    /// Set if the stages keep their output.
    pub(super) kept: Option<Arc<dyn KeptInputs>>,
    pub(super) coordinator: NodeId,
}

impl Outputs {
    /// Reads partitions of a task, which runs on `node` unless its output is kept.
    pub(super) async fn read_stage(
        &self,
        node: NodeId,
        id: TaskId,
        partitions: Range<u32>,
    ) -> Result<Vec<BatchStream>> {
        match &self.kept {
            Some(kept) => kept.read_rows(id, partitions),
            None => self.read_streamed(node, id, partitions).await,
        }
    }

    async fn read_streamed(&self, node: NodeId, id: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>> {
        let ended = || MeshError::new(ErrorCode::Cancelled, "the run has ended");
        self.streamed.upgrade().ok_or_else(ended)?.read_streamed(node, id, partitions).await
    }
}

#[async_trait]
#[outline_futures]
impl RemoteRows for Outputs {
    async fn read_slices(&self, table: usize, slices: Range<u32>) -> Result<Vec<BatchStream>> {
        self.read_streamed(self.coordinator, TaskId { stage: COMMON_STAGE, task: table as u32 }, slices).await
    }
}
