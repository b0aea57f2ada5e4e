//! The memory that the statements of each pool hold on one node.
//!
//! A node counts by the pool's name. The limits come with each statement, because restricted nodes do not know the pools.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering},
    },
};

use greylag_protocol::state::PoolMemory;
use parking_lot::Mutex;

/// The counters of the pools that statements or plans refer to.
#[derive(Debug, Default)]
pub(super) struct PoolCounters(Mutex<BTreeMap<String, Weak<AtomicUsize>>>);

/// The pools that one statement takes from. A statement in no pool has none.
#[derive(Debug, Clone, Default)]
pub(super) struct PoolBudgets(Vec<PoolBudget>);

#[derive(Debug, Clone)]
pub(super) struct PoolBudget {
    pub(super) name: String,
    pub(super) limit: usize,
    used: Arc<AtomicUsize>,
}

impl PoolCounters {
    pub(super) fn open_budgets(&self, memory: &PoolMemory) -> PoolBudgets {
        if memory.is_empty() {
            return PoolBudgets::default();
        }
        let mut counters = self.0.lock();
        counters.retain(|_, counter| counter.strong_count() > 0);
        let open = |(name, limit): &(String, Option<u64>)| {
            let used = counters.get(name).and_then(Weak::upgrade).unwrap_or_default();
            counters.insert(name.clone(), Arc::downgrade(&used));
            PoolBudget { name: name.clone(), limit: convert_limit(*limit), used }
        };
        PoolBudgets(memory.pools.iter().map(open).collect())
    }

    pub(super) fn measure(&self) -> BTreeMap<String, u64> {
        let read = |(name, counter): (&String, &Weak<AtomicUsize>)| {
            Some((name.clone(), counter.upgrade()?.load(Ordering::Relaxed) as u64))
        };
        self.0.lock().iter().filter_map(read).collect()
    }
}

impl PoolBudgets {
    /// Takes from all pools, or returns the one that has no room and takes from none.
    pub(super) fn try_take(&self, bytes: usize) -> Result<(), &PoolBudget> {
        for (at, pool) in self.0.iter().enumerate() {
            let take = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= pool.limit);
            if pool.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).is_err() {
                self.0[..at].iter().for_each(|taken| taken.give_back(bytes));
                return Err(pool);
            }
        }
        Ok(())
    }

    pub(super) fn take(&self, bytes: usize) {
        for pool in &self.0 {
            pool.used.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn give_back(&self, bytes: usize) {
        self.0.iter().for_each(|pool| pool.give_back(bytes));
    }

    /// Returns the lowest of the limits.
    pub(super) fn find_limit(&self) -> usize {
        self.0.iter().map(|pool| pool.limit).min().unwrap_or(usize::MAX)
    }

    /// Returns the pool that has the least left.
    pub(super) fn find_fullest(&self) -> Option<&PoolBudget> {
        self.0.iter().min_by_key(|pool| pool.left())
    }
}

impl PoolBudget {
    pub(super) fn left(&self) -> usize {
        self.limit.saturating_sub(self.used.load(Ordering::Relaxed))
    }

    fn give_back(&self, bytes: usize) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// A limit that is absent, or beyond what this machine can address, limits nothing.
pub(super) fn convert_limit(bytes: Option<u64>) -> usize {
    bytes.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX)
}
