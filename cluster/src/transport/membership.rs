//! Decides which nodes may connect, by the latest information: the replicated state or, before that has arrived, the
//! members named at this node's enrolment and the voters that others have introduced.
//!
//! INVARIANT: a node that the state lists as removed is refused, whatever else is known about it.

use std::{collections::BTreeMap, sync::Arc};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    authorization::Requirement,
    state::{ControlState, Member},
};
use tokio::sync::watch;

/// Most voters kept that the state does not name yet.
const INTRODUCED_MAX: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerStatus {
    Member,
    Removed,
    /// Unknown or not known yet: the log may be behind.
    Unknown,
}

/// How a peer is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Peer {
    pub id: NodeId,
    /// `host:port`; empty if it is not known.
    pub address: String,
    pub outbound_only: bool,
}

impl Peer {
    pub(crate) fn can_be_dialled(&self) -> bool {
        !self.outbound_only && !self.address.is_empty()
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Membership {
    me: NodeId,
    enrolled_with: Arc<BTreeMap<NodeId, String>>,
    introduced: watch::Sender<BTreeMap<NodeId, Member>>,
    state: watch::Receiver<Arc<ControlState>>,
}

impl Membership {
    pub(crate) fn new(me: NodeId, members: &[(NodeId, String)], state: watch::Receiver<Arc<ControlState>>) -> Self {
        Self {
            me,
            enrolled_with: Arc::new(members.iter().cloned().collect()),
            introduced: watch::Sender::new(BTreeMap::new()),
            state,
        }
    }

    /// Believes only a member that may vote: as a leader, it could name any member anyway.
    pub(super) fn introduce_voters(&self, by: NodeId, voters: Vec<Member>) {
        if self.check(by, Requirement::Voter).is_err() {
            return;
        }
        let state = self.state.borrow().clone();
        let is_new = |id: &NodeId| !state.members.contains_key(id) && !state.removed.contains(id);
        self.introduced.send_modify(|introduced| {
            introduced.retain(|id, _| is_new(id));
            let voters = voters.into_iter().filter(|voter| is_new(&voter.id)).take(INTRODUCED_MAX - introduced.len());
            introduced.extend(voters.map(|voter| (voter.id, voter)));
        });
    }

    pub(super) fn watch_introductions(&self) -> watch::Receiver<BTreeMap<NodeId, Member>> {
        self.introduced.subscribe()
    }

    pub(super) fn has_other_key(&self, node: NodeId, key: &[u8]) -> bool {
        let (state, introduced) = (self.state.borrow(), self.introduced.borrow());
        state.member(node).or(introduced.get(&node)).is_some_and(|member| member.public_key != key)
    }

    fn is_vouched_for(&self, node: NodeId) -> bool {
        node == self.me || self.enrolled_with.contains_key(&node) || self.introduced.borrow().contains_key(&node)
    }

    /// Notifies when the state has changed.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<ControlState>> {
        self.state.clone()
    }

    pub(crate) fn peer_status(&self, node: NodeId) -> PeerStatus {
        let state = self.state.borrow();
        if state.removed.contains(&node) {
            PeerStatus::Removed
        } else if state.members.contains_key(&node) || self.is_vouched_for(node) {
            PeerStatus::Member
        } else {
            PeerStatus::Unknown
        }
    }

    /// Whether a node's join token satisfies the requirement of a request. GL4016 if not, GL4001 if it is not a member.
    pub(crate) fn check(&self, node: NodeId, requirement: Requirement) -> Result<()> {
        let state = self.state.borrow();
        match state.member(node) {
            Some(member) => requirement.check(member),
            // These may all vote.
            None if !state.removed.contains(&node) && self.is_vouched_for(node) => Ok(()),
            None => {
                Err(MeshError::new(ErrorCode::NotAMember, format!("{node} is not a member, as far as this node knows")))
            }
        }
    }

    /// All other members.
    pub(crate) fn peers(&self) -> BTreeMap<NodeId, Peer> {
        let state = self.state.borrow();
        let enrolled_with = self
            .enrolled_with
            .iter()
            .map(|(id, address)| (*id, Peer { id: *id, address: address.clone(), outbound_only: address.is_empty() }));
        let me = state.member(self.me);
        let may_link = |node: &NodeId| me.zip(state.member(*node)).is_none_or(|(me, other)| me.may_link(other));
        let introduced = self.introduced.borrow();
        let members = introduced.iter().chain(&state.members).filter(|(id, _)| may_link(id)).map(|(id, member)| {
            (*id, Peer { id: *id, address: member.address.clone(), outbound_only: member.outbound_only })
        });
        enrolled_with.chain(members).filter(|(id, _)| *id != self.me && !state.removed.contains(id)).collect()
    }
}

/// Which of two nodes dials the other: the one that cannot be dialled itself, otherwise the one with the lower id.
pub(crate) fn dialler(a: (NodeId, bool), b: (NodeId, bool)) -> NodeId {
    match (a, b) {
        ((a, true), (_, false)) => a,
        ((_, false), (b, true)) => b,
        ((a, _), (b, _)) => a.min(b),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::{
        NodeUuid,
        state::{Allowed, Member, MemberStatus},
    };
    use uuid::Uuid;

    use super::*;

    fn member(id: u64) -> Member {
        Member {
            id: NodeId(id),
            uuid: NodeUuid(Uuid::from_u128(id.into())),
            name: format!("node-{id}"),
            address: format!("new-{id}:7400"),
            gateway: None,
            labels: BTreeMap::new(),
            outbound_only: id == 4,
            voter: true,
            status: MemberStatus::Up,
            status_since_unix_ms: 0,
            public_key: Vec::new(),
            allowed: None,
            certified_by: Vec::new(),
        }
    }

    #[test]
    fn the_state_goes_before_what_was_said_at_enrolment() {
        let (send, receive) = watch::channel(Arc::new(ControlState::default()));
        let named =
            [(NodeId(1), "old-1:7400".to_owned()), (NodeId(2), "old-2:7400".to_owned()), (NodeId(3), String::new())];
        let membership = Membership::new(NodeId(2), &named, receive);
        let addresses = || membership.peers().into_values().map(|peer| peer.address).collect::<Vec<_>>();
        assert_eq!(addresses(), ["old-1:7400", ""]);
        assert!(!membership.peers()[&NodeId(3)].can_be_dialled());
        assert_eq!(membership.peer_status(NodeId(4)), PeerStatus::Unknown);

        let mut state = ControlState::default();
        state.members.extend([1, 2, 4].map(|id| (NodeId(id), member(id))));
        state.removed.insert(NodeId(3));
        send.send(Arc::new(state)).unwrap();
        assert_eq!(addresses(), ["new-1:7400", "new-4:7400"]);
        let standings = [1, 2, 3, 4, 5].map(|id| membership.peer_status(NodeId(id)));
        use PeerStatus::{Member, Removed, Unknown};
        assert_eq!(standings, [Member, Member, Removed, Member, Unknown]);
    }

    #[test]
    fn a_member_is_what_its_token_allows_and_until_the_log_has_come_what_it_was_named_as() {
        let (send, receive) = watch::channel(Arc::new(ControlState::default()));
        let membership = Membership::new(NodeId(2), &[(NodeId(1), String::new()), (NodeId(3), String::new())], receive);
        let check = |id, requirement| membership.check(NodeId(id), requirement).map_err(|error| error.code);
        assert_eq!(check(1, Requirement::Voter), Ok(()));
        assert_eq!(check(4, Requirement::Member), Err(ErrorCode::NotAMember));

        let mut state = ControlState::default();
        state.members.extend([1, 2, 4].map(|id| (NodeId(id), member(id))));
        state.members.get_mut(&NodeId(4)).unwrap().allowed = Some([Allowed::AnyEdge].into());
        state.removed.insert(NodeId(3));
        send.send(Arc::new(state)).unwrap();
        assert_eq!(check(1, Requirement::Voter), Ok(()));
        assert_eq!(check(3, Requirement::Member), Err(ErrorCode::NotAMember));
        assert_eq!(check(4, Requirement::Member), Ok(()));
        for requirement in [Requirement::Coordinator, Requirement::Voter] {
            assert_eq!(check(4, requirement), Err(ErrorCode::NotAllowed));
        }
    }

    #[test]
    fn only_who_may_vote_introduces_voters_and_the_state_goes_first() {
        let edge = Member { allowed: Some([Allowed::AnyEdge].into()), ..member(4) };
        let members = [member(1), member(2), edge].map(|member| (member.id, member)).into();
        let state = ControlState { members, removed: [NodeId(3)].into(), ..ControlState::default() };
        let (send, receive) = watch::channel(Arc::new(state));
        let membership = Membership::new(NodeId(2), &[], receive);
        let may_vote = |id| membership.check(NodeId(id), Requirement::Voter).is_ok();
        for by in [3, 4, 5, 1] {
            membership.introduce_voters(NodeId(by), (3..100).map(member).collect());
            assert_eq!([3, 4, 5, 99].map(may_vote), [false, false, by == 1, false]);
        }
        assert!(membership.has_other_key(NodeId(5), b"other") && !membership.has_other_key(NodeId(5), b""));
        send.send_modify(|state| Arc::make_mut(state).removed.extend([NodeId(5)]));
        assert!(!may_vote(5) && !membership.peers().contains_key(&NodeId(5)));
    }

    #[test]
    fn one_of_two_dials_and_both_agree_which() {
        for (a, b, expected) in [
            ((1, false), (2, false), 1),
            ((1, false), (2, true), 2),
            ((1, true), (2, false), 1),
            ((1, true), (2, true), 1),
        ] {
            let (a, b) = ((NodeId(a.0), a.1), (NodeId(b.0), b.1));
            assert_eq!(dialler(a, b), NodeId(expected));
            assert_eq!(dialler(b, a), NodeId(expected));
        }
    }
}
