//! Has another coordinator run a statement, and holds its rows back until all have arrived.

use std::{sync::Arc, time::Duration};

use arrow::array::RecordBatch;
use greylag_cluster::{
    environment::Cores,
    transport::{FrameReader, FrameWriter},
};
use greylag_protocol::{
    ErrorClass, ErrorCode, MeshError, NodeId, Result, SourceName,
    frame::{FrameKind, SMALL_BYTES_MAX, StreamTag},
    ipc::{Decoder, Encoder},
    level::Level,
    messages::edge::Compression,
    owner::Owner,
    request::Request,
    state::Role,
    statement::{BatchStream, SessionOptions},
    wire,
};
use tokio::time::Instant;

use super::{Agreed, MovedStatement, Report};
use crate::{
    coordinator::{
        circuits::Condition,
        edges::{candidates, list_workers, serves_pool},
        query::{partial, pins::reads_written, prepared::Prepared, run::RunInputs, state::Query},
        replay_buffer::{
            ReplayBuffer,
            check::Verified,
            core::{BufferedBatch, Buffering, Refusal},
        },
        subquery::core::Rule,
    },
    disclosure::keeps_back,
    exchange::node_lost,
    history::Attempt,
    ports::planner::Undivided,
    system_catalog,
};

/// A statement is moved once.
const ATTEMPT: u32 = 1;

/// The result of the statement from another coordinator. `None` if it is to run here: no other is better placed, or
/// that one has declined or was lost.
pub(in crate::coordinator::query) async fn run_elsewhere(inputs: RunInputs<'_>) -> Option<Result<BatchStream>> {
    let RunInputs { query, prepared, pins, restarts, .. } = inputs;
    let source = prepared.plan.largest_source();
    let must_leave = must_leave_for_pool(inputs);
    if source.is_none() && !must_leave {
        return None;
    }
    // A statement moves only for its first run, and the snapshots of a transaction stay here.
    if restarts.run() > 1 || query.moved.is_some() || pins.transaction.is_some() {
        return None;
    }
    // The other coordinator would not know of versions that only this session has, and might lack the latest commits.
    if !query.session.options.own_versions.is_empty() || reads_written(query, &prepared.references) {
        return None;
    }
    // Some system tables show what only this node knows.
    if prepared.grant.tables().iter().any(|table| system_catalog::schema_of(table).is_some()) {
        return None;
    }
    // The other coordinator could not confirm that it has found the same views and owners.
    if !prepared.references.catalog.views.is_empty() {
        return None;
    }
    // Only this node knows which sources are left out.
    if partial::is_possible(query, &prepared.references) {
        return None;
    }
    // An older node would ignore the zone, and lacks the functions that translations use.
    let options = &query.session.options;
    let level = query.ctx().mesh.state().level;
    if options.time_zone.is_some() && level < Level::TIME_ZONES || !options.dialect.is_native() && level < Level::AGENTS
    {
        return None;
    }
    let node = match source.and_then(|source| choose_beside_source(inputs, source, must_leave)) {
        None if must_leave => choose_in_pool(inputs)?,
        beside => beside?,
    };
    let entry = query.coordinator.history.attempt(describe_move(query, prepared, source, node));
    let (buffer, rows) = ReplayBuffer::new(Buffering::Spool, &query.runs.room, None, |_| ());
    // The other coordinator reports only at the end. Until then its time counts like that of a source.
    let began = Instant::now();
    let watch = query.runs.meter.watch_source();
    let report = tokio::select! {
        biased;
        lost = node_lost(query.ctx(), node) => Err(lost),
        report = call(inputs, node, &buffer) => report,
    };
    drop(watch);
    let error = match report.map(|report| account(query, node, report, began.elapsed())) {
        Ok(Ok(())) => {
            entry.done();
            return Some(Ok(Box::pin(rows)));
        }
        Ok(Err(error)) if is_final(&error) => {
            entry.failed(&error);
            return Some(Err(error));
        }
        Err(error) if error.code != ErrorCode::PeerUnreachable => {
            entry.failed(&error);
            return None;
        }
        Err(error) => query.runs.lost.record_loss(&query.ctx().mesh, node, error.at_node(node)).await,
        Ok(Err(error)) => error,
    };
    entry.failed(&error);
    query.history.restarted();
    query.runs.meter.read_again();
    None
}

/// Returns whether the statement would compute on a node that is not in its pool. Stages go to the pool anyway, and a
/// look-up costs less than its move.
fn must_leave_for_pool(RunInputs { query, prepared, pool, .. }: RunInputs<'_>) -> bool {
    let plan = &prepared.plan;
    let Some(pool) = pool else { return false };
    !serves_pool(&query.ctx().mesh.state(), query.ctx().node, Some(pool))
        && plan.returns_little()
        && !plan.is_distributed()
        && plan.cores() != Cores::Shared
}

/// Returns a coordinator of the statement's pool. Statements are spread over them.
fn choose_in_pool(RunInputs { query, pool, .. }: RunInputs<'_>) -> Option<NodeId> {
    let state = query.ctx().mesh.state();
    let mut nodes = list_workers(query.ctx());
    nodes.retain(|node| state.holds(*node, &Role::Coordinator) && serves_pool(&state, *node, pool.map(Arc::as_ref)));
    spread(query, &nodes)
}

