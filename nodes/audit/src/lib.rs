//! The audit chain: requests, decisions and results, one record each, hashed to the one before it.
//!
//! Every node keeps its own chain: NDJSON segments in a folder, written by [`AuditLog`] and verified from copies by
//! [`verify`](verify::verify), without a mesh, also in a browser. The last record of each chain is regularly committed to the replicated
//! log, and every node records those of the others ([`HeadsRecord`]). So a rewritten chain contradicts the files of the
//! other nodes.
//!
//! A chain proves order and completeness, not truth: it contains what the node reported. Records that no other node has
//! confirmed yet can be cut off without detection; a verification reports where they begin.
//!
//! INVARIANT: a record is acknowledged only when it is durable, and an acknowledged record is never taken back.

mod cut;
mod deprecated;
#[cfg(test)]
mod fixture;
#[cfg(unix)]
mod folder;
mod line;
mod log;
#[cfg(test)]
mod log_test;
mod memory;
mod open;
mod record;
mod running;
mod segment;
mod storage;
pub mod verify;
mod versions;

pub use cut::{RECORD_BYTES_MAX, STATEMENT_BYTES_MAX};
#[cfg(unix)]
pub use folder::Folder;
pub use line::{Chain, FORMAT, Line, RecordHash};
pub use log::{AuditLog, BATCH_RECORDS_MAX, Retention, Rotation};
pub use memory::{DiskFaults, MemoryStorage};
pub use open::Opening;
pub use record::{
    AuditRecord, Began, ChangeRecord, ClosedRecord, DecisionRecord, HEADS_MAX, HeadSeen, HeadsRecord, HiddenRead,
    MaskRead, NoticeRead, OpenedRecord, Outcome, RetiredRecord, RowsRead, SegmentRecord, SourceRead, StatementFacts,
    StatementRecord, StepTime, TableRead, Verdict, Who,
};
pub use running::Running;
pub use segment::{Ending, Entries, Entry, segment_files};
pub use storage::{AuditFiles, AuditStorage};
pub use versions::{AnyRecord, find_later_format};
