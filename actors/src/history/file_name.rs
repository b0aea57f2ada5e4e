//! The names of history files: `queries-1798361234567-n1.ndjson.zst`, the same on disk and in an object store.

use std::fmt;

use greylag_protocol::{
    NodeId,
    admin::parse_node_id,
    duration::DAY_MS,
    messages::history::{HistoryKind, Span},
};

const SUFFIX: &str = ".ndjson.zst";
/// Nothing is added to a file after this time, milliseconds.
const AGE_MS_MAX: u64 = 3_600_000;

/// Sorted by kind, then by age.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileName {
    pub kind: HistoryKind,
    pub begun_unix_ms: u64,
    /// The id that its writer had.
    pub node: NodeId,
}

impl FileName {
    /// Those that have files of their own, with their names.
    pub const KINDS: [(HistoryKind, &str); 6] = [
        (HistoryKind::Queries, "queries"),
        (HistoryKind::Subqueries, "subqueries"),
        (HistoryKind::Events, "events"),
        (HistoryKind::Usage, "usage"),
        (HistoryKind::Load, "load"),
        (HistoryKind::Requests, "requests"),
    ];

    pub fn name_kind(kind: HistoryKind) -> &'static str {
        Self::KINDS.iter().find(|(known, _)| *known == kind).map_or("", |(_, name)| name)
    }

    /// `None` for any other file.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, rest) = text.strip_suffix(SUFFIX)?.split_once('-')?;
        let (begun, node) = rest.split_once('-')?;
        let (kind, _) = Self::KINDS.into_iter().find(|(_, name)| *name == kind)?;
        let name = Self { kind, begun_unix_ms: begun.parse().ok()?, node: parse_node_id(node)? };
        (name.to_string() == text).then_some(name)
    }

    /// When it is written to.
    pub fn get_writing_span(self) -> Span {
        Span { first: self.begun_unix_ms, last: self.begun_unix_ms.saturating_add(AGE_MS_MAX) }
    }

    /// Whether all its records are older than the retention.
    pub fn has_expired(self, keep_days: u32, now_unix_ms: u64) -> bool {
        self.get_writing_span().last.saturating_add(u64::from(keep_days) * DAY_MS) < now_unix_ms
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:013}-{}{SUFFIX}", Self::name_kind(self.kind), self.begun_unix_ms, self.node)
    }
}
