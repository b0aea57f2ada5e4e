//! Serves one edge call of another node, from its request frame to its last frame. If the caller stops reading, all
//! work for the call is dropped immediately, including the source's statement.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::TryStreamExt;
use greylag_cluster::{
    Incoming,
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, Result, SourceName,
    duration::DAY,
    frame::{FrameKind, REQUEST_BYTES_MAX},
    ipc::{BATCH_ROWS_MAX, Compression, Encoder},
    messages::{
        capture::{CaptureReply, CaptureRequest},
        edge::{EDGE_CALL_VERSION, EdgeCall, EdgeReply, EdgeRequest, SignedSubquery, Subquery, Trailer},
    },
    request::check_version,
    state::{ControlState, Role},
    wire,
};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::{
    core::{Check, EPOCH_WAIT_MS_MAX, Facts, check, reject_caller},
    detached_results::{DetachedResults, Serving},
    replay_window::ReplayWindow,
    withheld::{TABLES_BYTES_MAX, withhold_largest, withhold_unsendable},
    write::serve_write,
};
use crate::{
    NodeCtx,
    ports::{
        coordinator::KnownSchemas,
        edge::{Basis, LocalEdge, LocalSubquery},
    },
    probe::probe_source,
    task::caught,
    trace::SpanKind,
};

/// Longest time between a stream's tag and the end of its request.
const REQUEST_MAX: Duration = Duration::from_secs(5);
/// Time limit for sending an error reply.
const ERROR_REPLY_MAX: Duration = Duration::from_secs(2);
/// Time without a leader after which this node expects no newer state. A change of the leader takes less.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);
/// Time limit for one call, whatever deadline the caller sets.
const CALL_MAX: Duration = DAY;

/// Serves edge calls of other nodes.
pub struct EdgeServer {
    pub ctx: Arc<NodeCtx>,
    /// Results that wait for their coordinators.
    detached: Arc<DetachedResults>,
}

impl EdgeServer {
    pub fn new(ctx: Arc<NodeCtx>) -> Self {
        Self { detached: DetachedResults::new(&ctx.bounds), ctx }
    }
}

/// How a call fails.
enum Failure {
    /// No frame is partly written, so the error can be sent.
    Told(MeshError),
    /// A frame is partly written, or the peer no longer reads: the stream is reset.
    Cut(ErrorCode),
    /// The connection is lost, or another stream has taken over the result.
    Lost,
}

/// The part of a call that outlives its connection.
type UnderWay = Option<(ReplayWindow, Serving)>;

impl From<MeshError> for Failure {
    fn from(error: MeshError) -> Self {
        Self::Told(error)
    }
}

/// Serves one stream to its end.
pub async fn serve(server: Arc<EdgeServer>, incoming: Incoming) {
    let ctx = &server.ctx;
    let peer = incoming.peer;
    let _delivering = ctx.work.begin_delivery();
    let mut stopped = std::pin::pin!(incoming.send.stopped());
    let mut writer = FrameWriter::new(incoming.send);
    let mut reader = FrameReader::new(incoming.recv);
    let mut under_way = None;
    let answering = async {
        // A panic in the connector fails only this call.
        caught("an edge call", async { Ok(answer(&server, peer, &mut reader, &mut writer, &mut under_way).await) })
            .await
    };
    let outcome = tokio::select! {
        biased;
        stopped = &mut stopped => Err(match stopped {
            Err(quinn::StoppedError::ConnectionLost(_)) => Failure::Lost,
            _ => Failure::Cut(ErrorCode::Cancelled),
        }),
        () = ctx.stopping.cancelled() => Err(Failure::Cut(ErrorCode::ShuttingDown)),
        answered = answering => answered.unwrap_or_else(|panic| Err(Failure::Told(panic))),
    };
    match outcome {
        // Closing the connection would discard what the caller has not acknowledged yet.
        Ok(()) if ctx.work.is_stopping() => drop(ctx.stopping.run_until_cancelled(stopped).await),
        Ok(()) => {}
        Err(Failure::Lost | Failure::Cut(ErrorCode::PeerUnreachable)) => {
            writer.reset(ErrorCode::PeerUnreachable);
            if let Some((window, serving)) = under_way {
                serving.park(window, &ctx.mesh);
            }
        }
        Err(Failure::Cut(code)) => writer.reset(code),
        Err(Failure::Told(error)) => {
            let error = error.at_node(ctx.node);
            tracing::debug!(%peer, code = %error.code, "an edge call failed");
            let reported = timeout(ERROR_REPLY_MAX, writer.send_error(&error)).await;
            match reported {
                Ok(Ok(())) => drop(writer.finish()),
                _ => writer.reset(error.code),
            }
        }
    }
}

