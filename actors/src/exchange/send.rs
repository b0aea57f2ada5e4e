//! The sending side of tasks' rows. Each partition is computed and encoded, or read from disk, in a task of its own.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_macros::outline_futures;
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, frame::FrameKind, ipc::Compression};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

use super::{
    Admitted, Demand, EncodedBatch, EncodedStream, FetchCall, Outputs, Piece, TaskAttempt, compression,
    encoded::encode_batches, lose_worker,
};
use crate::{NodeCtx, metrics::count_stage_bytes, ports::worker::TaskSet, task::caught};

/// Most partitions that one node reads from another at a time, for one run.
const CHANNELS_MAX: usize = 1 << 18;

/// A piece, and the frame that follows it.
type Outgoing = (Piece, Option<(FrameKind, Bytes)>);

/// Serves the streams on which other nodes fetch the rows of tasks while these compute, until the worker stops. This has
/// to run on the threads of the run.
pub async fn serve_fetches(ctx: Arc<NodeCtx>, mut admitted: Admitted, tasks: Arc<dyn TaskSet>) {
    let mut serving = JoinSet::new();
    while let Some(Some(call)) = admitted.stopped.run_until_cancelled(admitted.calls.recv()).await {
        while serving.try_join_next().is_some() {}
        let outputs = StreamingTasks { tasks: tasks.clone(), compression: compression(&ctx, call.peer) };
        serving.spawn(serve_link(ctx.node, Arc::new(outputs), call));
    }
}

struct StreamingTasks {
    tasks: Arc<dyn TaskSet>,
    compression: Compression,
}

#[async_trait]
#[outline_futures]
impl Outputs for StreamingTasks {
    async fn open_partitions(&self, attempt: TaskAttempt, partitions: Range<u32>) -> Result<Vec<EncodedStream>> {
        let streams = self.tasks.execute_task(attempt.task, partitions).await?;
        Ok(streams.into_iter().map(|batches| encode_batches(batches, self.compression)).collect())
    }
}

/// Serves one node's stream until that node ends it. Whatever ends it earlier resets the stream, which its reader takes
/// for a lost worker.
pub async fn serve_link(own: NodeId, outputs: Arc<dyn Outputs>, call: FetchCall) -> Result<()> {
    let FetchCall { peer, reader, writer } = call;
    let (out, outgoing) = mpsc::channel(1);
    let link = Link { own, outputs, out, credits: BTreeMap::new(), sending: JoinSet::new() };
    tokio::select! {
        biased;
        read = link.follow_demands(reader) => read,
        written = write_pieces(writer, outgoing, peer != own) => written,
    }
}

struct Link {
    own: NodeId,
    outputs: Arc<dyn Outputs>,
    out: mpsc::Sender<Outgoing>,
    /// All credit so far, by open channel. A channel's sender stops when its entry is removed.
    credits: BTreeMap<u64, watch::Sender<u64>>,
    sending: JoinSet<()>,
}

impl Link {
    async fn follow_demands(mut self, mut reader: FrameReader) -> Result<()> {
        let unknown = || MeshError::malformed_frame("a demand names a partition that is not open");
        loop {
            match reader.recv(FrameKind::Control).await? {
                Demand::Open { first_channel, attempt, partitions } => {
                    self.open_channels(first_channel, attempt, partitions)?;
                }
                Demand::Credit { channel, bytes } => {
                    let credit = self.credits.get(&channel).ok_or_else(unknown)?;
                    credit.send_modify(|granted| *granted = granted.saturating_add(bytes));
                }
                Demand::Close { channel } => drop(self.credits.remove(&channel).ok_or_else(unknown)?),
            }
        }
    }

