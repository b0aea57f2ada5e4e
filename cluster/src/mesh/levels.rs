//! A node's own part in upgrades: it reports its release, notes the mesh's level on its disk, and stops if the mesh has
//! left it behind.

use std::time::Duration;

use greylag_protocol::{
    MeshError, Result,
    level::{Level, Release},
    state::{Command, ControlState},
};
use tokio::time::sleep;

use crate::{
    environment::Environment,
    level_file::{check_level, write_level},
    raft::RaftNode,
    transport::Proposer,
};

/// Pause after a report or a write has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Proposes this node's release, unless the state has it already.
pub(super) async fn report_release(proposer: &Proposer, release: &Release) -> Result<()> {
    if proposer.state().releases.get(&proposer.me) != Some(release) {
        proposer.propose(Command::ReportRelease { node: proposer.me, release: release.clone() }).await?;
        proposer.catch_up().await?;
    }
    Ok(())
}

/// Reports again whenever the state differs: a report of the node's former process may be committed late.
pub(super) async fn keep_release_reported(proposer: Proposer, release: Release) {
    let mut states = proposer.raft.watch();
    while states.wait_for(|state| state.releases.get(&proposer.me) != Some(&release)).await.is_ok() {
        if let Err(error) = report_release(&proposer, &release).await {
            tracing::debug!(%error, "the release of this node could not be reported yet");
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Writes the level to the data directory whenever it rises. An edge that is behind notes its own.
pub(super) async fn keep_level_noted(raft: RaftNode, environment: Environment, level_max: Level) {
    let mut noted = environment.use_disk(move |disk| check_level(disk, level_max)).await.unwrap_or_default();
    let mut states = raft.watch();
    while states.wait_for(|state| state.level.min(level_max) > noted).await.is_ok() {
        let level = raft.state().level.min(level_max);
        if environment.use_disk(move |disk| write_level(disk, level)).await.is_ok() {
            tracing::info!(%level, "the data directory is at a new protocol level");
            noted = level;
        } else {
            // The health check reports a disk that refuses writes.
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Resolves with GL4009 once the mesh is too far ahead of this node, which has then gone back while the level was
/// being raised.
pub(super) async fn await_left_behind(raft: &RaftNode, level_max: Level) -> MeshError {
    let find_error = |state: &ControlState| {
        state.check_node_level("this node", level_max, state.member(raft.id())?.is_edge_only()).err()
    };
    let mut states = raft.watch();
    let found = states.wait_for(|state| find_error(state).is_some()).await.ok().and_then(|state| find_error(&state));
    match found {
        Some(error) => error,
        None => raft.stopped().await,
    }
}
