//! The receiving side of tasks' rows. All partitions that a run fetches from one node share one stream, as channels with
//! credit of their own.

use std::{
    collections::BTreeMap,
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::Stream;
use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    frame::{FrameKind, StreamTag},
    statement::BatchStream,
};
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::{
    Demand, EncodedBatch, EncodedStream, Fetch, Piece, Rows, TaskAttempt, decode_batches, lose_worker, node_lost,
};
use crate::{
    NodeCtx,
    metrics::count_stage_bytes,
    ports::worker::{Exchange, RunId, TaskId},
};

/// Rows on their way from one stage to one task take this part of a query's memory, and a batch for each partition.
const IN_FLIGHT_PART: u64 = 32;
/// Most credit of one partition, bytes: enough for 1 GB/s at a round trip of 2 ms.
const CREDIT_BYTES_MAX: u64 = 2 << 20;

/// Fetches one kind of rows of one run. Its streams end once it and all their partitions have been dropped.
pub struct Fetcher {
    ctx: Arc<NodeCtx>,
    fetch: Fetch,
    /// The number of nodes of the run.
    nodes: usize,
    links: Mutex<BTreeMap<NodeId, Link>>,
}

/// The stream to one node.
#[derive(Clone)]
struct Link {
    demands: UnboundedSender<Demand>,
    channels: Arc<Mutex<Channels>>,
}

#[derive(Default)]
struct Channels {
    /// The number of channels that have been opened, which is also the number of the next one.
    opened: u64,
    /// The queues of the channels that have a reader. Credit limits their length.
    queues: BTreeMap<u64, UnboundedSender<Arrival>>,
    /// Why the stream has failed.
    loss: Option<MeshError>,
}

enum Arrival {
    Schema(Bytes),
    Batch(Bytes),
    End(Option<MeshError>),
}

impl Fetcher {
    pub fn new(ctx: Arc<NodeCtx>, run: RunId, rows: Rows, nodes: usize) -> Self {
        Self { ctx, fetch: Fetch { run, rows }, nodes, links: Mutex::default() }
    }

    /// Returns a stream for each partition. The reader takes these partitions from `senders` tasks at the same time.
    pub fn fetch_partitions(
        &self,
        node: NodeId,
        attempt: TaskAttempt,
        partitions: Range<u32>,
        senders: usize,
    ) -> Vec<EncodedStream> {
        let shares = (partitions.len() * senders).max(1) as u64;
        let credit = (self.ctx.limits.query_memory_bytes_max / IN_FLIGHT_PART / shares).clamp(1, CREDIT_BYTES_MAX);
        let link = self.links.lock().entry(node).or_insert_with(|| self.open_link(node)).clone();
        let mut channels = link.channels.lock();
        let numbers = channels.opened..channels.opened + partitions.len() as u64;
        channels.opened = numbers.end;
        // If the stream has failed, each partition tells why.
        let _ = link.demands.send(Demand::Open { first_channel: numbers.start, attempt, partitions });
        let open_channel = |channel: u64| {
            let (queue, arrived) = unbounded_channel();
            match &channels.loss {
                Some(loss) => drop(queue.send(Arrival::End(Some(loss.clone())))),
                None => drop(channels.queues.insert(channel, queue)),
            }
            let partition = Partition { channel, link: link.clone(), arrived, credit, schema: None, has_ended: false };
            Box::pin(partition) as EncodedStream
        };
        numbers.map(open_channel).collect()
    }

    fn open_link(&self, node: NodeId) -> Link {
        let (demands, demanded) = unbounded_channel();
        let channels = Arc::<Mutex<Channels>>::default();
        let receiving = receive(self.ctx.clone(), node, self.fetch, demanded, channels.clone());
        drop(self.ctx.environment.queries.spawn(Box::pin(receiving)));
        Link { demands, channels }
    }
}

impl Exchange for Fetcher {
    fn fetch_rows(&self, node: NodeId, task: TaskId, partitions: Range<u32>) -> Vec<BatchStream> {
        let encoded = self.fetch_partitions(node, TaskAttempt { task, number: 1 }, partitions, self.nodes);
        encoded.into_iter().map(decode_batches).collect()
    }
}

