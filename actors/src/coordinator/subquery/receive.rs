//! The work of an attempt: asks an edge, over a data stream or on this very node, and pushes what comes to the buffer
//! under the attempt's number. It ends with the rows, with an error, or as soon as the edge's node is lost.

use std::sync::atomic::{AtomicBool, Ordering};

use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use futures::StreamExt;
use greylag_cluster::transport::{FrameReader, FrameWriter};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, Result,
    frame::{FrameKind, REQUEST_BYTES_MAX, SMALL_BYTES_MAX, StreamTag},
    ipc::Decoder,
    messages::edge::{
        AfterKey, EDGE_CALL_VERSION, EdgeCall, EdgeReply, EdgeRequest, Keyset, SignedSubquery, Subquery, Trailer,
    },
    owner::Owner,
    principal::PrincipalKind,
    schema::WireSchema,
    trace::TraceParent,
    wire,
};
use tokio::time::Instant;

use super::{arguments::AttemptArguments, core::Rule};
use crate::{
    NodeCtx,
    coordinator::{
        edges::{local_edge, require_epoch},
        replay_buffer::{
            check::{StreamCheck, Verified},
            core::{BufferedBatch, KeyPosition, Refusal},
        },
    },
    exchange::{compression, node_lost},
    history::AttemptEntry,
    ports::{
        edge::{Basis, LocalSubquery, stale},
        planner::SubqueryPlan,
    },
};

/// How long after its deadline an edge may still accept a sub-query: room for clocks that differ.
const EXPIRY_SLACK_MS: u64 = 60_000;

/// How an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// All rows are through the buffer, or wait in it.
    Ended,
    /// The edge, the source or the way between has failed.
    Failed(MeshError),
    /// The buffer has failed and takes nothing more from anybody.
    BufferFailed(MeshError),
    /// The buffer is shut for this attempt.
    Unwanted,
}

impl From<MeshError> for Outcome {
    fn from(error: MeshError) -> Self {
        Self::Failed(error)
    }
}

impl From<Refusal> for Outcome {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Failed(error) => Self::BufferFailed(error),
            Refusal::Fenced | Refusal::Closed => Self::Unwanted,
        }
    }
}

/// Runs an attempt to its end.
pub async fn run(arguments: &AttemptArguments, entry: &AttemptEntry, span: Option<TraceParent>) -> Outcome {
    let AttemptArguments { facts, plan, edge, .. } = arguments;
    let began = Instant::now();
    let watch = facts.meter.watch_source();
    let handed_over = AtomicBool::new(false);
    let outcome = if arguments.edge == arguments.facts.ctx.node {
        local(arguments, entry).await
    } else {
        tokio::select! {
            biased;
            lost = await_unclean_loss(&facts.ctx, *edge, began) => Err(lost.into()),
            outcome = remote(arguments, entry, span, &handed_over) => outcome,
        }
    };
    drop(watch);
    match outcome {
        Ok(()) => Outcome::Ended,
        Err(Outcome::Failed(error)) => {
            let error = error.of_source(plan.source.clone()).at_node(*edge);
            if facts.circuits.failed(&plan.source, *edge, &error, Instant::now()) {
                let now = facts.ctx.environment.clock.unix_ms();
                facts.ctx.events.note(now, "circuit opened", &plan.source, format!("at {edge}: {}", error.code));
            }
            let is_lost = error.code == ErrorCode::PeerUnreachable && handed_over.load(Ordering::Relaxed);
            if !is_lost {
                return Outcome::Failed(error);
            }
            Outcome::Failed(facts.lost.record_loss(&facts.ctx.mesh, *edge, error).await)
        }
        Err(other) => other,
    }
}

/// Returns when the link to an edge is lost, unless the edge has stopped cleanly since `began`. The rest of its rows may
/// have arrived then, and wait for a slow reader. If they have not, the closed stream itself fails.
async fn await_unclean_loss(ctx: &NodeCtx, edge: NodeId, began: Instant) -> MeshError {
    let lost = node_lost(ctx, edge).await;
    if ctx.mesh.find_clean_stop(edge).is_some_and(|stopped| stopped >= began) {
        return std::future::pending().await;
    }
    lost
}

