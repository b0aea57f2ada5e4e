//! What a stream to another node has to know of the link to it.

use std::time::Duration;

use greylag_cluster::LinkState;
use greylag_protocol::{MeshError, NodeId, ipc::Compression, state::MemberStatus};

use crate::NodeCtx;

/// None on loopback, where bytes are cheaper than compressing them.
pub fn compression(ctx: &NodeCtx, node: NodeId) -> Compression {
    let state = ctx.mesh.state();
    let address = state.member(node).and_then(|member| member.address.parse::<std::net::SocketAddr>().ok());
    match address {
        Some(address) if address.ip().is_loopback() => Compression::None,
        _ => Compression::Lz4,
    }
}

/// Returns when the node has been lost: its link here, or its place among the members that are up. A stream may take
/// longer to die than either.
pub async fn node_lost(ctx: &NodeCtx, node: NodeId) -> MeshError {
    let mut links = ctx.mesh.links();
    let mut states = ctx.mesh.watch();
    loop {
        if links.borrow_and_update().get(&node) == Some(&LinkState::Lost) {
            return MeshError::peer_unreachable(format!("the link to {node} was lost"));
        }
        let up = states.borrow_and_update().member(node).is_some_and(|m| m.status != MemberStatus::Down);
        if !up {
            return MeshError::peer_unreachable(format!("{node} is down"));
        }
        let changed = tokio::select! {
            biased;
            changed = links.changed() => changed,
            changed = states.changed() => changed,
        };
        if changed.is_err() {
            // The mesh is closing; the stream itself will tell.
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}
