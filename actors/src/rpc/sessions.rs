//! The sessions of this node with its peers, and the decisions which peers to dial and which sessions to close. The
//! node with the lower id of a pair opens the session, so that the two never dial each other at the same time.
//!
//! `DialPlan` is pure; `Sessions` is the table that the switchboard writes and others read.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use greylag_protocol::{Backoff, NodeId};
use parking_lot::Mutex;
use ractor::ActorCell;
use tokio::{sync::watch, time::Instant};

/// Time limit for a session to become ready.
pub(super) const HANDSHAKE_MAX: Duration = Duration::from_secs(3);
/// Waits before a peer is dialled again.
const REDIAL: Backoff = Backoff { min: Duration::from_millis(50), max: Duration::from_secs(1) };

/// Number of a session, which ractor_cluster calls a node id. Never reused within a process, not even by another node
/// in it: ractor's registries are global and tell remote actors apart by this number.
pub(super) type SessionNo = u64;

static LAST_NUMBER: AtomicU64 = AtomicU64::new(0);

#[derive(Debug, Clone)]
pub(super) struct Session {
    pub peer: NodeId,
    pub ready: bool,
    /// Whether the link has been relayed during this session. A session never leaves the connection that it began on.
    pub is_relayed: bool,
    pub opened: Instant,
    pub cell: ActorCell,
}

#[derive(Debug)]
pub(super) struct Sessions {
    table: Mutex<BTreeMap<SessionNo, Session>>,
    /// The peers whose link is relayed, or has had no ready session since it became direct.
    relayed: Mutex<BTreeSet<NodeId>>,
    changed: watch::Sender<u64>,
}

impl Sessions {
    pub(super) fn new() -> Self {
        Self { table: Mutex::default(), relayed: Mutex::default(), changed: watch::Sender::new(0) }
    }

