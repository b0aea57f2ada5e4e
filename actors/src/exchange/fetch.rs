//! The receiving side of a task's rows: one stream for several partitions, each with credit of its own.

use std::{
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::Stream;
use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    frame::{FrameKind, StreamTag},
    ipc::Decoder,
    statement::BatchStream,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::{Demand, Fetch, Piece, lose_worker, node_lost};
use crate::{
    NodeCtx,
    metrics::count_stage_bytes,
    ports::worker::{Exchange, RunId, TaskId},
};

/// Rows on their way from one stage to one task take this part of a query's memory, and a batch for each partition.
const IN_FLIGHT_PART: u64 = 32;
/// Most credit of one partition, bytes: enough for 1 GB/s at a round trip of 2 ms.
const CREDIT_BYTES_MAX: u64 = 2 << 20;

pub struct Fetcher {
    pub ctx: Arc<NodeCtx>,
    pub run: RunId,
    /// Nodes of the run.
    pub nodes: usize,
}

impl Exchange for Fetcher {
    fn fetch_rows(&self, node: NodeId, task: TaskId, partitions: Range<u32>) -> Vec<BatchStream> {
        let senders = (partitions.len() * self.nodes).max(1) as u64;
        let credit = (self.ctx.limits.query_memory_bytes_max / IN_FLIGHT_PART / senders).clamp(1, CREDIT_BYTES_MAX);
        // Credit limits all these queues.
        let (demands, demanded) = unbounded_channel();
        let (mut queues, mut streams) = (Vec::new(), Vec::<BatchStream>::new());
        for partition in 0..partitions.len() as u32 {
            let (queue, arrived) = unbounded_channel();
            queues.push(Some(queue));
            let (demands, decoder) = (demands.clone(), None);
            streams.push(Box::pin(Partition { partition, arrived, demands, credit, decoder, has_ended: false }));
        }
        // It ends once all partitions have. Even if none is read, the sender has to learn that it need not keep them.
        let receiving = receive(self.ctx.clone(), node, Fetch { run: self.run, task, partitions }, demanded, queues);
        drop(self.ctx.environment.queries.spawn(Box::pin(receiving)));
        streams
    }
}

enum Arrival {
    Schema(Bytes),
    Batch(Bytes),
    End(Option<MeshError>),
}

/// By partition, until its end.
type Queues = Vec<Option<UnboundedSender<Arrival>>>;

async fn receive(
    ctx: Arc<NodeCtx>,
    node: NodeId,
    fetch: Fetch,
    demands: UnboundedReceiver<Demand>,
    mut queues: Queues,
) {
    let talking = async {
        let (send, recv) = ctx.mesh.open(node, StreamTag::Stage).await?;
        let mut writer = FrameWriter::new(send);
        writer.send(FrameKind::Control, &fetch).await?;
        tokio::select! {
            biased;
            read = read_pieces(FrameReader::new(recv), &mut queues, node != ctx.node) => read,
            () = write_demands(&mut writer, demands) => writer.finish(),
        }
    };
    let outcome = tokio::select! {
        biased;
        outcome = talking => outcome,
        lost = node_lost(&ctx, node) => Err(lost),
    };
    if let Err(error) = outcome {
        for queue in queues.into_iter().flatten() {
            let _ = queue.send(Arrival::End(Some(lose_worker(node, &error))));
        }
    }
}

/// Returns once no partition is read any more.
async fn write_demands(writer: &mut FrameWriter, mut demands: UnboundedReceiver<Demand>) {
    while let Some(demand) = demands.recv().await {
        // The sender may have sent everything; if not, reading fails.
        let _ = writer.send(FrameKind::Control, &demand).await;
    }
}

async fn read_pieces(mut reader: FrameReader, queues: &mut Queues, is_remote: bool) -> Result<()> {
    let mut open = queues.len();
    while open > 0 {
        let (partition, arrival) = match reader.recv(FrameKind::Control).await? {
            Piece::Schema { partition } => (partition, Arrival::Schema(reader.expect(FrameKind::Schema).await?)),
            Piece::Batch { partition } => (partition, Arrival::Batch(reader.expect(FrameKind::Batch).await?)),
            Piece::End { partition, error } => (partition, Arrival::End(error)),
        };
        if let (true, Arrival::Schema(payload) | Arrival::Batch(payload)) = (is_remote, &arrival) {
            count_stage_bytes("received", payload.len());
        }
        let unknown = || MeshError::malformed_frame("rows came for a partition that is not open");
        let slot = queues.get_mut(partition as usize).ok_or_else(unknown)?;
        let is_last = matches!(arrival, Arrival::End(_));
        // Its reader may have gone.
        let _ = slot.as_ref().ok_or_else(unknown)?.send(arrival);
        if is_last {
            *slot = None;
            open -= 1;
        }
    }
    Ok(())
}

struct Partition {
    partition: u32,
    arrived: UnboundedReceiver<Arrival>,
    demands: UnboundedSender<Demand>,
    /// Bytes to grant at the next poll. Nothing is granted before the first: a join reads its other side until then.
    credit: u64,
    decoder: Option<Decoder>,
    has_ended: bool,
}

impl Partition {
    /// `None` if it is no item of the stream.
    fn take_arrival(&mut self, arrival: Arrival) -> Result<Option<RecordBatch>> {
        match (arrival, &mut self.decoder) {
            (Arrival::Schema(schema), decoder) => *decoder = Some(Decoder::new(&schema)?),
            (Arrival::Batch(payload), Some(decoder)) => {
                self.credit += payload.len() as u64;
                return decoder.copy_batch(payload).map(Some);
            }
            (Arrival::Batch(_), None) => {
                return Err(MeshError::malformed_frame("a worker sent rows before their schema"));
            }
            (Arrival::End(error), _) => {
                self.has_ended = true;
                return error.map_or(Ok(None), Err);
            }
        }
        Ok(None)
    }

    fn grant_credit(&mut self) {
        if let bytes @ 1.. = std::mem::take(&mut self.credit) {
            let _ = self.demands.send(Demand::Credit { partition: self.partition, bytes });
        }
    }
}

impl Stream for Partition {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.grant_credit();
        while !self.has_ended {
            let stopped = || Arrival::End(Some(MeshError::new(ErrorCode::ShuttingDown, "the node is shutting down")));
            let arrival = ready!(self.arrived.poll_recv(cx)).unwrap_or_else(stopped);
            if let Some(item) = self.take_arrival(arrival).transpose() {
                // The next batch travels while this one is used.
                self.grant_credit();
                return Poll::Ready(Some(item));
            }
        }
        Poll::Ready(None)
    }
}

impl Drop for Partition {
    fn drop(&mut self) {
        if !self.has_ended {
            let _ = self.demands.send(Demand::Close { partition: self.partition });
        }
    }
}