async fn answer(
    server: &EdgeServer,
    peer: NodeId,
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    under_way: &mut UnderWay,
) -> Result<(), Failure> {
    let ctx = &server.ctx;
    let late = || MeshError::new(ErrorCode::Deadline, "the request of an edge call did not arrive in time");
    let call: EdgeCall = timeout(REQUEST_MAX, reader.recv(FrameKind::Request)).await.unwrap_or_else(|_| Err(late()))?;
    check_version(call.version, EDGE_CALL_VERSION)?;
    let time = Duration::from_millis(call.deadline_ms).min(CALL_MAX);
    let deadline = Instant::now() + time;
    match call.request {
        EdgeRequest::Query(signed) => {
            let subquery: Subquery = wire::decode(&signed.payload, REQUEST_BYTES_MAX)?;
            verify(ctx, &signed, &subquery).await?;
            let mut span = ctx.tracer.begin("edge", SpanKind::Server, call.parent);
            span.set_text("greylag.source", &subquery.source);
            query(server, peer, subquery, deadline, writer, under_way).await.inspect_err(|failure| {
                span.fail(match failure {
                    Failure::Told(error) => error.code,
                    Failure::Cut(code) => *code,
                    Failure::Lost => ErrorCode::PeerUnreachable,
                });
            })?;
        }
        EdgeRequest::GetSchema { source, epoch } => {
            if let Some(epoch) = epoch {
                await_epoch(ctx, epoch).await?;
            }
            let mut schema = edge(ctx, &source)?.schema(time).await?;
            withhold_largest(&mut schema, TABLES_BYTES_MAX);
            send(writer, FrameKind::Reply, &EdgeReply::Schema(schema), deadline).await?;
        }
        EdgeRequest::Probe { spec, owner } => {
            verify_coordinator(ctx, peer).await?;
            let mut schema = probe_source(ctx, spec, owner.as_deref(), time).await?;
            schema.tables.iter_mut().for_each(withhold_unsendable);
            withhold_largest(&mut schema, TABLES_BYTES_MAX);
            send(writer, FrameKind::Reply, &EdgeReply::Schema(schema), deadline).await?;
        }
        EdgeRequest::Ping { source, epoch } => {
            if let Some(epoch) = epoch {
                await_epoch(ctx, epoch).await?;
            }
            verify_coordinator(ctx, peer).await?;
            let took = edge(ctx, &source)?.ping(time).await?;
            let pong = EdgeReply::Pong { source_ms: took.as_millis() as u64 };
            send(writer, FrameKind::Reply, &pong, deadline).await?;
        }
        EdgeRequest::Pin { source, epoch, tables } => {
            let pins = await_edge(ctx, peer, &source, epoch).await?.pin(tables, time).await?;
            send(writer, FrameKind::Reply, &EdgeReply::Pins(pins), deadline).await?;
        }
        EdgeRequest::Write { source, epoch, request } => {
            let reply = serve_write(&*await_edge(ctx, peer, &source, epoch).await?, request, reader, time).await?;
            send(writer, FrameKind::Reply, &EdgeReply::Written(reply), deadline).await?;
        }
        EdgeRequest::Capture { source, epoch, request } => {
            send_captured(&*await_edge(ctx, peer, &source, epoch).await?, request, writer, deadline).await?;
        }
        EdgeRequest::ListPrivileges { source, epoch, role } => {
            let privileges = await_edge(ctx, peer, &source, epoch).await?.list_privileges(&role, time).await?;
            send(writer, FrameKind::Reply, &EdgeReply::Privileges(privileges), deadline).await?;
        }
        EdgeRequest::RecallSchema { source, version, epoch } => {
            verify_coordinator(ctx, peer).await?;
            let reply = recall_schema(ctx, &source, version, epoch).await?;
            send(writer, FrameKind::Reply, &reply, deadline).await?;
        }
        EdgeRequest::ListFiles { source } => {
            verify_coordinator(ctx, peer).await?;
            let files = edge(ctx, &source)?.list_files(time).await?;
            send(writer, FrameKind::Reply, &EdgeReply::Files(files), deadline).await?;
        }
        EdgeRequest::Snapshot { source } => {
            check_stays(ctx, &source)?;
            let held = edge(ctx, &source)?.snapshot(time).await?;
            let shared = held.as_ref().map(|held| held.shared.clone());
            send(writer, FrameKind::Reply, &EdgeReply::Snapshot(shared), deadline).await?;
            if held.is_some() {
                // The caller stops the stream when it no longer needs the snapshot, which ends this call.
                sleep_until(deadline).await;
            }
        }
    }
    writer.finish().map_err(Failure::Told)
}

