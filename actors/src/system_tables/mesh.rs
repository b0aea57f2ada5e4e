//! Makes the rows about the nodes of the mesh: their membership, roles, links, actors, limits and load.
//!
//! INVARIANT: only administrators see how much a node uses, because that depends on what statements read.

use std::collections::{BTreeMap, BTreeSet};

use arrow::array::RecordBatch;
use greylag_cluster::{LinkState, health::Health};
use greylag_protocol::{
    NodeId, Result,
    messages::{
        control::{ActorRow, BoundRow, LoadRow},
        health::{HealthReport, PeerHealth},
    },
    principal::Principal,
    state::{ControlState, MemberStatus, Role, RoleCount},
};

use super::lists::{join_items, join_pairs};
use crate::{
    NodeCtx,
    system_catalog::{
        UnixMs,
        mesh::{
            ACTORS, ActorsRow, BOUNDS, BoundsRow, LINKS, LOAD_HISTORY, LinksRow, LoadHistoryRow, NODES, NodesRow,
            ROLES, RolesRow,
        },
    },
};

pub fn list_nodes(ctx: &NodeCtx, health: BTreeMap<NodeId, Health>) -> Result<RecordBatch> {
    let state = ctx.mesh.state();
    let links = ctx.mesh.links();
    let links = links.borrow();
    let (leader, _) = ctx.mesh.leader();
    let mut rows = Vec::new();
    for member in state.members.values() {
        let status = match member.status {
            MemberStatus::Up => "up",
            MemberStatus::Down => "down",
            MemberStatus::Draining => "draining",
        };
        let link = match links.get(&member.id) {
            _ if member.id == ctx.node => "self",
            Some(LinkState::Connected) => "connected",
            Some(LinkState::Lost) | None => "lost",
        };
        // A node has no report if it joined while the others were being called.
        let health = health.get(&member.id);
        let release = state.releases.get(&member.id);
        rows.push(NodesRow {
            id: member.id.to_string(),
            uuid: member.uuid.to_string(),
            name: member.name.clone(),
            address: member.address.clone(),
            gateway: member.gateway.clone(),
            status,
            status_since: UnixMs(member.status_since_unix_ms),
            voter: member.voter,
            leader: leader == Some(member.id),
            outbound_only: member.outbound_only,
            labels: join_pairs(&member.labels),
            allowed: member.allowed.as_ref().map(join_items),
            link,
            health: health.map_or_else(|| "ok".to_owned(), |health| health.problem.to_string()),
            detail: health.and_then(|health| health.detail.clone()),
            release: release.map(|release| release.name.clone()),
            level_min: release.map(|release| release.level_min.0),
            level_max: release.map(|release| release.level_max.0),
            mesh_level: state.level.0,
        });
    }
    NODES.build_batch(rows)
}

pub fn list_roles(state: &ControlState) -> Result<RecordBatch> {
    let mut roles: BTreeSet<Role> = state.desired.keys().cloned().collect();
    roles.extend(state.held.keys().cloned());
    roles.extend(state.sources.keys().cloned().map(Role::Edge));
    let mut rows = Vec::new();
    for role in roles {
        let wanted = write_desired_count(state, &role);
        let Some(holders) = state.held.get(&role).filter(|holders| !holders.is_empty()) else {
            rows.push(RolesRow { role: role.to_string(), node: None, wanted, held: false, live: false });
            continue;
        };
        for node in holders {
            rows.push(RolesRow {
                role: role.to_string(),
                node: Some(node.to_string()),
                wanted: wanted.clone(),
                held: true,
                live: state.member(*node).is_some_and(|member| member.status != MemberStatus::Down),
            });
        }
    }
    ROLES.build_batch(rows)
}

/// Writes how many nodes should hold a role. Without a request of its own, an edge follows its source's `replicas`.
fn write_desired_count(state: &ControlState, role: &Role) -> Option<String> {
    if let Some(desired) = state.desired.get(role) {
        return Some(match desired.count {
            RoleCount::All => "all".to_owned(),
            RoleCount::AtMost(count) => count.to_string(),
        });
    }
    let Role::Edge(source) = role else { return None };
    state.sources.get(source).map(|source| source.spec.replicas.to_string())
}

pub fn list_links(reports: &BTreeMap<NodeId, HealthReport>) -> Result<RecordBatch> {
    let mut rows = Vec::new();
    for report in reports.values() {
        for (peer, health) in &report.peers {
            let state = match health {
                PeerHealth::Linked => "connected",
                PeerHealth::Heard { .. } => "heard",
                PeerHealth::Silent => "lost",
            };
            rows.push(LinksRow {
                node: report.node.to_string(),
                peer: peer.to_string(),
                state,
                round_trip_us: report.round_trips_us.get(peer).copied(),
                relayed_by: report.relayed.get(peer).map(|relays| join_ids(relays)),
            });
        }
    }
    LINKS.build_batch(rows)
}

fn join_ids(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

pub fn list_actors(actors: Vec<ActorRow>) -> Result<RecordBatch> {
    ACTORS.build_batch(actors.into_iter().map(|actor| ActorsRow {
        node: actor.node.to_string(),
        name: actor.name,
        supervisor: actor.supervisor,
        state: actor.state,
        restarts: actor.restarts,
        last_failure: actor.last_failure,
    }))
}

pub fn list_bounds(bounds: Vec<BoundRow>, reader: &Principal) -> Result<RecordBatch> {
    let is_admin = reader.is_admin();
    BOUNDS.build_batch(bounds.into_iter().map(|bound| BoundsRow {
        node: bound.node.to_string(),
        name: bound.name,
        object: bound.of,
        max: bound.max,
        used: is_admin.then_some(bound.used),
        peak: is_admin.then_some(bound.peak),
        refused: bound.refused,
    }))
}

pub fn list_load(samples: Vec<LoadRow>, reader: &Principal) -> Result<RecordBatch> {
    let is_admin = reader.is_admin();
    LOAD_HISTORY.build_batch(samples.into_iter().map(|sample| LoadHistoryRow {
        node: sample.node.to_string(),
        at: UnixMs(sample.at_unix_ms),
        interval_ms: sample.interval_ms,
        cpu_ms: if is_admin { sample.cpu_ms } else { None },
        memory_bytes: if is_admin { sample.memory_bytes } else { None },
        spill_bytes: is_admin.then_some(sample.spill_bytes),
        running: sample.running,
        queued: sample.queued,
        subqueries: is_admin.then_some(sample.subqueries),
        statements: sample.statements,
        failed: sample.failed,
    }))
}
