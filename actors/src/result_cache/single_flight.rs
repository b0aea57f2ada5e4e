//! Single flight: of equal statements at the same time, one runs and the others wait for its result. All of them have
//! passed admission, which bounds their number.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::{Key, entry::CachedResult};

/// The statements that others may wait for, by their keys.
#[derive(Default)]
pub(super) struct SingleFlight(Mutex<BTreeMap<Key, Arc<SetOnce<Outcome>>>>);

/// The part that a statement has among the equal ones.
pub(super) enum Turn {
    Lead(Leader),
    Follow(Follower),
}

/// The statement that runs. Its followers wait until it finishes or is dropped.
pub(crate) struct Leader {
    running: Arc<SingleFlight>,
    key: Key,
    outcome: Outcome,
}

/// A statement that waits for the leader.
pub(super) struct Follower(Arc<SetOnce<Outcome>>);

/// What the followers learn from their leader.
#[derive(Clone)]
pub(super) enum Outcome {
    Complete(Arc<CachedResult>),
    /// No result of this statement can be kept, so nobody should wait for another leader.
    Uncacheable,
    /// The leader has failed or been cancelled, or its client reads slowly. Another statement may lead.
    Abandoned,
}

impl SingleFlight {
    pub(super) fn join(self: &Arc<Self>, key: Key) -> Turn {
        match self.0.lock().entry(key) {
            Entry::Occupied(leading) => Turn::Follow(Follower(leading.get().clone())),
            Entry::Vacant(place) => {
                place.insert(Arc::default());
                Turn::Lead(Leader { running: self.clone(), key, outcome: Outcome::Abandoned })
            }
        }
    }
}

impl Follower {
    pub(super) async fn wait(self) -> Outcome {
        self.0.wait().await.clone()
    }
}

impl Leader {
    pub(super) fn finish(mut self, outcome: Outcome) {
        self.outcome = outcome;
    }
}

impl Drop for Leader {
    fn drop(&mut self) {
        if let Some(followers) = self.running.0.lock().remove(&self.key) {
            // This cannot fail: only the leader sets the outcome.
            let _ = followers.set(self.outcome.clone());
        }
    }
}
