//! The state machine of client connections: which are accepted, and which are closed to make room. It uses no sockets
//! and no clock.
//!
//! INVARIANT: there are never more unauthenticated connections than the limit, and a new connection is always accepted.

use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr};

use greylag_protocol::state::Network;

/// Addresses with up to this many unauthenticated connections are treated alike.
const USUAL_PER_ADDRESS: usize = 8;

/// Identifies a connection. Later connections have higher numbers.
pub(super) type ConnectionId = u64;

/// `T` closes a connection.
#[derive(Debug)]
pub(super) struct Pool<T> {
    unauthenticated_max: usize,
    authenticated_per_address_max: usize,
    next: ConnectionId,
    unauthenticated: BTreeMap<ConnectionId, Waiting<T>>,
    authenticated: BTreeMap<ConnectionId, Network>,
    networks: BTreeMap<Network, Counts>,
}

#[derive(Debug)]
struct Waiting<T> {
    network: Network,
    /// Whether it has sent anything.
    heard: bool,
    close: T,
}

#[derive(Debug, Default)]
struct Counts {
    unauthenticated: usize,
    authenticated: usize,
}

/// Why a connection with a valid credential is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// It was closed in the meantime.
    Closed,
    /// Its address has reached the limit of authenticated connections.
    AddressFull,
}

impl<T> Pool<T> {
    pub fn new(unauthenticated_max: usize, authenticated_per_address_max: usize) -> Self {
        Self {
            unauthenticated_max: unauthenticated_max.max(1),
            authenticated_per_address_max,
            next: 0,
            unauthenticated: BTreeMap::new(),
            authenticated: BTreeMap::new(),
            networks: BTreeMap::new(),
        }
    }

    /// Adds a connection, and returns the one to close in exchange, if any.
    pub fn enter(&mut self, address: IpAddr, close: T) -> (ConnectionId, Option<T>) {
        let closed = if self.unauthenticated.len() >= self.unauthenticated_max { self.evict() } else { None };
        let (id, network) = (self.next, Network::of_client(address));
        self.next += 1;
        self.networks.entry(network).or_default().unauthenticated += 1;
        self.unauthenticated.insert(id, Waiting { network, heard: false, close });
        (id, closed)
    }

    /// Removes the unauthenticated connection least likely to authenticate. It belongs to the address with the most of
    /// them; connections that have not sent anything go first, then the oldest.
    pub fn evict(&mut self) -> Option<T> {
        let rank = |id: ConnectionId, waiting: &Waiting<T>| {
            let count = self.networks.get(&waiting.network).map_or(0, |counts| counts.unauthenticated);
            (count.max(USUAL_PER_ADDRESS), !waiting.heard, Reverse(id))
        };
        let (id, _) = self.unauthenticated.iter().max_by_key(|(id, waiting)| rank(**id, waiting))?;
        self.take_out(*id).map(|waiting| waiting.close)
    }

    /// Records that a connection has sent data.
    pub fn heard(&mut self, id: ConnectionId) {
        if let Some(waiting) = self.unauthenticated.get_mut(&id) {
            waiting.heard = true;
        }
    }

    /// Moves a connection out of the pool. True if it was in the pool.
    pub fn authenticate(&mut self, id: ConnectionId) -> Result<bool, Refusal> {
        if self.authenticated.contains_key(&id) {
            return Ok(false);
        }
        let network = self.unauthenticated.get(&id).ok_or(Refusal::Closed)?.network;
        let counts = self.networks.entry(network).or_default();
        if counts.authenticated >= self.authenticated_per_address_max {
            return Err(Refusal::AddressFull);
        }
        counts.authenticated += 1;
        self.take_out(id);
        self.authenticated.insert(id, network);
        Ok(true)
    }

    /// Removes a connection. True if it was authenticated.
    pub fn leave(&mut self, id: ConnectionId) -> bool {
        self.take_out(id);
        let Some(network) = self.authenticated.remove(&id) else { return false };
        self.count_down(network, |counts| &mut counts.authenticated);
        true
    }

    fn take_out(&mut self, id: ConnectionId) -> Option<Waiting<T>> {
        let waiting = self.unauthenticated.remove(&id)?;
        self.count_down(waiting.network, |counts| &mut counts.unauthenticated);
        Some(waiting)
    }

    fn count_down(&mut self, network: Network, which: impl Fn(&mut Counts) -> &mut usize) {
        let Some(counts) = self.networks.get_mut(&network) else { return };
        let count = which(counts);
        *count = count.saturating_sub(1);
        if counts.unauthenticated == 0 && counts.authenticated == 0 {
            self.networks.remove(&network);
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    /// A pool that identifies connections by names.
    fn pool() -> Pool<&'static str> {
        Pool::new(20, 2)
    }

    #[test]
    fn a_flood_from_one_address_closes_its_own_connections_only() {
        let mut pool = pool();
        let (patient, none) = pool.enter(address("10.0.0.1"), "patient");
        assert_eq!(none, None);
        let closed: Vec<_> = (0..500).filter_map(|_| pool.enter(address("10.0.0.9"), "flood").1).collect();
        assert_eq!(closed, ["flood"; 481]);
        assert_eq!(pool.authenticate(patient), Ok(true));
        // The same if one subscriber uses all addresses of its /64.
        let (patient, _) = pool.enter(address("10.0.0.1"), "patient");
        for host in 0..500 {
            assert_eq!(pool.enter(address(&format!("2001:db8::{host:x}")), "flood").1, Some("flood"));
        }
        assert_eq!(pool.authenticate(patient), Ok(true));
    }

    #[test]
    fn of_equals_the_silent_one_goes_first_and_then_the_oldest() {
        let mut pool = pool();
        let names = ["first", "second", "third"];
        let ids = names.map(|name| pool.enter(address("10.0.0.1"), name).0);
        pool.heard(ids[0]);
        assert_eq!(
            [pool.evict(), pool.evict(), pool.evict(), pool.evict()],
            [Some("second"), Some("third"), Some("first"), None]
        );
        assert_eq!(pool.authenticate(ids[0]), Err(Refusal::Closed));
    }

    #[test]
    fn an_address_has_so_many_authenticated_connections_and_what_leaves_makes_room() {
        let mut pool = pool();
        let ids: Vec<_> = (0..3).map(|_| pool.enter(address("10.0.0.1"), "x").0).collect();
        assert_eq!((pool.authenticate(ids[0]), pool.authenticate(ids[0])), (Ok(true), Ok(false)));
        assert_eq!(pool.authenticate(ids[1]), Ok(true));
        assert_eq!(pool.authenticate(ids[2]), Err(Refusal::AddressFull));
        let (other, _) = pool.enter(address("10.0.0.2"), "x");
        assert_eq!(pool.authenticate(other), Ok(true));
        assert!(pool.leave(ids[0]) && !pool.leave(ids[0]));
        assert_eq!(pool.authenticate(ids[2]), Ok(true));
        for id in [ids[1], ids[2], other] {
            assert!(pool.leave(id));
        }
        assert!(pool.networks.is_empty());
    }
}
