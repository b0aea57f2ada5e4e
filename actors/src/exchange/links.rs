//! What a stream to another node has to know of the link to it.

use greylag_cluster::LinkState;
use greylag_protocol::{MeshError, NodeId, ipc::Compression};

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

/// Returns when this node has lost its link to the other one. A stream may take longer to die. That the leader has lost
/// a node counts for nothing here: the transport then checks the link.
pub async fn node_lost(ctx: &NodeCtx, node: NodeId) -> MeshError {
    let mut links = ctx.mesh.links();
    let is_lost = links.wait_for(|links| node != ctx.node && links.get(&node) != Some(&LinkState::Connected));
    if is_lost.await.is_err() {
        // The mesh is closing; the stream itself will tell.
        return std::future::pending().await;
    }
    MeshError::peer_unreachable(format!("the link to {node} was lost"))
}
