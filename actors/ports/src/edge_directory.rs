//! What the engine may ask about the placement of roles, both while it plans and while it assigns stages.

use greylag_protocol::{NodeId, SourceName};

/// Lists the nodes that would serve a source now, and those that would run stages.
pub trait EdgeDirectory: Send + Sync {
    fn edges(&self, source: &SourceName) -> Vec<NodeId>;

    /// This node comes first if it is a worker.
    fn list_workers(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Whether a worker's join token lets it only compute. It gets no task that reads a source or applies a mask.
    fn is_restricted(&self, _worker: NodeId) -> bool {
        false
    }
}
