//! The table of links: at most one connection per peer, whichever side dialled it, and this node's view of each peer.
//!
//! INVARIANT: a peer is `Connected` only through a connection on which it has replied. If there are two, both ends keep
//! the same one.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};

use greylag_protocol::{ErrorCode, MeshError, NodeId, messages::health::PeerHealth};
use parking_lot::Mutex;
use quinn::{Connection, ConnectionError, VarInt};
use tokio::{sync::watch, time::Instant};

use super::refusal;
use crate::raft::LinkState;

/// Close reason for blocked peers.
pub(super) const BLOCKED: &str = "a chaos experiment has dropped the link";

#[derive(Clone)]
pub(crate) struct Links {
    inner: Arc<Inner>,
}

struct Inner {
    table: Mutex<Table>,
    states: watch::Sender<BTreeMap<NodeId, LinkState>>,
}

#[derive(Default)]
struct Table {
    links: BTreeMap<NodeId, Link>,
    peers: BTreeSet<NodeId>,
    /// The last reason why a peer could not be reached.
    errors: BTreeMap<NodeId, MeshError>,
    /// The addresses at which peers were last dialled.
    addresses: BTreeMap<NodeId, Vec<SocketAddr>>,
    /// When a connection attempt last came from a peer's address.
    heard: BTreeMap<NodeId, Instant>,
    /// When the last link to a peer ended, if the peer stopped cleanly.
    stopped: BTreeMap<NodeId, Instant>,
    /// Until when a peer gets no link.
    blocked: BTreeMap<NodeId, Instant>,
    /// Whether this node was told that it is no longer a member.
    removed: bool,
}

impl Table {
    fn record_error(&mut self, peer: NodeId, why: MeshError) {
        self.removed |= why.code == ErrorCode::NotAMember && why.message == super::REMOVED;
        self.errors.insert(peer, why);
    }

    fn close_if_blocked(&self, peer: NodeId, connection: &Connection) -> bool {
        let is_blocked = self.blocked.get(&peer).is_some_and(|until| Instant::now() < *until);
        if is_blocked {
            connection.close(refusal::code(ErrorCode::PeerUnreachable), BLOCKED.as_bytes());
        }
        is_blocked
    }

    fn is_connected(&self, peer: &NodeId) -> bool {
        self.links.get(peer).is_some_and(|link| link.connection.close_reason().is_none())
    }
}

struct Link {
    connection: Connection,
    dialled_by: NodeId,
}

