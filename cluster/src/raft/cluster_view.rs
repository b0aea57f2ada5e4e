//! What the leader knows about the cluster when it decides on its tasks and on the voters.

use std::collections::BTreeSet;

use greylag_protocol::{
    NodeId,
    state::{ControlState, MemberStatus},
};

/// The log's own membership, as the leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct LogMembership {
    pub voters: BTreeSet<NodeId>,
    pub learners: BTreeSet<NodeId>,
    /// The target voters of a membership change that was begun but not completed.
    pub unfinished: Option<BTreeSet<NodeId>>,
    /// Nodes that have nearly the whole log.
    pub caught_up: BTreeSet<NodeId>,
}

/// The leader's view of the cluster.
#[derive(Debug)]
pub(super) struct ClusterView<'a> {
    pub me: NodeId,
    pub state: &'a ControlState,
    pub log: &'a LogMembership,
    pub connected: &'a BTreeSet<NodeId>,
    /// Out of contact for longer than the grace period.
    pub gone: &'a BTreeSet<NodeId>,
    /// Out of contact for so long that other members replace them as voters.
    pub lost: &'a BTreeSet<NodeId>,
    pub now_unix_ms: u64,
    /// Longest time for running queries to finish on a draining node.
    pub drain_grace_ms: u64,
    /// This node's disk rejects writes to the log.
    pub disk_refuses: bool,
    /// The leader has had nothing to do for a while, so its last step has taken effect, and it may take one for spread.
    pub is_quiet: bool,
}

pub(super) fn is_up(view: &ClusterView<'_>, node: NodeId) -> bool {
    let up = view.state.member(node).is_some_and(|member| member.status == MemberStatus::Up);
    up && (node == view.me || view.connected.contains(&node))
}
