//! What a node remembers of statements, events, usage and load: running and recent statements in memory (`live`), and
//! all of it on disk for a while (`journal`). `crate::recorder` writes it out, and reads it from the whole mesh.
//!
//! History is for people and proves nothing. Unlike the audit log, it never holds up a statement: what cannot be
//! written is dropped, and an event says so.
//!
//! History is local files and not replicated state, because statements would flood the Raft log.

pub(crate) mod block;
mod file_name;
mod journal;
#[cfg(test)]
mod journal_test;
mod live;
mod recent;
mod records;
mod requests;
mod statements;

use std::sync::Arc;

use greylag_config::History as HistoryConfig;
use greylag_protocol::NodeId;

pub(crate) use self::{
    file_name::FileName,
    journal::{Journal, PAGE_BYTES},
    records::{ChainLine, Record, RunningKey},
    requests::RequestRecord,
};
pub use self::{
    live::{AttemptEntry, QueryEntry, QueryHistory, Stage},
    statements::{Attempt, QueryRecord, SQL_CHARS_MAX, Totals, UNREADABLE},
};
use crate::{
    audit::{AuditPlace, MemoryPlace},
    ports::history::{HistoryStore, ProcessUse},
};

/// Configuration and places of a node's history.
#[derive(Clone)]
pub struct HistoryParts {
    pub config: HistoryConfig,
    /// A folder of its own.
    pub place: Arc<dyn AuditPlace>,
    pub store: Option<Arc<dyn HistoryStore>>,
    pub measure_process: fn() -> ProcessUse,
}

impl HistoryParts {
    /// With the default configuration, in a folder that outlives the node.
    pub fn in_memory(place: MemoryPlace) -> Self {
        let (config, measure_process) = (HistoryConfig::default(), ProcessUse::default);
        Self { config, place: Arc::new(place), store: None, measure_process }
    }

    /// Keeps nothing on disk.
    pub fn off() -> Self {
        let config = HistoryConfig { keep_days: 0, ..HistoryConfig::default() };
        Self { config, ..Self::in_memory(MemoryPlace::default()) }
    }
}

/// One per node.
pub struct History {
    pub live: QueryHistory,
    pub(crate) journal: Arc<Journal>,
    pub(crate) requests: requests::Requests,
    pub(crate) parts: HistoryParts,
    /// When this process started.
    pub(crate) started_unix_ms: u64,
}

impl History {
    pub(crate) fn new(parts: &HistoryParts, node: NodeId, started_unix_ms: u64) -> Self {
        let journal = Arc::new(Journal::new(parts.config.clone(), parts.place.clone(), node));
        let (live, requests) = (QueryHistory::new(journal.clone()), requests::Requests::new(journal.clone()));
        Self { live, journal, requests, parts: parts.clone(), started_unix_ms }
    }
}