    pub(super) fn next_number() -> SessionNo {
        LAST_NUMBER.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn opened(&self, number: SessionNo, session: Session) {
        self.table.lock().insert(number, session);
        self.wake();
    }

    pub(super) fn ready(&self, number: SessionNo) {
        if let Some(session) = self.table.lock().get_mut(&number) {
            session.ready = true;
        }
        self.wake();
    }

    pub(super) fn closed(&self, number: SessionNo) {
        self.table.lock().remove(&number);
        self.wake();
    }

    pub(super) fn clear(&self) {
        self.table.lock().clear();
        self.wake();
    }

    /// Returns the peer of a session that is ready.
    pub(super) fn peer_of_ready(&self, number: SessionNo) -> Option<NodeId> {
        self.table.lock().get(&number).filter(|session| session.ready).map(|session| session.peer)
    }

    /// Notes which peers have a link now, and which of these links are relayed.
    pub(super) fn follow_links(&self, linked: &BTreeSet<NodeId>, relayed_now: &BTreeSet<NodeId>) {
        let mut table = self.table.lock();
        let mut relayed = self.relayed.lock();
        relayed.extend(relayed_now);
        relayed.retain(|peer| linked.contains(peer));
        for session in table.values_mut() {
            session.is_relayed |= relayed_now.contains(&session.peer);
            if session.ready && !session.is_relayed {
                relayed.remove(&session.peer);
            }
        }
    }

    /// Returns whether the session with this peer goes through a relay, or is being replaced for that reason.
    pub(super) fn is_relayed(&self, peer: NodeId) -> bool {
        self.relayed.lock().contains(&peer)
    }

    pub(super) fn open(&self) -> BTreeMap<SessionNo, Session> {
        self.table.lock().clone()
    }

    pub(super) fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    fn wake(&self) {
        self.changed.send_modify(|version| *version += 1);
    }
}

/// The input of [`DialPlan::step`].
#[derive(Debug, Clone, Default)]
pub(super) struct View {
    pub members: BTreeSet<NodeId>,
    /// Members with a live connection.
    pub linked: BTreeSet<NodeId>,
    /// Members with a live connection that uses no relay.
    pub directly_linked: BTreeSet<NodeId>,
    /// Peers that are being dialled.
    pub dialling: BTreeSet<NodeId>,
    pub sessions: BTreeMap<SessionNo, SessionView>,
}

/// What [`DialPlan::step`] knows of one [`Session`].
#[derive(Debug, Clone, Copy)]
pub(super) struct SessionView {
    pub peer: NodeId,
    pub ready: bool,
    pub is_relayed: bool,
    pub age: Duration,
}

impl Session {
    pub(super) fn describe(&self) -> SessionView {
        SessionView { peer: self.peer, ready: self.ready, is_relayed: self.is_relayed, age: self.opened.elapsed() }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Steps {
    pub dial: Vec<NodeId>,
    pub close: Vec<SessionNo>,
    /// Time until the next step if nothing changes before.
    pub wake_after: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct DialPlan {
    me: NodeId,
    tries: BTreeMap<NodeId, Tries>,
}

#[derive(Debug, Default)]
struct Tries {
    in_a_row: u32,
    not_before: Duration,
}

impl DialPlan {
    pub(super) fn new(me: NodeId) -> Self {
        Self { me, tries: BTreeMap::new() }
    }

    /// `now` is measured from any fixed point; `jitter` is any number.
    pub(super) fn step(&mut self, now: Duration, jitter: u64, view: &View) -> Steps {
        let mut steps = Steps::default();
        self.tries.retain(|peer, _| view.members.contains(peer));
        for (number, SessionView { peer, ready, is_relayed, age }) in &view.sessions {
            let is_overdue = !ready && *age >= HANDSHAKE_MAX;
            let has_needless_relay = *is_relayed && view.directly_linked.contains(peer);
            if !view.members.contains(peer) || is_overdue || has_needless_relay {
                steps.close.push(*number);
            } else if *ready {
                self.tries.remove(peer);
            } else {
                soonest(&mut steps.wake_after, HANDSHAKE_MAX - *age);
            }
        }
        let busy: BTreeSet<NodeId> = view.sessions.values().map(|session| session.peer).collect();
        for peer in view.linked.range((std::ops::Bound::Excluded(self.me), std::ops::Bound::Unbounded)) {
            if !view.members.contains(peer) || busy.contains(peer) || view.dialling.contains(peer) {
                continue;
            }
            let tries = self.tries.entry(*peer).or_default();
            if now < tries.not_before {
                soonest(&mut steps.wake_after, tries.not_before - now);
                continue;
            }
            tries.in_a_row += 1;
            tries.not_before = now + REDIAL.jittered(tries.in_a_row, jitter);
            steps.dial.push(*peer);
        }
        steps
    }
}

fn soonest(wake: &mut Option<Duration>, after: Duration) {
    *wake = Some(wake.map_or(after, |wake| wake.min(after)));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(members: &[u64], linked: &[u64]) -> View {
        let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
        View { members: ids(members), linked: ids(linked), ..View::default() }
    }

    fn session(peer: u64, ready: bool, age: Duration) -> SessionView {
        SessionView { peer: NodeId(peer), ready, is_relayed: false, age }
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_lower_id_dials_members_it_has_a_link_to() {
        let mut plan = DialPlan::new(NodeId(2));
        let steps = plan.step(ms(0), 0, &view(&[1, 2, 3, 4], &[1, 3]));
        assert_eq!(steps.dial, [NodeId(3)], "1 dials us, 4 cannot be reached");
        let mut left = view(&[1, 2], &[1, 3]);
        assert_eq!(plan.step(ms(0), 0, &left), Steps::default(), "3 is no longer a member");
        left.sessions.insert(7, session(3, true, ms(10)));
        assert_eq!(plan.step(ms(0), 0, &left).close, [7]);
    }

    #[test]
    fn a_peer_is_dialled_again_after_growing_waits() {
        let mut plan = DialPlan::new(NodeId(1));
        let view = view(&[1, 2], &[2]);
        let mut now = ms(0);
        let mut waits = Vec::new();
        for _ in 0..7 {
            let steps = plan.step(now, 0, &view);
            assert_eq!(steps.dial, [NodeId(2)]);
            let steps = plan.step(now, 0, &view);
            assert_eq!(steps.dial, []);
            let wait = steps.wake_after.unwrap_or_default();
            waits.push(wait.as_millis());
            now += wait;
        }
        assert_eq!(waits, [50, 100, 200, 400, 800, 1000, 1000]);
    }

    #[test]
    fn a_session_or_a_dial_under_way_is_enough_and_a_ready_one_makes_the_next_wait_short() {
        let mut plan = DialPlan::new(NodeId(1));
        let mut view = view(&[1, 2], &[2]);
        for _ in 0..5 {
            plan.step(ms(60_000), 0, &view);
        }
        view.dialling.insert(NodeId(2));
        assert_eq!(plan.step(ms(120_000), 0, &view), Steps::default());
        view.dialling.clear();
        view.sessions.insert(1, session(2, false, ms(100)));
        assert_eq!(
            plan.step(ms(120_000), 0, &view),
            Steps { wake_after: Some(HANDSHAKE_MAX - ms(100)), ..Steps::default() }
        );
        view.sessions.insert(1, session(2, true, ms(100)));
        assert_eq!(plan.step(ms(120_000), 0, &view), Steps::default());
        view.sessions.clear();
        assert_eq!(plan.step(ms(120_000), 0, &view).dial, [NodeId(2)]);
        assert_eq!(plan.step(ms(120_000), 0, &view).wake_after, Some(REDIAL.min));
    }

    #[test]
    fn a_session_through_a_relay_is_closed_when_the_direct_link_is_back() {
        for me in [1, 3] {
            let mut plan = DialPlan::new(NodeId(me));
            let mut view = view(&[me, 2], &[2]);
            view.sessions.insert(7, SessionView { is_relayed: true, ..session(2, true, ms(10)) });
            assert_eq!(plan.step(ms(0), 0, &view), Steps::default());
            view.directly_linked.insert(NodeId(2));
            assert_eq!(plan.step(ms(0), 0, &view).close, [7]);
            view.sessions.insert(7, session(2, true, ms(10)));
            assert_eq!(plan.step(ms(0), 0, &view), Steps::default());
        }
    }

    #[test]
    fn a_handshake_that_takes_too_long_is_closed() {
        let mut plan = DialPlan::new(NodeId(5));
        let mut view = view(&[1, 5], &[1]);
        view.sessions.insert(3, session(1, false, HANDSHAKE_MAX));
        assert_eq!(plan.step(ms(0), 0, &view).close, [3]);
    }
}
