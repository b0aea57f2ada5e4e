//! The state of a background statement, as coordinators tell it to each other and to gateways.

use serde::{Deserialize, Serialize};

use crate::{error::MeshError, ids::NodeId};

/// The progress of a background statement.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The node where it runs or ran.
    pub node: NodeId,
    /// Rows that are ready to be fetched.
    pub rows: u64,
    pub state: JobState,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobState {
    Running,
    Done,
    Failed(MeshError),
}
