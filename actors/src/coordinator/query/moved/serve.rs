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
    resume::ResumePoint,
    state::Role,
    statement::Session,
};
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
    time::timeout,
};

use super::{Agreed, MovedStatement, Report};
use crate::{
    NodeCtx,
    coordinator::{
        query::{
            audit::sources_read,
            cost, execute, pipeline,
            planning::{self, Planned},
            restart::{Restarts, RunFailure, reject_unrepeatable},
            start,
            state::{Query, StatementRequest},
            tables,
        },
        statements::{Statements, TIMEOUT_MAX},
    },
    exchange::compression,
    task::computed,
};

/// Longest time between a stream's tag and the end of its request.
const REQUEST_MAX: Duration = Duration::from_secs(5);

/// Accepts streams until the node stops, at most `limits.peer_streams_max` at a time.
pub async fn accept(ctx: Arc<NodeCtx>, streams: Arc<Mutex<mpsc::Receiver<Incoming>>>) -> Result<()> {
    let (mut streams, mut serving) = (streams.lock().await, JoinSet::new());
    while let Some(incoming) = streams.recv().await {
        while serving.try_join_next().is_some() {}
        if serving.len() >= ctx.limits.peer_streams_max as usize {
            FrameWriter::new(incoming.send).reset(ErrorCode::QueueFull);
            continue;
        }
        let (ctx, work) = (ctx.clone(), serve(ctx.clone(), incoming));
        serving.spawn(async move { computed(&ctx.computing, Cores::Shared, "a moved statement", (), work).await });
    }
    ctx.stopping.cancelled().await;
    Ok(())
}

async fn serve(ctx: Arc<NodeCtx>, Incoming { peer, send, recv }: Incoming) -> Result<()> {
    let stopped = send.stopped();
    let (mut writer, reader) = (FrameWriter::new(send), FrameReader::new(recv));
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
    let (meter, mut running) = started.map(|(query, running)| (query.meter.clone(), running))?;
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

/// The steps of an admitted statement of another coordinator. It runs once: that coordinator repeats it if need be.
pub async fn run_here(query: Arc<Query>, agreed: Agreed) -> Result<()> {
    let restarts = Restarts::after(ResumePoint::default());
    let tables = tables::resolve(&query, None).await?;
    query.pins.lock().adopt_versions(agreed.versions.clone());
    let authorized = pipeline::authorize(&query, tables, &restarts, !agreed.versions.is_empty()).await?;
    let prepared = match planning::plan(&query, authorized, &restarts, Cores::All).await? {
        Planned::Ready(prepared) if !prepared.plan.is_distributed() && Agreed::of(&query, &prepared) == agreed => {
            prepared
        }
        _ => return Err(MeshError::new(ErrorCode::StaleDecision, "this coordinator knows other policies or tables")),
    };
    cost::check(&query, &prepared).await?;
    query.announce(&prepared)?;
    execute::run(&query, &prepared, None, &restarts).await.map_err(|failure| match failure {
        RunFailure::Lost { cause, .. } => MeshError { code: ErrorCode::SubqueryLost, ..cause },
        RunFailure::NoSnapshot(error)
        | RunFailure::OutOfMemory(error)
        | RunFailure::StagesOutOfMemory(error)
        | RunFailure::NoDisk(error)
        | RunFailure::Failed(error) => error,
        // The client's coordinator repeats it.
        RunFailure::CommonTables(error) => MeshError { code: ErrorCode::SubqueryLost, ..error },
        RunFailure::Unrepeatable => reject_unrepeatable(),
    })
}
