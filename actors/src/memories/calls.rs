//! Answers a client's calls to recall, remember and forget.

use greylag_protocol::{
    Result,
    memories::{MemoryCall, MemoryReply},
    messages::write::MemoryContent,
    owner::Owner,
    state::{Command, Condition, Extent, RunCommand, Trigger, name_trigger_subject},
    statement::Session,
};
use uuid::Uuid;

use super::{
    limits::{METADATA_BYTES_MAX, TEXT_BYTES_MAX, check_id, check_limit, check_text},
    search::MemoryReader,
    write::{delete_memories, store_memory},
};
use crate::{NodeCtx, coordinator::statements::Statements};

pub async fn run_call(service: &Statements, session: &Session, call: MemoryCall) -> Result<MemoryReply> {
    let reader = MemoryReader::open(service, session)?;
    match call {
        MemoryCall::Recall { query, limit } => recall(&reader, query.as_deref(), limit).await,
        MemoryCall::Remember { id, text, metadata } => {
            let reply = remember(&reader, id, text, metadata).await?;
            // If this fails, the triggers find the memory at their next regular check.
            let _ = wake_triggers(&service.ctx, Owner::from(&session.principal)).await;
            Ok(reply)
        }
        MemoryCall::Forget { id } => forget(&reader, id).await,
    }
}

/// Returns the memories that match the query best, or the latest ones if there is no query.
async fn recall(reader: &MemoryReader<'_>, query: Option<&str>, limit: usize) -> Result<MemoryReply> {
    if let Some(query) = query {
        check_text("query", query, TEXT_BYTES_MAX)?;
    }
    check_limit(limit)?;
    let memories = match query {
        Some(query) => reader.find_best(query, limit).await?,
        None => reader.find_latest(limit).await?,
    };
    Ok(MemoryReply::Recalled(memories))
}

/// Stores a memory, which replaces the caller's memory with the same id. A missing id is generated.
async fn remember(
    reader: &MemoryReader<'_>,
    id: Option<String>,
    text: String,
    metadata: Option<String>,
) -> Result<MemoryReply> {
    let id = id.unwrap_or_else(|| Uuid::new_v4().to_string());
    check_id(&id)?;
    check_text("text", &text, TEXT_BYTES_MAX)?;
    if let Some(metadata) = &metadata {
        check_text("metadata", metadata, METADATA_BYTES_MAX)?;
    }
    reader.check_access().await?;
    let mut content = MemoryContent { text, metadata, model: None, embedding: None };
    if let Some(embedding) = reader.embed_text(&content.text).await? {
        content.model = Some(embedding.model);
        content.embedding = Some(embedding.vector.into_iter().map(f32::to_bits).collect());
    }
    store_memory(reader, id.clone(), content).await?;
    Ok(MemoryReply::Remembered { id })
}

/// Deletes the caller's memory with this id, or all of the caller's memories if there is no id.
async fn forget(reader: &MemoryReader<'_>, id: Option<String>) -> Result<MemoryReply> {
    if let Some(id) = &id {
        check_id(id)?;
    }
    reader.check_access().await?;
    let count = delete_memories(reader, id).await?;
    Ok(MemoryReply::Forgotten { count })
}

/// Requests an early run of each trigger that watches the owner's memories.
async fn wake_triggers(ctx: &NodeCtx, owner: Owner) -> Result<()> {
    let state = ctx.mesh.state();
    for trigger in state.triggers.values().map(|trigger| &trigger.value) {
        if watches_memories(trigger, &owner) {
            request_run(ctx, name_trigger_subject(&trigger.name)).await?;
        }
    }
    Ok(())
}

fn watches_memories(trigger: &Trigger, owner: &Owner) -> bool {
    let is_owners = trigger.principal.as_ref().is_some_and(|principal| owner.is(principal));
    is_owners && matches!(trigger.condition, Condition::Similar { .. })
}

/// Requests a run that begins after this call, unless one is requested already.
async fn request_run(ctx: &NodeCtx, subject: String) -> Result<()> {
    // A run that this node does not know of yet may have begun before the memory was stored.
    ctx.mesh.catch_up().await?;
    let state = ctx.mesh.state();
    if let Some(schedule) = state.schedules.get(&subject)
        && schedule.requested.is_none()
    {
        let command = RunCommand::Request { after: schedule.last_id, extent: Extent::AsDeclared };
        ctx.mesh.propose(Command::Run { subject, command }).await?;
    }
    Ok(())
}
