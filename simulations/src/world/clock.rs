//! Wall clocks of simulated nodes. They can jump; monotonic time is tokio's, and the same for all.

use std::{
    cell::RefCell,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};

use greylag_cluster::environment::Clock;
use tokio::runtime::{Handle, Id};

/// Unix time at which every simulation begins: 15 January 2027, 08:00 UTC.
pub const EPOCH: Duration = Duration::from_secs(1_800_000_000);

thread_local! {
    static CLOCKS: RefCell<Vec<(Id, Arc<MachineClock>)>> = const { RefCell::new(Vec::new()) };
}

/// Milliseconds since the simulation began, readable inside and outside of hosts.
#[derive(Debug, Clone, Default)]
pub struct Elapsed(Arc<AtomicU64>);

impl Elapsed {
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub fn set(&self, ms: u64) {
        self.0.store(ms, Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub struct MachineClock {
    elapsed: Elapsed,
    offset_ms: AtomicI64,
}

impl MachineClock {
    pub fn new(elapsed: Elapsed) -> Arc<Self> {
        Arc::new(Self { elapsed, offset_ms: AtomicI64::new(0) })
    }

    pub fn jump(&self, by_ms: i64) {
        self.offset_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Makes it the system's clock for the current runtime: libraries do not read the node's `Clock`.
    pub fn install(self: &Arc<Self>) {
        CLOCKS.with_borrow_mut(|clocks| {
            clocks.retain(|(_, clock)| !Arc::ptr_eq(clock, self));
            clocks.push((Handle::current().id(), self.clone()));
        });
    }
}

impl Clock for MachineClock {
    fn unix_ms(&self) -> u64 {
        (EPOCH.as_millis() as u64 + self.elapsed.get()).saturating_add_signed(self.offset_ms.load(Ordering::Relaxed))
    }
}

pub(super) fn read_current_clock() -> Option<Duration> {
    let current = Handle::try_current().ok()?.id();
    CLOCKS.with_borrow(|clocks| Some(Duration::from_millis(clocks.iter().find(|(id, _)| *id == current)?.1.unix_ms())))
}

/// turmoil's epoch plus virtual time.
#[derive(Debug)]
pub struct SimClock;

impl Clock for SimClock {
    fn unix_ms(&self) -> u64 {
        u64::try_from(turmoil::since_epoch().unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
    }
}
