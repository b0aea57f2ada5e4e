//! The datagram network between machines: links with latency, loss and bandwidth, firewalls, and faults. turmoil's own
//! has no bandwidth, and its loss breaks whole links.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use greylag_cluster::environment::Probe;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use tokio::sync::mpsc::{self, Receiver, Sender};

use super::{PORT, socket::DATAGRAM_BYTES_MAX, trace};
use crate::topology::{Link, Topology};

const HEADER_BYTES: usize = 28;
/// A router drops what would wait longer for its link.
const QUEUE_US_MAX: u64 = 200_000;
/// Unread datagrams of a socket.
const INBOX_MAX: usize = 1 << 16;
/// How long a firewall lets replies in.
const PINHOLE_US: u64 = 30_000_000;

#[derive(Debug, Clone)]
pub struct Datagram {
    pub from: SocketAddr,
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
}

/// What a fault does to the datagrams of some directed pairs of machines.
#[derive(Debug, Clone, Default)]
pub struct Disturbance {
    pub pairs: BTreeSet<(usize, usize)>,
    pub loss: f64,
    pub duplication: f64,
    /// Each datagram is delayed by a part of this, so they overtake each other.
    pub jitter_us: u64,
}

#[derive(Debug, Clone, Default)]
pub struct Interface {
    site: usize,
    is_firewalled: bool,
    /// Until when each peer's datagrams pass the firewall.
    pinholes: BTreeMap<usize, u64>,
    busy_until_us: u64,
    pub is_powered: bool,
    pub sent_packets: u64,
    pub sent_bytes: u64,
}

#[derive(Debug)]
pub struct Network {
    pub interfaces: Vec<Interface>,
    /// By the number of their fault.
    pub disturbances: BTreeMap<usize, Disturbance>,
    links: Vec<Vec<Link>>,
    /// All machines of two sites share the link between them.
    busy_until_us: BTreeMap<(usize, usize), u64>,
    sockets: BTreeMap<SocketAddr, Sender<Datagram>>,
    /// By arrival and sequence number.
    in_flight: BTreeMap<(u64, u64), Datagram>,
    sequence: u64,
    now_us: u64,
    random: ChaCha8Rng,
}

/// From the range reserved for documentation.
pub fn make_address(machine: usize) -> SocketAddr {
    SocketAddr::new(Ipv4Addr::new(192, 0, 2, machine as u8 + 1).into(), PORT)
}

impl Network {
    pub fn new(topology: &Topology, random: ChaCha8Rng) -> Self {
        let interfaces = topology.nodes.iter().map(|node| Interface {
            site: node.site,
            is_firewalled: node.outbound_only,
            ..Interface::default()
        });
        Self {
            interfaces: interfaces.collect(),
            disturbances: BTreeMap::new(),
            links: topology.links.clone(),
            busy_until_us: BTreeMap::new(),
            sockets: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            sequence: 0,
            now_us: 0,
            random,
        }
    }

    pub fn bind(&mut self, address: SocketAddr) -> Receiver<Datagram> {
        let (sender, inbox) = mpsc::channel(INBOX_MAX);
        self.sockets.insert(address, sender);
        inbox
    }

    pub fn send(&mut self, datagram: Datagram) {
        let (Some(from), Some(to)) = (self.find_machine(datagram.from), self.find_machine(datagram.to)) else { return };
        trace::record_bytes(
            [self.now_us, from as u64, to as u64].map(u64::to_le_bytes).as_flattened(),
            &datagram.bytes,
        );
        if from == to {
            return self.enqueue(self.now_us, datagram);
        }
        let Some(mut arrival_us) = self.cross_link(from, to, datagram.bytes.len()) else { return };
        let mut is_duplicated = false;
        for disturbance in self.disturbances.values().filter(|disturbance| disturbance.pairs.contains(&(from, to))) {
            if self.random.random_bool(disturbance.loss) {
                return;
            }
            arrival_us += self.random.random_range(0..=disturbance.jitter_us);
            is_duplicated |= self.random.random_bool(disturbance.duplication);
        }
        if is_duplicated {
            self.enqueue(2 * arrival_us - self.now_us, datagram.clone());
        }
        self.enqueue(arrival_us, datagram);
    }

    /// Delivers what has arrived by then.
    pub fn advance_to(&mut self, now_ms: u64) {
        self.now_us = now_ms * 1_000;
        while let Some(due) = self.in_flight.first_entry().filter(|first| first.key().0 <= self.now_us) {
            let datagram = due.remove();
            if let Some(socket) = self.sockets.get(&datagram.to) {
                // A socket that is full or closed loses it.
                let _ = socket.try_send(datagram);
            }
        }
    }

    pub fn probe(&self, from: usize, address: SocketAddr) -> Probe {
        let replies = |to: usize| {
            let Interface { is_powered, is_firewalled, .. } = self.interfaces[to];
            is_powered && !is_firewalled && !self.is_cut(from, to)
        };
        match self.sockets.get(&address) {
            _ if !self.find_machine(address).is_some_and(replies) => Probe::Nothing,
            Some(socket) if !socket.is_closed() => Probe::Answers,
            _ => Probe::Refused,
        }
    }