impl Links {
    pub(crate) fn new() -> Self {
        let (states, _) = watch::channel(BTreeMap::new());
        Self { inner: Arc::new(Inner { table: Mutex::default(), states }) }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<BTreeMap<NodeId, LinkState>> {
        self.inner.states.subscribe()
    }

    /// The connection to a peer, if there is one.
    pub(crate) fn connection(&self, peer: NodeId) -> Option<Connection> {
        let table = self.inner.table.lock();
        let link = table.links.get(&peer)?;
        link.connection.close_reason().is_none().then(|| link.connection.clone())
    }

    /// Replaces the set of peers to report on.
    pub(crate) fn set_peers(&self, peers: BTreeSet<NodeId>) {
        let mut table = self.inner.table.lock();
        table.errors.retain(|peer, _| peers.contains(peer));
        table.addresses.retain(|peer, _| peers.contains(peer));
        table.heard.retain(|peer, _| peers.contains(peer));
        table.stopped.retain(|peer, _| peers.contains(peer));
        table.peers = peers;
        self.publish(&table);
    }

    /// Adds a connection on which the peer has replied. If there are two live connections, both ends keep the one
    /// dialled by `preferred`; if the same node dialled both, they keep the newer one, because a node does not dial
    /// while it has a link. Returns whether the connection was accepted; if not, it was closed.
    pub(crate) fn offer(&self, peer: NodeId, connection: &Connection, dialled_by: NodeId, preferred: NodeId) -> bool {
        let mut table = self.inner.table.lock();
        if table.close_if_blocked(peer, connection) {
            return false;
        }
        let bye = VarInt::from_u32(refusal::CODE_BYE);
        if let Some(link) = table.links.get(&peer).filter(|link| link.connection.close_reason().is_none()) {
            if link.dialled_by != dialled_by && link.dialled_by == preferred {
                connection.close(bye, b"there is another connection");
                return false;
            }
            link.connection.close(bye, b"replaced by another connection");
        }
        table.links.insert(peer, Link { connection: connection.clone(), dialled_by });
        table.errors.remove(&peer);
        table.heard.remove(&peer);
        self.publish(&table);
        true
    }

    /// Removes a closed connection, unless another one has replaced it.
    pub(crate) fn closed(&self, peer: NodeId, connection: &Connection, why: MeshError) {
        let mut table = self.inner.table.lock();
        if table.links.get(&peer).is_some_and(|link| link.connection.stable_id() == connection.stable_id()) {
            table.links.remove(&peer);
            table.record_error(peer, why);
            match connection.close_reason() {
                Some(ConnectionError::ApplicationClosed(close)) if close.reason == super::STOPPED => {
                    table.stopped.insert(peer, Instant::now())
                }
                _ => table.stopped.remove(&peer),
            };
            // Attempts received before the loss say nothing about the time after it.
            table.heard.remove(&peer);
            self.publish(&table);
        }
    }

    /// Records a failed dial, unless the peer has made a link in the meantime.
    pub(crate) fn failed(&self, peer: NodeId, why: MeshError) {
        let mut table = self.inner.table.lock();
        if table.peers.contains(&peer) && !table.links.contains_key(&peer) {
            table.record_error(peer, why);
        }
    }

    /// Records the addresses at which a peer is about to be dialled.
    pub(crate) fn dialled(&self, peer: NodeId, addresses: &[SocketAddr]) {
        let mut table = self.inner.table.lock();
        if table.peers.contains(&peer) {
            table.addresses.insert(peer, addresses.to_vec());
        }
    }

    /// Records a connection attempt from this address. It proves only that packets from there arrive here.
    pub(crate) fn heard(&self, address: SocketAddr, now: Instant) {
        let mut table = self.inner.table.lock();
        let found = table.addresses.iter().find(|(_, addresses)| addresses.contains(&address));
        if let Some(peer) = found.map(|(peer, _)| *peer) {
            table.heard.insert(peer, now);
        }
    }

    /// This node's view of every peer.
    pub(crate) fn sights(&self, now: Instant) -> BTreeMap<NodeId, PeerHealth> {
        let table = self.inner.table.lock();
        let health = |peer: &NodeId| match table.heard.get(peer) {
            _ if table.is_connected(peer) => PeerHealth::Linked,
            // It is heard and refused, which says nothing against the network.
            _ if table.errors.get(peer).is_some_and(|why| why.code == ErrorCode::ProtocolVersion) => PeerHealth::Silent,
            Some(heard) => PeerHealth::Heard { ago_ms: now.duration_since(*heard).as_millis() as u64 },
            None => PeerHealth::Silent,
        };
        table.peers.iter().map(|peer| (*peer, health(peer))).collect()
    }

    /// Microseconds, for each connected peer.
    pub(crate) fn measure_round_trips(&self) -> BTreeMap<NodeId, u64> {
        let table = self.inner.table.lock();
        let connected = table.links.iter().filter(|(peer, _)| table.is_connected(peer));
        connected.map(|(peer, link)| (*peer, link.connection.rtt().as_micros() as u64)).collect()
    }

    /// Why there is no link to a peer.
    pub(crate) fn error(&self, peer: NodeId) -> Option<MeshError> {
        self.inner.table.lock().errors.get(&peer).cloned()
    }

    pub(crate) fn find_clean_stop(&self, peer: NodeId) -> Option<Instant> {
        self.inner.table.lock().stopped.get(&peer).copied()
    }

    /// Whether another node has reported that this one was removed.
    pub(crate) fn is_removed(&self) -> bool {
        self.inner.table.lock().removed
    }

    pub(crate) fn mark_removed(&self) {
        self.inner.table.lock().removed = true;
    }

    /// Closes the link to a peer, as if it had been lost.
    pub(crate) fn close(&self, peer: NodeId) {
        if let Some(connection) = self.connection(peer) {
            connection.close(VarInt::from_u32(refusal::CODE_BYE), b"reconnecting");
        }
    }

    pub(crate) fn block_peers(&self, until: BTreeMap<NodeId, Instant>) {
        let mut table = self.inner.table.lock();
        table.blocked = until;
        for (peer, link) in &table.links {
            table.close_if_blocked(*peer, &link.connection);
        }
    }

    pub(crate) fn close_if_blocked(&self, peer: NodeId, connection: &Connection) -> bool {
        self.inner.table.lock().close_if_blocked(peer, connection)
    }

    /// Closes the links to all nodes for which `stays` returns false.
    pub(crate) fn close_others(&self, stays: impl Fn(NodeId) -> bool) {
        let table = self.inner.table.lock();
        for link in table.links.iter().filter(|(peer, _)| !stays(**peer)).map(|(_, link)| link) {
            link.connection.close(refusal::code(ErrorCode::NotAMember), super::REMOVED.as_bytes());
        }
    }

    fn publish(&self, table: &Table) {
        let state = |peer: &NodeId| if table.is_connected(peer) { LinkState::Connected } else { LinkState::Lost };
        let states: BTreeMap<_, _> = table.peers.iter().map(|peer| (*peer, state(peer))).collect();
        self.inner.states.send_if_modified(|old| {
            let changed = *old != states;
            *old = states;
            changed
        });
    }
}