async fn send_captured(
    edge: &dyn LocalEdge,
    request: CaptureRequest,
    writer: &mut FrameWriter,
    deadline: Instant,
) -> Result<(), Failure> {
    let columns = request.find_columns();
    let (reply, mut rows) = edge.capture(request, deadline.saturating_duration_since(Instant::now())).await?;
    let columns = columns.filter(|_| matches!(reply, CaptureReply::Rows(_)));
    send(writer, FrameKind::Reply, &EdgeReply::Captured(reply), deadline).await?;
    let Some(columns) = columns else { return Ok(()) };
    let mut encoder = Encoder::new(columns, Compression::Lz4)?;
    while let Some(batch) = rows.try_next().await? {
        write(writer, FrameKind::Batch, encoder.batch(&batch)?.into(), deadline).await?;
    }
    send(writer, FrameKind::Trailer, &(), deadline).await
}

/// Replies with the schema that this node's coordinator has last read of this version of a source.
async fn recall_schema(ctx: &NodeCtx, source: &SourceName, version: u64, epoch: Epoch) -> Result<EdgeReply> {
    let unknown = || MeshError::new(ErrorCode::NoEdge, format!("this node does not know the tables of `{source}`"));
    let schemas = ctx.directory.handle::<dyn KnownSchemas>(&Role::Coordinator).ok_or_else(unknown)?;
    let (schema, read_at) = schemas.recall(source, epoch).await.ok_or_else(unknown)?;
    // The catalog was between the caller's state and this one, so it had the version that both have.
    if ctx.mesh.state().sources.get(source).is_none_or(|declared| declared.version != version) {
        return Err(unknown());
    }
    let mut schema = Arc::unwrap_or_clone(schema);
    withhold_largest(&mut schema, TABLES_BYTES_MAX);
    Ok(EdgeReply::Recalled { schema, read_at })
}

/// GL5005 on a stopping node, if another edge can serve the source. The last edge serves it until the node is idle.
fn check_stays(ctx: &NodeCtx, source: &SourceName) -> Result<()> {
    match ctx.work.check_not_stopping() {
        Err(error) if ctx.mesh.state().others_stay(ctx.node, &Role::Edge(source.clone())) => {
            Err(error.of_source(source.clone()))
        }
        _ => Ok(()),
    }
}

/// The edge for a coordinator's call, once this node has applied the caller's epoch.
async fn await_edge(ctx: &NodeCtx, peer: NodeId, source: &SourceName, epoch: Epoch) -> Result<Arc<dyn LocalEdge>> {
    await_epoch(ctx, epoch).await?;
    verify_coordinator(ctx, peer).await?;
    edge(ctx, source)
}

/// The edge role for a source on this node. The role may be starting or moving, so the error is temporary.
fn edge(ctx: &NodeCtx, source: &SourceName) -> Result<Arc<dyn LocalEdge>> {
    let none = || MeshError::new(ErrorCode::NoEdge, format!("this node runs no edge for `{source}`"));
    ctx.directory
        .handle::<dyn LocalEdge>(&Role::Edge(source.clone()))
        .ok_or_else(|| none().of_source(source.clone()).at_node(ctx.node))
}

async fn query(
    server: &EdgeServer,
    peer: NodeId,
    subquery: Subquery,
    deadline: Instant,
    writer: &mut FrameWriter,
    under_way: &mut UnderWay,
) -> Result<(), Failure> {
    let kept = server.detached.take(peer, &subquery).await;
    let serving = server.detached.serving(peer, &subquery);
    let (window, reattached) = match kept {
        Some(window) => (window, true),
        None => (begin(server, &subquery, deadline).await?, false),
    };
    let (window, serving) = under_way.insert((window, serving));
    let sending = send_rows(&subquery, window, reattached, writer, deadline);
    tokio::select! {
        biased;
        () = serving.wanted_elsewhere() => Err(Failure::Lost),
        sent = sending => sent,
    }
}

/// Runs the sub-query at the source.
async fn begin(server: &EdgeServer, subquery: &Subquery, deadline: Instant) -> Result<ReplayWindow> {
    // A sub-query with a snapshot belongs to a statement that has begun, and may have no other edge.
    if subquery.snapshot.is_none() {
        check_stays(&server.ctx, &subquery.source)?;
    }
    let answer = edge(&server.ctx, &subquery.source)?
        .query(LocalSubquery {
            sql: subquery.sql.clone(),
            schema: subquery.schema.0.clone(),
            batch_rows: (subquery.batch_rows as usize).min(BATCH_ROWS_MAX),
            timeout: deadline.saturating_duration_since(Instant::now()),
            label: format!("greylag {} for {}", subquery.attempt, subquery.owner.id),
            resume: subquery.resume,
            basis: Basis {
                keyset: subquery.keyset.clone(),
                snapshot: subquery.snapshot.clone(),
                definitions: subquery.definitions.clone(),
                part: subquery.part,
                role: subquery.role.clone(),
                pool: subquery.pool.clone(),
                is_direct: false,
            },
        })
        .await?;
    Ok(ReplayWindow::new(answer, subquery.resume.batches, server.detached.room.clone()))
}

