//! Asks other coordinators for the schema of a source that this one has never been able to read. Without the columns of
//! its tables, a statement could not even do without that source.
//!
//! INVARIANT: only nodes that know the request get it.

use std::time::Duration;

use greylag_protocol::{
    NodeId,
    level::Level,
    messages::edge::{EdgeReply, EdgeRequest},
    state::{ControlState, Role},
};

use super::core::{Recall, Recalled};
use crate::{
    NodeCtx,
    coordinator::edges::{call_edge, is_linked},
};

/// Most coordinators that are asked in one attempt.
const ASKED_NODES_MAX: usize = 8;

/// Returns the schema of the first coordinator that has one. Each has `within` to reply.
pub(super) async fn recall_schema(ctx: &NodeCtx, recall: &Recall, within: Duration) -> Option<Recalled> {
    let state = ctx.mesh.state();
    let source = &recall.source;
    for node in choose_coordinators(ctx, &state, recall.failures) {
        let request = EdgeRequest::RecallSchema { source: source.clone(), version: recall.version, epoch: state.epoch };
        match call_edge(ctx, source, node, request, within).await {
            Ok(EdgeReply::Recalled { schema, read_at }) if schema.source == *source => {
                tracing::debug!(%source, %node, "another coordinator has told the tables of a source");
                return Some(Recalled { schema: schema.into(), read_at });
            }
            Ok(_) => tracing::debug!(%source, %node, "a coordinator returned an unexpected reply to `RecallSchema`"),
            Err(error) => tracing::debug!(%source, %node, code = %error.code, "a schema could not be recalled"),
        }
    }
    None
}

/// In a large mesh, each further attempt goes to the next coordinators.
fn choose_coordinators(ctx: &NodeCtx, state: &ControlState, failures: u32) -> Vec<NodeId> {
    let mut nodes = state.live_holders(&Role::Coordinator);
    nodes.retain(|node| *node != ctx.node && is_linked(ctx, *node) && state.find_level_of(*node) >= Level::RELAYS);
    let asked_before = (failures as usize).saturating_mul(ASKED_NODES_MAX);
    let first = asked_before.checked_rem(nodes.len()).unwrap_or(0);
    nodes.rotate_left(first);
    nodes.truncate(ASKED_NODES_MAX);
    nodes
}
