//! Keeps decoded columns of files in memory that no query needs. The least recently used are dropped first.
//!
//! INVARIANT: a query never lacks memory because of the cache. `NodeBudget` shrinks it to what queries leave.

use std::{
    any::Any,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use greylag_ports::ByteLru;
use parking_lot::Mutex;

/// Bytes of an entry besides its value.
const ENTRY_BYTES: usize = 128;

/// One column of one row group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct CacheKey {
    /// Stands for the files of a table as they were at one moment, and is never used again.
    pub table: u64,
    pub file: usize,
    pub row_group: usize,
    pub column: usize,
}

/// What the cache has for a key.
#[derive(Debug, Clone)]
pub enum Cached {
    /// Only that it was read from its file lately.
    Read,
    Value(Arc<dyn Any + Send + Sync>),
}

#[derive(Debug)]
pub(super) struct Cache {
    entries: Mutex<ByteLru<CacheKey, Cached>>,
    /// A copy of the entries' size, which every reservation of memory reads without the lock. It changes only under the
    /// lock.
    bytes: AtomicUsize,
}

impl Cache {
    pub(super) fn new() -> Self {
        Self { entries: Mutex::default(), bytes: AtomicUsize::new(0) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn get(&self, key: &CacheKey) -> Option<Cached> {
        self.entries.lock().get(key).cloned()
    }

    pub(super) fn put(&self, key: CacheKey, cached: Cached, bytes: usize) {
        self.change(|entries| entries.put(key, cached, bytes + ENTRY_BYTES));
    }

    /// Evicts one entry at a time, so that readers get the lock in between.
    pub(super) fn shrink_to(&self, bytes_max: usize) {
        while self.bytes() > bytes_max {
            self.change(|entries| drop(entries.evict()));
        }
    }

    pub(super) fn forget(&self, table: u64) {
        self.change(|entries| entries.remove_matching(|key| key.table == table));
    }

    fn change(&self, change: impl FnOnce(&mut ByteLru<CacheKey, Cached>)) {
        let mut entries = self.entries.lock();
        change(&mut entries);
        self.bytes.store(entries.bytes(), Ordering::Relaxed);
    }
}