async fn send_rows(
    subquery: &Subquery,
    window: &mut ReplayWindow,
    reattached: bool,
    writer: &mut FrameWriter,
    deadline: Instant,
) -> Result<(), Failure> {
    if subquery.keyset.is_some() {
        send(writer, FrameKind::Reply, &window.began(), deadline).await?;
    }
    let mut encoder = Encoder::new(subquery.schema.0.clone(), subquery.compression)?;
    let mut trailer = Trailer { attempt: subquery.attempt, batches: 0, rows: 0, reattached };
    write(writer, FrameKind::Schema, encoder.schema()?.into(), deadline).await?;
    while let Some(batch) = window.next().await {
        let batch = batch?;
        let payload = encoder.batch(&batch)?;
        trailer.batches += 1;
        trailer.rows += batch.num_rows() as u64;
        write(writer, FrameKind::Batch, payload.into(), deadline).await?;
    }
    send(writer, FrameKind::Trailer, &trailer, deadline).await
}

/// Verifies the signer of a sub-query, waiting briefly if this node's state lags behind.
async fn verify(ctx: &NodeCtx, signed: &SignedSubquery, subquery: &Subquery) -> Result<()> {
    let give_up = Instant::now() + limit_state_wait(ctx);
    let mut states = ctx.mesh.watch();
    let mut waited = false;
    loop {
        let state = states.borrow_and_update().clone();
        let facts = Facts {
            node: ctx.node,
            source: subquery.source.clone(),
            epoch: state.epoch,
            decided_since: state.governance.decided_since,
            now_unix_ms: ctx.environment.clock.unix_ms(),
            signer_coordinates: state.holds(signed.signer, &Role::Coordinator),
            signature_holds: ctx.mesh.verify(signed.signer, &signed.payload, &signed.signature).is_ok(),
            waited,
        };
        match check(subquery, signed.signer, &facts) {
            Check::Run => return Ok(()),
            Check::Refuse(error) => return Err(error.of_source(subquery.source.clone())),
            Check::WaitForEpoch(_) => waited = !matches!(timeout_at(give_up, states.changed()).await, Ok(Ok(()))),
        }
    }
}

/// Returns how long a call may wait for this node's state to advance. A node that has long been without a leader gets
/// no newer state, and says so at once.
fn limit_state_wait(ctx: &NodeCtx) -> Duration {
    if ctx.vitals.has_lost_leader_for(LEADERLESS_MAX) {
        Duration::ZERO
    } else {
        Duration::from_millis(EPOCH_WAIT_MS_MAX)
    }
}

/// Whether this node's state meets a condition, after a brief wait if it lags behind.
async fn await_state(ctx: &NodeCtx, holds: impl Fn(&ControlState) -> bool) -> bool {
    let mut states = ctx.mesh.watch();
    let reached = states.wait_for(|state| holds(state));
    matches!(timeout(limit_state_wait(ctx), reached).await, Ok(Ok(_)))
}

async fn await_epoch(ctx: &NodeCtx, epoch: Epoch) -> Result<()> {
    if await_state(ctx, |state| state.epoch >= epoch).await {
        return Ok(());
    }
    let lag = format!("this node has applied epoch {}, but its caller has epoch {epoch}", ctx.mesh.state().epoch);
    Err(MeshError::new(ErrorCode::NoLeader, lag))
}

/// Rejects a caller whose sub-queries would be rejected, so that it does not take the source for ready.
async fn verify_coordinator(ctx: &NodeCtx, peer: NodeId) -> Result<()> {
    let coordinates = await_state(ctx, |state| state.holds(peer, &Role::Coordinator)).await;
    if coordinates { Ok(()) } else { Err(reject_caller(peer)) }
}

async fn send<T: serde::Serialize>(
    writer: &mut FrameWriter,
    kind: FrameKind,
    message: &T,
    deadline: Instant,
) -> Result<(), Failure> {
    let payload = wire::encode(message, kind.limit())?;
    write(writer, kind, payload.into(), deadline).await
}

/// Writes a frame. If the deadline passes meanwhile, the frame is only partly written and the stream has to be reset.
async fn write(writer: &mut FrameWriter, kind: FrameKind, payload: Bytes, deadline: Instant) -> Result<(), Failure> {
    match timeout_at(deadline, writer.write_frame(kind, payload)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) if error.code == ErrorCode::FrameTooLarge => Err(Failure::Told(error)),
        Ok(Err(error)) => Err(Failure::Cut(error.code)),
        Err(_) => Err(Failure::Cut(ErrorCode::Deadline)),
    }
}
