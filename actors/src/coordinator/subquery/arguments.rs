//! What an attempt of a sub-query is started with.

use std::sync::Arc;

use greylag_protocol::{AttemptId, NodeId, resume::ResumePoint};

use super::{RunFacts, core::Rule};
use crate::{
    coordinator::replay_buffer::{ReplayBuffer, core::KeyPosition},
    ports::planner::SubqueryPlan,
};

/// Why an attempt is made, and with what it has to begin: see `Effect::StartAttempt`.
#[derive(Debug, Clone)]
pub struct AttemptOptions {
    pub rule: Rule,
    pub resume: ResumePoint,
    pub reattach: Option<(u32, Rule)>,
    /// Where `resume` ends, for a source that can begin there.
    pub key_position: Option<KeyPosition>,
}

pub struct AttemptArguments {
    pub facts: Arc<RunFacts>,
    pub plan: Arc<SubqueryPlan>,
    /// Name of the snapshot that it reads.
    pub snapshot: Option<String>,
    pub id: AttemptId,
    pub edge: NodeId,
    pub options: AttemptOptions,
    pub buffer: ReplayBuffer,
    pub parent_name: String,
}
