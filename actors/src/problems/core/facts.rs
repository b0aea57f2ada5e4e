//! The signs from which problems are decided, and the questions that several rules ask of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_cluster::health::Health;
use greylag_protocol::{
    NodeId,
    problem::{Lifetime, NodeSigns},
    state::{ControlState, Member, ResourceId},
};

use crate::problems::sources::SourceCondition;

/// How long a node that has no links to a majority may lack a leader. No election can help such a node, so this only
/// covers links that are made again at once.
pub const UNLINKED_GRACE: Duration = Duration::from_secs(2);

/// Everything that a node knows when the list is made.
#[derive(Debug, Clone)]
pub struct Signs {
    pub me: NodeId,
    pub now_unix_ms: u64,
    pub state: Arc<ControlState>,
    pub voters: BTreeSet<NodeId>,
    /// The members that this node has no link to, each with the reason.
    pub missing_links: BTreeMap<NodeId, String>,
    /// How long this node has been waiting for a majority to confirm a leader.
    pub leaderless: Duration,
    /// The longest time that an ordinary change of the leader takes.
    pub election_grace: Duration,
    pub is_stopping: bool,
    pub runs_coordinator: bool,
    pub authority: Option<Lifetime>,
    /// What this node, and the others that were asked, report about themselves.
    pub nodes: BTreeMap<NodeId, NodeSigns>,
    /// The health of the members, as far as it is known.
    pub health: BTreeMap<NodeId, Health>,
    pub sources: Vec<SourceCondition>,
    pub governance: GovernanceReview,
}

/// The result of reviewing policies, tags and shared views.
#[derive(Debug, Clone)]
pub enum GovernanceReview {
    /// The review has found these resources at fault, each with a line that says why.
    Flaws(Vec<(ResourceId, String)>),
    /// The review has no result, for this reason.
    Unfinished(String),
}

impl Default for GovernanceReview {
    fn default() -> Self {
        Self::Flaws(Vec::new())
    }
}

impl Signs {
    /// Counts the voters that this node has a link to, and itself if it votes.
    pub fn count_reached_voters(&self) -> usize {
        self.voters.iter().filter(|voter| !self.missing_links.contains_key(voter)).count()
    }

    pub fn reaches_majority(&self) -> bool {
        self.count_reached_voters() * 2 > self.voters.len()
    }

    /// Whether a majority has confirmed a leader so recently that no more than an election can be going on.
    pub fn has_leader(&self) -> bool {
        self.leaderless < if self.reaches_majority() { self.election_grace } else { UNLINKED_GRACE }
    }

    /// Lists the other members that this node should have a link to.
    pub fn list_peers(&self) -> Vec<&Member> {
        let Some(me) = self.state.member(self.me) else { return Vec::new() };
        self.state.members.values().filter(|other| should_link(me, other)).collect()
    }

    pub fn is_restricted(&self) -> bool {
        self.state.member(self.me).is_some_and(Member::is_restricted)
    }

    /// Names a node for people. A restricted member does not know the names of other members.
    pub fn name_node(&self, node: NodeId) -> String {
        match self.state.member(node) {
            Some(member) if !member.name.is_empty() => format!("node {} ({node})", member.name),
            _ => format!("node {node}"),
        }
    }
}

/// Whether two members should have a direct link. Two that only dial out never have one, nor do those that may not.
pub fn should_link(one: &Member, other: &Member) -> bool {
    let both_dial_out = one.outbound_only && other.outbound_only;
    one.id != other.id && !both_dial_out && one.may_link(other)
}