fn spread(query: &Query, nodes: &[NodeId]) -> Option<NodeId> {
    nodes.get((query.id.0.as_u128() as usize).checked_rem(nodes.len())?).copied()
}

/// Returns a coordinator of the pool that has a healthy edge of the source, unless this one has an edge and may stay.
fn choose_beside_source(inputs: RunInputs<'_>, source: &SourceName, must_leave: bool) -> Option<NodeId> {
    let RunInputs { query, pool, .. } = inputs;
    let ctx = query.ctx();
    let state = query.ctx().mesh.state();
    let mut edges = candidates(ctx, &query.coordinator.circuits, source);
    if !must_leave && edges.iter().any(|edge| edge.node == ctx.node) {
        return None;
    }
    edges.retain(|edge| edge.linked && edge.condition == Condition::default());
    edges.retain(|edge| state.holds(edge.node, &Role::Coordinator) && !state.draining.contains(&edge.node));
    edges.retain(|edge| serves_pool(&state, edge.node, pool.map(Arc::as_ref)));
    spread(query, &Vec::from_iter(edges.iter().map(|edge| edge.node)))
}

/// Whether the statement would fail here too. Outages of sources have been waited for already.
fn is_final(error: &MeshError) -> bool {
    error.class() == ErrorClass::Permanent
        || matches!(error.code, ErrorCode::SourceUnreachable | ErrorCode::CircuitOpen)
}

/// Counts what the other coordinator has used as the statement's own, apart from the time of sources that is `counted`
/// already. Returns how its run has ended.
fn account(query: &Query, node: NodeId, Report { error, usage, sources }: Report, counted: Duration) -> Result<()> {
    query.runs.read_elsewhere.lock().insert(node, sources);
    query.runs.meter.source_worked(Duration::from_millis(usage.source_ms).saturating_sub(counted));
    query.runs.meter.computed_elsewhere(Duration::from_millis(usage.cpu_ms));
    let within_budget = query.runs.meter.scanned(usage.rows_scanned, usage.bytes_scanned);
    error.map_or(within_budget, Err)
}

async fn call(inputs: RunInputs<'_>, node: NodeId, buffer: &ReplayBuffer) -> Result<Report> {
    let query = inputs.query;
    let request = request(inputs)?.encode()?;
    let (send, recv) = query.ctx().mesh.open(node, StreamTag::Statement).await?;
    let mut writer = FrameWriter::new(send);
    let mut reader = FrameReader::new(recv);
    writer.write_frame(MovedStatement::FRAME, request.into()).await?;
    writer.finish()?;
    let mut decoder = Decoder::new(&reader.expect(FrameKind::Schema).await?)?;
    buffer.fence(ATTEMPT);
    loop {
        match reader.read_frame().await? {
            Some((FrameKind::Batch, payload)) => {
                let batch = BufferedBatch::new(decoder.batch(payload)?, &query.runs.digests);
                buffer.push(ATTEMPT, batch).await.map_err(Refusal::into_error)?;
            }
            Some((FrameKind::Trailer, payload)) => {
                let report: Report = wire::decode(&payload, SMALL_BYTES_MAX)?;
                if report.error.is_none() {
                    buffer
                        .complete(Verified::in_process(ATTEMPT, report.usage.rows_returned))
                        .map_err(Refusal::into_error)?;
                }
                return Ok(report);
            }
            _ => return Err(MeshError::new(ErrorCode::TruncatedStream, "a moved statement ended without a trailer")),
        }
    }
}

fn request(inputs: RunInputs<'_>) -> Result<MovedStatement> {
    let RunInputs { query, prepared, pins, pool, span, .. } = inputs;
    let encoded = |values: &RecordBatch| -> Result<_> {
        let mut encoder = Encoder::new(values.schema(), Compression::None)?;
        Ok((encoder.schema()?, encoder.batch(values)?))
    };
    let timeout = Some(query.deadline.saturating_duration_since(Instant::now()));
    Ok(MovedStatement {
        agreed: Agreed::new(prepared, pins.list_versions(), pool.map(|pool| pool.name.as_str())),
        principal: query.session.principal.clone(),
        gateway: query.session.gateway.to_string(),
        claims: query.session.claims.clone(),
        options: SessionOptions { timeout, trace: span, ..query.session.options.for_planning() },
        sql: prepared.references.statement.text().to_owned(),
        parameters: query.parameters.as_ref().map(encoded).transpose()?,
    })
}

/// `system.subqueries` shows the move after the sub-queries of the plan.
fn describe_move(query: &Query, prepared: &Prepared, source: Option<&SourceName>, node: NodeId) -> Attempt {
    let subqueries = prepared.plan.subqueries();
    let source = source.or(subqueries.first().map(|subquery| &subquery.source));
    Attempt {
        query: query.id,
        ordinal: subqueries.len() as u32,
        attempt: ATTEMPT,
        source: source.map(SourceName::to_string).unwrap_or_default(),
        edge: node,
        node: query.ctx().node,
        rule: Rule::First.name().to_owned(),
        state: String::new(),
        sql: "(the whole statement)".to_owned(),
        owner: Owner::from(&query.session.principal),
        kept_back: keeps_back(&prepared.grant),
        undivided: Undivided::Hidden,
        started_unix_ms: query.ctx().environment.clock.unix_ms(),
        elapsed_us: 0,
        rows: 0,
        bytes: 0,
        rows_expected: None,
        error: None,
    }
}
