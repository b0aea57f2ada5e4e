//! What supervision needs to know of a node, and nothing of the mesh's state.
//!
//! INVARIANT: no actor gets its ractor name but through [`ActorHome::name`]: ractor's registry is one per process.

use greylag_protocol::{MeshId, NodeId};
use ractor::ActorCell;

use super::tree::ActorTree;

/// Where an actor lives.
#[derive(Debug, Clone)]
pub struct ActorHome {
    pub node: NodeId,
    pub tree: ActorTree,
    /// Seed for jitter.
    pub seed: u64,
    prefix: String,
}

impl ActorHome {
    pub fn new(node: NodeId, seed: u64) -> Self {
        Self { node, tree: ActorTree::new(node), seed, prefix: format!("{node}/") }
    }

    /// Embedded nodes share a process, and each is `n1` of its own mesh.
    #[must_use]
    pub fn qualify_names(self, mesh: MeshId) -> Self {
        Self { prefix: format!("{}@{mesh}/", self.node), ..self }
    }

    /// Name of an actor in this process: `edge/orders` becomes `n3@MESH/edge/orders`.
    pub fn name(&self, local: &str) -> String {
        format!("{}{local}", self.prefix)
    }

    /// Name of an actor within its node: the reverse of [`Self::name`]. Empty for an actor without a name.
    pub fn local_name(&self, cell: &ActorCell) -> String {
        let name = cell.get_name().unwrap_or_default();
        name.strip_prefix(&self.prefix).unwrap_or(&name).to_owned()
    }
}
