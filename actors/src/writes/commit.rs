//! Commits what a transaction has staged.
//!
//! ```text
//! Begin (log)  ->  Apply (each table)  ->  Finish (log)
//!                    | refused
//!                  Abandon (log)  ->  Revert (each table)  ->  Finish (log)
//! ```
//!
//! Readers see a table only up to its last finished run, so nothing shows before `Finish`.
//!
//! INVARIANT: once `Begin` is in the log, the commit ends as if it had run once. Any coordinator can continue it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_protocol::{
    Backoff, ErrorCode, MeshError, Result,
    messages::table_step::TableStep,
    state::{Changes, Command, PendingCommit, WriteCommand},
    statement::Session,
    workspace::Workspace,
};
use tokio::time::{Instant, sleep, timeout_at};
use uuid::Uuid;

use super::{lineage::report_commit, steps::take_step};
use crate::{NodeCtx, audit::AuditSubject, management::recorded::recorded};

/// Longest time for which a client waits for its commit.
const COMMIT_MAX: Duration = Duration::from_secs(60);
const RETRY: Backoff = Backoff { min: Duration::from_millis(5), max: Duration::from_secs(1) };

/// Commits the workspace of a connection. Whatever the outcome is, the transaction has ended.
pub async fn commit_transaction(ctx: &Arc<NodeCtx>, session: &Session) -> Result<()> {
    let workspace = &session.options.workspace;
    let mut changes = Arc::unwrap_or_clone(workspace.get_changes());
    changes.take_temporary();
    let outcome =
        if changes.is_empty() {
            Ok(String::new())
        } else {
            let names: Vec<&str> = changes.seen.keys().chain(changes.schemas.keys()).map(String::as_str).collect();
            let subject = AuditSubject::new("commit", names.join(", "));
            let own = ctx.clone();
            recorded(ctx, session, subject, async move {
                commit_changes(&own, Uuid::new_v4(), changes, String::new()).await
            })
            .await
        };
    match outcome {
        Ok(_) => workspace.settle(),
        Err(_) => workspace.roll_back(),
    }
    outcome.map(drop)
}

/// Has the folders deleted that a session has created in vain.
pub fn release_drafts(ctx: &Arc<NodeCtx>, workspace: &Workspace) {
    let mut folders = workspace.take_unused_drafts();
    let state = ctx.mesh.state();
    folders.retain(|name| state.written.folders.get(name).is_none_or(|folder| folder.expires_unix_ms.is_some()));
    if !folders.is_empty() {
        let mesh = ctx.mesh.clone();
        // If this fails, the folders are deleted when they expire.
        tokio::spawn(async move { mesh.propose(Command::Write(WriteCommand::Release { folders })).await });
    }
}

/// Returns the tag of a statement that an earlier call with this id has committed, or fails as that call has.
pub(super) async fn find_outcome(ctx: &NodeCtx, id: Uuid) -> Result<Option<String>> {
    ctx.mesh.catch_up().await?;
    let state = ctx.mesh.state();
    if state.written.find_pending(id).is_none() && state.written.find_ended(id).is_none() {
        return Ok(None);
    }
    await_end(ctx, id, Instant::now() + COMMIT_MAX).await.map(Some)
}

/// Commits changes, and returns the tag of the statement that has made them. If another call with the same id was
/// faster, that one counts. Fails with GL3022 if the outcome is not known.
pub(super) async fn commit_changes(ctx: &NodeCtx, id: Uuid, changes: Changes, tag: String) -> Result<String> {
    let before = ctx.mesh.state();
    let deadline = Instant::now() + COMMIT_MAX;
    let mut attempts = 0;
    // A proposal that has got no answer may still reach the log.
    let mut is_in_doubt = false;
    loop {
        let now_unix_ms = ctx.environment.clock.unix_ms();
        let begin = WriteCommand::Begin { id, changes: Box::new(changes.clone()), tag: tag.clone(), now_unix_ms };
        let Err(error) = ctx.mesh.propose(Command::Write(begin)).await else { break };
        let is_locked = error.code == ErrorCode::VersionConflict;
        if !is_locked && (error.code == ErrorCode::WriteConflict || !error.is_retryable()) {
            return Err(error);
        }
        is_in_doubt |= !is_locked;
        if Instant::now() >= deadline {
            return Err(if is_in_doubt {
                report_unknown(&error)
            } else {
                MeshError { code: ErrorCode::WriteConflict, ..error }
            });
        }
        attempts += 1;
        sleep(RETRY.jittered(attempts, rand::random())).await;
    }
    let tag = await_end(ctx, id, deadline).await?;
    report_commit(ctx, &before.written, &changes);
    Ok(tag)
}

