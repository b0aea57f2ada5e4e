//! Single flight: of equal statements at the same time, one runs and the others wait for its result. All of them have
//! passed admission, which bounds their number.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::{CachedResult, Key};

#[derive(Clone)]
pub(crate) enum Landing {
    Complete(Arc<CachedResult>),
    /// No result of this statement can be kept, so nobody should wait for another.
    Uncacheable,
    /// The leader has failed or been cancelled, or its client reads slowly. Another may lead.
    Abandoned,
}

type Flight = Arc<SetOnce<Landing>>;

#[derive(Default)]
pub(crate) struct Flights(Mutex<BTreeMap<Key, Flight>>);

/// Others wait until it lands or is dropped.
pub(crate) struct Lead {
    flights: Arc<Flights>,
    key: Key,
    landing: Landing,
}

impl Flights {
    /// Takes the lead, or returns the flight to wait for.
    pub(crate) fn try_lead(self: &Arc<Self>, key: Key) -> Result<Lead, Flight> {
        match self.0.lock().entry(key) {
            Entry::Occupied(flight) => return Err(flight.get().clone()),
            Entry::Vacant(place) => place.insert(Flight::default()),
        };
        Ok(Lead { flights: self.clone(), key, landing: Landing::Abandoned })
    }
}

impl Lead {
    pub(crate) fn land(mut self, landing: Landing) {
        self.landing = landing;
    }
}

impl Drop for Lead {
    fn drop(&mut self) {
        if let Some(flight) = self.flights.0.lock().remove(&self.key) {
            // Only its lead sets it.
            let _ = flight.set(self.landing.clone());
        }
    }
}
