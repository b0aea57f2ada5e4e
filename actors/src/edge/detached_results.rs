//! Sub-query results kept for a coordinator that lost its connection. Each is kept for a few seconds, or less once the
//! coordinator's node is down. Then it is dropped, which stops the source's statement.
//!
//! INVARIANT: a result is handed to one stream at a time, and only to a sub-query that is identical except for the
//! attempt.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use greylag_cluster::Mesh;
use greylag_protocol::{
    NodeId, SubqueryId,
    messages::edge::Subquery,
    owner::Owner,
    state::{ControlState, MemberStatus},
};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::replay_window::ReplayWindow;
use crate::{
    limits::bounds::{Bound, Bounds},
    task::TaskGuard,
};

/// Bytes of batches that all edges of a node keep for coordinators whose connection fails.
const ROOM_BYTES_MAX: u64 = 256 << 20;
/// Longest time a detached result is kept.
pub const DETACHED_MAX: Duration = Duration::from_secs(5);
/// How long a result is kept after its coordinator was marked as down. On a busy machine, reconnecting can take longer
/// than the leader waits before it declares the node lost.
const RETURN_MAX: Duration = Duration::from_secs(1);
/// Longest wait for the stream that still serves a result to hand it over.
const HANDOVER_MAX: Duration = Duration::from_millis(500);

/// Identifies a result.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    coordinator: NodeId,
    subquery: SubqueryId,
    partition: u32,
}

/// What must match before another attempt may take over a result.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Facts {
    attempt: u32,
    sql: String,
    owner: Owner,
    batch_rows: u32,
    snapshot: Option<String>,
    role: Option<String>,
}

enum Slot {
    /// Being sent over a stream, which gives it up when this token fires.
    Serving {
        attempt: u32,
        give_up: CancellationToken,
    },
    DetachedResult {
        window: ReplayWindow,
        facts: Box<Facts>,
        _timer: TaskGuard,
    },
}

pub struct DetachedResults {
    spots: Mutex<BTreeMap<Key, Slot>>,
    changed: Notify,
    /// Memory for buffered batches, shared by all results.
    pub room: Arc<Bound>,
}

impl DetachedResults {
    pub fn new(bounds: &Bounds) -> Arc<Self> {
        let room = bounds.open("edge.tail_bytes_max", "", ROOM_BYTES_MAX);
        Arc::new(Self { spots: Mutex::default(), changed: Notify::new(), room })
    }

    /// Registers a result that is being sent. The returned guard reports when another stream requests it.
    pub fn serving(self: &Arc<Self>, coordinator: NodeId, subquery: &Subquery) -> Serving {
        let (key, facts, give_up) = (key(coordinator, subquery), facts(subquery), CancellationToken::new());
        let slot = Slot::Serving { attempt: facts.attempt, give_up: give_up.clone() };
        let before = self.spots.lock().insert(key.clone(), slot);
        drop(before);
        Serving { detached: self.clone(), key, facts, give_up, detached_result: false }
    }

    /// Returns the result of the attempt that `subquery` continues, or of a later one, from the requested batch on.
    pub async fn take(&self, coordinator: NodeId, subquery: &Subquery) -> Option<ReplayWindow> {
        let (key, since) = (key(coordinator, subquery), subquery.reattach?);
        let waiting = async {
            loop {
                let changed = self.changed.notified();
                match self.try_take(&key, since, &facts(subquery)) {
                    Ok(found) => return found,
                    Err(give_up) => give_up.cancel(),
                }
                changed.await;
            }
        };
        let window = timeout(HANDOVER_MAX, waiting).await.ok().flatten()?;
        window.rewound(subquery.resume.batches).ok()
    }

    /// An error holds the token of the stream that still serves the result.
    fn try_take(&self, key: &Key, since: u32, desired: &Facts) -> Result<Option<ReplayWindow>, CancellationToken> {
        let mut spots = self.spots.lock();
        match spots.remove(key) {
            Some(Slot::Serving { attempt, give_up }) => {
                spots.insert(key.clone(), Slot::Serving { attempt, give_up: give_up.clone() });
                Err(give_up)
            }
            Some(Slot::DetachedResult { window, facts, .. }) => {
                let same = Facts { attempt: facts.attempt, ..desired.clone() } == *facts;
                Ok((same && facts.attempt >= since && facts.attempt < desired.attempt).then_some(window))
            }
            None => Ok(None),
        }
    }
}

fn key(coordinator: NodeId, subquery: &Subquery) -> Key {
    let id = subquery.attempt;
    Key { coordinator, subquery: id.subquery, partition: id.partition }
}

fn facts(subquery: &Subquery) -> Facts {
    Facts {
        attempt: subquery.attempt.attempt,
        sql: subquery.sql.clone(),
        owner: subquery.owner.clone(),
        batch_rows: subquery.batch_rows,
        snapshot: subquery.snapshot.clone(),
        role: subquery.role.clone(),
    }
}

/// A result that a stream is sending. If this is dropped without [`Serving::park`], the result is discarded.
pub struct Serving {
    detached: Arc<DetachedResults>,
    key: Key,
    facts: Facts,
    give_up: CancellationToken,
    detached_result: bool,
}

impl Serving {
    /// Returns when another stream requests the result.
    pub async fn wanted_elsewhere(&self) {
        self.give_up.cancelled().await;
    }

    /// Keeps the result until another stream takes it or it expires.
    pub fn park(mut self, window: ReplayWindow, mesh: &Mesh) {
        self.detached_result = true;
        let (detached, key) = (Arc::downgrade(&self.detached), self.key.clone());
        let timer = TaskGuard::control(expire(detached, key.clone(), mesh.watch()));
        let mut spots = self.detached.spots.lock();
        // If a later attempt has begun, its rows may be in another order, so this result can no longer be used.
        let own = matches!(spots.get(&key), Some(Slot::Serving { attempt, .. }) if *attempt == self.facts.attempt);
        let slot = Slot::DetachedResult { window, facts: Box::new(self.facts.clone()), _timer: timer };
        let over = if own { spots.insert(key, slot) } else { Some(slot) };
        drop(spots);
        drop(over);
        self.detached.changed.notify_waiters();
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        if !self.detached_result {
            let mut spots = self.detached.spots.lock();
            let own =
                matches!(spots.get(&self.key), Some(Slot::Serving { attempt, .. }) if *attempt == self.facts.attempt);
            let over = own.then(|| spots.remove(&self.key));
            drop(spots);
            drop(over);
            self.detached.changed.notify_waiters();
        }
    }
}

type States = watch::Receiver<Arc<ControlState>>;

async fn expire(detached: Weak<DetachedResults>, key: Key, mut states: States) {
    // Waits at most this long, whatever the state of the coordinator.
    let _ = timeout(DETACHED_MAX, lost(key.coordinator, &mut states)).await;
    let Some(detached) = detached.upgrade() else { return };
    // Removing the entry aborts this very task at its next await. None follows.
    let over = detached.spots.lock().remove(&key);
    drop(over);
}

/// Returns when the node has been down for [`RETURN_MAX`], or the mesh is closing.
async fn lost(node: NodeId, states: &mut States) {
    let down = |state: &Arc<ControlState>| state.member(node).is_none_or(|m| m.status == MemberStatus::Down);
    loop {
        if states.wait_for(down).await.is_err() {
            return;
        }
        if !matches!(timeout(RETURN_MAX, states.wait_for(|state| !down(state))).await, Ok(Ok(_))) {
            return;
        }
    }
}