/// Takes a pending commit as far as it goes now. After an error it can be called again.
pub(super) async fn advance(ctx: &NodeCtx, pending: &PendingCommit) -> Result<()> {
    let state = ctx.mesh.state();
    let PendingCommit { id, run, .. } = *pending;
    let mut rows = BTreeMap::new();
    let mut tables = Vec::new();
    for (folder, edit) in &pending.changes.edits {
        let source = state.written.folders.get(folder).map_or("", |known| known.source.as_str());
        let staged = edit.staged.clone();
        let step = if pending.failure.is_none() {
            TableStep::Apply { staged, run }
        } else {
            TableStep::Revert { staged, run }
        };
        match take_step(ctx, source, folder, step).await {
            Ok(facts) => {
                rows.insert(folder.clone(), facts.rows);
                tables.push((source, folder));
            }
            Err(error) if !is_refusal(&error) => return Err(error),
            Err(failure) if pending.failure.is_none() => {
                return ctx.mesh.propose(Command::Write(WriteCommand::Abandon { id, failure })).await.map(drop);
            }
            // Its readers stay at the former run. A table that takes no commit must not stay locked for ever.
            Err(error) => tracing::warn!(folder, %error, "a commit could not be undone in the table's log"),
        }
    }
    let (run, now_unix_ms) = (pending.find_final_run(), ctx.environment.clock.unix_ms());
    ctx.mesh.propose(Command::Write(WriteCommand::Finish { id, run, rows, now_unix_ms })).await?;
    ctx.mesh.catch_up().await?;
    // Files are merged only once no commit can be undone any more.
    if ctx.mesh.state().written.find_ended(id).is_some_and(|ended| ended.failure.is_none()) {
        for (source, folder) in tables {
            if let Err(error) = take_step(ctx, source, folder, TableStep::Compact { run }).await {
                tracing::warn!(folder, %error, "a table could not be compacted");
            }
        }
    }
    Ok(())
}

/// Drives a commit that has begun to its end.
async fn await_end(ctx: &NodeCtx, id: Uuid, deadline: Instant) -> Result<String> {
    let mut last_error = MeshError::new(ErrorCode::Deadline, "no edge has answered");
    let mut failures = 0;
    loop {
        let state = ctx.mesh.state();
        if let Some(ended) = state.written.find_ended(id) {
            return ended.failure.clone().map_or_else(|| Ok(ended.tag.clone()), Err);
        }
        let step = async {
            if let Some(pending) = state.written.find_pending(id) {
                advance(ctx, pending).await?;
            }
            ctx.mesh.catch_up().await
        };
        match timeout_at(deadline, step).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                last_error = error;
                failures += 1;
                sleep(RETRY.jittered(failures, rand::random())).await;
            }
            Err(_) if ctx.mesh.state().written.find_ended(id).is_some() => continue,
            Err(_) => return Err(report_unknown(&last_error)),
        }
        if Instant::now() >= deadline && ctx.mesh.state().written.find_ended(id).is_none() {
            return Err(report_unknown(&last_error));
        }
    }
}

/// Whether a table has answered that it will not take a commit.
fn is_refusal(error: &MeshError) -> bool {
    matches!(error.code, ErrorCode::WriteConflict | ErrorCode::SourceRefused)
}

fn report_unknown(cause: &MeshError) -> MeshError {
    MeshError::new(ErrorCode::CommitUnknown, format!("it is not known yet whether the commit holds: {}", cause.message))
}
