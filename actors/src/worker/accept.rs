//! Accepts stage streams, and passes each to a new run or to the run whose rows it requests.

use std::{sync::Arc, time::Duration};

use greylag_cluster::{
    Incoming,
    environment::Cores,
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{ErrorCode, MeshError, Result, frame::FrameKind, state::Role, wire};
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
    time::timeout,
};

use super::{
    actor::{Listing, Worker},
    run::Accepted,
};
use crate::{
    NodeCtx,
    exchange::{Fetch, FetchCall, Rows, serve_link},
    task::computed,
};

/// Longest time between a stream's tag and the end of its first frame.
const REQUEST_MAX: Duration = Duration::from_secs(10);

/// Runs until the node stops. Each peer has at most `limits.peer_streams_max` streams.
pub async fn accept_streams(ctx: Arc<NodeCtx>, streams: Arc<Mutex<mpsc::Receiver<Incoming>>>) -> Result<()> {
    let (mut streams, mut serving) = (streams.lock().await, JoinSet::new());
    while let Some(incoming) = streams.recv().await {
        while serving.try_join_next().is_some() {}
        serving.spawn(serve_stream(ctx.clone(), incoming));
    }
    ctx.stopping.cancelled().await;
    Ok(())
}

async fn serve_stream(ctx: Arc<NodeCtx>, Incoming { peer, send, recv }: Incoming) -> Result<()> {
    let (mut writer, mut reader) = (FrameWriter::new(send), FrameReader::new(recv));
    let late = |_| MeshError::new(ErrorCode::Deadline, "a request for a worker did not arrive in time");
    let first = timeout(REQUEST_MAX, reader.expect_one_of(&[FrameKind::Request, FrameKind::Control]));
    let (kind, payload) = first.await.map_err(late)??;
    let none = || MeshError::new(ErrorCode::ShuttingDown, "this node runs no worker");
    let worker = ctx.directory.handle::<Worker>(&Role::Worker).ok_or_else(none);
    let refusal = if kind == FrameKind::Request {
        match worker.and_then(|worker| Accepted::accept(&ctx, &worker, peer, &payload)) {
            Ok(accepted) => return accepted.run(reader, writer).await,
            Err(error) => error,
        }
    } else {
        let fetch: Fetch = wire::decode(&payload, kind.limit())?;
        match worker.and_then(|worker| worker.find_run(fetch.run, peer)) {
            Ok(listing) => return serve_rows(&ctx, listing, fetch.rows, FetchCall { peer, reader, writer }).await,
            Err(error) => error,
        }
    };
    writer.send_error(&refusal.at_node(ctx.node)).await?;
    writer.finish()
}

/// If the run ends before its reader does, the stream is reset.
async fn serve_rows(ctx: &NodeCtx, listing: Listing, rows: Rows, call: FetchCall) -> Result<()> {
    let Listing { calls, kept, ended, .. } = listing;
    match rows {
        Rows::Streamed => {
            let _ = calls.send(call).await;
            Ok(())
        }
        // Kept rows need no computing, so they do not wait for the threads of their run.
        Rows::Kept => {
            let serving = computed(&ctx.computing, Cores::Shared, "kept rows", (), serve_link(ctx.node, kept, call));
            ended.run_until_cancelled(serving).await.unwrap_or(Ok(()))
        }
    }
}
