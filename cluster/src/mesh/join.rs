//! The last phase of a start, from having a certificate to being an active member: the founder initializes the log, new
//! members wait for it, and returning members continue from their last known state.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, messages::join::Candidate, state::Command};
use tokio::time::Instant;

use crate::{
    bootstrap::FoundingService,
    raft::{LinkState, RaftNode},
    transport::{Links, Proposer, REMOVED},
};

/// Pause between checks of what peers report about this node, and between retries.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Interval of progress log lines.
const PROGRESS: Duration = Duration::from_secs(3);

/// Initializes the log once every founding member has stored its enrolment, which it shows by connecting.
pub(super) async fn begin(
    service: &FoundingService,
    raft: &RaftNode,
    links: &Links,
    proposer: &Proposer,
) -> Result<()> {
    if !raft.is_initialized().await? {
        let mut states = links.watch();
        loop {
            let all_linked = |states: &BTreeMap<_, _>| states.values().all(|state| *state == LinkState::Connected);
            let linked = async { states.wait_for(all_linked).await.is_ok() };
            match tokio::time::timeout(PROGRESS, linked).await {
                Ok(true) => break,
                Ok(false) => return Err(MeshError::internal("the table of links was dropped")),
                Err(_) => {
                    let states = links.watch().borrow().clone();
                    let missing: Vec<String> = service
                        .members()
                        .await
                        .into_iter()
                        .filter(|member| states.get(&member.id) == Some(&LinkState::Lost))
                        .map(|member| member.candidate.name)
                        .collect();
                    tracing::info!(?missing, "waiting for founding members");
                }
            }
        }
        let members = service.members().await.into_iter().filter(|member| member.voter);
        raft.initialize(members.map(|member| member.id).collect()).await?;
    }
    // After a restart of the founder, links may be missing. The level can be raised later, but not lowered.
    let form = service.form_command(proposer.board.find_common_level().unwrap_or_default()).await?;
    while raft.state().mesh.is_none() {
        if let Err(error) = proposer.propose(form.clone()).await {
            tracing::warn!(%error, "could not form the mesh yet");
            if !error.is_retryable() {
                return Err(error);
            }
        }
        // Another node may be leader; the command then arrives through the log.
        let formed = async { raft.watch().wait_for(|state| state.mesh.is_some()).await.is_ok() };
        let _ = tokio::time::timeout(RETRY_PAUSE, formed).await;
    }
    Ok(())
}

/// Waits until the log names this node as a member and, if a leader can be reached, until this node is up to date.
/// Returns whether it is.
pub(super) async fn take_part(proposer: &Proposer, links: &Links, mesh_name: &str, returns: bool) -> Result<bool> {
    let taking_part = async {
        named(proposer, mesh_name).await?;
        caught_up(proposer, returns).await
    };
    tokio::select! {
        part = taking_part => part,
        () = told_removed(proposer, links) => Err(removed(proposer.me)),
    }
}

/// Resolves when the log or a peer reports that this node was removed. (Peers cut off a removed node at once, so it may
/// never receive the entry that removes it.)
pub(super) async fn told_removed(proposer: &Proposer, links: &Links) {
    while !links.is_removed() && !proposer.state().removed.contains(&proposer.me) {
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Waits until the log names this node as a member.
async fn named(proposer: &Proposer, mesh_name: &str) -> Result<()> {
    let me = proposer.me;
    let mut changes = proposer.raft.watch();
    let mut reported = Instant::now();
    loop {
        let state = changes.borrow_and_update().clone();
        if let Some(facts) = state.mesh.as_ref().filter(|facts| facts.name != mesh_name) {
            let message = format!("the data directory belongs to mesh `{}`, not to `{mesh_name}`", facts.name);
            return Err(MeshError::new(ErrorCode::FormationMismatch, message));
        }
        if state.members.contains_key(&me) {
            return Ok(());
        }
        if reported.elapsed() >= PROGRESS {
            reported = Instant::now();
            tracing::info!(node = %me, "waiting for the mesh to form or for its log to arrive");
        }
        if let Ok(Err(_)) = tokio::time::timeout(PROGRESS, changes.changed()).await {
            return Err(MeshError::new(ErrorCode::ShuttingDown, "the log is closed"));
        }
    }
}

/// Waits until this node has applied everything that the leader had committed. A returning member continues without
/// that if no leader can be reached.
async fn caught_up(proposer: &Proposer, returns: bool) -> Result<bool> {
    loop {
        match proposer.catch_up().await {
            Ok(()) => return Ok(true),
            Err(error) if returns => {
                tracing::warn!(%error, "no leader reachable; continuing with the last known state");
                return Ok(false);
            }
            Err(error) => tracing::warn!(%error, "cannot catch up with the log yet; retrying"),
        }
    }
}

pub(super) fn removed(me: NodeId) -> MeshError {
    MeshError::new(ErrorCode::NotAMember, REMOVED).at_node(me)
}

/// Updates this node's entry in the mesh if the configuration has changed, and retries until the mesh accepts or
/// rejects it.
pub(super) async fn describe(proposer: Proposer, own: Candidate) {
    let Candidate { uuid, name, address, labels, gateway, outbound_only, .. } = own;
    loop {
        let state = proposer.state();
        let Some(known) = state.member(proposer.me) else { return };
        // If the system chooses the gateway's port, the gateway itself reports its address.
        let gateway = gateway.clone().or_else(|| known.gateway.clone()).filter(|_| known.serves_clients());
        let same = known.name == name
            && known.address == address
            && known.gateway == gateway
            && known.labels == labels
            && known.outbound_only == outbound_only;
        if same {
            return;
        }
        let (node, name, address, labels) = (known.id, name.clone(), address.clone(), labels.clone());
        let command = Command::Describe { node, uuid, name, address, gateway, labels, outbound_only };
        match proposer.propose(command).await {
            Ok(_) => return,
            Err(error) if !error.is_retryable() => {
                tracing::warn!(%error, "the mesh rejected this node's name, addresses or labels");
                return;
            }
            Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
        }
    }
}
