//! Describes the mesh from this node's own state and links, so that it can be diagnosed when no statement runs.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use greylag_protocol::{
    NodeId,
    admin::{MemberOverview, MeshOverview},
    messages::health::DiskReport,
    problem::Lifetime,
    state::Member,
};
use tokio::time::Instant;

use super::Mesh;
use crate::{
    LinkState,
    identity::certificate::{Validity, validity_of},
};

/// Longest wait for a majority to confirm the leader: longer than an election.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

impl Mesh {
    /// The members as this node sees them. Takes two seconds if there is no leader.
    pub async fn describe(&self) -> MeshOverview {
        let is_confirmed = matches!(tokio::time::timeout(CONFIRM_TIMEOUT, self.catch_up()).await, Ok(Ok(())));
        let state = self.state();
        let voters = self.list_voters();
        let missing_links = self.list_missing_links();
        let describe = |member: &Member| MemberOverview {
            id: member.id,
            name: member.name.clone(),
            address: member.address.clone(),
            status: member.status,
            voter: voters.contains(&member.id),
            roles: state.roles_of(member.id).iter().map(ToString::to_string).collect(),
            link_error: missing_links.get(&member.id).cloned(),
        };
        let leader = if is_confirmed { self.leader().0 } else { None };
        MeshOverview { node: self.node(), leader, members: state.members.values().map(describe).collect() }
    }

    /// Returns whether this node leads or has heard a leader within this time, and has links to a majority of the
    /// voters. That is no proof of a leader, as [`Self::catch_up`] gives one, but it sends nothing.
    pub async fn seems_led(&self, within: Duration) -> bool {
        let voters = self.list_voters();
        let links = self.inner.board.links();
        let reached = voters.iter().filter(|voter| **voter == self.node() || links.connection(**voter).is_some());
        2 * reached.count() > voters.len() && self.inner.raft.hears_leader(within).await
    }

    /// The voters, as this node's log has them.
    pub fn list_voters(&self) -> BTreeSet<NodeId> {
        self.inner.raft.membership().0
    }

    /// The other members that this node has no link to, each with the reason.
    pub fn list_missing_links(&self) -> BTreeMap<NodeId, String> {
        let links = self.links().borrow().clone();
        let mut missing = BTreeMap::new();
        for &node in self.state().members.keys() {
            if node != self.node() && links.get(&node) != Some(&LinkState::Connected) {
                let error = self.link_error(node);
                missing.insert(node, error.map_or_else(|| "it has not connected".to_owned(), |error| error.message));
            }
        }
        missing
    }

    /// What this node has measured of the disk with its log.
    pub fn report_disk(&self) -> DiskReport {
        self.inner.raft.disk().report(Instant::now())
    }

    /// The lifetime of the certificate that this node shows to other members.
    pub fn find_certificate_lifetime(&self) -> Option<Lifetime> {
        self.inner.keyring.get_own_validity().map(Lifetime::from)
    }

    /// The lifetime of the certificate of the mesh's current CA.
    pub fn find_authority_lifetime(&self) -> Option<Lifetime> {
        validity_of(&self.inner.keyring.ca_certificate()).ok().map(Lifetime::from)
    }
}

impl From<Validity> for Lifetime {
    fn from(validity: Validity) -> Self {
        Self::new(validity.issued_unix_ms, validity.expires_unix_ms)
    }
}
