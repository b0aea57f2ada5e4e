//! The worker role: runs stages of large statements for all coordinators.
//!
//! Owns: the tasks of running statements, with the memory of one query for each, and the output that they keep on disk.
//! Calls: the query engine, a library in the same process; the coordinator of its node, if it has one, which opens the
//! sub-queries of tasks; other workers, for the rows of theirs.
//! Called by: coordinators, with signed stages; the nodes of a run, for the rows of its tasks.
//! Lost on restart: all tasks, and their output on disk. Other workers repeat these tasks if their statement keeps its
//! output, and otherwise the statement.
//! Recovered on restart: nothing.

mod accept;
mod actor;
mod core;
mod run;
mod subqueries;

use std::sync::Arc;

use greylag_cluster::Incoming;
use greylag_protocol::state::Role;
use tokio::sync::{Mutex, mpsc};

use crate::{ChildSpec, NodeCtx};

/// The role's actor, for the supervisor of roles. One on a node.
pub fn child_spec(ctx: &Arc<NodeCtx>) -> ChildSpec {
    let name = Role::Worker.to_string();
    let (full, ctx) = (ctx.name(&name), ctx.clone());
    ChildSpec::of(name, full, move || (actor::WorkerActor, ctx.clone()))
}

/// The task that accepts stage streams. Every node runs it; one without the role declines them.
pub fn accept_spec(ctx: &Arc<NodeCtx>, streams: mpsc::Receiver<Incoming>) -> ChildSpec {
    let (node, streams) = (ctx.clone(), Arc::new(Mutex::new(streams)));
    ChildSpec::task(&ctx.home, "stage-accept", move || accept::accept_streams(node.clone(), streams.clone()))
}
