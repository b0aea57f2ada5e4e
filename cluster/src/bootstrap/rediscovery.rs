//! Finds members that are not at the addresses in the state, which cannot change until a majority has found each other.
//! While a link is missing, this node checks who is at its seeds and at the addresses that other members know. That is
//! also how it learns that a restored mesh has replaced its own.
//!
//! INVARIANT: this only chooses addresses; certificates decide who gets a link. A removed node is never believed.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use greylag_protocol::{
    Backoff, NodeId,
    frame::StreamTag,
    messages::forward::{ForwardReply, ForwardRequest},
    state::Member,
};
use quinn::Connection;

use super::{DiscoveredPeers, ask::ask_own_status};
use crate::{
    identity::{Keyring, NodeKey, certificate::fingerprint},
    raft::LinkState,
    transport::{Endpoint, PeerStatus, Proposer, identified},
};

/// Pauses between two searches.
const PAUSE: Backoff = Backoff { min: Duration::from_millis(500), max: Duration::from_secs(3) };
/// Most names, and most announced addresses, in one search.
const ADDRESSES_MAX: usize = 64;
/// Most members asked for addresses in one search, and the time limit of each reply.
const ASKED_MAX: usize = 2;
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Rediscovery {
    pub seeds: Vec<String>,
    pub discovered_peers: Option<DiscoveredPeers>,
    pub endpoint: Endpoint,
    pub key: Arc<NodeKey>,
    pub keyring: Arc<Keyring>,
    pub proposer: Proposer,
}

impl Rediscovery {
    /// Runs until dropped.
    pub(crate) async fn run(self) {
        let (board, mut searches) = (&self.proposer.board, 0u32);
        loop {
            let (state, mut peers) = (self.proposer.state(), board.addresses());
            // The others report their new addresses to the leader, once they have found it.
            peers.retain(|id, address| !address.is_empty() && state.member(*id).is_none_or(Member::may_vote));
            let (linked, missing): (BTreeMap<_, _>, BTreeMap<_, _>) =
                peers.into_iter().partition(|(id, _)| board.links().connection(*id).is_some());
            if missing.is_empty() {
                searches = 0;
                board.redirect_dials(BTreeMap::new());
            } else {
                searches = searches.saturating_add(1);
                board.redirect_dials(self.find_members(&missing, linked.into_keys().collect()).await);
            }
            tokio::time::sleep(PAUSE.delay(searches.max(1))).await;
        }
    }

    async fn find_members(
        &self,
        missing: &BTreeMap<NodeId, String>,
        linked: Vec<NodeId>,
    ) -> BTreeMap<NodeId, SocketAddr> {
        let (board, state, mut names) = (&self.proposer.board, self.proposer.state(), self.seeds.clone());
        for peer in linked.iter().take(ASKED_MAX) {
            let reply = board.call(*peer, StreamTag::Forward, &ForwardRequest::Addresses, ASK_TIMEOUT).await;
            if let Ok(ForwardReply::Addresses(addresses)) = reply {
                names.extend(addresses);
            }
        }
        names.extend(missing.iter().map(|(id, address)| state.member(*id).map_or(address, |m| &m.address).clone()));
        names.truncate(ADDRESSES_MAX);
        let named = self.endpoint.resolve_all(&names).await;
        let announced = self.discovered_peers.as_ref().map(DiscoveredPeers::addresses).unwrap_or_default();
        let mut addresses: BTreeSet<_> = announced.into_iter().take(ADDRESSES_MAX).chain(named.clone()).collect();
        for connection in linked.into_iter().filter_map(|peer| board.links().connection(peer)) {
            addresses.remove(&connection.remote_address());
        }
        let probes: Vec<_> = addresses.iter().map(|at| self.identify_member(*at, named.contains(at))).collect();
        let found = join_all(probes).await.into_iter().zip(addresses);
        found.filter_map(|(node, address)| Some((node.filter(|node| missing.contains_key(node))?, address))).collect()
    }

    /// The member at an address. Anybody can send announcements, so only a node at an address that `is_named` by the
    /// configuration or by members can end this node's membership.
    async fn identify_member(&self, address: SocketAddr, is_named: bool) -> Option<NodeId> {
        // Without this node's certificate, which may have expired meanwhile.
        let dialler = self.endpoint.join_dialler(Some(fingerprint(&self.keyring.ca_certificate()))).ok()?;
        let connection = self.endpoint.dial_with(dialler, address).await.ok()?;
        let (peer, board) = (identified(&connection).ok()?, &self.proposer.board);
        let is_known = peer.node == board.me() || board.addresses().contains_key(&peer.node);
        if is_known && !board.has_other_key(&peer) {
            return Some(peer.node);
        }
        if is_named && !self.proposer.state().removed.contains(&peer.node) {
            self.check_membership(&connection).await;
        }
        None
    }

    /// Asks a node that has a certificate of this mesh, but is unknown here, whether this one is still a member.
    async fn check_membership(&self, connection: &Connection) {
        let (me, address) = (self.proposer.me, connection.remote_address());
        let is_removed = match ask_own_status(connection, me, &self.key).await {
            Some(PeerStatus::Removed) => true,
            // One of the two has joined the lost mesh after its backup. If it is the other, this node must not stop.
            Some(PeerStatus::Unknown) => {
                tracing::warn!(%address, "a voter does not know this node: one of the two is from before a restore");
                let is_learner = self.proposer.state().member(me).is_some_and(|member| !member.voter);
                is_learner && !self.reaches_member().await
            }
            Some(PeerStatus::Member) | None => false,
        };
        if is_removed {
            tracing::error!(%address, "the mesh at this address continues without this node");
            self.proposer.board.links().mark_removed();
        }
    }

    /// Whether a link comes up in half of the time that a starting node waits for a leader.
    async fn reaches_member(&self) -> bool {
        let mut links = self.proposer.board.links().watch();
        let linked = links.wait_for(|links| links.values().any(|link| *link == LinkState::Connected));
        tokio::time::timeout(self.proposer.limit / 2, linked).await.is_ok()
    }
}
