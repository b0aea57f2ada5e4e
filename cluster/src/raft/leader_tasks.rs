//! Computes the leader's tasks as a pure function of its cluster view. An empty list means that nothing has to change.
//!
//! INVARIANT: only removed members leave the log; a member that is down continues as a learner when it comes back.
//! `voters` decides who votes, one change at a time, and a change that was begun is completed before anything else.

use std::{collections::BTreeSet, time::Duration};

use greylag_protocol::{
    Backoff, NodeId, SourceName,
    state::{Command, ControlState, Member, MemberStatus, Role, RoleChange, Unreached, list_standard_roles},
};

use super::{
    cluster_view::{ClusterView, is_up},
    types::Reader,
    voters::{blocks_spread, desired_voters},
};
use crate::{
    identity::certificate::fingerprint,
    placement::{plan, spread_roles},
};

/// How long a node that could not reach a source does not get its edge again, if others can take it.
const UNREACHED: Backoff = Backoff { min: Duration::from_secs(30), max: Duration::from_secs(32 * 60) };
/// A member that only runs stages is removed once it has been down for so long. A restart takes less.
const WORKER_ABSENCE_MAX: Duration = Duration::from_secs(60);
/// Most role changes in one command; the rest follows later.
const ASSIGN_CHANGES_MAX: usize = 4096;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum LeaderTask {
    Propose(Command),
    AddLearner { node: NodeId, reader: Reader },
    ChangeVoters(BTreeSet<NodeId>),
    RemoveFromLog(NodeId),
    HandOver,
}

/// The tasks in the order in which to perform them. If one fails, the rest is skipped, and the tasks are computed
/// again.
pub(super) fn leader_tasks(view: &ClusterView<'_>) -> Vec<LeaderTask> {
    if view.state.mesh.is_none() {
        return Vec::new();
    }
    let mut leader_tasks = statuses(view);
    if should_hand_over(view) {
        leader_tasks.push(LeaderTask::HandOver);
        return leader_tasks;
    }
    leader_tasks.extend(log_membership(view));
    leader_tasks.extend(voter_flags(view));
    leader_tasks.extend(reset_backoffs(view));
    leader_tasks.extend(remove_absent_workers(view));
    leader_tasks.extend(rotation_ends(view));
    leader_tasks.extend(add_missing_roles(view.state));
    // A placement is valid only for the epoch it was computed from, so no other command may raise the epoch first.
    if !leader_tasks.iter().any(|task| matches!(task, LeaderTask::Propose(_))) {
        let mut changes = plan(view.state);
        if changes.is_empty() && leader_tasks.is_empty() && view.is_quiet {
            changes = spread_roles(view.state);
        }
        changes.retain(|change| !has_time(view, change));
        changes.truncate(ASSIGN_CHANGES_MAX);
        if !changes.is_empty() {
            leader_tasks.push(LeaderTask::Propose(Command::Assign { at: view.state.epoch, changes }));
        }
    }
    leader_tasks
}

/// Whether a draining node keeps a role for now, so that its queries can finish. Roles that are no longer desired are
/// taken at once, and so are the roles of a node that is down and idle roles that other nodes hold.
fn has_time(view: &ClusterView<'_>, change: &RoleChange) -> bool {
    let Some(member) = view.state.member(change.node) else { return false };
    let desired = change.role == Role::Planner || view.state.desired.contains_key(&change.role);
    if change.held || !desired || member.status != MemberStatus::Draining {
        return false;
    }
    let rests = view.state.idle_roles.get(&change.node).is_some_and(|roles| roles.contains(&change.role));
    if rests && view.state.others_stay(change.node, &change.role) {
        return false;
    }
    // A start in the future comes from another node's clock. One further ahead than the grace period counts as long
    // past.
    let (since, now) = (member.status_since_unix_ms, view.now_unix_ms);
    since.abs_diff(now) < view.drain_grace_ms
}

fn statuses(view: &ClusterView<'_>) -> Vec<LeaderTask> {
    let change = |member: &Member| {
        let here = member.id == view.me || view.connected.contains(&member.id);
        let to = match member.status {
            MemberStatus::Down if here && view.state.draining.contains(&member.id) => MemberStatus::Draining,
            MemberStatus::Down if here => MemberStatus::Up,
            MemberStatus::Up | MemberStatus::Draining if view.gone.contains(&member.id) && !here => MemberStatus::Down,
            _ => return None,
        };
        let (node, from, now_unix_ms) = (member.id, member.status, view.now_unix_ms);
        Some(LeaderTask::Propose(Command::SetStatus { node, from, to, now_unix_ms }))
    };
    view.state.members.values().filter_map(change).collect()
}

