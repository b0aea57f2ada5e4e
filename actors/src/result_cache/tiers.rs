//! Finds and keeps results. The memory tier holds them decoded; the other tiers are asked only if it has none.

use std::{num::NonZeroUsize, sync::Arc};

use foyer::{Cache, CacheBuilder, LruConfig};
use greylag_cluster::Mesh;
use greylag_protocol::Result;
use lru::LruCache;
use parking_lot::Mutex;

use super::{
    CacheParts, Hit, Key, Tier,
    encrypted::{Destination, EncryptedTiers},
    entry::{CachedResult, Recording},
    single_flight::{Leader, Outcome, SingleFlight, Turn},
};
use crate::{
    limits::bounds::{Bound, Bounds},
    ports::planner::{ExecutablePlan, ParsedStatement},
};

/// The number of syntax trees that are kept. Parsing would take longer than the rest of a hit.
const STATEMENTS_MAX: NonZeroUsize = NonZeroUsize::new(256).unwrap();
/// The longest text whose syntax tree is kept.
const STATEMENT_BYTES_MAX: usize = 4 << 10;
/// All recordings of a node together may take the memory of this many results of the largest size.
const RECORDINGS_MAX: u64 = 8;
/// A statement waits for this many equal statements, one after the other, before it runs beside them.
const LEADERS_AWAITED_MAX: usize = 2;

pub struct ResultCache {
    memory: Cache<Key, Arc<MemoryEntry>>,
    memory_bytes: Arc<Bound>,
    encrypted: Option<Arc<EncryptedTiers>>,
    running: Arc<SingleFlight>,
    recorded_bytes: Arc<Bound>,
    result_bytes_max: u64,
    statements: Mutex<LruCache<String, Arc<dyn ParsedStatement>>>,
}

/// What a statement is to do after it has looked for its result.
pub(crate) enum Lookup {
    Hit(Hit),
    /// The statement runs, and equal statements wait for its result.
    Leader(Leader),
    /// The statement runs, and nobody waits for it.
    Bypass,
}

/// A result in the memory tier. It counts in `system.bounds` until it is dropped.
struct MemoryEntry {
    result: Arc<CachedResult>,
    memory_bytes: Arc<Bound>,
}

impl Drop for MemoryEntry {
    fn drop(&mut self) {
        self.memory_bytes.release(self.result.bytes as u64);
    }
}

impl ResultCache {
    pub async fn open(parts: CacheParts, mesh: Mesh, bounds: &Bounds) -> Result<Self> {
        let memory_bytes_max = parts.config.memory_bytes_max;
        let result_bytes_max = parts.config.result_bytes_max;
        let memory = CacheBuilder::new(memory_bytes_max as usize)
            .with_shards(1)
            .with_eviction_config(LruConfig::default())
            .with_weighter(|_: &Key, entry: &Arc<MemoryEntry>| entry.result.bytes)
            .build();
        Ok(Self {
            memory,
            memory_bytes: bounds.open("cache.memory_bytes_max", "", memory_bytes_max),
            encrypted: EncryptedTiers::open(parts, mesh).await?.map(Arc::new),
            running: Arc::default(),
            recorded_bytes: bounds.open("cache.recorded_bytes_max", "", RECORDINGS_MAX * result_bytes_max),
            result_bytes_max,
            statements: Mutex::new(LruCache::new(STATEMENTS_MAX)),
        })
    }

    /// Looks for a result that `is_fresh` accepts. If an equal statement is running, this waits for it.
    pub(crate) async fn look_up(&self, key: Key, is_fresh: impl Fn(&CachedResult) -> bool) -> Lookup {
        for _ in 0..LEADERS_AWAITED_MAX {
            if let Some(hit) = self.find_in_memory(&key, &is_fresh) {
                return Lookup::Hit(hit);
            }
            let follower = match self.running.join(key) {
                Turn::Lead(leader) => return Box::pin(self.look_up_as_leader(key, leader, &is_fresh)).await,
                Turn::Follow(follower) => follower,
            };
            match follower.wait().await {
                Outcome::Complete(result) if is_fresh(&result) => {
                    return Lookup::Hit(Hit { tier: Tier::Joined, result });
                }
                Outcome::Uncacheable => break,
                Outcome::Complete(_) | Outcome::Abandoned => {}
            }
        }
        Lookup::Bypass
    }

    /// Only the leader reads the slow tiers. A result that it finds there is copied to the faster ones.
    async fn look_up_as_leader(&self, key: Key, leader: Leader, is_fresh: impl Fn(&CachedResult) -> bool) -> Lookup {
        let Some(hit) = self.find(&key, is_fresh).await else { return Lookup::Leader(leader) };
        self.keep_in_memory(key, &hit.result);
        if hit.tier == Tier::Store {
            self.keep_encrypted(key, &hit.result, Destination::Disk);
        }
        leader.finish(Outcome::Complete(hit.result.clone()));
        Lookup::Hit(hit)
    }

    /// Asks one tier after the other, and changes none.
    pub(crate) async fn find(&self, key: &Key, is_fresh: impl Fn(&CachedResult) -> bool) -> Option<Hit> {
        if let Some(hit) = self.find_in_memory(key, &is_fresh) {
            return Some(hit);
        }
        self.encrypted.as_ref()?.find(key, is_fresh).await
    }

    fn find_in_memory(&self, key: &Key, is_fresh: impl Fn(&CachedResult) -> bool) -> Option<Hit> {
        let result = self.memory.get(key)?.value().result.clone();
        is_fresh(&result).then_some(Hit { tier: Tier::Memory, result })
    }

    /// Begins to record the result of a plan. Returns `None` if there is no room for it.
    pub(super) fn begin_recording(&self, plan: &dyn ExecutablePlan, began_unix_ms: u64) -> Option<Recording> {
        Recording::begin(plan, began_unix_ms, self.result_bytes_max, self.recorded_bytes.clone())
    }

    /// Puts a new result into all tiers, and waits for none of them.
    pub(super) fn keep(&self, key: Key, result: &Arc<CachedResult>) {
        self.keep_in_memory(key, result);
        self.keep_encrypted(key, result, Destination::DiskAndStore);
    }

    fn keep_in_memory(&self, key: Key, result: &Arc<CachedResult>) {
        let bytes = result.bytes as u64;
        if bytes > self.memory_bytes.max() {
            return;
        }
        let entry = MemoryEntry { result: result.clone(), memory_bytes: self.memory_bytes.clone() };
        // The entry is held here, so that an eviction cannot release its bytes before they are counted.
        let _held = self.memory.insert(key, Arc::new(entry));
        self.memory_bytes.take(bytes);
    }

    fn keep_encrypted(&self, key: Key, result: &Arc<CachedResult>, destination: Destination) {
        if let Some(encrypted) = &self.encrypted {
            encrypted.keep_later(key, result.clone(), destination);
        }
    }

    /// Returns the syntax tree of a text that has had a hit lately.
    pub(crate) fn find_statement(&self, text: &str) -> Option<Arc<dyn ParsedStatement>> {
        self.statements.lock().get(text).cloned()
    }

    pub(crate) fn keep_statement(&self, statement: &Arc<dyn ParsedStatement>) {
        if statement.text().len() <= STATEMENT_BYTES_MAX {
            self.statements.lock().get_or_insert_ref(statement.text(), || statement.clone());
        }
    }

    pub(crate) async fn close(&self) {
        if let Some(encrypted) = &self.encrypted {
            encrypted.close().await;
        }
    }
}
