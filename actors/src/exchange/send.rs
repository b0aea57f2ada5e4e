//! The sending side of a task's rows. Each partition is computed and encoded in a task of its own, on the threads of
//! its run.

use std::sync::Arc;

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use bytes::Bytes;
use futures::StreamExt;
use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    frame::FrameKind,
    ipc::{Compression, Encoder},
    row_bytes::batch_bytes,
    statement::BatchStream,
};
use tokio::{
    sync::{mpsc, watch},
    task::{AbortHandle, JoinSet},
};

use super::{Admitted, Demand, FetchCall, Piece, compression, lose_worker};
use crate::{NodeCtx, metrics::count_stage_bytes, ports::worker::TaskSet, task::caught};

/// Larger batches are sent in slices, bytes.
const SLICE_BYTES_MAX: u64 = 8 << 20;

/// A piece, and the frame that follows it.
type Outgoing = (Piece, Option<(FrameKind, Bytes)>);

/// Answers requests for the rows of a run's tasks, until the worker stops. Their number follows from the plan, and is
/// limited by `limits.peer_streams_max`.
pub async fn serve_fetches(ctx: Arc<NodeCtx>, mut admitted: Admitted, tasks: Arc<dyn TaskSet>) {
    let mut serving = JoinSet::new();
    while let Some(Some(call)) = admitted.stopped.run_until_cancelled(admitted.calls.recv()).await {
        while serving.try_join_next().is_some() {}
        serving.spawn(serve_fetch(ctx.clone(), tasks.clone(), call));
    }
}

/// Whatever ends it early resets the stream, which its reader takes for a lost worker.
async fn serve_fetch(ctx: Arc<NodeCtx>, tasks: Arc<dyn TaskSet>, call: FetchCall) -> Result<()> {
    let FetchCall { peer, fetch, reader, mut writer } = call;
    let executing = caught("a stage", tasks.execute_task(fetch.task, fetch.partitions.clone()));
    let partitions = executing.await.unwrap_or_else(|error| {
        let fail = |_| Box::pin(futures::stream::iter([Err(error.clone())])) as BatchStream;
        fetch.partitions.map(fail).collect()
    });
    let (out, outgoing) = mpsc::channel(1);
    let (mut sending, mut controls) = (JoinSet::new(), Vec::new());
    for (partition, batches) in (0..).zip(partitions) {
        let (grant, granted) = watch::channel(0);
        let compression = compression(&ctx, peer);
        let sender = Sender { partition, out: out.clone(), granted, sent: 0, compression, encoder: None };
        controls.push((grant, sending.spawn(sender.send_partition(ctx.clone(), batches))));
    }
    drop(out);
    tokio::select! {
        biased;
        read = read_demands(reader, &controls) => read,
        written = write_pieces(&mut writer, outgoing, peer != ctx.node) => written,
    }
}

async fn read_demands(mut reader: FrameReader, controls: &[(watch::Sender<u64>, AbortHandle)]) -> Result<()> {
    let find = |partition: u32| {
        let unknown = || MeshError::malformed_frame("a demand names an unknown partition");
        controls.get(partition as usize).ok_or_else(unknown)
    };
    loop {
        match reader.recv(FrameKind::Control).await? {
            Demand::Credit { partition, bytes } => {
                find(partition)?.0.send_modify(|granted| *granted = granted.saturating_add(bytes));
            }
            Demand::Close { partition } => find(partition)?.1.abort(),
        }
    }
}

/// The stream stays open after the last piece, until its reader ends it: closed partitions send no end.
async fn write_pieces(writer: &mut FrameWriter, mut outgoing: mpsc::Receiver<Outgoing>, is_remote: bool) -> Result<()> {
    while let Some((piece, frame)) = outgoing.recv().await {
        writer.send(FrameKind::Control, &piece).await?;
        if let Some((kind, payload)) = frame {
            if is_remote {
                count_stage_bytes("sent", payload.len());
            }
            writer.write_frame(kind, payload).await?;
        }
    }
    std::future::pending().await
}

struct Sender {
    partition: u32,
    out: mpsc::Sender<Outgoing>,
    /// All credit so far, and all bytes sent.
    granted: watch::Receiver<u64>,
    sent: u64,
    compression: Compression,
    encoder: Option<(SchemaRef, Encoder)>,
}

impl Sender {
    async fn send_partition(mut self, ctx: Arc<NodeCtx>, batches: BatchStream) {
        let error = caught("a stage", self.send_batches(batches)).await.err().map(|error| match error.code {
            // Only this node's share of the run has been stopped.
            ErrorCode::Cancelled | ErrorCode::ShuttingDown => lose_worker(ctx.node, &error),
            _ if error.node.is_none() => error.at_node(ctx.node),
            _ => error,
        });
        let _ = self.out.send((Piece::End { partition: self.partition, error }, None)).await;
    }

    async fn send_batches(&mut self, mut batches: BatchStream) -> Result<()> {
        loop {
            let sent = self.sent;
            self.granted.wait_for(|granted| *granted > sent).await.map_err(|_| lose_reader())?;
            let Some(batch) = batches.next().await.transpose()? else { return Ok(()) };
            let slices = batch_bytes(&batch).div_ceil(SLICE_BYTES_MAX).max(1) as usize;
            let rows = batch.num_rows().div_ceil(slices).max(1);
            for first in (0..batch.num_rows()).step_by(rows) {
                self.send_batch(&batch.slice(first, rows.min(batch.num_rows() - first))).await?;
            }
        }
    }

    /// Operators of one plan may differ in which columns they declare nullable, so each batch keeps its own schema.
    async fn send_batch(&mut self, batch: &RecordBatch) -> Result<()> {
        let partition = self.partition;
        let (schema, mut encoder) = match self.encoder.take().filter(|(schema, _)| schema == batch.schema_ref()) {
            Some(known) => known,
            None => {
                let mut encoder = Encoder::new(batch.schema(), self.compression)?;
                self.send_piece(Piece::Schema { partition }, FrameKind::Schema, encoder.schema()?).await?;
                (batch.schema(), encoder)
            }
        };
        let payload = encoder.batch(batch)?;
        self.encoder = Some((schema, encoder));
        self.sent += payload.len() as u64;
        self.send_piece(Piece::Batch { partition }, FrameKind::Batch, payload).await
    }

    async fn send_piece(&mut self, piece: Piece, kind: FrameKind, payload: Vec<u8>) -> Result<()> {
        self.out.send((piece, Some((kind, payload.into())))).await.map_err(|_| lose_reader())
    }
}

fn lose_reader() -> MeshError {
    MeshError::new(ErrorCode::Cancelled, "nobody reads these rows any more")
}