/// A leader that is leaving, cannot write or has to give up its vote hands over first, if another voter can take over.
fn should_hand_over(view: &ClusterView<'_>) -> bool {
    let leaving = match view.state.member(view.me) {
        Some(me) => me.status == MemberStatus::Draining,
        None => view.state.removed.contains(&view.me),
    };
    let must_go = leaving || view.disk_refuses || blocks_spread(view);
    must_go && view.log.voters.iter().any(|node| *node != view.me && is_up(view, *node))
}

/// The first due change of the log's membership, since only one can be made at a time.
fn log_membership(view: &ClusterView<'_>) -> Option<LeaderTask> {
    let log = view.log;
    if let Some(voters) = &log.unfinished {
        return Some(LeaderTask::ChangeVoters(voters.clone()));
    }
    let in_log = |node: &NodeId| log.voters.contains(node) || log.learners.contains(node);
    let voters = desired_voters(view);
    let removed_votes = view.state.removed.iter().any(|node| log.voters.contains(node) && *node != view.me);
    if let Some(voters) = voters.clone().filter(|_| removed_votes)
        && voters.len() >= log.voters.len()
    {
        // Another member takes over its vote before it is removed, so that the removal does not reduce fault tolerance.
        return Some(LeaderTask::ChangeVoters(voters));
    }
    if let Some(node) = view.state.removed.iter().find(|node| in_log(node) && **node != view.me) {
        return Some(LeaderTask::RemoveFromLog(*node));
    }
    if let Some(member) = view.state.members.values().find(|member| !in_log(&member.id)) {
        let reader = if member.is_restricted() { Reader::Part } else { Reader::Whole };
        return Some(LeaderTask::AddLearner { node: member.id, reader });
    }
    voters.map(LeaderTask::ChangeVoters)
}

/// Ends the trust in the former CA once its time is over and every member that is up has a certificate of the new one.
fn rotation_ends(view: &ClusterView<'_>) -> Option<LeaderTask> {
    let (rotation, facts) = (view.state.rotation.as_ref()?, view.state.mesh.as_ref()?);
    let new = fingerprint(&facts.ca_certificate);
    let left = |member: &Member| member.status == MemberStatus::Down || member.certified_by == new;
    let over = view.now_unix_ms >= rotation.until_unix_ms && view.state.members.values().all(left);
    over.then(|| LeaderTask::Propose(Command::EndRotation { former_ca: rotation.former_ca.clone() }))
}

/// Gives the mesh the standard roles that did not exist when it was founded, as far as its level allows.
fn add_missing_roles(state: &ControlState) -> impl Iterator<Item = LeaderTask> {
    let missing = list_standard_roles(state.level).into_iter().filter(|(role, _)| !state.desired.contains_key(role));
    let commands = missing.map(|(role, desired)| Command::AddRole { role, desired });
    commands.filter(|command| command.level() <= state.level).map(LeaderTask::Propose)
}

/// Removes the members that only run stages and stay down. They cannot propose that themselves.
fn remove_absent_workers(view: &ClusterView<'_>) -> Vec<LeaderTask> {
    let is_absent = |member: &&Member| {
        let since = Duration::from_millis(member.status_since_unix_ms.abs_diff(view.now_unix_ms));
        // A new leader has not heard from anybody yet.
        let is_gone = member.status == MemberStatus::Down && view.gone.contains(&member.id);
        is_gone && !view.connected.contains(&member.id) && since >= WORKER_ABSENCE_MAX
    };
    let absent = view.state.members.values().filter(|member| member.is_worker_only()).filter(is_absent);
    absent.map(|member| LeaderTask::Propose(Command::Remove { node: member.id })).collect()
}

/// Resets the back-off of nodes that may try a source again.
fn reset_backoffs(view: &ClusterView<'_>) -> Vec<LeaderTask> {
    let entries = view.state.unreached.iter().flat_map(|(source, nodes)| nodes.iter().map(move |of| (source, of)));
    let over = entries.filter(|(_, (_, entry))| {
        let since = Duration::from_millis(entry.since_unix_ms.abs_diff(view.now_unix_ms));
        entry.excluded && since >= UNREACHED.delay(entry.tries)
    });
    let reset_backoff = |(source, (node, entry)): (&SourceName, (&NodeId, &Unreached))| {
        LeaderTask::Propose(Command::ResetBackoff { node: *node, source: source.clone(), tries: entry.tries })
    };
    over.map(reset_backoff).collect()
}

/// Publishes in the state which members vote.
fn voter_flags(view: &ClusterView<'_>) -> Vec<LeaderTask> {
    if view.log.unfinished.is_some() {
        return Vec::new();
    }
    let votes = |member: &Member| view.log.voters.contains(&member.id);
    let wrong = view.state.members.values().filter(|member| member.voter != votes(member));
    wrong.map(|member| LeaderTask::Propose(Command::SetVoter { node: member.id, voter: votes(member) })).collect()
}
