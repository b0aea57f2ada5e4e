//! Finds the problems of members: their health, their links, their identities, their spread and their releases.

use std::collections::{BTreeMap, BTreeSet};

use greylag_cluster::{
    health::{Health, HealthProblem},
    placement::list_weaknesses,
};
use greylag_protocol::{
    NodeId,
    state::{ControlState, Member, MemberStatus},
};

use super::facts::{Signs, should_link};
use crate::problems::{
    finding::{Audience, Finding},
    kinds::Kind,
};

pub(super) fn judge_members(signs: &Signs) -> Vec<Finding> {
    let peers: BTreeSet<NodeId> = signs.list_peers().iter().map(|peer| peer.id).collect();
    let relayed_ends: BTreeSet<NodeId> = list_relayed_pairs(signs).into_keys().flatten().collect();
    let is_one_way = |node| signs.health.get(&node).is_some_and(|health| health.problem == HealthProblem::OneWay);
    let is_down = |member: &Member| member.status == MemberStatus::Down;
    // A member that hears nobody, or that nobody hears, makes all others `one-way` too.
    let has_culprit = signs.state.members.values().any(|member| is_down(member) && is_one_way(member.id));
    let mut findings = Vec::new();
    // An autoscaler stops such workers all the time, and the leader removes them.
    let has_left = |member: &Member| member.is_worker_only() && is_down(member) && member.id != signs.me;
    for member in signs.state.members.values().filter(|member| !has_left(member)) {
        let link_error = if peers.contains(&member.id) { signs.missing_links.get(&member.id) } else { None };
        // The health of both ends of a relayed link is `unreachable`, but that link is a problem of its own.
        let is_relayed = link_error.is_none() && relayed_ends.contains(&member.id);
        let health = signs.health.get(&member.id).filter(|health| match health.problem {
            HealthProblem::Ok => false,
            HealthProblem::Unreachable => !is_relayed,
            HealthProblem::OneWay => is_down(member) || !has_culprit,
            _ => true,
        });
        findings.extend(judge_member(signs, member, health, link_error.map(String::as_str)));
    }
    findings
}

/// Finds the gravest problem of one member, given its bad health and the reason why a link to it is missing.
fn judge_member(signs: &Signs, member: &Member, health: Option<&Health>, link_error: Option<&str>) -> Option<Finding> {
    let node = member.id;
    let check_network = "Check that it runs, and that UDP passes in both directions between it and the other members.";
    let (kind, condition, remedy) = match health.map(|health| health.problem) {
        Some(HealthProblem::Stalled) => {
            (Kind::NodeStalled, "has stalled", "Check its machine for a lack of memory or processor time.")
        }
        Some(HealthProblem::DiskFull) => {
            (Kind::DiskFull, "has a full disk", "Free space on the disk of its `data_dir`.")
        }
        Some(HealthProblem::OneWay) => (Kind::NodeUnreachable, "is cut off in one direction", check_network),
        _ if member.status == MemberStatus::Down && node != signs.me => {
            let remedy = "Start it, or give it a path to the leader: a direct link, or a node with `relay = true`. \
                          `greylag node remove` gives it up for good.";
            (Kind::NodeDown, "is down", remedy)
        }
        Some(HealthProblem::SlowDisk) => {
            (Kind::SlowDisk, "has a slow disk", "Move other work away from the disk of its `data_dir`.")
        }
        Some(_) => (Kind::NodeUnreachable, "is unreachable", check_network),
        None if link_error.is_some() => (Kind::NodeUnreachable, "is unreachable", check_network),
        None => return None,
    };
    let mut message = format!("{} {condition}", signs.name_node(node));
    if let Some(explanation) = health.and_then(|health| health.detail.as_ref()) {
        message = format!("{message}: {explanation}");
    }
    Some(Finding::new(kind, node, &message, remedy).with_detail(link_error))
}

/// Lists the pairs of members that reach each other only through others, each with these relays. Both ends may report
/// the same pair.
fn list_relayed_pairs(signs: &Signs) -> BTreeMap<[NodeId; 2], &[NodeId]> {
    let mut pairs = BTreeMap::new();
    for (&node, reported) in &signs.nodes {
        for (&peer, relays) in &reported.relayed {
            let ends = signs.state.member(node).zip(signs.state.member(peer));
            if ends.is_some_and(|(one, other)| should_link(one, other)) {
                pairs.entry([node.min(peer), node.max(peer)]).or_insert(relays.as_slice());
            }
        }
    }
    pairs
}

pub(super) fn judge_relayed_links(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ([first, second], relays) in list_relayed_pairs(signs) {
        let relays: Vec<String> = relays.iter().map(ToString::to_string).collect();
        let ends = format!("{} and {}", signs.name_node(first), signs.name_node(second));
        let message = format!("{ends} reach each other only through {}", relays.join(", "));
        let remedy = "Statements work, but their rows take a detour. Let UDP pass between the two nodes, and check \
                      their `advertise` addresses.";
        findings.push(Finding::new(Kind::LinkRelayed, second, &message, remedy));
    }
    findings
}

/// Finds the members that run twice. Several nodes may have seen the same member.
pub(super) fn judge_identities(signs: &Signs) -> Vec<Finding> {
    let duplicates: BTreeMap<_, _> = signs.nodes.values().flat_map(|reported| &reported.duplicates).collect();
    let mut findings = Vec::new();
    for (&node, addresses) in duplicates.into_iter().filter(|(node, _)| signs.state.member(**node).is_some()) {
        let message = format!("two processes have the identity of {}", signs.name_node(node));
        let remedy = "Stop the one whose data directory is a copy, empty that directory, and let it join with a token \
                      of its own.";
        let detail = format!("they run at {}", addresses.join(" and "));
        findings.push(Finding::new(Kind::DuplicateIdentity, node, &message, remedy).with_detail(Some(&detail)));
    }
    findings
}

/// Finds the sites and zones whose loss would stop something.
pub(super) fn judge_spread(signs: &Signs) -> Vec<Finding> {
    // A restricted member is not told the labels of other members.
    if signs.is_restricted() {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for weakness in list_weaknesses(&signs.state) {
        let finding = Finding::new(Kind::WeakSpread, &weakness.domain, &weakness.consequence, &weakness.remedy);
        findings.push(finding.shown_to(Audience::Administrators));
    }
    findings
}

pub(super) fn judge_releases(state: &ControlState) -> Option<Finding> {
    let releases = state.members.keys().filter_map(|node| state.releases.get(node));
    let names: BTreeSet<&str> = releases.map(|release| release.name.as_str()).collect();
    if names.len() < 2 {
        return None;
    }
    let message = format!("nodes run different releases: {}", Vec::from_iter(names).join(", "));
    Some(Finding::new(Kind::MixedReleases, "mesh", &message, "Finish the upgrade (docs/upgrades.md)."))
}
