//! Weaknesses of a topology, in an operator's words. Pure.

use std::collections::BTreeSet;

use greylag_cluster::placement::plan;
use greylag_protocol::{
    NodeId,
    state::{ControlState, MemberStatus, Role},
};

use crate::{outcome::Finding, topology::Topology};

pub fn find_slow_links(topology: &Topology) -> Vec<Finding> {
    let voters: Vec<_> = topology.nodes.iter().filter(|node| node.may_vote()).collect();
    let pairs =
        voters.iter().enumerate().flat_map(|(at, first)| voters[..at].iter().map(move |second| (first, second)));
    let texts = pairs.filter_map(|(first, second)| {
        let round_trip_ms = 2.0 * topology.links[first.site][second.site].latency_ms;
        let heartbeat_ms = first.timing.heartbeat_ms.min(second.timing.heartbeat_ms);
        let [from, to] = [first.site.min(second.site), first.site.max(second.site)].map(|site| &topology.sites[site]);
        (round_trip_ms >= heartbeat_ms as f64).then(|| {
            format!(
                "voters at {from} and {to} cannot confirm each other as leader: raise `timing.heartbeat_ms` \
                 ({heartbeat_ms}) above their round trip of {round_trip_ms} ms"
            )
        })
    });
    texts.collect::<BTreeSet<_>>().into_iter().map(|text| Finding { text, ..Finding::default() }).collect()
}

/// Asks the leader's own placement what would be left without each site and node.
pub fn find_weaknesses(topology: &Topology, state: &ControlState) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, source) in &state.sources {
        let (edges, replicas) = (state.live_holders(&Role::Edge(name.clone())).len(), source.spec.replicas as usize);
        let text = match edges {
            0 => format!("`{name}` has no edge: no node has both its labels and a join token that allows it"),
            _ if edges < replicas => {
                format!("`{name}` has {edges} of its {replicas} edges: no other node may serve it")
            }
            _ => continue,
        };
        findings.push(Finding { text, ..Finding::default() });
    }
    let has_sites = topology.sites.len() > 1;
    for (at, site) in topology.sites.iter().enumerate() {
        let names: Vec<String> =
            topology.list_nodes_at(at).iter().map(|node| topology.nodes[*node].name.clone()).collect();
        if has_sites {
            findings.extend(assess_loss(state, &format!("site {site}"), &names));
        }
        for name in names.iter().filter(|_| names.len() > 1 || !has_sites) {
            findings.extend(assess_loss(state, &format!("node {name}"), std::slice::from_ref(name)));
        }
    }
    findings
}

fn assess_loss(before: &ControlState, place: &str, names: &[String]) -> Vec<Finding> {
    let mut after = before.clone();
    let lost = after.members.values_mut().filter(|member| names.contains(&member.name));
    lost.for_each(|member| member.status = MemberStatus::Down);
    let voters: BTreeSet<NodeId> = before.members.values().filter(|m| m.voter).map(|m| m.id).collect();
    let lost_voters = voters.iter().filter(|id| after.members[id].status == MemberStatus::Down).count();
    let has_majority = 2 * lost_voters < voters.len();
    let moves = plan(&after);

    let mut findings = Vec::new();
    let mut add = |text: String, source| {
        findings.push(Finding { text: format!("losing {place} stops {text}"), nodes: names.to_vec(), source });
    };
    if !has_majority {
        let share = match lost_voters == voters.len() {
            true => describe_all(lost_voters, "voter"),
            false => format!("{lost_voters} of its {} voters are there", voters.len()),
        };
        add(format!("all changes of the mesh: {share}"), None);
    }
    for (role, holders) in before.held.iter().filter(|(_, holders)| !holders.is_empty()) {
        let could_move = moves.iter().any(|change| change.role == *role && change.held);
        if !after.live_holders(role).is_empty() || (could_move && has_majority) {
            continue;
        }
        let why = if could_move { ", and no role moves without a majority" } else { "" };
        match role {
            Role::Edge(source) => {
                add(format!("`{source}`: {}{why}", describe_all(holders.len(), "edge")), Some(source.to_string()));
            }
            Role::Coordinator | Role::Policy => {
                add(format!("the mesh: {}{why}", describe_all(holders.len(), &format!("{role} node"))), None);
            }
            Role::Planner | Role::Worker => {}
        }
    }
    findings
}

fn describe_all(count: usize, noun: &str) -> String {
    match count {
        1 => format!("its only {noun} is there"),
        2 => format!("both of its {noun}s are there"),
        _ => format!("all {count} of its {noun}s are there"),
    }
}