async fn local(arguments: &AttemptArguments, entry: &AttemptEntry) -> Result<(), Outcome> {
    let AttemptArguments { facts, plan, id, buffer, .. } = arguments;
    still_decided(&facts.ctx, facts.epoch)?;
    let edge = local_edge(&facts.ctx, &plan.source)?;
    let is_direct = reads_directly(arguments);
    let subquery = LocalSubquery {
        sql: plan.sql.clone(),
        schema: plan.schema.clone(),
        batch_rows: facts.batch_rows as usize,
        timeout: facts.deadline.saturating_duration_since(Instant::now()),
        label: format!("greylag {id} for {}", facts.owner.id),
        resume: arguments.options.resume,
        basis: Basis {
            keyset: keyset(arguments)?,
            snapshot: arguments.snapshot.clone(),
            definitions: definitions(arguments),
            part: plan.part,
            role: facts.roles.get(&plan.source).cloned(),
            pool: facts.pool.clone(),
            is_direct,
        },
    };
    let answer = edge.query(subquery).await?;
    facts.circuits.answered(&plan.source, arguments.edge);
    began(arguments, entry, answer.snapshot, answer.after_key);
    let mut batches = answer.rows;
    let mut rows = 0;
    while let Some(batch) = batches.next().await {
        let buffered = match is_direct {
            true => BufferedBatch::without_digest(batch?),
            false => BufferedBatch::by_key(batch?, key_column(plan), &facts.digests),
        };
        let count = buffered.batch.num_rows() as u64;
        entry.received(count, buffered.bytes);
        rows += count;
        buffer.push(id.attempt, buffered).await?;
    }
    buffer.complete(Verified::in_process(id.attempt, rows))?;
    Ok(())
}

/// Returns whether a task takes the rows of files from the edge beside it as they come, without a digest. Such an edge
/// fails with its node, and so with the task. If it fails alone, no other attempt can continue, and the task runs again.
fn reads_directly(AttemptArguments { facts, plan, options, .. }: &AttemptArguments) -> bool {
    let is_part_of_files = plan.part.is_some_and(|part| part.row_groups.is_some());
    facts.is_distributed && is_part_of_files && plan.keyset.is_none() && options.resume.is_empty()
}

async fn remote(
    arguments: &AttemptArguments,
    entry: &AttemptEntry,
    span: Option<TraceParent>,
    handed_over: &AtomicBool,
) -> Result<(), Outcome> {
    let ctx = &arguments.facts.ctx;
    let (send, recv) = ctx.mesh.open(arguments.edge, StreamTag::Data).await?;
    let mut writer = FrameWriter::new(send);
    let mut reader = FrameReader::new(recv);
    let call = call(arguments, span)?;
    handed_over.store(true, Ordering::Relaxed);
    writer.send(FrameKind::Request, &call).await?;
    writer.finish()?;
    receive(arguments, entry, &mut reader).await
}

/// A restricted edge learns nothing of people. The audit log has the owner of each query id.
fn disclose_owner(ctx: &NodeCtx, edge: NodeId, owner: &Owner) -> Owner {
    match ctx.mesh.state().member(edge) {
        Some(member) if !member.is_restricted() => owner.clone(),
        _ => Owner {
            organisation: None,
            kind: PrincipalKind::Service,
            id: "mesh".to_owned(),
            acts_for: None,
            issuer: None,
        },
    }
}

/// The signed request.
fn call(arguments: &AttemptArguments, parent: Option<TraceParent>) -> Result<EdgeCall> {
    let AttemptArguments { facts, plan, id, edge, .. } = arguments;
    let ctx = &facts.ctx;
    let left_ms = facts.deadline.saturating_duration_since(Instant::now()).as_millis() as u64;
    let subquery = Subquery {
        attempt: *id,
        edge: *edge,
        source: plan.source.clone(),
        sql: plan.sql.clone(),
        schema: WireSchema(plan.schema.clone()),
        owner: disclose_owner(ctx, *edge, &facts.owner),
        epoch: require_epoch(&ctx.mesh.state(), *edge, facts.epoch),
        expires_unix_ms: ctx.environment.clock.unix_ms() + left_ms + EXPIRY_SLACK_MS,
        batch_rows: facts.batch_rows,
        compression: compression(ctx, *edge),
        resume: arguments.options.resume,
        reattach: arguments.options.reattach.map(|(attempt, _)| attempt),
        keyset: keyset(arguments)?,
        snapshot: arguments.snapshot.clone(),
        definitions: definitions(arguments),
        part: plan.part,
        role: facts.roles.get(&plan.source).cloned(),
        pool: facts.pool.clone(),
    };
    let payload = wire::encode(&subquery, REQUEST_BYTES_MAX)?;
    let signature = ctx.mesh.sign(&payload);
    let request = EdgeRequest::Query(SignedSubquery { payload, signer: ctx.node, signature });
    Ok(EdgeCall { version: EDGE_CALL_VERSION, trace: facts.trace, parent, deadline_ms: left_ms, request })
}

