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

use lru::LruCache;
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
    entries: Mutex<LruCache<CacheKey, (Cached, usize)>>,
    /// Of all entries. Changes only while they are locked.
    bytes: AtomicUsize,
}

impl Cache {
    pub(super) fn new() -> Self {
        Self { entries: Mutex::new(LruCache::unbounded()), bytes: AtomicUsize::new(0) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn get(&self, key: &CacheKey) -> Option<Cached> {
        self.entries.lock().get(key).map(|(cached, _)| cached.clone())
    }

    pub(super) fn put(&self, key: CacheKey, cached: Cached, bytes: usize) {
        let (mut entries, bytes) = (self.entries.lock(), bytes + ENTRY_BYTES);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if let Some((_, replaced)) = entries.put(key, (cached, bytes)) {
            self.bytes.fetch_sub(replaced, Ordering::Relaxed);
        }
    }

    pub(super) fn shrink_to(&self, bytes_max: usize) {
        while self.bytes() > bytes_max {
            let mut entries = self.entries.lock();
            let Some((_, (_, bytes))) = entries.pop_lru() else { return };
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn forget(&self, table: u64) {
        let mut entries = self.entries.lock();
        let keys: Vec<_> = entries.iter().map(|(key, _)| *key).filter(|key| key.table == table).collect();
        let bytes = keys.iter().filter_map(|key| entries.pop(key)).map(|(_, bytes)| bytes).sum();
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}
