//! A node's result cache. It has up to three tiers: memory, the node's disk, and an object store that nodes share.
//!
//! | file | what it does |
//! |---|---|
//! | `key` | decides whether a result can be cached, under which key, and for how long |
//! | `tiers` | finds and keeps results; the memory tier is here |
//! | `encrypted` | the tiers outside the process |
//! | `single_flight` | lets one of several equal statements run, while the others wait for its result |
//! | `recorder` | records the rows of a miss as they leave |
//! | `entry` | the format of a result, and the plan that returns it |
//!
//! A hit is a plan that returns the kept batches, so no later step of a statement knows of the cache. Nothing is ever
//! invalidated: versions, row filters and masks are part of the key, so nodes need no messages about entries.
//!
//! INVARIANT: only complete results are kept, and whatever goes wrong here is a miss.

mod encrypted;
mod entry;
mod key;
mod recorder;
mod single_flight;
mod tiers;

use std::{path::PathBuf, sync::Arc};

pub use greylag_ports::digest::digest_value;

pub use self::tiers::ResultCache;
pub(crate) use self::{
    entry::CachedResult,
    key::{Cacheable, KeyInputs, PinnedVersions, Uncacheable, derive_key},
    recorder::{Miss, Recorder},
    tiers::Lookup,
};
use crate::ports::history::HistoryStore;

/// What a cache is opened with.
pub struct CacheParts {
    pub config: greylag_config::Cache,
    /// The folder of the disk tier.
    pub folder: PathBuf,
    /// The object store of the shared tier.
    pub store: Option<Arc<dyn HistoryStore>>,
    /// The value of `cache.key`.
    pub key: Option<String>,
}

/// A digest of everything that a result depends on.
pub(crate) type Key = [u8; 32];

/// A result that was found, and where.
pub(crate) struct Hit {
    pub tier: Tier,
    pub result: Arc<CachedResult>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    Memory,
    Disk,
    Store,
    /// An equal statement was running, and has handed over its result.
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
