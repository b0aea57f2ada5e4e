//! Decides which members vote: 1, 3 or 5 of them, spread over failure domains. Pure: returns one change at a time, or
//! none.
//!
//! - Members were added: learners that have caught up become voters, so that the number of voters is odd.
//! - A voter was removed, is draining, or is down for longer than the grace period: a learner that is up and has caught
//!   up replaces it. The former voter becomes a learner, and may vote again when a voter is needed.
//! - Members were removed: if no member can replace them as voters, the number of voters is reduced to an odd one.
//! - One site or zone has so many voters that the others are no majority: a learner elsewhere replaces one of them. If
//!   only three voters can be spread well enough, there are three.
//!
//! INVARIANT: a voter that is down or draining loses its vote only in the change that gives it to another member, so a
//! loss never reduces the number of voters. That number follows the number of members, not of those that are up: a loss
//! moves one vote once, and the return moves none, unless the spread needs it.

use std::collections::BTreeSet;

use greylag_protocol::{
    NodeId,
    state::{Member, MemberStatus},
};

use super::cluster_view::{ClusterView, is_up};
use crate::placement::domains::{
    Survivors, Swap, can_vote, count_neighbours, find_preparing_swap, find_swap, measure_best_voters,
};

/// The voters there should be, if they differ from the current ones.
pub(super) fn desired_voters(view: &ClusterView<'_>) -> Option<BTreeSet<NodeId>> {
    moved(view).or_else(|| added(view)).or_else(|| given_up(view)).or_else(|| spread(view))
}

/// Number of voters for this number of members. An even number tolerates no more losses than one voter less.
fn size_for(view: &ClusterView<'_>, members: usize) -> usize {
    match members {
        5.. if !are_three_safer(view) => 5,
        3.. => 3,
        _ => 1,
    }
}

/// Returns whether three voters could survive the loss of any site, or of any zone, and five could not. That is so with
/// three members in one zone, and one in each of two others.
fn are_three_safer(view: &ClusterView<'_>) -> bool {
    let members: Vec<NodeId> = view.state.members.values().filter(|m| can_vote(m)).map(|member| member.id).collect();
    let is_exposed = |size| measure_best_voters(view.state, &members, size).map(|exposure| exposure > 0);
    members.len() >= 5 && is_exposed(3) < is_exposed(5)
}

/// Gives one vote to a learner in another site or zone. This node keeps its vote, because it leads.
fn spread(view: &ClusterView<'_>) -> Option<BTreeSet<NodeId>> {
    let others: Vec<NodeId> = view.log.voters.iter().rev().copied().filter(|voter| *voter != view.me).collect();
    Some(find_safe_swap(view, &others)?.apply_to(&view.log.voters))
}

/// Returns whether only the leader's own vote stands in the way of a better spread. Another leader can move it.
pub(super) fn blocks_spread(view: &ClusterView<'_>) -> bool {
    find_safe_swap(view, &[view.me]).is_some() && desired_voters(view).is_none()
}

/// Finds a swap of votes that improves the spread, or prepares one that does. All voters must be up, so that the change
/// costs no tolerance.
fn find_safe_swap(view: &ClusterView<'_>, may_leave: &[NodeId]) -> Option<Swap> {
    let voters = &view.log.voters;
    if !view.is_quiet || !voters.iter().all(|voter| is_up(view, *voter)) {
        return None;
    }
    let may_come: Vec<NodeId> = candidates(view).map(|member| member.id).collect();
    find_swap(view.state, voters, Survivors::Majority, may_leave, &may_come)
        .or_else(|| find_preparing_swap(view.state, voters, may_leave, &may_come))
}

/// Replaces one voter that should not vote by a learner.
fn moved(view: &ClusterView<'_>) -> Option<BTreeSet<NodeId>> {
    let leaves = view.log.voters.iter().filter_map(|node| Some((reason(view, *node)?, *node))).min()?.1;
    let mut voters = view.log.voters.clone();
    voters.remove(&leaves);
    let comes = best(view, &voters, candidates(view).map(|member| member.id).collect())?;
    voters.insert(comes);
    Some(voters)
}

/// Why a voter should be replaced, the most urgent reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Removed,
    Lost,
    Draining,
}

fn reason(view: &ClusterView<'_>, node: NodeId) -> Option<Reason> {
    let Some(member) = view.state.member(node) else {
        // A node that the state does not know yet keeps its vote.
        return view.state.removed.contains(&node).then_some(Reason::Removed);
    };
    match member.status {
        MemberStatus::Down if view.lost.contains(&node) => Some(Reason::Lost),
        _ if view.state.draining.contains(&node) => Some(Reason::Draining),
        _ => None,
    }
}

/// Promotes learners to voters, as many as the number of live members allows.
fn added(view: &ClusterView<'_>) -> Option<BTreeSet<NodeId>> {
    let mut voters = view.log.voters.clone();
    let mut left: BTreeSet<NodeId> = candidates(view).map(|member| member.id).collect();
    let able = able(view).count();
    let size = size_for(view, able).min(voters.len() + left.len());
    let size = if size.is_multiple_of(2) { size.saturating_sub(1) } else { size };
    while voters.len() < size {
        let comes = best(view, &voters, left.clone())?;
        left.remove(&comes);
        voters.insert(comes);
    }
    (voters.len() > view.log.voters.len()).then_some(voters)
}

/// Turns voters into learners if there are too few members for that many. Never this node, which leads.
fn given_up(view: &ClusterView<'_>) -> Option<BTreeSet<NodeId>> {
    let mut voters = view.log.voters.clone();
    // Every member that could vote, up or not, and every current voter.
    let eligible = view.state.members.values().filter(|m| can_vote(m) || voters.contains(&m.id)).count();
    let size = size_for(view, eligible);
    while voters.len() > size {
        let rank =
            |node: NodeId| (node != view.me, !is_up(view, node), count_neighbours(view.state, &voters, node), node);
        let leaves = voters.iter().copied().max_by_key(|node| rank(*node)).filter(|node| *node != view.me)?;
        voters.remove(&leaves);
    }
    (voters.len() < view.log.voters.len()).then_some(voters)
}

/// Members that can vote now: up, in contact, not leaving, and allowed to.
fn able<'a>(view: &'a ClusterView<'_>) -> impl Iterator<Item = &'a Member> {
    view.state.members.values().filter(|member| can_vote(member) && is_up(view, member.id))
}

/// Learners among them that have caught up.
fn candidates<'a>(view: &'a ClusterView<'_>) -> impl Iterator<Item = &'a Member> {
    let log = view.log;
    able(view).filter(|member| log.learners.contains(&member.id) && log.caught_up.contains(&member.id))
}

/// The best addition to `voters`: from the site and zone with the fewest of them, then the smallest id.
fn best(view: &ClusterView<'_>, voters: &BTreeSet<NodeId>, from: BTreeSet<NodeId>) -> Option<NodeId> {
    from.into_iter().min_by_key(|node| (count_neighbours(view.state, voters, *node), *node))
}
