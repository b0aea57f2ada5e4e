//! Sends changes of memories to an edge of their source. Each change is recorded in the audit log, without the memory's
//! id or text.

use std::time::Duration;

use futures::{StreamExt, stream};
use greylag_protocol::{
    Backoff, ErrorCode, MeshError, Result, SourceName,
    messages::write::{MemoryChange, MemoryContent, WriteReply, WriteRequest, WriteStep},
};
use tokio::time::{Instant, sleep, timeout};

use super::search::MemoryReader;
use crate::{NodeCtx, audit::AuditSubject, coordinator::edges::write_table, management::recorded::recorded};

/// Most writes that one coordinator sends at a time. Further writes wait.
pub const WRITES_MAX: usize = 32;
/// Longest wait for a place among those writes.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(30);
/// Time limit of one attempt at a write.
const ATTEMPT_MAX: Duration = Duration::from_secs(30);
/// Time after which a failed write is no longer repeated.
const RETRYING_MAX: Duration = Duration::from_secs(30);
const RETRY: Backoff = Backoff { min: Duration::from_millis(20), max: Duration::from_secs(1) };

/// Adds a memory of the reader's principal, in place of any with the same id.
pub(super) async fn store_memory(reader: &MemoryReader<'_>, id: String, content: MemoryContent) -> Result<()> {
    let change = MemoryChange { owner: name_owner(reader), id: Some(id), new: Some(content) };
    write_change(reader, "remember", change).await?;
    Ok(())
}

/// Deletes one memory of the reader's principal, or all of them without an id. Returns how many were deleted.
pub(super) async fn delete_memories(reader: &MemoryReader<'_>, id: Option<String>) -> Result<u64> {
    let change = MemoryChange { owner: name_owner(reader), id, new: None };
    write_change(reader, "forget", change).await
}

/// Returns how many memories the change has deleted. `call` is its name in the audit log.
async fn write_change(reader: &MemoryReader<'_>, call: &'static str, change: MemoryChange) -> Result<u64> {
    let MemoryReader { service, session, table } = reader;
    // Only a node that runs a coordinator writes.
    service.coordinator().await?;
    let source = SourceName::new(&table.source)?;
    let step = WriteStep::Change(change);
    let request = WriteRequest { writer: service.ctx.mesh.id(), table: table.table.clone(), step };
    let Ok(permit) = timeout(QUEUE_WAIT_MAX, service.ctx.memory_writes.clone().acquire_owned()).await else {
        return Err(MeshError::new(ErrorCode::QueueFull, "too many memories wait to be written"));
    };
    let ctx = service.ctx.clone();
    // The write goes on if its caller leaves, so it has to own the permit.
    let writing = async move {
        let _permit = permit;
        send_until_written(&ctx, &source, request).await
    };
    recorded(&service.ctx, session, AuditSubject::new(call, table), writing).await
}

/// Repeats the request after transient errors. That is safe, because applying a change twice has the effect of once.
async fn send_until_written(ctx: &NodeCtx, source: &SourceName, request: WriteRequest) -> Result<u64> {
    let deadline = Instant::now() + RETRYING_MAX;
    let mut attempts = 0;
    loop {
        attempts += 1;
        match write_table(ctx, source, request.clone(), stream::empty().boxed(), ATTEMPT_MAX).await {
            Ok(WriteReply::Changed { deleted }) => return Ok(deleted),
            Ok(_) => return Err(MeshError::internal("an edge has not said what it changed")),
            Err(error) if is_transient(&error) && Instant::now() < deadline => {
                sleep(RETRY.jittered(attempts, rand::random())).await;
            }
            Err(error) => return Err(error),
        }
    }
}

fn is_transient(error: &MeshError) -> bool {
    error.is_retryable() && error.code != ErrorCode::DiskFull
}

fn name_owner(reader: &MemoryReader<'_>) -> String {
    reader.service.ctx.mesh.state().name_memory_owner(&reader.session.principal)
}
