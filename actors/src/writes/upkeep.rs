//! Finishes the commits whose coordinators were lost, and deletes the folders that no table has any more. One coordinator
//! does this for the whole mesh.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use greylag_protocol::{
    Result,
    messages::table_step::TableStep,
    state::{Command, ControlState, Folder, Role, WriteCommand},
};
use tokio::time::sleep;

use super::{commit::advance, steps::take_step};
use crate::NodeCtx;

const TICK: Duration = Duration::from_secs(1);
/// A commit is left to its own coordinator for this long. Helping earlier would only repeat its work.
const PATIENCE_MS: u64 = 2_000;

/// Runs until the mesh has closed.
pub async fn keep_tidy(ctx: Arc<NodeCtx>) {
    // A slow deletion must not hold up a commit, whose tables are locked.
    tokio::join!(repeat(&ctx, finish_commits), repeat(&ctx, delete_folders));
}

/// Calls `work` once in each tick while this node is in charge. Writes do not raise the epoch, so nothing announces them.
async fn repeat(ctx: &NodeCtx, work: impl AsyncFn(&NodeCtx, &ControlState)) {
    let mut states = ctx.mesh.watch();
    loop {
        let state = states.borrow_and_update().clone();
        if state.has_writable_source() && state.live_holders(&Role::Coordinator).first() == Some(&ctx.node) {
            work(ctx, &state).await;
            sleep(TICK).await;
        } else if states.changed().await.is_err() {
            return;
        }
    }
}

async fn finish_commits(ctx: &NodeCtx, state: &ControlState) {
    let now_unix_ms = ctx.environment.clock.unix_ms();
    let late =
        state.written.pending.iter().filter(|pending| now_unix_ms.abs_diff(pending.began_unix_ms) >= PATIENCE_MS);
    let attempts: Vec<_> = late.map(|pending| advance(ctx, pending)).collect();
    for error in join_all(attempts).await.into_iter().filter_map(Result::err) {
        tracing::debug!(%error, "a commit could not be finished");
    }
}

async fn delete_folders(ctx: &NodeCtx, state: &ControlState) {
    let now_unix_ms = ctx.environment.clock.unix_ms();
    for (name, folder) in &state.written.folders {
        if folder.expires_unix_ms.is_none_or(|expires| expires > now_unix_ms) || state.written.is_locked(name) {
            continue;
        }
        if let Err(error) = delete_folder(ctx, name, folder).await {
            tracing::debug!(folder = name, %error, "an expired folder could not be deleted");
        }
    }
}

async fn delete_folder(ctx: &NodeCtx, name: &str, folder: &Folder) -> Result<()> {
    // A node that was cut off may not know that a table has got the folder.
    ctx.mesh.catch_up().await?;
    let latest = ctx.mesh.state();
    if latest.written.folders.get(name) == Some(folder) && !latest.written.is_locked(name) {
        take_step(ctx, &folder.source, name, TableStep::Erase).await?;
        ctx.mesh.propose(Command::Write(WriteCommand::Forget { folder: name.to_owned() })).await?;
    }
    Ok(())
}
