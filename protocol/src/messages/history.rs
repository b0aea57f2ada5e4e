//! Requests for what a node has on its disk: pages of its history, and its audit chain. They use `History` streams, from
//! [`Level::CONSOLE`](crate::level::Level::CONSOLE) on.
//!
//! Records travel whole. The coordinator that asks decides what its reader sees of them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{NodeId, QueryId};

/// What a node keeps, each in files of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HistoryKind {
    Queries,
    Subqueries,
    Events,
    Usage,
    Load,
    /// Who has asked for which tables.
    Requests,
    /// Lines of the audit chain.
    Audit,
}

/// A range of Unix milliseconds, with both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub first: u64,
    pub last: u64,
}

impl Span {
    pub const ALL: Self = Self { first: 0, last: u64::MAX };
    pub const EMPTY: Self = Self { first: u64::MAX, last: 0 };

    pub fn contains(self, unix_ms: u64) -> bool {
        (self.first..=self.last).contains(&unix_ms)
    }

    pub fn intersect(self, other: Self) -> Self {
        Self { first: self.first.max(other.first), last: self.last.min(other.last) }
    }

    pub fn overlaps(self, other: Self) -> bool {
        let both = self.intersect(other);
        both.first <= both.last
    }

    /// The smallest span that contains both.
    pub fn cover(self, other: Self) -> Self {
        Self { first: self.first.min(other.first), last: self.last.max(other.last) }
    }
}

/// The records that are wanted. A reply may contain others too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    pub span: Span,
    pub query: Option<QueryId>,
}

/// Where the next page begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub file: String,
    pub offset: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryRequest {
    ReadPage { kind: HistoryKind, selection: Selection, from: Option<Cursor> },
    ListAuditFiles,
    ReadAuditFile { from: Cursor, bytes: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryReply {
    Page(HistoryPage),
    /// Names and lengths, the oldest first.
    AuditFiles(Vec<(String, u64)>),
    /// As many as were asked for, or fewer.
    AuditBytes(Vec<u8>),
}

/// Compressed blocks of records, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPage {
    pub blocks: Vec<u8>,
    /// `None` after the last page.
    pub next: Option<Cursor>,
    /// On the first page: blocks of what is still running.
    pub running: Vec<u8>,
    /// On the first page: when the oldest file on this disk was begun, for each id that the node has had.
    pub oldest_unix_ms: BTreeMap<NodeId, u64>,
    /// When the node's process started.
    pub started_unix_ms: u64,
}
