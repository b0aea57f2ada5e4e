//! A node's result cache: memory here, and disk and object store in `sealed`. `coordinator::query::cache` decides what
//! is looked up and kept, under which key.
//!
//! INVARIANT: only complete results are kept, and whatever goes wrong here is a miss.

mod entry;
mod flights;
mod sealed;

use std::{num::NonZeroUsize, path::PathBuf, sync::Arc};

use foyer::{Cache, CacheBuilder, LruConfig};
use greylag_cluster::Mesh;
pub use greylag_ports::digest::digest_value;
use greylag_protocol::Result;
use lru::LruCache;
use parking_lot::Mutex;

pub(crate) use self::{
    entry::{CachedResult, Recording},
    flights::{Landing, Lead},
};
use self::{flights::Flights, sealed::SealedTiers};
use crate::{
    limits::bounds::{Bound, Bounds},
    ports::{history::HistoryStore, planner::ParsedStatement},
};

/// Short texts whose syntax trees are kept. Parsing would take longer than the rest of a hit.
const STATEMENTS_MAX: NonZeroUsize = NonZeroUsize::new(256).unwrap();
const STATEMENT_BYTES_MAX: usize = 4 << 10;
/// Results that are being recorded at a time may take as much memory as so many of the largest.
const RECORDINGS_MAX: u64 = 8;

pub(crate) type Key = [u8; 32];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    Memory,
    Disk,
    Store,
    /// An equal statement was running.
    Joined,
}

impl Tier {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Disk => "disk",
            Self::Store => "store",
            Self::Joined => "joined",
        }
    }
}

pub(crate) type Hit = (Tier, Arc<CachedResult>);

pub struct CacheParts {
    pub config: greylag_config::Cache,
    pub folder: PathBuf,
    pub store: Option<Arc<dyn HistoryStore>>,
    /// The value of `cache.key`.
    pub key: Option<String>,
}

pub struct ResultCache {
    memory: Cache<Key, Arc<Charged>>,
    used: Arc<Bound>,
    sealed: Option<Arc<SealedTiers>>,
    pub(crate) flights: Arc<Flights>,
    pub(crate) recorded: Arc<Bound>,
    pub(crate) result_bytes_max: u64,
    statements: Mutex<LruCache<String, Arc<dyn ParsedStatement>>>,
}

/// Counts in `system.bounds` while it is in the memory tier.
struct Charged(Arc<CachedResult>, Arc<Bound>);

impl Drop for Charged {
    fn drop(&mut self) {
        self.1.release(self.0.bytes as u64);
    }
}

impl ResultCache {
    pub async fn open(parts: CacheParts, mesh: Mesh, bounds: &Bounds) -> Result<Self> {
        let greylag_config::Cache { memory_bytes_max, result_bytes_max, .. } = parts.config;
        let memory =
            CacheBuilder::new(memory_bytes_max as usize).with_shards(1).with_eviction_config(LruConfig::default());
        Ok(Self {
            memory: memory.with_weighter(|_: &Key, entry: &Arc<Charged>| entry.0.bytes).build(),
            used: bounds.open("cache.memory_bytes_max", "", memory_bytes_max),
            sealed: SealedTiers::open(parts, mesh).await?.map(Arc::new),
            flights: Arc::default(),
            recorded: bounds.open("cache.recorded_bytes_max", "", RECORDINGS_MAX * result_bytes_max),
            result_bytes_max,
            statements: Mutex::new(LruCache::new(STATEMENTS_MAX)),
        })
    }

    pub(crate) fn find_in_memory(&self, key: &Key) -> Option<Arc<CachedResult>> {
        self.memory.get(key).map(|entry| entry.value().0.clone())
    }

    /// Asks one tier after the other.
    pub(crate) async fn find(&self, key: &Key, is_fresh: impl Fn(&CachedResult) -> bool) -> Option<Hit> {
        match self.find_in_memory(key).filter(|result| is_fresh(result)) {
            Some(result) => Some((Tier::Memory, result)),
            None => self.sealed.as_ref()?.find(key, is_fresh).await,
        }
    }

    /// Puts a result into the tiers above the one that had it, or into all. It waits for none.
    pub(crate) fn keep(&self, key: Key, result: &Arc<CachedResult>, found_in: Option<Tier>) {
        if result.bytes as u64 <= self.used.max() {
            // The entry is held, so its charge is not released before it is taken.
            let _held = self.memory.insert(key, Arc::new(Charged(result.clone(), self.used.clone())));
            self.used.take(result.bytes as u64);
        }
        if let (Some(sealed), None | Some(Tier::Store)) = (&self.sealed, found_in) {
            sealed.keep_later(key, result.clone(), found_in.is_none());
        }
    }

    pub(crate) fn find_statement(&self, text: &str) -> Option<Arc<dyn ParsedStatement>> {
        self.statements.lock().get(text).cloned()
    }

    pub(crate) fn keep_statement(&self, statement: &Arc<dyn ParsedStatement>) {
        if statement.text().len() <= STATEMENT_BYTES_MAX {
            self.statements.lock().get_or_insert_ref(statement.text(), || statement.clone());
        }
    }

    pub(crate) async fn close(&self) {
        if let Some(sealed) = &self.sealed {
            sealed.close().await;
        }
    }
}
