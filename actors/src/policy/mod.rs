//! The policy role: decides who may do what.
//!
//! Owns: the parsed policies, and the decisions made since they last changed.
//! Calls: no other actor. Policies are in the replicated state, and the tables' columns in the request.
//! Called by: coordinators of any node, through `Peers`.
//! Lost on restart: cached decisions, and requests that wait. Coordinators repeat those at the next policy actor.
//! Recovered on restart: the policies, from the replicated state.

mod actor;
mod core;
mod inputs;
mod memories;
mod origins;
pub mod port;
mod rehearsal;
mod sharing;
mod source_roles;
mod users;

use std::sync::Arc;

use greylag_protocol::state::Role;

use crate::{ChildSpec, NodeCtx};

/// The role's actor, for the supervisor of roles. One on a node.
pub fn child_spec(ctx: &Arc<NodeCtx>) -> ChildSpec {
    let name = Role::Policy.to_string();
    let full = ctx.name(&name);
    let shared = ctx.clone();
    ChildSpec::of(name, full, move || (actor::PolicyActor, shared.clone())).beside_statements(&ctx.environment)
}
