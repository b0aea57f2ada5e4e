//! Runs statements for other coordinators. A statement ends as soon as its coordinator stops reading or is lost.

use std::{sync::Arc, time::Duration};

use futures::StreamExt;
use greylag_cluster::{
    Incoming,
    environment::Cores,
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    frame::FrameKind,
    ipc::{Decoder, Encoder},
    request::Request,
    state::Role,
    statement::Session,
};
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
    time::timeout,
};

use super::{
    TIMEOUT_MAX,
    query::{
        StatementRequest,
        moved::{MovedStatement, Report},
        sources_read, start,
    },
    statements::Statements,
};
use crate::{NodeCtx, exchange::compression, task::computed};

/// Longest time between a stream's tag and the end of its request.
const REQUEST_MAX: Duration = Duration::from_secs(5);

/// Accepts streams until the node stops, at most `limits.peer_streams_max` at a time.
pub async fn accept(ctx: Arc<NodeCtx>, streams: Arc<Mutex<mpsc::Receiver<Incoming>>>) -> Result<()> {
    let mut streams = streams.lock().await;
    let mut serving = JoinSet::new();
    while let Some(incoming) = streams.recv().await {
        while serving.try_join_next().is_some() {}
        if serving.len() >= ctx.limits.peer_streams_max as usize {
            FrameWriter::new(incoming.send).reset(ErrorCode::QueueFull);
            continue;
        }
        let work = serve(ctx.clone(), incoming);
        let ctx = ctx.clone();
        serving.spawn(async move { computed(&ctx.computing, Cores::Shared, "a moved statement", (), work).await });
    }
    ctx.stopping.cancelled().await;
    Ok(())
}

async fn serve(ctx: Arc<NodeCtx>, Incoming { peer, send, recv }: Incoming) -> Result<()> {
    let stopped = send.stopped();
    let mut writer = FrameWriter::new(send);
    let reader = FrameReader::new(recv);
    let answering = async {
        if let Err(error) = answer(&ctx, peer, reader, &mut writer).await {
            writer.send_error(&error.at_node(ctx.node)).await?;
        }
        writer.finish()
    };
    tokio::select! {
        biased;
        _ = stopped => Ok(()),
        answered = timeout(TIMEOUT_MAX, answering) => answered.unwrap_or(Ok(())),
    }
}

async fn answer(ctx: &Arc<NodeCtx>, peer: NodeId, mut reader: FrameReader, writer: &mut FrameWriter) -> Result<()> {
    // Edges ask the same of whoever signs a sub-query.
    if !ctx.mesh.state().holds(peer, &Role::Coordinator) {
        return Err(MeshError::new(ErrorCode::NotAllowed, format!("{peer} is not a coordinator")));
    }
    let late = |_| MeshError::new(ErrorCode::Deadline, "a moved statement did not arrive in time");
    let request = timeout(REQUEST_MAX, reader.expect(MovedStatement::FRAME)).await.map_err(late)??;
    let MovedStatement { agreed, principal, gateway, claims, options, sql, parameters } =
        MovedStatement::decode(&request)?;
    let session = Session { principal, client: None, gateway: gateway.into(), options, claims };
    let parameters = parameters.map(|(schema, values)| Decoder::new(&schema)?.batch(values.into())).transpose()?;
    let (coordinator, request) = Statements::new(ctx.clone()).request(&session, &sql, parameters).await?;
    let started = start(&coordinator, StatementRequest { moved: Some(agreed), ..request }, None).await;
    let (query, mut running) = started?;
    let meter = query.runs.meter.clone();
    drop(query);
    let mut encoder = Encoder::new(running.schema, compression(ctx, peer))?;
    writer.write_frame(FrameKind::Schema, encoder.schema()?.into()).await?;
    let error = loop {
        match running.batches.next().await {
            Some(Ok(batch)) => writer.write_frame(FrameKind::Batch, encoder.batch(&batch)?.into()).await?,
            Some(Err(error)) => break Some(error),
            None => break None,
        }
    };
    let sources = sources_read(&coordinator.history, running.query, &[]);
    writer.send(FrameKind::Trailer, &Report { error, usage: meter.usage(), sources }).await
}
