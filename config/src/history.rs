//! `[history]`: how long a node keeps its statements, events, usage and load.

use std::collections::BTreeMap;

use greylag_protocol::{MeshError, Result};
use serde::{Deserialize, Serialize};

const BYTES_MIN: u64 = 1 << 20;
const SAMPLE_MS_MIN: u64 = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct History {
    /// 0: nothing is kept.
    pub keep_days: u32,
    /// Total size of the files on the node's disk.
    pub keep_bytes_max: u64,
    /// How often load and usage are recorded.
    pub sample_ms: u64,
    /// How often files are copied to the store.
    pub upload_ms: u64,
    /// `path` and the other options of a `files` source in an object store; empty for none.
    pub store: BTreeMap<String, String>,
}

impl Default for History {
    fn default() -> Self {
        Self { keep_days: 14, keep_bytes_max: 1 << 30, sample_ms: 10_000, upload_ms: 60_000, store: BTreeMap::new() }
    }
}

impl History {
    pub(crate) fn validate(&self) -> Result<()> {
        let minima = [
            ("keep_bytes_max", self.keep_bytes_max, BYTES_MIN),
            ("sample_ms", self.sample_ms, SAMPLE_MS_MIN),
            ("upload_ms", self.upload_ms, SAMPLE_MS_MIN),
        ];
        let Some((key, _, min)) = minima.iter().find(|(_, value, min)| value < min) else { return Ok(()) };
        Err(MeshError::invalid_config(format!("`history.{key}` must be at least {min}")))
    }
}
