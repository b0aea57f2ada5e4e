//! `[cache]`: the tiers of a node's result cache.

use std::collections::BTreeMap;

use greylag_protocol::{MeshError, Result};
use serde::{Deserialize, Serialize};

/// An entry has to fit into one of the disk tier's blocks of 16 MiB, of which that needs a few.
const RESULT_BYTES_MAX: u64 = 15 << 20;
const DISK_BYTES_MIN: u64 = 64 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Cache {
    /// 0, here and below: the tier is off.
    pub memory_bytes_max: u64,
    pub disk_bytes_max: u64,
    /// What this node writes to the store in a day.
    pub store_bytes_max: u64,
    /// Larger results are not kept.
    pub result_bytes_max: u64,
    /// A reference to a key (`env:NAME`, `file:/path`) that entries need besides the mesh's own.
    pub key: Option<String>,
    /// `path` and the other options of a `files` source in an object store; empty for none.
    pub store: BTreeMap<String, String>,
}

impl Default for Cache {
    fn default() -> Self {
        Self {
            memory_bytes_max: 128 << 20,
            disk_bytes_max: 0,
            store_bytes_max: 16 << 30,
            result_bytes_max: 8 << 20,
            key: None,
            store: BTreeMap::new(),
        }
    }
}

impl Cache {
    pub fn off() -> Self {
        Self { memory_bytes_max: 0, ..Self::default() }
    }

    pub fn is_on(&self) -> bool {
        self.memory_bytes_max > 0 || self.disk_bytes_max > 0 || !self.store.is_empty()
    }

    pub(crate) fn validate(&self) -> Result<()> {
        let message = if self.result_bytes_max > RESULT_BYTES_MAX {
            format!("`cache.result_bytes_max` must be at most {RESULT_BYTES_MAX}")
        } else if (1..DISK_BYTES_MIN).contains(&self.disk_bytes_max) {
            format!("`cache.disk_bytes_max` must be 0, or at least {DISK_BYTES_MIN}")
        } else {
            return Ok(());
        };
        Err(MeshError::invalid_config(message))
    }
}
