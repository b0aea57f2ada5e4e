//! One link to a peer, direct or relayed, and which of two such links stays. `links` has the table of all.

use std::time::Duration;

use greylag_protocol::NodeId;
use quinn::Connection;
use tokio::time::Instant;

/// Age from which a link carries the links of others. Nodes that have just started dial each other within this time,
/// so they need no relay.
const SETTLED: Duration = Duration::from_secs(2);

/// A connection on which a peer has replied.
pub(super) struct Link {
    pub connection: Connection,
    pub dialled_by: NodeId,
    /// The relays that carry the connection, the nearest first. A direct link has none.
    pub via: Vec<NodeId>,
    pub since: Instant,
}

impl Link {
    pub(super) fn is_direct(&self) -> bool {
        self.via.is_empty()
    }

    pub(super) fn is_settled(&self) -> bool {
        self.since.elapsed() >= SETTLED
    }

    /// Returns whether this link stays when the peer has replied on a newer connection too.
    pub(super) fn outranks(&self, newer: &Self, preferred: NodeId) -> bool {
        match (self.is_direct(), newer.is_direct()) {
            (false, true) => false,
            // A peer looks for a relay only when it has no link. So it has lost this one, unless the two crossed.
            (true, false) => !self.is_settled(),
            // A node does not dial while it has such a link, so of two that it has dialled only the newer one works.
            _ => self.dialled_by != newer.dialled_by && self.dialled_by == preferred,
        }
    }
}

/// A link that can carry the links of others.
pub(super) struct Carrier {
    pub peer: NodeId,
    pub connection: Connection,
    /// The relays of the link itself.
    pub via: Vec<NodeId>,
}
