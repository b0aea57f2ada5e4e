//! Moves roles whose holders are all in one site or zone, while a member elsewhere could hold them. `plan` never does
//! that, because it only fills places.
//!
//! INVARIANT: one step replaces at most one holder of each role, and only while another one is up and stays.

use std::collections::BTreeSet;

use greylag_protocol::{
    NodeId,
    state::{ControlState, Member, MemberStatus, Role, RoleChange},
};

use super::{
    domains::{Survivors, Swap, find_swap},
    plan::{count_roles, fits},
};

/// Returns the changes of the next step, or none if the roles are spread as well as the members allow.
pub fn spread_roles(state: &ControlState) -> Vec<RoleChange> {
    let mut loads = count_roles(state);
    let mut changes = Vec::new();
    for (role, holders) in &state.held {
        let load = |node: &NodeId| loads.get(node).copied().unwrap_or(0);
        let Some(Swap { leaves, comes }) = find_role_swap(state, role, holders, load) else { continue };
        loads.entry(leaves).and_modify(|load| *load -= 1);
        *loads.entry(comes).or_default() += 1;
        changes.push(RoleChange { role: role.clone(), node: leaves, held: false });
        changes.push(RoleChange { role: role.clone(), node: comes, held: true });
    }
    changes
}

/// The role goes from the holder with most roles to the member with fewest.
pub(super) fn find_role_swap(
    state: &ControlState,
    role: &Role,
    holders: &BTreeSet<NodeId>,
    load: impl Fn(&NodeId) -> usize,
) -> Option<Swap> {
    // The planner follows the coordinator.
    if *role == Role::Planner {
        return None;
    }
    let desired = state.desired.get(role)?;
    let is_up = |node: &NodeId| state.member(*node).is_some_and(|member| member.status == MemberStatus::Up);
    if !holders.iter().all(is_up) {
        return None;
    }
    let can_take = |member: &&Member| {
        is_up(&member.id)
            && !holders.contains(&member.id)
            && fits(member, role, &desired.labels)
            && !has_failed_at(state, member.id, role)
    };
    let mut may_come: Vec<NodeId> = state.members.values().filter(can_take).map(|member| member.id).collect();
    may_come.sort_by_key(&load);
    let mut may_leave: Vec<NodeId> = holders.iter().copied().collect();
    may_leave.sort_by_key(&load);
    may_leave.reverse();
    find_swap(state, holders, Survivors::One, &may_leave, &may_come)
}

/// Returns whether the node could not reach the source when it last had this edge. Its back-off may be over, but spread
/// alone is no reason to exchange a working edge for another try.
fn has_failed_at(state: &ControlState, node: NodeId, role: &Role) -> bool {
    let Role::Edge(source) = role else { return false };
    state.unreached.get(source).is_some_and(|nodes| nodes.contains_key(&node))
}
