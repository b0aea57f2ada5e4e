//! Answers the requests of a driver at any node, and applies faults. The guards are the driver's: a restricted edge
//! knows too little of the mesh for them.
//!
//! INVARIANT: a node whose configuration does not allow faults gets none, whoever asks.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, future::join_all, stream};
use greylag_cluster::{Incoming, LinkState, transport::answer};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    frame::StreamTag,
    level::Level,
    messages::chaos::{ChaosReply, ChaosReport, ChaosRequest, Fault},
    state::Role,
};
use tokio::{
    sync::{Mutex, mpsc},
    time::{Instant, timeout},
};
use uuid::Uuid;

use crate::{NodeCtx, faults::Faults, ports::edge::LocalEdge, supervision::ChildSpec};

/// Time limit of a request; two of them fit into a lease.
const REQUEST_MAX: Duration = Duration::from_secs(2);
/// An edge whose source takes longer counts as down.
const PING_WAIT_MAX: Duration = Duration::from_secs(1);
const PING_MAX: Duration = Duration::from_secs(5);
/// Requests that are answered at a time; further ones wait.
const ANSWERING_MAX: usize = 16;

pub fn accept_spec(ctx: &Arc<NodeCtx>, streams: mpsc::Receiver<Incoming>) -> ChildSpec {
    let (node, streams) = (ctx.clone(), Arc::new(Mutex::new(streams)));
    ChildSpec::task(&ctx.home, "chaos-accept", move || accept_streams(node.clone(), streams.clone()))
}

/// GL4018 while the node may not know such requests.
pub async fn ask_node(ctx: &NodeCtx, node: NodeId, request: ChaosRequest) -> Result<ChaosReply> {
    check_level(ctx, node)?;
    if node == ctx.node {
        return handle_request(ctx, node, request).await;
    }
    ctx.mesh.call(node, StreamTag::Chaos, &request, REQUEST_MAX).await?
}

pub fn check_level(ctx: &NodeCtx, node: NodeId) -> Result<()> {
    let (needed, level) = (Level::CHAOS, ctx.mesh.state().find_level_of(node));
    let message = || format!("chaos experiments need protocol level {needed}, but {node} works at level {level}");
    if level >= needed { Ok(()) } else { Err(MeshError::new(ErrorCode::LevelTooLow, message())) }
}

async fn accept_streams(ctx: Arc<NodeCtx>, streams: Arc<Mutex<mpsc::Receiver<Incoming>>>) -> Result<()> {
    let (ctx, mut streams) = (&*ctx, streams.lock().await);
    let serve = |incoming: Incoming| async move {
        let driver = incoming.peer;
        // The driver sees the error too.
        let _ = answer(incoming, REQUEST_MAX, |request| handle_request(ctx, driver, request)).await;
    };
    stream::poll_fn(|cx| streams.poll_recv(cx)).for_each_concurrent(ANSWERING_MAX, serve).await;
    ctx.stopping.cancelled().await;
    Ok(())
}

async fn handle_request(ctx: &NodeCtx, driver: NodeId, request: ChaosRequest) -> Result<ChaosReply> {
    let now = Instant::now();
    let had_lease = match request {
        ChaosRequest::Report { lease } => {
            let renewed = lease.map(|id| change_faults(ctx, |faults| faults.renew_lease(id, driver, now)));
            return Ok(ChaosReply::Report(make_report(ctx, renewed.unwrap_or(Ok(false))?).await));
        }
        ChaosRequest::Inject { id, fault, hold_ms } => apply_fault(ctx, driver, id, fault, hold_ms)?,
        ChaosRequest::Heal { id } => change_faults(ctx, |faults| faults.end_faults(id, now)),
        ChaosRequest::Stop { id } => change_faults(ctx, |faults| faults.stop_experiment(id, now)),
        ChaosRequest::Release { id } => change_faults(ctx, |faults| faults.release_lease(id)),
    };
    Ok(ChaosReply::Done { had_lease })
}

