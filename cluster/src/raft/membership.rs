//! The log's membership: which nodes receive the log and which vote. Only the leader changes it, one change at a time.

use std::collections::BTreeSet;

use greylag_protocol::{MeshError, NodeId, Result, state::MemberStatus};
use openraft::{
    ChangeMembers, RaftMetrics,
    async_runtime::WatchReceiver,
    errors::{ClientWriteError, RaftError},
};
use tokio::time::timeout;

use super::{
    RaftNode,
    cluster_view::LogMembership,
    node::{no_leader, outcome_unknown, stopped},
    types::{LogId, Reader, TypeConfig},
};

/// A learner counts as caught up when it is at most this many entries behind.
const CAUGHT_UP_ENTRIES: u64 = 64;

impl RaftNode {
    /// Adds a node as a learner: it receives the log but does not vote. Returns when the change is committed, before
    /// the node has caught up. Idempotent.
    pub async fn add_learner(&self, id: NodeId, reader: Reader) -> Result<()> {
        let (voters, learners) = self.membership();
        if voters.contains(&id) || learners.contains(&id) {
            return Ok(());
        }
        let adding = self.inner.raft.add_learner(id.0, reader, false);
        self.changed(timeout(self.inner.limit, adding).await.map(|added| added.map(drop)))
    }

    /// Replaces the voters; former voters stay as learners.
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>) -> Result<()> {
        let voters: BTreeSet<u64> = voters.into_iter().map(|id| id.0).collect();
        self.change(ChangeMembers::ReplaceAllVoters(voters), true).await
    }

    /// Removes a voter or learner from the log's membership.
    pub async fn remove(&self, id: NodeId) -> Result<()> {
        let one = BTreeSet::from([id.0]);
        let (voters, learners) = self.membership();
        if voters.contains(&id) {
            // Without `retain`, a former voter also leaves the membership.
            return self.change(ChangeMembers::RemoveVoters(one), false).await;
        }
        if learners.contains(&id) {
            return self.change(ChangeMembers::RemoveNodes(one), false).await;
        }
        Ok(())
    }

    async fn change(&self, change: ChangeMembers<u64, Reader>, retain: bool) -> Result<()> {
        let changing = self.inner.raft.change_membership(change, retain);
        self.changed(timeout(self.inner.limit, changing).await.map(|changed| changed.map(drop)))
    }

    fn changed(
        &self,
        result: Result<Result<(), RaftError<TypeConfig, ClientWriteError<TypeConfig>>>, tokio::time::error::Elapsed>,
    ) -> Result<()> {
        match result {
            Ok(Ok(())) => Ok(()),
            Err(_) => Err(outcome_unknown("no majority replied in time")),
            Ok(Err(RaftError::Fatal(e))) => Err(stopped(e)),
            Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                Err(no_leader("this node is no longer the leader"))
            }
            Ok(Err(RaftError::APIError(e))) => {
                Err(MeshError::proposal_refused(format!("cannot change the log's membership: {e}")))
            }
        }
    }

    /// Voters and learners of the log, as last known to this node.
    pub fn membership(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        (membership.voter_ids().map(NodeId).collect(), membership.learner_ids().map(NodeId).collect())
    }

    /// The log's membership with the replication progress, which only the leader knows.
    pub(super) fn log_membership(&self) -> LogMembership {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let numbered = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
        let unfinished = match membership.get_joint_config().as_slice() {
            [_, .., last] => Some(numbered(last)),
            _ => None,
        };
        let last = metrics.last_log_index.unwrap_or(0);
        let near = |matched: &Option<LogId>| matched.is_some_and(|id| id.index + CAUGHT_UP_ENTRIES >= last);
        let matched = metrics.replication.iter().flatten();
        LogMembership {
            voters: membership.voter_ids().map(NodeId).collect(),
            learners: membership.learner_ids().map(NodeId).collect(),
            unfinished,
            caught_up: matched.filter(|(_, matched)| near(matched)).map(|(id, _)| NodeId(*id)).collect(),
        }
    }

    /// If this node leads, hands leadership over to the voter that is up and has most of the log, and waits briefly
    /// until it leads.
    pub async fn transfer_leadership(&self) {
        let state = self.state();
        let up = |id: u64| state.member(NodeId(id)).is_none_or(|m| m.status == MemberStatus::Up);
        let furthest = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            let voters: BTreeSet<u64> = metrics.membership_config.membership().voter_ids().collect();
            let others = metrics.replication.iter().flatten();
            let others = others.filter(|(id, _)| **id != self.inner.id.0 && voters.contains(*id) && up(**id));
            // The voter with most of the log; among equals, the one with the smallest id.
            others.max_by_key(|(id, matched)| (**matched, std::cmp::Reverse(**id))).map(|(id, _)| *id)
        };
        if let Some(to) = furthest {
            self.transfer_leadership_to(NodeId(to)).await;
        }
    }

    /// If this node leads, hands leadership over to this voter, and waits briefly until another node leads.
    pub(crate) async fn transfer_leadership_to(&self, to: NodeId) {
        if self.inner.raft.trigger().transfer_leader(to.0).await.is_ok() {
            let me = self.inner.id.0;
            let gone = |m: &RaftMetrics<TypeConfig>| m.current_leader.is_some_and(|leader| leader != me);
            let _ = self.inner.raft.wait(Some(self.inner.limit)).metrics(gone, "another node leads").await;
        }
    }
}
