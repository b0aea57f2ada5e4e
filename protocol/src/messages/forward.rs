//! Requests from members to the leader, on `Forward` streams.

use serde::{Deserialize, Serialize};

use crate::{
    error::MeshError,
    ids::NodeId,
    state::{Command, Member, Outcome},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardRequest {
    /// Commits this command.
    Propose(Box<Command>),
    /// Requests the log index that the caller must have applied to see everything committed so far.
    ReadIndex,
    /// Requests the addresses of the members that may vote. Every member replies, for a caller that reaches no leader.
    Addresses,
    /// Requests the voters, as a restricted edge may know them. Every member that supports `Level::CHAOS` replies.
    Voters,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardReply {
    Committed(Outcome),
    ReadIndex(u64),
    /// This node is not the leader, and nothing was written. Contains the leader, if known.
    NotLeader(Option<NodeId>),
    Failed(MeshError),
    Addresses(Vec<String>),
    Voters(Vec<Member>),
}