async fn receive(
    ctx: Arc<NodeCtx>,
    node: NodeId,
    fetch: Fetch,
    demands: UnboundedReceiver<Demand>,
    channels: Arc<Mutex<Channels>>,
) {
    let talking = async {
        let (send, recv) = ctx.mesh.open(node, StreamTag::Stage).await?;
        let mut writer = FrameWriter::new(send);
        writer.send(FrameKind::Control, &fetch).await?;
        tokio::select! {
            biased;
            read = read_pieces(FrameReader::new(recv), &channels, node != ctx.node) => read,
            () = write_demands(&mut writer, demands) => writer.finish(),
        }
    };
    let outcome = tokio::select! {
        biased;
        outcome = talking => outcome,
        lost = node_lost(&ctx, node) => Err(lost),
    };
    if let Err(error) = outcome {
        let loss = lose_worker(node, &error);
        let mut channels = channels.lock();
        for queue in std::mem::take(&mut channels.queues).into_values() {
            let _ = queue.send(Arrival::End(Some(loss.clone())));
        }
        channels.loss = Some(loss);
    }
}

/// Returns once nobody can read from the stream any more.
async fn write_demands(writer: &mut FrameWriter, mut demands: UnboundedReceiver<Demand>) {
    while let Some(demand) = demands.recv().await {
        // If writing fails, reading tells why.
        let _ = writer.send(FrameKind::Control, &demand).await;
    }
}

/// Returns only if the stream fails.
async fn read_pieces(mut reader: FrameReader, channels: &Mutex<Channels>, is_remote: bool) -> Result<()> {
    loop {
        let (channel, arrival) = match reader.recv(FrameKind::Control).await? {
            Piece::Schema { channel } => (channel, Arrival::Schema(reader.expect(FrameKind::Schema).await?)),
            Piece::Batch { channel } => (channel, Arrival::Batch(reader.expect(FrameKind::Batch).await?)),
            Piece::End { channel, error } => (channel, Arrival::End(error)),
        };
        if is_remote && let Arrival::Schema(payload) | Arrival::Batch(payload) = &arrival {
            count_stage_bytes("received", payload.len());
        }
        let channels = channels.lock();
        if channel >= channels.opened {
            return Err(MeshError::malformed_frame("rows came for a partition that was not requested"));
        }
        // The channel's reader may have gone.
        if let Some(queue) = channels.queues.get(&channel) {
            let _ = queue.send(arrival);
        }
    }
}

struct Partition {
    channel: u64,
    link: Link,
    arrived: UnboundedReceiver<Arrival>,
    /// Bytes to grant at the next poll. Nothing is granted before the first: a join reads its other side until then.
    credit: u64,
    /// The schema of the next batches.
    schema: Option<Bytes>,
    has_ended: bool,
}

impl Partition {
    /// `None` if it is no item of the stream.
    fn take_arrival(&mut self, arrival: Arrival) -> Result<Option<EncodedBatch>> {
        match arrival {
            Arrival::Schema(schema) => {
                self.schema = Some(schema);
                Ok(None)
            }
            Arrival::Batch(rows) => {
                let early = || MeshError::malformed_frame("a worker sent rows before their schema");
                self.credit += rows.len() as u64;
                Ok(Some(EncodedBatch { schema: self.schema.clone().ok_or_else(early)?, rows }))
            }
            Arrival::End(error) => {
                self.has_ended = true;
                error.map_or(Ok(None), Err)
            }
        }
    }

    fn grant_credit(&mut self) {
        if let bytes @ 1.. = std::mem::take(&mut self.credit) {
            let _ = self.link.demands.send(Demand::Credit { channel: self.channel, bytes });
        }
    }
}

impl Stream for Partition {
    type Item = Result<EncodedBatch>;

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
        self.link.channels.lock().queues.remove(&self.channel);
        let _ = self.link.demands.send(Demand::Close { channel: self.channel });
    }
}
