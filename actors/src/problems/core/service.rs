//! Finds the problems that keep nodes from running statements.
//!
//! INVARIANT: only a fault of this node or of the whole mesh is an obstacle. A fault of a source, a resource or another
//! member never is, because a balancer would then take away nodes that can still answer.

use greylag_protocol::state::{Role, RoleCount};

use super::facts::Signs;
use crate::problems::{finding::Finding, kinds::Kind};

/// Only these findings can be obstacles.
pub(super) fn judge_service(signs: &Signs) -> Vec<Finding> {
    let mut findings = judge_leader(signs);
    findings.extend(judge_roles(signs));
    findings.extend(judge_audit(signs));
    findings.extend(judge_draining(signs));
    findings.extend(judge_coordinator(signs));
    findings
}

fn judge_leader(signs: &Signs) -> Vec<Finding> {
    if signs.has_leader() {
        return Vec::new();
    }
    let me = signs.me;
    let reach = format!("{me} reaches {} of {} voters", signs.count_reached_voters(), signs.voters.len());
    if signs.reaches_majority() {
        let message = format!("no leader has replied, although {reach}");
        let remedy = "An election takes seconds. If this lasts, check the voters' disks and logs.";
        let finding = Finding::new(Kind::NoLeader, me, &message, remedy);
        return vec![finding.with_obstacle("no leader of the mesh is confirmed")];
    }
    let mut findings = Vec::new();
    let is_isolated = signs.list_peers().iter().all(|peer| signs.missing_links.contains_key(&peer.id));
    if is_isolated {
        let message = format!("{} is isolated: it has no link to any other member", signs.name_node(me));
        let remedy = "If the others are running, check this node's network, firewall, clock and `seeds`.";
        let finding = Finding::new(Kind::Isolated, me, &message, remedy);
        findings.push(finding.with_obstacle("the node has no link to any other member"));
    }
    // The owner of an isolated edge knows nothing about the voters, and could not recover them.
    if !(is_isolated && signs.is_restricted()) {
        let message = format!("no majority: {reach}, and {} are needed for any change", signs.voters.len() / 2 + 1);
        let remedy = "Start the missing voters, or correct the network, the clocks or `seeds`. If they are lost for \
                      good, stop all nodes and run `greylag node recover` at one voter (docs/operations.md).";
        let finding = Finding::new(Kind::NoMajority, me, &message, remedy);
        findings.push(finding.with_obstacle("no leader of the mesh is known: too few voters can be reached"));
    }
    findings
}

/// Finds the roles without a live holder. Edges are judged with their sources.
fn judge_roles(signs: &Signs) -> Vec<Finding> {
    // A restricted member is not told who holds these roles.
    if signs.is_restricted() {
        return Vec::new();
    }
    let state = &signs.state;
    let mut findings = Vec::new();
    for role in [Role::Coordinator, Role::Planner, Role::Policy, Role::Worker] {
        let is_needed = matches!(role, Role::Planner | Role::Policy);
        let is_wanted = state.desired.get(&role).is_some_and(|desired| desired.count != RoleCount::AtMost(0));
        if !(is_needed || is_wanted) || !state.live_holders(&role).is_empty() {
            continue;
        }
        let message = format!("no live node holds the role {role}");
        let remedy = "Start or undrain a node whose join token allows this role, or add one.";
        let finding = Finding::new(Kind::RoleVacant, &role, &message, remedy);
        findings.push(if is_needed {
            finding.with_obstacle(format!("no node holds the role {role}"))
        } else {
            finding
        });
    }
    findings
}

fn judge_audit(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (&node, reported) in &signs.nodes {
        let Some(error) = &reported.audit_error else { continue };
        let message = format!("{} cannot write its audit log, and so coordinates no statement", signs.name_node(node));
        let remedy = "Check the disk and the folder of its audit log. If a copy of the node has written another chain, \
                      stop the node, move that folder away, and start it (docs/audit.md).";
        let finding = Finding::new(Kind::AuditUnavailable, node, &message, remedy).with_detail(Some(error));
        findings.push(if node == signs.me {
            finding.with_obstacle("the audit log cannot be written")
        } else {
            finding
        });
    }
    findings
}

fn judge_draining(signs: &Signs) -> Vec<Finding> {
    let mut findings = Vec::new();
    for &node in &signs.state.draining {
        let message = format!("{} is draining", signs.name_node(node));
        let remedy = format!("`greylag node undrain {node}` gives it roles again.");
        let finding = Finding::new(Kind::NodeDraining, node, &message, &remedy);
        findings.push(if node == signs.me { finding.with_obstacle("the node is draining") } else { finding });
    }
    findings
}

/// Finds out why this node has no coordinator for its clients, unless it drains.
fn judge_coordinator(signs: &Signs) -> Option<Finding> {
    let me = signs.me;
    let name = signs.name_node(me);
    let remedy = "Clients connect to other nodes.";
    if signs.is_stopping {
        let finding = Finding::new(Kind::NodeStopping, me, &format!("{name} is stopping"), remedy);
        return Some(finding.with_obstacle("the node is stopping"));
    }
    let holds_role = signs.state.holds(me, &Role::Coordinator);
    if (holds_role && signs.runs_coordinator) || signs.state.draining.contains(&me) {
        return None;
    }
    let reason = if holds_role { "is starting its coordinator" } else { "does not hold the role coordinator" };
    let finding = Finding::new(Kind::NoCoordinator, me, &format!("{name} {reason}"), remedy);
    Some(finding.with_obstacle(format!("the node {reason}")))
}
