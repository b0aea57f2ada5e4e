//! A leader that most members cannot reach directly hands over to a voter that they can. Raft alone would keep it for as
//! long as a majority of the voters hears it, and the log of all others would depend on relays.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use greylag_protocol::{
    NodeId,
    messages::health::{HealthReport, PeerHealth},
    state::{ControlState, MemberStatus},
};

use super::Gatherer;
use crate::raft::LinkState;

/// Pause between two checks. Two in a row must find a successor, so that a link that is just being made decides nothing.
const CHECK_PAUSE: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(crate) async fn hand_over_when_cut_off(gatherer: Gatherer) {
    let mut was_cut_off = false;
    loop {
        tokio::time::sleep(CHECK_PAUSE).await;
        let successor = find_successor(&gatherer).await;
        match successor {
            Some(successor) if was_cut_off => {
                tracing::warn!(%successor, "most members have no direct link to this leader; handing over");
                gatherer.raft.transfer_leadership_to(successor).await;
                was_cut_off = false;
            }
            _ => was_cut_off = successor.is_some(),
        }
    }
}

/// Asks the other members only if this node leads, and lacks direct links to half of them.
async fn find_successor(gatherer: &Gatherer) -> Option<NodeId> {
    let state = gatherer.raft.state();
    let links = gatherer.board.links().watch_direct();
    let linked = links.borrow().values().filter(|link| **link == LinkState::Connected).count();
    if !gatherer.raft.is_leader() || 2 * (linked + 1) > state.members.len() {
        return None;
    }
    choose_successor(&state, gatherer.raft.id(), &gatherer.collect_reports().await)
}

/// Returns the voter with most direct links, if it reaches most of the members that anybody reaches and the leader
/// does not.
fn choose_successor(state: &ControlState, leader: NodeId, reports: &BTreeMap<NodeId, HealthReport>) -> Option<NodeId> {
    let alive: BTreeSet<NodeId> = reports.values().flat_map(list_reached).collect();
    let reaches_most = |report: &HealthReport| 2 * list_reached(report).count() > alive.len();
    if reports.get(&leader).is_none_or(reaches_most) {
        return None;
    }
    let can_lead = |node| state.member(node).is_some_and(|member| member.voter && member.status == MemberStatus::Up);
    let candidates = reports.values().filter(|report| can_lead(report.node) && reaches_most(report));
    candidates.max_by_key(|report| list_reached(report).count()).map(|report| report.node)
}

/// Lists the reporting member and those that it has a direct link to.
fn list_reached(report: &HealthReport) -> impl Iterator<Item = NodeId> {
    let linked = report.peers.iter().filter(|(_, health)| **health == PeerHealth::Linked);
    linked.map(|(peer, _)| *peer).chain([report.node])
}
