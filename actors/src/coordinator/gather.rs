//! Collects observations from all live nodes: directly from this node, and with one control call from each of the
//! others.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use greylag_protocol::{
    NodeId,
    level::Level,
    messages::control::{
        ActorRow, AuditRow, BoundRow, CircuitRow, ControlReply, ControlRequest, EventRow, PoolRow, QueryRow,
        SubqueryRow, UsageRow,
    },
    principal::Principal,
    problem::NodeSigns,
    state::{ControlState, MemberStatus, Role},
};
use tokio::time::Instant;

use super::Coordinator;
use crate::NodeCtx;

/// The longest wait for other nodes.
const OBSERVE_MAX: Duration = Duration::from_millis(1_000);

pub async fn queries(coordinator: &Arc<Coordinator>, reader: &Principal) -> Vec<QueryRow> {
    let mut all = coordinator.history.queries(reader);
    let request = ControlRequest::ObserveQueries { reader: reader.clone() };
    for reply in call_others(coordinator, request, |_| Some(Role::Coordinator)).await {
        if let ControlReply::Queries { rows, .. } = reply {
            all.extend(rows);
        }
    }
    all
}

pub async fn subqueries(coordinator: &Arc<Coordinator>, reader: &Principal) -> Vec<SubqueryRow> {
    let mut all = coordinator.history.attempts(reader);
    let request = ControlRequest::ObserveSubqueries { reader: reader.clone() };
    for reply in call_others(coordinator, request, |_| Some(Role::Coordinator)).await {
        if let ControlReply::Subqueries { rows, .. } = reply {
            all.extend(rows);
        }
    }
    all
}

/// Collects the actors of all nodes that hold a role, because only the actor of a role can answer the call.
pub async fn actors(coordinator: &Arc<Coordinator>) -> Vec<ActorRow> {
    let mut all = coordinator.ctx.tree().snapshot();
    for reply in call_others(coordinator, ControlRequest::ObserveActors, choose_any_role(coordinator)).await {
        if let ControlReply::Actors { rows, .. } = reply {
            all.extend(rows);
        }
    }
    all
}

pub async fn bounds(coordinator: &Arc<Coordinator>) -> Vec<BoundRow> {
    let mut all = coordinator.ctx.bounds.rows(coordinator.ctx.node);
    for reply in call_others(coordinator, ControlRequest::ObserveBounds, choose_any_role(coordinator)).await {
        if let ControlReply::Bounds { rows, .. } = reply {
            all.extend(rows);
        }
    }
    all
}

pub async fn circuits(coordinator: &Arc<Coordinator>) -> Vec<CircuitRow> {
    let mut all = coordinator.circuits.rows(coordinator.ctx.node, Instant::now());
    for reply in call_others(coordinator, ControlRequest::ObserveCircuits, |_| Some(Role::Coordinator)).await {
        if let ControlReply::Circuits { rows, .. } = reply {
            all.extend(rows);
        }
    }
    all
}

pub async fn usage(coordinator: &Arc<Coordinator>) -> Vec<UsageRow> {
    let mut all = coordinator.ctx.quota.usage();
    for reply in call_others(coordinator, ControlRequest::ObserveUsage, |_| Some(Role::Coordinator)).await {
        if let ControlReply::Usage { rows, .. } = reply {
            all.extend(rows);
        }
    }
    all
}

/// Collects what each pool uses on the nodes that hold a role and know pools.
pub async fn pools(coordinator: &Arc<Coordinator>) -> Vec<PoolRow> {
    let state = coordinator.ctx.mesh.state();
    let mut all = coordinator.ctx.measure_pools();
    if state.pools.is_empty() {
        return all;
    }
    let choose_role = choose_role_from(&state, Level::COMPUTING);
    for reply in call_others(coordinator, ControlRequest::ObservePools, choose_role).await {
        if let ControlReply::Pools(rows) = reply {
            all.extend(rows);
        }
    }
    all
}

/// Collects the events of all coordinators, the latest first.
pub async fn events(coordinator: &Arc<Coordinator>) -> Vec<EventRow> {
    let mut all = coordinator.ctx.events.rows();
    for reply in call_others(coordinator, ControlRequest::ObserveEvents, |_| Some(Role::Coordinator)).await {
        if let ControlReply::Events { rows, .. } = reply {
            all.extend(rows);
        }
    }
    all.sort_by_key(|row| Reverse(row.at_unix_ms));
    all
}

/// Collects the recent audit records of all nodes that hold a role, the latest first.
pub async fn audit(coordinator: &Arc<Coordinator>) -> Vec<AuditRow> {
    let mut all = coordinator.ctx.audit.rows(coordinator.ctx.node);
    for reply in call_others(coordinator, ControlRequest::ObserveAudit, choose_any_role(coordinator)).await {
        if let ControlReply::Audit { rows, .. } = reply {
            all.extend(rows);
        }
    }
    all.sort_by_key(|row| (Reverse(row.at_unix_ms), row.node, Reverse(row.sequence)));
    all
}

/// Collects the signs of the other nodes that hold a role and know the request.
pub async fn signs(ctx: &NodeCtx) -> BTreeMap<NodeId, NodeSigns> {
    let state = ctx.mesh.state();
    let choose_role = choose_role_from(&state, Level::RELAYS);
    let mut all = BTreeMap::new();
    for (node, reply) in call_each(ctx, ControlRequest::ObserveSigns, choose_role).await {
        if let ControlReply::Signs(signs) = reply {
            all.insert(node, signs);
        }
    }
    all
}

/// Returns a function that chooses any role that a node holds.
fn choose_any_role(coordinator: &Coordinator) -> impl Fn(NodeId) -> Option<Role> {
    let state = coordinator.ctx.mesh.state();
    move |node| state.roles_of(node).into_iter().next()
}

/// Returns a function that chooses any role of a node that understands this level.
fn choose_role_from(state: &ControlState, level: Level) -> impl Fn(NodeId) -> Option<Role> {
    move |node| {
        if state.find_level_of(node) < level {
            return None;
        }
        state.roles_of(node).into_iter().next()
    }
}

/// Returns the replies of [`call_each`] in order of node.
async fn call_others(
    coordinator: &Arc<Coordinator>,
    request: ControlRequest,
    choose_role: impl Fn(NodeId) -> Option<Role>,
) -> Vec<ControlReply> {
    call_each(&coordinator.ctx, request, choose_role).await.into_iter().map(|(_, reply)| reply).collect()
}

/// Calls the role that `choose_role` returns on each other live node, and returns each reply with its node.
async fn call_each(
    ctx: &NodeCtx,
    request: ControlRequest,
    choose_role: impl Fn(NodeId) -> Option<Role>,
) -> Vec<(NodeId, ControlReply)> {
    let Ok(peers) = ctx.peers() else { return Vec::new() };
    let state = ctx.mesh.state();
    let mut calls = Vec::new();
    for member in state.members.values() {
        let node = member.id;
        if node == ctx.node || member.status == MemberStatus::Down {
            continue;
        }
        let Some(role) = choose_role(node).filter(|role| state.holds(node, role)) else { continue };
        let peers = peers.clone();
        let request = request.clone();
        calls.push(async move { peers.call(node, &role, request, OBSERVE_MAX).await.map(|reply| (node, reply)) });
    }
    join_all(calls).await.into_iter().flatten().collect()
}
