//! Remembers, recalls and forgets for a session's principal.
//!
//! INVARIANT: each call runs a statement of that session on the table of memories before a text goes to the embedding
//! endpoint or the source. So it is admitted, authorized, charged and audited like any other.

mod score;
mod search;

use std::time::Duration;

use futures::{StreamExt, stream};
use greylag_protocol::{
    Backoff, ErrorCode, MeshError, Result, SourceName,
    memories::{MemoryCall, MemoryReply, RECALLED_MAX, write_owner},
    messages::write::{MemoryChange, MemoryContent, WriteReply, WriteRequest, WriteStep},
    owner::Owner,
    state::{Command, Condition, Extent, RunCommand, Versioned, name_trigger_subject},
    statement::Session,
};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

pub(super) use self::search::MemoryReader;
use crate::{
    NodeCtx,
    coordinator::{edges::write_table, statements::Statements},
    management::recorded::recorded,
};

pub(super) const TEXT_BYTES_MAX: usize = 8 << 10;
pub(super) const ID_BYTES_MAX: usize = 128;
const METADATA_BYTES_MAX: usize = 4 << 10;
/// Writes of one coordinator at a time. Others wait.
pub(super) const WRITES_MAX: usize = 32;
/// Of the wait for a turn, of one attempt, and until the last attempt begins.
const WRITE_MAX: Duration = Duration::from_secs(30);
const RETRY: Backoff = Backoff { min: Duration::from_millis(20), max: Duration::from_secs(1) };

pub(super) async fn run_call(service: &Statements, session: &Session, call: MemoryCall) -> Result<MemoryReply> {
    let reader = MemoryReader::open(service, session)?;
    match call {
        MemoryCall::Recall { query, limit } => {
            query.as_ref().map(|query| check_text("query", query, TEXT_BYTES_MAX)).transpose()?;
            if !(1..=RECALLED_MAX).contains(&limit) {
                let message = format!("`limit` must be from 1 to {RECALLED_MAX}");
                return Err(MeshError::new(ErrorCode::InvalidResource, message));
            }
            reader.find_best(query.as_deref(), limit).await.map(MemoryReply::Recalled)
        }
        MemoryCall::Remember { id, text, metadata } => {
            let id = id.unwrap_or_else(|| Uuid::new_v4().to_string());
            check_id(&id)?;
            check_text("text", &text, TEXT_BYTES_MAX)?;
            metadata.as_ref().map(|json| check_text("metadata", json, METADATA_BYTES_MAX)).transpose()?;
            reader.check_access().await?;
            let (model, vector) = reader.embed_text(&text).await?.unzip();
            let embedding = vector.map(|numbers| numbers.into_iter().map(f32::to_bits).collect());
            change_memories(&reader, Some(id.clone()), Some(MemoryContent { text, metadata, model, embedding }))
                .await?;
            // They find the memory at their next check otherwise.
            let _ = wake_triggers(&service.ctx, Owner::from(&session.principal)).await;
            Ok(MemoryReply::Remembered { id })
        }
        MemoryCall::Forget { id } => {
            id.as_deref().map(check_id).transpose()?;
            reader.check_access().await?;
            Ok(MemoryReply::Forgotten { count: change_memories(&reader, id, None).await? })
        }
    }
}

pub(super) fn check_text(field: &str, text: &str, bytes_max: usize) -> Result<()> {
    if text.trim().is_empty() || text.len() > bytes_max || text.contains('\0') {
        let message = format!("`{field}` must be 1 to {bytes_max} bytes of text");
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
    }
    Ok(())
}

fn check_id(id: &str) -> Result<()> {
    if id.contains(char::is_control) {
        return Err(MeshError::new(ErrorCode::InvalidResource, "`id` cannot contain control characters"));
    }
    check_text("id", id, ID_BYTES_MAX)
}

/// Returns how many were deleted. The audit log gets neither id nor text.
async fn change_memories(reader: &MemoryReader<'_>, id: Option<String>, new: Option<MemoryContent>) -> Result<u64> {
    let MemoryReader { service, session, table } = reader;
    let subject = (if new.is_some() { "remember" } else { "forget" }, table.to_string());
    service.coordinator().await?;
    let source = SourceName::new(&table.source)?;
    let step = WriteStep::Change(MemoryChange { owner: write_owner(&session.principal), id, new });
    let request = WriteRequest { writer: service.ctx.mesh.id(), table: table.table.clone(), step };
    let busy = |_| MeshError::new(ErrorCode::QueueFull, "too many memories wait to be written");
    let turn = timeout(WRITE_MAX, service.ctx.memory_writes.clone().acquire_owned()).await.map_err(busy)?;
    let ctx = service.ctx.clone();
    recorded(&service.ctx, session, subject, async move {
        let (_turn, until, mut attempts) = (turn, Instant::now() + WRITE_MAX, 0);
        loop {
            attempts += 1;
            match write_table(&ctx, &source, request.clone(), stream::empty().boxed(), WRITE_MAX).await {
                Ok(WriteReply::Changed { deleted }) => return Ok(deleted),
                Ok(_) => return Err(MeshError::internal("an edge has not said what it changed")),
                Err(error) if error.is_retryable() && error.code != ErrorCode::DiskFull && Instant::now() < until => {
                    sleep(RETRY.jittered(attempts, rand::random())).await;
                }
                Err(error) => return Err(error),
            }
        }
    })
    .await
}

async fn wake_triggers(ctx: &NodeCtx, owner: Owner) -> Result<()> {
    for Versioned { value: trigger, .. } in ctx.mesh.state().triggers.values() {
        let is_own = trigger.principal.as_ref().is_some_and(|principal| owner.is(principal));
        if !is_own || !matches!(trigger.condition, Condition::Similar { .. }) {
            continue;
        }
        // A run that this node does not know of may have begun before the memory was stored.
        ctx.mesh.catch_up().await?;
        let (state, subject) = (ctx.mesh.state(), name_trigger_subject(&trigger.name));
        if let Some(schedule) = state.schedules.get(&subject).filter(|schedule| schedule.requested.is_none()) {
            let command = RunCommand::Request { after: schedule.last_id, extent: Extent::AsDeclared };
            ctx.mesh.propose(Command::Run { subject, command }).await?;
        }
    }
    Ok(())
}