    /// Returns whether one of two machines can dial the other, and get its replies.
    pub fn can_connect(&self, one: usize, other: usize) -> bool {
        let are_firewalled = self.interfaces[one].is_firewalled && self.interfaces[other].is_firewalled;
        !are_firewalled && !self.is_cut(one, other)
    }

    /// Returns whether all datagrams between two machines are lost, in one direction at least.
    fn is_cut(&self, one: usize, other: usize) -> bool {
        let mut cuts = self.disturbances.values().filter(|fault| fault.loss >= 1.0);
        cuts.any(|cut| cut.pairs.contains(&(one, other)) || cut.pairs.contains(&(other, one)))
    }

    /// When a datagram arrives, unless it is lost.
    fn cross_link(&mut self, from: usize, to: usize, bytes: usize) -> Option<u64> {
        let (now_us, receiver) = (self.now_us, &self.interfaces[to]);
        let is_blocked = receiver.is_firewalled && receiver.pinholes.get(&from).is_none_or(|until| *until < now_us);
        let sites = (self.interfaces[from].site, receiver.site);
        let (link, sender) = (self.links[sites.0][sites.1], &mut self.interfaces[from]);
        sender.sent_packets += 1;
        sender.sent_bytes += (bytes + HEADER_BYTES) as u64;
        if sender.is_firewalled {
            sender.pinholes.insert(to, now_us + PINHOLE_US);
        }
        let busy_until_us =
            if sites.0 == sites.1 { &mut sender.busy_until_us } else { self.busy_until_us.entry(sites).or_default() };
        if is_blocked || bytes > DATAGRAM_BYTES_MAX || *busy_until_us > now_us + QUEUE_US_MAX {
            return None;
        }
        *busy_until_us =
            now_us.max(*busy_until_us) + (((bytes + HEADER_BYTES) * 8) as f64 / link.bandwidth_mbit) as u64;
        (!self.random.random_bool(link.loss)).then_some(*busy_until_us + (link.latency_ms * 1_000.0) as u64)
    }

    fn enqueue(&mut self, arrival_us: u64, datagram: Datagram) {
        self.sequence += 1;
        self.in_flight.insert((arrival_us, self.sequence), datagram);
    }

    fn find_machine(&self, address: SocketAddr) -> Option<usize> {
        let IpAddr::V4(ip) = address.ip() else { return None };
        let [192, 0, 2, last] = ip.octets() else { return None };
        usize::from(last).checked_sub(1).filter(|machine| *machine < self.interfaces.len())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::{schedule::derive_generator, topology::load_topology};

    const FIREWALLED: usize = 4;

    fn open(link: Link) -> Network {
        let mut topology = load_topology(None, None).unwrap();
        topology.links.iter_mut().flatten().for_each(|each| *each = link);
        Network::new(&topology, derive_generator(1, "test"))
    }

    /// Sends datagrams of 1,000 bytes at once. Returns the number and the delay in milliseconds of those that arrive.
    fn exchange(network: &mut Network, from: usize, to: usize, count: u8) -> Vec<(u8, u64)> {
        let (from, to, began) = (make_address(from), make_address(to), network.now_us / 1_000);
        let (mut inbox, mut arrived) = (network.bind(to), Vec::new());
        (0..count).for_each(|number| network.send(Datagram { from, to, bytes: vec![number; 1_000 - HEADER_BYTES] }));
        for ms in 0..1_000 {
            network.advance_to(began + ms);
            arrived.extend(std::iter::from_fn(|| inbox.try_recv().ok()).map(|datagram| (datagram.bytes[0], ms)));
        }
        arrived
    }

    #[test]
    fn a_link_has_latency_bandwidth_a_bounded_queue_and_loss() {
        let slow = Link { latency_ms: 20.0, loss: 0.0, bandwidth_mbit: 0.8 };
        assert_eq!(exchange(&mut open(slow), 0, 1, 3), [(0, 30), (1, 40), (2, 50)]);
        assert_eq!(exchange(&mut open(slow), 0, 1, 200).len(), 21);
        let lossy = Link { loss: 0.5, bandwidth_mbit: 1e3, ..slow };
        assert!((75..125).contains(&exchange(&mut open(lossy), 0, 1, 200).len()));
    }

    #[test]
    fn a_firewall_admits_only_replies_and_a_fault_has_a_direction() {
        let mut network = open(Link { latency_ms: 1.0, loss: 0.0, bandwidth_mbit: 1e3 });
        let pairs = BTreeSet::from([(0, 1)]);
        network.disturbances.insert(1, Disturbance { pairs: pairs.clone(), loss: 1.0, ..Disturbance::default() });
        for (from, to, arrives) in
            [(0, FIREWALLED, 0), (FIREWALLED, 0, 1), (0, FIREWALLED, 1), (1, FIREWALLED, 0), (0, 1, 0), (1, 0, 1)]
        {
            assert_eq!(exchange(&mut network, from, to, 1).len(), arrives, "{from} to {to}");
        }
        network.disturbances.insert(1, Disturbance { pairs, jitter_us: 50_000, ..Disturbance::default() });
        let arrived = exchange(&mut network, 0, 1, 20);
        assert!(arrived.len() == 20 && !arrived.is_sorted());
    }
}
