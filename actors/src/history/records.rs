//! What the lines of history files are. Fields may be added with defaults, but never renamed or redefined: a line that
//! cannot be read is left out.

use std::io;

use greylag_governance::audit::AuditRecord;
use greylag_protocol::{
    NodeId, QueryId,
    messages::{
        control::{EventRow, LoadRow, UsageRow},
        history::HistoryKind,
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Tells the records of one running thing from those of others.
pub type RunningKey = (QueryId, NodeId, u32, u32, u64);

pub trait Record: Serialize + DeserializeOwned + Send + Sync + 'static {
    const KIND: HistoryKind;

    /// The time by which it is selected.
    fn get_unix_ms(&self) -> u64;

    /// Set if it can also be recorded while it runs. A later record with the same key replaces that one.
    fn get_running_key(&self) -> Option<RunningKey> {
        None
    }

    fn is_running(&self) -> bool {
        false
    }

    /// For one that was running when its node's process ended.
    fn mark_lost(&mut self) {}

    /// Called with the node that has sent it.
    fn set_sender(&mut self, _node: NodeId) {}
}

/// A record of any kind that waits to be written.
pub trait Waiting: Send + Sync {
    fn get_kind(&self) -> HistoryKind;
    fn get_time(&self) -> u64;
    fn write_json(&self, out: &mut Vec<u8>) -> io::Result<()>;
}

impl<R: Record> Waiting for R {
    fn get_kind(&self) -> HistoryKind {
        R::KIND
    }

    fn get_time(&self) -> u64 {
        self.get_unix_ms()
    }

    fn write_json(&self, out: &mut Vec<u8>) -> io::Result<()> {
        Ok(serde_json::to_writer(out, self)?)
    }
}

impl Record for EventRow {
    const KIND: HistoryKind = HistoryKind::Events;

    fn get_unix_ms(&self) -> u64 {
        self.at_unix_ms
    }
}

impl Record for UsageRow {
    const KIND: HistoryKind = HistoryKind::Usage;

    fn get_unix_ms(&self) -> u64 {
        self.since_unix_ms
    }
}

impl Record for LoadRow {
    const KIND: HistoryKind = HistoryKind::Load;

    fn get_unix_ms(&self) -> u64 {
        self.at_unix_ms
    }

    /// Restricted edges are asked too, and speak only for themselves.
    fn set_sender(&mut self, node: NodeId) {
        self.node = node;
    }
}

/// A line of an audit chain, without its hashes.
#[derive(Debug, Serialize, Deserialize)]
pub struct ChainLine {
    #[serde(skip)]
    pub node: Option<NodeId>,
    pub sequence: u64,
    pub record: AuditRecord,
}

impl Record for ChainLine {
    const KIND: HistoryKind = HistoryKind::Audit;

    fn get_unix_ms(&self) -> u64 {
        self.record.at_unix_ms()
    }

    fn set_sender(&mut self, node: NodeId) {
        self.node = Some(node);
    }
}
