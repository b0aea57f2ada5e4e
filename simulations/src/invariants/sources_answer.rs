//! Before the faults and after healing, the mesh becomes whole, and every source answers at every coordinator.

use std::{collections::BTreeMap, rc::Rc};

use greylag_actors::Node;
use greylag_cluster::{LinkState, placement::plan};
use greylag_protocol::state::MemberStatus;

use super::{Check, violate};
use crate::{
    outcome::{Call, Ending, Violation},
    world::machine::Machine,
};

const NAME: &str = "sources-answer";

/// All nodes run, follow one leader, have one state and run their roles.
pub fn check_whole(machines: &[Rc<Machine>]) -> Check {
    let machines: Vec<&Rc<Machine>> = machines.iter().filter(|machine| !machine.is_latecomer.get()).collect();
    let mut views = BTreeMap::new();
    for machine in &machines {
        let (name, is_unrestricted) = (&machine.spec.name, machine.spec.is_unrestricted());
        let Some(obstacle) = machine.inspect(|node| find_obstacle(node, is_unrestricted, machines.len())) else {
            let why = machine.last_error.borrow().as_ref().map(|error| format!(": {error}")).unwrap_or_default();
            return violate(NAME, format!("{name} has not started{why}"));
        };
        if let Some(obstacle) = obstacle {
            return violate(NAME, format!("{name} {obstacle}"));
        }
        views.insert(machine.inspect(|node| (node.ctx().mesh.leader(), node.ctx().mesh.state().epoch)), name);
    }
    match views.values().collect::<Vec<_>>()[..] {
        [behind, .., ahead] => violate(NAME, format!("{behind} and {ahead} differ in their leader or state")),
        _ => Ok(()),
    }
}

pub fn check_probe(probe: &Call) -> Check {
    match probe.error.as_ref().filter(|_| probe.ending == Ending::Failed) {
        Some(error) => violate(
            NAME,
            format!("`{}` does not answer at {}: {error}", probe.sources.concat(), probe.nodes.join(", ")),
        ),
        None => Ok(()),
    }
}

pub fn report_unfinished(what: &str) -> Violation {
    Violation { invariant: NAME.into(), message: format!("this does not end: {what}") }
}

/// Only an unrestricted node knows and reaches all others.
fn find_obstacle(node: &Node, is_unrestricted: bool, members: usize) -> Option<String> {
    let (ctx, state) = (node.ctx(), node.ctx().mesh.state());
    let running = ctx.directory.roles();
    let unlinked = ctx.mesh.links().borrow().iter().find(|(_, link)| **link == LinkState::Lost).map(|(id, _)| *id);
    if ctx.mesh.leader().0.is_none() {
        Some("knows no leader".into())
    } else if let Some(role) = state.roles_of(ctx.node).iter().find(|role| !running.contains(role)) {
        Some(format!("does not run its role {role}"))
    } else if !is_unrestricted {
        None
    } else if let Some(peer) = unlinked.and_then(|id| state.member(id)) {
        let why = ctx.mesh.link_error(peer.id).map(|error| format!(": {error}")).unwrap_or_default();
        Some(format!("has no link to {}{why}", peer.name))
    } else if let Some(peer) = ctx.mesh.list_relayed_links().keys().find_map(|id| state.member(*id)) {
        Some(format!("has no direct link to {}", peer.name))
    } else if let Some(member) = state.members.values().find(|member| member.status != MemberStatus::Up) {
        Some(format!("sees {} as {:?}", member.name, member.status))
    } else if state.members.len() != members {
        Some(format!("knows {} members, not {members}", state.members.len()))
    } else {
        plan(&state).first().map(|change| format!("waits for the role {} to move", change.role))
    }
}
