//! Counts what the statements of each pool use on this node, for `system.pools`, for metrics and for the keeper.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_protocol::{
    messages::control::PoolRow,
    state::{Pools, is_within_pool},
};
use parking_lot::Mutex;

/// Most pools with counts. A restricted edge is not told which pools have been dropped, and counts no more than these.
const POOLS_MAX: usize = 1_024;

/// Returns the processor time of some work so far.
type Clock = Box<dyn Fn() -> Duration + Send>;

#[derive(Default)]
pub struct Usage(Mutex<State>);

#[derive(Default)]
struct State {
    pools: BTreeMap<String, Counts>,
    clocks: BTreeMap<u64, Watched>,
    watched: u64,
}

/// The counts of one pool, without those within it.
#[derive(Default)]
pub struct Counts {
    pub running: u64,
    pub queued: u64,
    pub admitted: u64,
    pub rejected: u64,
    cpu: Duration,
    /// The part of `cpu` that no keeper has been told of.
    unreported: Duration,
}

struct Watched {
    pool: String,
    clock: Clock,
    counted: Duration,
}

/// Charges a pool for the processor time of some work, until it is dropped.
pub struct CpuWatch {
    usage: Arc<Usage>,
    number: u64,
}

impl Watched {
    fn read_clock(&mut self, pools: &mut BTreeMap<String, Counts>) {
        let more = (self.clock)().saturating_sub(self.counted);
        self.counted += more;
        if let Some(counts) = pools.get_mut(&self.pool) {
            counts.cpu += more;
            counts.unreported += more;
        }
    }
}

impl Usage {
    pub fn change<T>(&self, pool: &str, change: impl FnOnce(&mut Counts) -> T) -> T {
        change(self.0.lock().pools.entry(pool.to_owned()).or_default())
    }

    pub fn watch_cpu(self: &Arc<Self>, pool: &str, clock: Clock) -> CpuWatch {
        let mut state = self.0.lock();
        if state.pools.len() < POOLS_MAX {
            state.pools.entry(pool.to_owned()).or_default();
        }
        state.watched += 1;
        let number = state.watched;
        state.clocks.insert(number, Watched { pool: pool.to_owned(), clock, counted: Duration::ZERO });
        CpuWatch { usage: self.clone(), number }
    }

    /// Counts the processor time of work that has not ended.
    pub fn read_clocks(&self) {
        let State { pools, clocks, .. } = &mut *self.0.lock();
        clocks.values_mut().for_each(|watched| watched.read_clock(pools));
    }

    /// Returns the processor time of each pool since the last call.
    pub fn take_unreported(&self) -> BTreeMap<String, Duration> {
        let mut state = self.0.lock();
        let used = state.pools.iter_mut().filter(|(_, counts)| !counts.unreported.is_zero());
        used.map(|(name, counts)| (name.clone(), std::mem::take(&mut counts.unreported))).collect()
    }

    /// Forgets the pools that have been dropped, once they have no statements.
    pub fn forget_dropped(&self, pools: &Pools) {
        self.0.lock().pools.retain(|name, counts| pools.contains_key(name) || counts.running + counts.queued > 0);
    }

    /// Returns the counts of a pool together with those within it.
    pub fn sum_pool(&self, name: &str) -> PoolRow {
        let mut row = PoolRow::default();
        name.clone_into(&mut row.pool);
        for (_, counts) in self.0.lock().pools.iter().filter(|(inner, _)| is_within_pool(inner, name)) {
            row.running += counts.running;
            row.queued += counts.queued;
            row.admitted += counts.admitted;
            row.rejected += counts.rejected;
            row.cpu_ms += counts.cpu.as_millis() as u64;
        }
        row
    }
}

impl Drop for CpuWatch {
    fn drop(&mut self) {
        let State { pools, clocks, .. } = &mut *self.usage.0.lock();
        if let Some(mut watched) = clocks.remove(&self.number) {
            watched.read_clock(pools);
        }
    }
}