    fn open_channels(&mut self, first_channel: u64, attempt: TaskAttempt, partitions: Range<u32>) -> Result<()> {
        if self.credits.len() + partitions.len() > CHANNELS_MAX {
            return Err(MeshError::malformed_frame(format!("a node may read {CHANNELS_MAX} partitions at a time")));
        }
        let mut senders = Vec::new();
        for position in 0..partitions.len() as u64 {
            let channel = first_channel.wrapping_add(position);
            let (credit, granted) = watch::channel(0);
            self.credits.insert(channel, credit);
            senders.push(Sender { own: self.own, channel, out: self.out.clone(), granted });
        }
        while self.sending.try_join_next().is_some() {}
        // Opening waits until the task has arrived, and other demands must not wait with it.
        self.sending.spawn(send_partitions(self.outputs.clone(), attempt, partitions, senders));
        Ok(())
    }
}

async fn send_partitions(
    outputs: Arc<dyn Outputs>,
    attempt: TaskAttempt,
    partitions: Range<u32>,
    senders: Vec<Sender>,
) {
    let opened = caught("a stage", outputs.open_partitions(attempt, partitions.clone())).await;
    let streams =
        opened.unwrap_or_else(|error| partitions.map(|_| stream::iter([Err(error.clone())]).boxed()).collect());
    let sending = senders.into_iter().zip(streams).map(|(sender, batches)| sender.send_partition(batches));
    sending.collect::<JoinSet<()>>().join_all().await;
}

async fn write_pieces(mut writer: FrameWriter, mut outgoing: mpsc::Receiver<Outgoing>, is_remote: bool) -> Result<()> {
    while let Some((piece, frame)) = outgoing.recv().await {
        writer.send(FrameKind::Control, &piece).await?;
        if let Some((kind, payload)) = frame {
            if is_remote {
                count_stage_bytes("sent", payload.len());
            }
            writer.write_frame(kind, payload).await?;
        }
    }
    Ok(())
}

/// Sends one partition.
struct Sender {
    own: NodeId,
    channel: u64,
    out: mpsc::Sender<Outgoing>,
    /// All credit so far, in bytes.
    granted: watch::Receiver<u64>,
}

impl Sender {
    async fn send_partition(mut self, batches: EncodedStream) {
        let mut credit = self.granted.clone();
        let sent = tokio::select! {
            biased;
            // This wait ends only when the reader has closed the channel.
            _ = async { credit.wait_for(|_| false).await.is_ok() } => return,
            sent = caught("a stage", self.send_batches(batches)) => sent,
        };
        let error = sent.err().map(|error| match error.code {
            // Only this node's share of the run has been stopped.
            ErrorCode::Cancelled | ErrorCode::ShuttingDown => lose_worker(self.own, &error),
            _ if error.node.is_none() => error.at_node(self.own),
            _ => error,
        });
        let _ = self.out.send((Piece::End { channel: self.channel, error }, None)).await;
    }

    async fn send_batches(&mut self, mut batches: EncodedStream) -> Result<()> {
        let channel = self.channel;
        let mut sent_bytes = 0;
        let mut sent_schema = None;
        loop {
            self.granted.wait_for(|granted| *granted > sent_bytes).await.map_err(|_| lose_reader())?;
            let Some(EncodedBatch { schema, rows }) = batches.next().await.transpose()? else { return Ok(()) };
            if sent_schema.as_ref() != Some(&schema) {
                // A copy does not keep the rows alive that the schema may share its memory with.
                sent_schema = Some(Bytes::copy_from_slice(&schema));
                self.send_piece(Piece::Schema { channel }, FrameKind::Schema, schema).await?;
            }
            sent_bytes += rows.len() as u64;
            self.send_piece(Piece::Batch { channel }, FrameKind::Batch, rows).await?;
        }
    }

    async fn send_piece(&self, piece: Piece, kind: FrameKind, payload: Bytes) -> Result<()> {
        self.out.send((piece, Some((kind, payload)))).await.map_err(|_| lose_reader())
    }
}

fn lose_reader() -> MeshError {
    MeshError::new(ErrorCode::Cancelled, "nobody reads these rows any more")
}
