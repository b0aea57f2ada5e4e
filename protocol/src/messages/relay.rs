//! Messages with which a node gets a link to a peer through a third node, the relay. They travel on `Relay` streams.
//!
//! After `Connected`, both directions of the stream carry the packets of a QUIC connection between the two ends, each
//! behind its length in two bytes. The relay copies them, and can neither read nor change them.

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RelayRequest {
    /// Asks whether the receiver could carry a link to this node. The reply is `Path`.
    FindPath { to: NodeId },
    /// Asks the receiver to carry a link to this node. `via` lists the relays between the sender and the receiver.
    Connect { to: NodeId, via: Vec<NodeId> },
    /// A relay brings the link of this node. `via` lists all relays, beginning with the one nearest to `from`.
    Accept { from: NodeId, via: Vec<NodeId> },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RelayReply {
    /// The link would pass these further relays after the one that replies.
    Path { via: Vec<NodeId> },
    /// Packets follow. `via` lists all relays, beginning with the one nearest to the node that has asked.
    Connected { via: Vec<NodeId> },
}
