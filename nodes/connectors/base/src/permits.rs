//! Limits how many connections or threads a source uses at once, and reports their use as a [`Bound`].

use std::{sync::Arc, time::Duration};

use greylag_ports::bounds::{Bound, Taken};
use greylag_protocol::SourceName;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub struct Permits {
    /// The semaphore is never closed, so a wait fails only by its time limit.
    semaphore: Arc<Semaphore>,
    bound: Arc<Bound>,
}

/// The right to use one connection or thread, until it is dropped.
#[derive(Debug)]
pub struct Permit {
    /// This field is dropped first, so the reported use never exceeds the limit.
    _taken: Taken,
    _permit: OwnedSemaphorePermit,
}

impl Permits {
    /// `name` is the name under which the limit is reported.
    pub fn new(name: &'static str, source: &SourceName, max: usize) -> Self {
        Self { semaphore: Arc::new(Semaphore::new(max)), bound: Bound::named(name, source.to_string(), max as u64) }
    }

    pub fn bound(&self) -> Arc<Bound> {
        self.bound.clone()
    }

    /// Waits for a permit. If none becomes free in time, counts a refusal and returns `None`.
    pub async fn acquire(&self, wait: Duration) -> Option<Permit> {
        let acquired = tokio::time::timeout(wait, self.semaphore.clone().acquire_owned()).await;
        let Ok(Ok(permit)) = acquired else {
            self.bound.refuse();
            return None;
        };
        Some(self.count_use(permit))
    }

    /// Returns a permit if one is free now.
    pub fn try_acquire(&self) -> Option<Permit> {
        let permit = self.semaphore.clone().try_acquire_owned().ok()?;
        Some(self.count_use(permit))
    }

    fn count_use(&self, permit: OwnedSemaphorePermit) -> Permit {
        Permit { _taken: self.bound.taken(), _permit: permit }
    }
}
