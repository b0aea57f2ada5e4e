//! What a stream to another node has to know of the link to it.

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

/// Returns when this node has lost its link to the other one.
pub async fn node_lost(ctx: &NodeCtx, node: NodeId) -> MeshError {
    ctx.mesh.await_link_loss(node).await
}