fn apply_fault(ctx: &NodeCtx, driver: NodeId, id: Uuid, fault: Fault, hold_ms: u64) -> Result<bool> {
    if !ctx.mesh.allows_chaos() {
        let message = "the node's configuration does not set `chaos.allow`";
        return Err(MeshError::new(ErrorCode::ChaosNotAllowed, message).at_node(ctx.node));
    }
    if !change_faults(ctx, |faults| faults.add_fault(id, fault.clone(), hold_ms, Instant::now())) {
        return Ok(false);
    }
    tracing::warn!(%driver, ?fault, hold_ms, "a chaos experiment injects a fault");
    if let Fault::RestartRole { role } = &fault
        && let Some(actor) = ctx.directory.actor(role)
    {
        actor.kill();
    }
    Ok(true)
}

/// Keeps the transport's deadlines equal to those of the faults.
fn change_faults<T>(ctx: &NodeCtx, change: impl FnOnce(&mut Faults) -> T) -> T {
    let mut faults = ctx.chaos.faults.lock();
    let outcome = change(&mut faults);
    ctx.mesh.block_links(faults.list_blocked_peers());
    outcome
}

async fn make_report(ctx: &NodeCtx, is_stopped: bool) -> ChaosReport {
    let probed = join_all(ctx.directory.roles().into_iter().map(|role| probe_role(ctx, role))).await;
    // A link that is dropped is soon relayed, and still counts as missing.
    let mut links = ctx.mesh.links().borrow().clone();
    let relayed = ctx.mesh.list_relayed_links();
    links.retain(|peer, _| !relayed.contains_key(peer));
    let [statements, errors] = ctx.history.live.count_mesh_errors();
    ChaosReport {
        allows_faults: ctx.mesh.allows_chaos(),
        is_stopped,
        serving: probed.into_iter().flatten().collect(),
        linked: links.into_iter().filter(|(_, state)| *state == LinkState::Connected).map(|(peer, _)| peer).collect(),
        statements,
        errors,
    }
}

/// Returns the role if it serves.
async fn probe_role(ctx: &NodeCtx, role: Role) -> Option<Role> {
    if matches!(role, Role::Edge(_)) {
        let edge = ctx.directory.handle::<dyn LocalEdge>(&role)?;
        // A slow ping runs to its end, because coordinators share its outcome.
        let ping = tokio::spawn(async move { edge.ping(PING_MAX).await });
        return matches!(timeout(PING_WAIT_MAX, ping).await, Ok(Ok(Ok(_)))).then_some(role);
    }
    Some(role)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::{PeersKind, fixture, node::context};

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_fault_needs_the_level_and_the_consent_of_its_node() {
        for (level, allow, expected) in [
            (Level::CHAOS, true, Ok(ChaosReply::Done { had_lease: true })),
            (Level::CHAOS, false, Err(ErrorCode::ChaosNotAllowed)),
            (Level::AGENTS, true, Err(ErrorCode::LevelTooLow)),
        ] {
            let (dir, id) = (tempfile::tempdir().unwrap(), Uuid::nil());
            let mut config = fixture::config(dir.path(), &fixture::free_ports(1), 0);
            (config.level_max, config.chaos.allow) = (Some(level), allow);
            let ctx = context(&fixture::parts(fixture::mesh(config).await, PeersKind::Stream));
            fixture::until("the mesh is at its level", || ctx.mesh.state().level == level).await;
            ctx.chaos.faults.lock().renew_lease(id, ctx.node, Instant::now()).unwrap();
            let request = ChaosRequest::Inject { id, fault: Fault::DropLink { peer: NodeId(9) }, hold_ms: 1 };
            assert_eq!(ask_node(&ctx, ctx.node, request).await.map_err(|error| error.code), expected);
            assert_eq!(ctx.chaos.faults.lock().list_blocked_peers().is_empty(), expected.is_err());
            ctx.mesh.shutdown().await;
        }
    }
}
