//! What coordinators and workers send each other on stage streams, and the streams of rows between tasks. It knows no
//! plans: which rows go to which task is the engine's business.
//!
//! | stream | from its opener | back |
//! |---|---|---|
//! | a run at a worker | signed [`Order`]s: one that begins the run, then one for each task or attempt | a [`Report`] for the first, at intervals, for each attempt that ends, and for the end of the orders |
//! | all rows that one node fetches from another | a [`Fetch`], then [`Demand`]s | [`Piece`]s |
//!
//! Rows that wait between tasks stay with their sender, so receivers need no disk, and tasks cannot deadlock unless the
//! same operators could in one process.
//!
//! INVARIANT: a partition is computed only as far as its reader has granted credit, and a receiver always reads its
//! stream. So a partition that nobody reads holds up no other, exactly as within one process: the operator that divides
//! the rows keeps those that wait, and spills them.

mod attempts;
mod encoded;
mod fetch;
mod links;
mod send;

use std::{any::Any, ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_cluster::{
    Mesh,
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    frame::{FrameKind, REQUEST_BYTES_MAX},
    request::Request,
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub use self::{
    attempts::{Assignment, DigestScope, Location, Outcome, Receipt, Share, TaskAttempt},
    encoded::{BatchEncoder, EncodedBatch, EncodedStream, decode_batches, slice_batch},
    fetch::Fetcher,
    links::{compression, node_lost},
    send::{serve_fetches, serve_link},
};
use crate::ports::{
    coordinator::{Loss, Reading, RunBrief},
    planner::AttemptFigures,
    worker::{RunId, TaskFigures, TaskId},
};

/// Of Ed25519.
const SIGNATURE_BYTES: usize = 64;

/// What a coordinator asks of one worker.
#[derive(Debug, Serialize, Deserialize)]
pub struct Order {
    pub run: RunId,
    pub worker: NodeId,
    /// See `QueryEngine::get_build`.
    pub build: String,
    pub content: Content,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Content {
    /// Only `nodes` may fetch the run's rows.
    Begin { brief: Box<RunBrief>, nodes: Vec<NodeId> },
    /// Begins a run at a restricted worker, which opens no sub-queries and does not learn whose statement it is.
    BeginComputing { time_left: Duration, nodes: Vec<NodeId> },
    /// Adds a task that streams its rows. Its plan follows the order.
    Task(TaskId),
    /// Starts an attempt at a task whose output is kept. Its plan follows the order.
    Start(Box<Assignment>),
    /// Stops an attempt whose output is not needed any more.
    Cancel(TaskAttempt),
}

impl Request for Order {
    type Reply = Report;
    const VERSION: u16 = 1;
    const FRAME: FrameKind = FrameKind::Request;
}

impl Order {
    /// The payload of its frame: the node's signature of the rest, the length of the order, the order, and `plan`.
    pub fn sign(&self, mesh: &Mesh, plan: &[u8]) -> Result<Vec<u8>> {
        let order = self.encode()?;
        let signed = [&(order.len() as u32).to_le_bytes()[..], &order, plan].concat();
        if SIGNATURE_BYTES + signed.len() > REQUEST_BYTES_MAX {
            return Err(MeshError::new(ErrorCode::FrameTooLarge, "the plan of a task is too large to be sent"));
        }
        Ok([mesh.sign(&signed), signed].concat())
    }

    /// The order and its plan. Nothing is decoded unless `signer` has signed it.
    pub fn verify<'a>(mesh: &Mesh, signer: NodeId, payload: &'a [u8]) -> Result<(Self, &'a [u8])> {
        let short = || MeshError::malformed_frame("an order for a worker is cut short");
        let (signature, signed) = payload.split_at_checked(SIGNATURE_BYTES).ok_or_else(short)?;
        let forged = |_| MeshError::new(ErrorCode::BadSignature, format!("a stage is not signed by {signer}"));
        mesh.verify(signer, signed, signature).map_err(forged)?;
        let (length, rest) = signed.split_first_chunk().ok_or_else(short)?;
        let (order, plan) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(short)?;
        Ok((Self::decode(order)?, plan))
    }
}

/// All that a run has done at a worker so far.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub reading: Reading,
    pub loss: Option<Loss>,
    /// Set in the last report.
    pub figures: Option<Figures>,
    /// Set if an attempt has ended since the report before.
    #[serde(default)]
    pub outcome: Option<Box<Outcome>>,
    /// Whether the worker has an object store for the output of stages. Only the first report says so.
    #[serde(default)]
    pub has_store: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Figures {
    pub tasks: Vec<TaskFigures>,
    pub attempts: Vec<AttemptFigures>,
}

/// Opens the stream on which one node fetches rows of a run from another.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Fetch {
    pub run: RunId,
    pub rows: Rows,
}

/// The two kinds of rows have streams of their own, because different threads serve them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rows {
    /// Tasks compute these rows when they are requested.
    Streamed,
    /// Attempts have written these rows to disk.
    Kept,
}

/// Each partition travels on a channel, which the reader numbers.
#[derive(Debug, Serialize, Deserialize)]
enum Demand {
    /// Opens consecutive channels for these partitions.
    Open { first_channel: u64, attempt: TaskAttempt, partitions: Range<u32> },
    /// So many more bytes may be sent. A batch is sent while any credit is left.
    Credit { channel: u64, bytes: u64 },
    /// Nobody reads the channel any more. This is the last demand for every channel.
    Close { channel: u64 },
}

#[derive(Debug, Serialize, Deserialize)]
enum Piece {
    /// A `Schema` frame follows, for the channel's next batches.
    Schema {
        channel: u64,
    },
    /// A `Batch` frame follows.
    Batch {
        channel: u64,
    },
    End {
        channel: u64,
        error: Option<MeshError>,
    },
}

/// The stream of a node that may fetch the rows of a run.
pub struct FetchCall {
    pub peer: NodeId,
    pub reader: FrameReader,
    pub writer: FrameWriter,
}

/// The rows that a node has for the other nodes of a run.
#[async_trait]
pub trait Outputs: Send + Sync {
    /// Returns one stream for each of these partitions.
    async fn open_partitions(&self, attempt: TaskAttempt, partitions: Range<u32>) -> Result<Vec<EncodedStream>>;
}

/// A run's place at the worker of this node, until it is dropped.
pub struct Admitted {
    /// The streams on which other nodes fetch streamed rows.
    pub calls: mpsc::Receiver<FetchCall>,
    /// Fires when the worker's actor stops.
    pub stopped: CancellationToken,
    pub _held: Box<dyn Any + Send>,
}

/// A handle of `Role::Worker`.
pub trait LocalWorker: Send + Sync + 'static {
    /// Lets `nodes` fetch the run's rows. The worker serves those that are `kept` by itself. GL5001 if the worker is
    /// full, GL5005 if it is being handed over.
    fn admit_run(&self, run: RunId, nodes: Vec<NodeId>, kept: Arc<dyn Outputs>) -> Result<Admitted>;
}

/// GL4019.
pub fn lose_worker(node: NodeId, cause: &MeshError) -> MeshError {
    let message = format!("the worker of {node} was lost: {} {}", cause.code, cause.message);
    MeshError::new(ErrorCode::WorkerLost, message).at_node(node)
}
