//! Calls between role actors of different nodes: the [`Peers`] interface and the message type. Production uses
//! ractor_cluster ([`ClusterPeers`]), except for members that only serve sources or are reached through a relay. These
//! members, and simulations, which must run the same way every time, use one stream per call ([`StreamPeers`]). Both
//! carry only small control calls, and never rows. [`RoleDirectory`] lists the role actors of this node.

mod call;
mod cluster;
mod dial;
mod directory;
mod message;
#[cfg(test)]
mod process_test;
mod session;
mod sessions;
mod stream;
mod switchboard;
#[cfg(test)]
mod switchboard_test;

use std::time::Duration;

use async_trait::async_trait;
use greylag_protocol::{
    NodeId, Result,
    messages::control::{ControlReply, ControlRequest},
    state::Role,
};

pub use call::Call;
pub use cluster::ClusterPeers;
pub use directory::{RoleDirectory, RoleGuard};
pub use message::{RoleMessage, Wire, call_actor};
pub use stream::StreamPeers;

/// Most calls of this node in progress at once; further ones wait within their timeouts. This limits the queue behind a
/// slow peer.
const CALLS_MAX: usize = 512;

/// Calls role actors on any node. Every call ends within its timeout, and none is repeated automatically.
#[async_trait]
pub trait Peers: Send + Sync + 'static {
    /// Nodes that hold this role and seem to be reachable, in order of id. A node that was just lost may still be
    /// listed: only a call shows that.
    fn members(&self, role: &Role) -> Vec<NodeId>;

    /// Calls one actor. `ControlReply::Error` is returned as the error it contains. GL4013 if the node or its actor is
    /// not reachable (immediately, if that is known), GL5002 if it does not reply in time, GL5005 if the node is
    /// shutting down, GL4012 for a message over its size limit.
    async fn call(&self, to: NodeId, role: &Role, request: ControlRequest, timeout: Duration) -> Result<ControlReply>;
}
