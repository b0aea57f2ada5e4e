//! Decides what a keeper does about coordinators that are alive, but not connected to it. It is pure.
//!
//! A stream can break while its coordinator goes on running statements, as after a stall of the keeper's process. And
//! coordinators do not all reach a new keeper at the same moment.
//!
//! INVARIANT: the places of a live coordinator are given to nobody else before it has had time to connect.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::NodeId;

/// The statements that a coordinator runs have arrived this long after it has connected.
const REPORTED_AFTER: Duration = Duration::from_millis(250);
/// Longest wait for a live coordinator to connect. A node dials at least twice in this time.
const ABSENCE_MAX: Duration = Duration::from_secs(3);

/// The connections of one keeper, by their numbers.
#[derive(Debug, Default)]
pub struct Presence {
    open: BTreeMap<u64, Link>,
    /// The connections that have ended, but whose running statements still count.
    broken: BTreeMap<u64, Link>,
    /// When the keeper has last got a connection while it had none, or only one such as that of its own node.
    serving_since: Duration,
}

#[derive(Debug)]
struct Link {
    node: NodeId,
    /// When the connection has begun, or has broken.
    since: Duration,
}

impl Presence {
    pub fn add(&mut self, now: Duration, link: u64, node: NodeId) {
        if self.open.len() <= 1 {
            self.serving_since = now;
        }
        self.open.insert(link, Link { node, since: now });
    }

    pub fn note_broken(&mut self, now: Duration, link: u64) {
        if let Some(Link { node, .. }) = self.open.remove(&link) {
            self.broken.insert(link, Link { node, since: now });
        }
    }

    /// Returns the broken connections whose statements count no longer. `live` are the coordinators that are up.
    pub fn take_expired(&mut self, now: Duration, live: &[NodeId]) -> Vec<u64> {
        let is_expired = |link: &Link| {
            !live.contains(&link.node) || now - link.since >= ABSENCE_MAX || self.has_reported(now, link.node)
        };
        let expired: Vec<u64> = self.broken.iter().filter(|(_, link)| is_expired(link)).map(|(key, _)| *key).collect();
        self.broken.retain(|number, _| !expired.contains(number));
        expired
    }

    /// Returns whether a new keeper still has to hear what some of the `live` coordinators run.
    pub fn awaits_reports(&self, now: Duration, live: &[NodeId]) -> bool {
        now - self.serving_since < ABSENCE_MAX && !live.iter().all(|node| self.has_reported(now, *node))
    }

    fn has_reported(&self, now: Duration, node: NodeId) -> bool {
        self.open.values().any(|link| link.node == node && now - link.since >= REPORTED_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: NodeId = NodeId(1);
    const SECOND: NodeId = NodeId(2);
    const BOTH: [NodeId; 2] = [FIRST, SECOND];
    const START: Duration = Duration::from_secs(100);

    fn break_link() -> Presence {
        let mut presence = Presence::default();
        presence.add(Duration::ZERO, 1, FIRST);
        presence.add(Duration::ZERO, 2, SECOND);
        presence.note_broken(START, 2);
        presence
    }

    #[test]
    fn a_broken_link_counts_until_its_node_is_down_or_back_or_long_absent() {
        assert!(break_link().take_expired(START + REPORTED_AFTER, &BOTH).is_empty());
        assert_eq!(break_link().take_expired(START, &[FIRST]), [2]);
        assert_eq!(break_link().take_expired(START + ABSENCE_MAX, &BOTH), [2]);
        let mut presence = break_link();
        presence.add(START, 3, SECOND);
        assert!(presence.take_expired(START, &BOTH).is_empty());
        assert_eq!(presence.take_expired(START + REPORTED_AFTER, &BOTH), [2]);
        assert!(presence.take_expired(START + ABSENCE_MAX, &BOTH).is_empty());
    }

    #[test]
    fn only_a_new_keeper_waits_for_all_coordinators() {
        assert!(!break_link().awaits_reports(START, &BOTH));
        let mut presence = Presence::default();
        presence.add(START, 1, FIRST);
        let later = START + REPORTED_AFTER;
        assert!(presence.awaits_reports(later, &BOTH));
        assert!(!presence.awaits_reports(later, &[FIRST]));
        assert!(!presence.awaits_reports(START + ABSENCE_MAX, &BOTH));
        presence.add(later, 2, SECOND);
        assert!(presence.awaits_reports(later, &BOTH));
        assert!(!presence.awaits_reports(later + REPORTED_AFTER, &BOTH));
    }
}
