//! Describes the mesh from this node's own state and links, so that it can be diagnosed when no statement runs.

use std::time::Duration;

use greylag_protocol::{
    admin::{MemberOverview, MeshOverview},
    state::Member,
};

use super::Mesh;

/// Longest wait for a majority to confirm the leader: longer than an election.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

impl Mesh {
    /// The members as this node sees them. Takes two seconds if there is no leader.
    pub async fn describe(&self) -> MeshOverview {
        let is_confirmed = matches!(tokio::time::timeout(CONFIRM_TIMEOUT, self.catch_up()).await, Ok(Ok(())));
        let (state, links, (voters, _)) = (self.state(), self.inner.board.links(), self.inner.raft.membership());
        let describe = |member: &Member| {
            let is_linked = member.id == self.node() || links.connection(member.id).is_some();
            let why =
                || links.error(member.id).map_or_else(|| "it has not connected".to_owned(), |error| error.message);
            MemberOverview {
                id: member.id,
                name: member.name.clone(),
                address: member.address.clone(),
                status: member.status,
                voter: voters.contains(&member.id),
                roles: state.roles_of(member.id).iter().map(ToString::to_string).collect(),
                link_error: (!is_linked).then(why),
            }
        };
        let leader = self.leader().0.filter(|_| is_confirmed);
        MeshOverview { node: self.node(), leader, members: state.members.values().map(describe).collect() }
    }
}