/// Tables as the plan knows them, if the edge is to compare.
fn definitions(arguments: &AttemptArguments) -> Vec<String> {
    if arguments.facts.compares_tables { arguments.plan.definitions.clone() } else { Vec::new() }
}

fn key_column(plan: &SubqueryPlan) -> Option<usize> {
    plan.keyset.as_ref().map(|keyset| keyset.column)
}

/// What the edge has to know of the key that the rows are ordered by.
fn keyset(arguments: &AttemptArguments) -> Result<Option<Keyset>> {
    let Some(plan) = &arguments.plan.keyset else { return Ok(None) };
    let after = |key_position: &KeyPosition| -> Result<AfterKey> {
        Ok(AfterKey { sql: plan.rest.sql(key_position.key)?, snapshot: key_position.snapshot.clone() })
    };
    let after = arguments.options.key_position.as_ref().map(after).transpose()?;
    Ok(Some(Keyset { schema: plan.schema.clone(), table: plan.table.clone(), after }))
}

/// The edge has said what it reads.
fn began(arguments: &AttemptArguments, entry: &AttemptEntry, snapshot: Option<String>, after_key: bool) {
    arguments.buffer.reads(arguments.id.attempt, snapshot);
    if arguments.options.rule == Rule::R2 && !after_key {
        entry.rule(Rule::R3.name());
    }
}

async fn receive(arguments: &AttemptArguments, entry: &AttemptEntry, reader: &mut FrameReader) -> Result<(), Outcome> {
    let AttemptArguments { facts, plan, id, edge, buffer, .. } = arguments;
    let mut check = StreamCheck::new(*id, facts.batch_rows);
    let mut after_key = false;
    if plan.keyset.is_some() {
        let reply: EdgeReply = reader.recv(FrameKind::Reply).await?;
        let EdgeReply::Began { snapshot, after_key: after } = reply else {
            let message = "an edge began the answer to a sub-query with something else";
            return Err(MeshError::malformed_frame(message).into());
        };
        after_key = after;
        began(arguments, entry, snapshot, after);
    }
    let head = reader.expect(FrameKind::Schema).await?;
    facts.circuits.answered(&plan.source, *edge);
    let mut decoder = Decoder::new(&head)?;
    same_columns(&plan.schema, &decoder.schema())?;
    loop {
        match reader.read_frame().await? {
            Some((FrameKind::Batch, payload)) => {
                let bytes = payload.len() as u64;
                let batch = decoder.copy_batch(payload)?;
                check.batch(batch.num_rows())?;
                entry.received(batch.num_rows() as u64, bytes);
                let buffered = BufferedBatch::by_key(under(&plan.schema, batch)?, key_column(plan), &facts.digests);
                buffer.push(id.attempt, buffered).await?;
            }
            Some((FrameKind::Trailer, payload)) => {
                let trailer: Trailer = wire::decode(&payload, SMALL_BYTES_MAX)?;
                if let Some((_, instead)) = arguments.options.reattach.filter(|_| !trailer.reattached) {
                    let changed = instead == Rule::R2 && !after_key;
                    entry.rule(if changed { Rule::R3 } else { instead }.name());
                }
                buffer.complete(check.verify(&trailer)?)?;
                return Ok(());
            }
            Some((FrameKind::Error, payload)) => {
                let error: MeshError = wire::decode(&payload, SMALL_BYTES_MAX)?;
                return Err(error.into());
            }
            Some((kind, _)) => {
                let message = format!("a {kind:?} frame came among the batches of an edge");
                return Err(MeshError::malformed_frame(message).into());
            }
            None => return Err(check.truncated().into()),
        }
    }
}

/// On this very node nobody else looks: see the edge's own check.
fn still_decided(ctx: &NodeCtx, decided: Epoch) -> Result<()> {
    let since = ctx.mesh.state().governance.decided_since;
    if decided >= since { Ok(()) } else { Err(stale(decided, since).at_node(ctx.node)) }
}

/// The edge was told which columns are wanted; it must not answer with others.
fn same_columns(desired: &SchemaRef, got: &SchemaRef) -> Result<()> {
    let columns = |schema: &SchemaRef| {
        schema.fields().iter().map(|f| (f.name().clone(), f.data_type().clone())).collect::<Vec<_>>()
    };
    if columns(desired) == columns(got) {
        return Ok(());
    }
    Err(MeshError::malformed_frame("an edge answered with other columns than it was asked for"))
}

/// The batch under the plan's own schema, metadata included.
fn under(schema: &SchemaRef, batch: RecordBatch) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(schema.clone(), batch.columns().to_vec(), &options)
        .map_err(|error| MeshError::malformed_frame(format!("an edge's batch does not fit: {error}")))
}
