//! What a coordinator and its workers tell each other about attempts at tasks whose output is kept.

use greylag_protocol::{NodeId, Result};
use serde::{Deserialize, Serialize};

use crate::{
    ports::worker::{TaskFigures, TaskId},
    stage_store::StoreAccess,
};

/// One attempt at a task. A task that streams its rows has only the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskAttempt {
    pub task: TaskId,
    /// Attempts are numbered from 1.
    pub number: u32,
}

/// Where the output of a finished attempt is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    pub attempt: TaskAttempt,
    /// The node that has the output on its disk, or `None` if it is in the object store.
    pub node: Option<NodeId>,
}

/// An attempt that a node has to make.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Assignment {
    /// Where the attempt has to put its output.
    pub output: Location,
    /// The output of every task of the stages that it reads.
    pub inputs: Vec<Location>,
    /// Set if the run uses the object store.
    pub store: Option<StoreAccess>,
    /// Set if another attempt might return other rows.
    pub digest: Option<DigestScope>,
    pub share: Share,
}

/// What a task of a join reads instead of the partitions that were planned for it. It is empty if it reads those.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    /// For each task of a shuffle, the numbers of the tasks of the join whose partitions this one reads from it.
    pub slots: Vec<(TaskId, Vec<u32>)>,
}

/// What has to be equal for two attempts to have the same digest. The order of the rows never matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DigestScope {
    AllRows,
    RowsOfEachPartition,
}

/// How an attempt has ended.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Outcome {
    pub attempt: TaskAttempt,
    pub result: Result<Receipt>,
}

/// The proof that an attempt's output is complete and kept.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Receipt {
    /// The digest is missing if none was requested, or if the rows have a type that cannot be digested.
    pub digest: Option<u128>,
    pub figures: TaskFigures,
    /// The bytes that each partition takes as it is kept.
    pub sizes: Vec<u64>,
}
