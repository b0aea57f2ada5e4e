//! The other fresh nodes that this node knows, each with its latest candidate message.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{
    NodeUuid,
    messages::join::{Candidate, JOIN_BYTES_MAX},
    wire,
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

/// A node not heard from for this long is considered gone.
const STALE: Duration = Duration::from_secs(5);
/// Most nodes kept; further ones are ignored. (A handful of nodes found a mesh.)
const CANDIDATES_MAX: usize = 128;
/// Most nodes that found a mesh together: one reply can hold all of them.
pub(crate) const FOUNDERS_MAX: usize = 32;
/// Bytes of other candidates in one reply: with the node's own they must fit into its frame.
const PASSED_ON_BYTES_MAX: usize = JOIN_BYTES_MAX / 2;

pub(super) struct KnownPeers {
    me: Candidate,
    heard: Mutex<BTreeMap<NodeUuid, Heard>>,
    changed: watch::Sender<u64>,
}

struct Heard {
    candidate: Candidate,
    /// When the node itself last contacted this one, or another passed on its message.
    itself: Option<Instant>,
    passed_on: Option<Instant>,
}

impl Heard {
    fn is_recent(&self, now: Instant) -> bool {
        self.itself.max(self.passed_on).is_some_and(|at| now - at < STALE)
    }
}

impl KnownPeers {
    pub(super) fn new(me: Candidate) -> Self {
        Self { me, heard: Mutex::default(), changed: watch::channel(0).0 }
    }

    /// This node's candidate message, with the ids of all peers it knows.
    pub(super) fn me(&self) -> Candidate {
        let known = self.known();
        let mut knows: Vec<NodeUuid> = known.into_keys().chain([self.me.uuid]).collect();
        knows.sort();
        Candidate { knows, ..self.me.clone() }
    }

    /// All other nodes seen recently.
    pub(super) fn known(&self) -> BTreeMap<NodeUuid, Candidate> {
        let now = Instant::now();
        self.heard.lock().iter().filter(|(_, h)| h.is_recent(now)).map(|(id, h)| (*id, h.candidate.clone())).collect()
    }

    /// Nodes that contacted this one recently. Only their messages are passed on; otherwise a dead node could be kept
    /// alive by hearsay.
    pub(super) fn to_pass_on(&self) -> Vec<Candidate> {
        let now = Instant::now();
        let heard = self.heard.lock();
        let themselves = heard.values().filter(|h| h.itself.is_some_and(|at| now - at < STALE));
        let mut room = PASSED_ON_BYTES_MAX;
        let mut passed_on = Vec::new();
        for candidate in themselves.map(|h| &h.candidate).take(FOUNDERS_MAX) {
            // A candidate that does not fit is learned by contacting its node directly.
            let size = wire::encode(candidate, JOIN_BYTES_MAX).map_or(usize::MAX, |bytes| bytes.len());
            if let Some(left) = room.checked_sub(size) {
                room = left;
                passed_on.push(candidate.clone());
            }
        }
        passed_on
    }

    /// Notifies when a node is new or has changed.
    pub(super) fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Records a message from the node itself.
    pub(super) fn hear(&self, candidate: Candidate) {
        self.note(candidate, |heard, now| heard.itself = Some(now));
    }

    /// Records a message that another node passed on.
    pub(super) fn hear_of(&self, candidate: Candidate) {
        let now = Instant::now();
        let first_hand =
            self.heard.lock().get(&candidate.uuid).is_some_and(|h| h.itself.is_some_and(|at| now - at < STALE));
        if !first_hand {
            self.note(candidate, |heard, now| heard.passed_on = Some(now));
        }
    }

    fn note(&self, candidate: Candidate, stamp: impl FnOnce(&mut Heard, Instant)) {
        if candidate.uuid == self.me.uuid {
            return;
        }
        let now = Instant::now();
        let mut heard = self.heard.lock();
        let is_new = !heard.get(&candidate.uuid).is_some_and(|h| h.is_recent(now) && h.candidate == candidate);
        heard.retain(|_, h| h.is_recent(now));
        if heard.len() >= CANDIDATES_MAX && !heard.contains_key(&candidate.uuid) {
            return;
        }
        let entry = heard.entry(candidate.uuid).or_insert_with(|| Heard {
            candidate: candidate.clone(),
            itself: None,
            passed_on: None,
        });
        entry.candidate = candidate;
        stamp(entry, now);
        drop(heard);
        if is_new {
            self.changed.send_modify(|count| *count += 1);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::messages::join::JoinReplyBody;
    use uuid::Uuid;

    use super::*;

    fn candidate(n: u128) -> Candidate {
        Candidate {
            mesh_name: "m".into(),
            expect: 3,
            uuid: NodeUuid(Uuid::from_u128(n)),
            name: format!("node-{n}"),
            address: format!("10.0.0.{n}:7400"),
            labels: BTreeMap::new(),
            gateway: None,
            outbound_only: false,
            knows: Vec::new(),
        }
    }

    fn knows(known_peers: &KnownPeers) -> Vec<u128> {
        known_peers.me().knows.iter().map(|uuid| uuid.0.as_u128()).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn who_falls_silent_is_forgotten_and_hearsay_does_not_keep_anybody_alive() {
        let known_peers = KnownPeers::new(candidate(2));
        let mut changes = known_peers.watch();
        known_peers.hear(candidate(1));
        known_peers.hear_of(candidate(3));
        known_peers.hear(candidate(2));
        assert_eq!(knows(&known_peers), [1, 2, 3]);
        assert_eq!(known_peers.to_pass_on(), [candidate(1)], "node 3 did not contact this one itself");
        assert!(changes.has_changed().unwrap());
        changes.mark_unchanged();

        tokio::time::advance(STALE - Duration::from_secs(1)).await;
        known_peers.hear(candidate(1));
        assert!(!changes.has_changed().unwrap(), "the message is unchanged");
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(knows(&known_peers), [1, 2]);
        tokio::time::advance(STALE).await;
        assert_eq!(knows(&known_peers), [2]);
    }

    #[tokio::test(start_paused = true)]
    async fn no_more_are_kept_than_the_bound() {
        let known_peers = KnownPeers::new(candidate(0));
        for n in 1..=2 * CANDIDATES_MAX as u128 {
            known_peers.hear(candidate(n));
        }
        assert_eq!(known_peers.known().len(), CANDIDATES_MAX);
        assert_eq!(known_peers.to_pass_on().len(), FOUNDERS_MAX);
        let wordy = |n| Candidate { labels: [("l".to_owned(), "x".repeat(8000))].into(), ..candidate(n) };
        let known_peers = KnownPeers::new(wordy(0));
        (1..=20).for_each(|n| known_peers.hear(wordy(n)));
        let passed_on = known_peers.to_pass_on();
        assert_eq!(passed_on.len(), 4);
        let answer = JoinReplyBody::Fresh { me: known_peers.me(), others: passed_on };
        wire::encode(&answer, JOIN_BYTES_MAX).unwrap();
    }
}
