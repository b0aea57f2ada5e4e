//! The calls to an edge, each on its own data stream.
//!
//! Request: one `Request` frame with an [`EdgeCall`]. Response to `Query`: a `Reply` with [`EdgeReply::Began`] if the
//! sub-query has a `keyset`, a `Schema` frame, any number of `Batch` frames, one `Trailer`; an `Error` frame can
//! replace any of them and ends the response. Response to the others: one `Reply` frame, or an `Error`; rows may
//! follow that of `Capture`. A stream that ends otherwise has failed. After the reply to `Snapshot`, the snapshot is held until the caller stops the stream, the
//! connection is lost or the deadline passes.

use serde::{Deserialize, Serialize};

use super::{
    capture::{CaptureReply, CaptureRequest},
    write::{WriteReply, WriteRequest},
};
pub use crate::ipc::Compression;
use crate::{
    ids::{AttemptId, Epoch, NodeId, SourceName, TraceId},
    owner::Owner,
    resume::ResumePoint,
    schema::{SourceSchema, WireSchema},
    source_role::Privileges,
    state::{Organisation, PoolMemory, SourceSpec},
    trace::TraceParent,
    versions::{FileRow, Pin, PinRequest},
};

/// The oldest version that an edge accepts. New fields and variants leave it alone: see [`crate::level`].
pub const EDGE_CALL_VERSION: u16 = 6;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeCall {
    pub version: u16,
    pub trace: TraceId,
    /// The caller's span, if the statement is traced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<TraceParent>,
    /// Time left, milliseconds. When it has passed, the edge stops and cancels its query at the source.
    pub deadline_ms: u64,
    pub request: EdgeRequest,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EdgeRequest {
    Query(SignedSubquery),
    GetSchema {
        source: SourceName,
        /// The caller's epoch. An edge that is behind it could describe a former declaration of the source.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        epoch: Option<Epoch>,
    },
    Ping {
        source: SourceName,
        /// As for `GetSchema`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        epoch: Option<Epoch>,
    },
    /// Take a snapshot that several sub-queries can read.
    Snapshot {
        source: SourceName,
    },
    /// Choose a version of each table. Needs `Level::VERSIONS`, like `ListFiles`.
    Pin {
        source: SourceName,
        epoch: Epoch,
        tables: Vec<PinRequest>,
    },
    ListFiles {
        source: SourceName,
    },
    /// Needs `Level::RESULTS`.
    Write {
        source: SourceName,
        epoch: Epoch,
        request: WriteRequest,
    },
    /// Read the schema of a source that is not declared like this yet. Needs `Level::GOVERNANCE`.
    Probe {
        spec: SourceSpec,
        owner: Option<Box<Organisation>>,
    },
    /// List what a database role may read. Needs `Level::CREDENTIALS`.
    ListPrivileges {
        source: SourceName,
        epoch: Epoch,
        role: String,
    },
    /// To a node that coordinates: the schema that it has last read of this version of a source. Only a coordinator may
    /// ask, as for every edge call. Needs `Level::RELAYS`.
    RecallSchema {
        source: SourceName,
        version: u64,
        epoch: Epoch,
    },
    /// Needs `Level::WRITES`.
    Capture {
        source: SourceName,
        epoch: Epoch,
        request: CaptureRequest,
    },
}

/// An encoded [`Subquery`] with the signature of the coordinator's node key over exactly these bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedSubquery {
    pub payload: Vec<u8>,
    pub signer: NodeId,
    /// Ed25519, 64 bytes.
    pub signature: Vec<u8>,
}

/// One attempt at one sub-query. The edge checks signer, receiver, expiry and epoch; it makes no other decisions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subquery {
    pub attempt: AttemptId,
    /// The receiving edge's node, so that the sub-query cannot be replayed at another.
    pub edge: NodeId,
    pub source: SourceName,
    /// In the source's own dialect.
    pub sql: String,
    /// Types and names that the result must have.
    pub schema: WireSchema,
    /// The statement's owner. Its id appears in the source's log, and a detached result is returned only to the same
    /// owner.
    pub owner: Owner,
    /// Epoch at which the statement was authorized.
    pub epoch: Epoch,
    /// Unix time in milliseconds after which the edge refuses the sub-query.
    pub expires_unix_ms: u64,
    /// Maximum number of rows per batch; wide rows make batches smaller.
    pub batch_rows: u32,
    pub compression: Compression,
    /// Rows of an earlier attempt that have already been used. The edge digests that many batches instead of sending
    /// them. If they are the same, it continues after them; if not, it fails with GL3012.
    pub resume: ResumePoint,
    /// The attempt whose stream was lost with its connection: the first one in an uninterrupted series of such losses
    /// at this edge. If the edge still has the result of that or a later attempt, it continues with it after the first
    /// `resume.batches` batches, without querying the source again.
    pub reattach: Option<u32>,
    /// For a sub-query ordered by a key: how to continue after a given key value.
    pub keyset: Option<Keyset>,
    /// Name of the [`SharedSnapshot`] to read; GL3014 if it no longer exists.
    pub snapshot: Option<String>,
    /// `TableSchema::definition` of each table that it reads, at planning time; GL3015 if one has changed.
    pub definitions: Vec<String>,
    /// Set if it reads only a part of its table.
    pub part: Option<TablePart>,
    /// The database role in which the sub-query runs, if its source has `user_role`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The limits of the statement's pool. An older edge applies only its own.
    #[serde(default, skip_serializing_if = "PoolMemory::is_empty")]
    pub pool: PoolMemory,
}

/// One of several sub-queries that together read each row of a table once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TablePart {
    /// From 0, less than `count`.
    pub index: u32,
    pub count: u32,
    /// `RowGroups::digest` of the files that the edge is to divide; GL3015 if it has others. `None` for a database:
    /// there the SQL selects the part, and all parts have to read one [`SharedSnapshot`].
    pub row_groups: Option<u128>,
}

/// A snapshot of a source, held open for several sub-queries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedSnapshot {
    /// Never reused.
    pub name: String,
    /// Whether only the edge that holds the snapshot can read it, one sub-query at a time. Otherwise all edges of the
    /// source can read it concurrently.
    pub one_by_one: bool,
}

/// The rows of one table, ordered by a key that is unique and never NULL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyset {
    pub schema: String,
    pub table: String,
    /// Set if the source itself can skip the rows before `resume`.
    pub after: Option<AfterKey>,
}

/// Reads only the rows after `resume`. Valid only for the table content that `resume` was read from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AfterKey {
    /// The sub-query with an additional condition on the key's last value.
    pub sql: String,
    /// The source's name for the content that `resume` was read from.
    pub snapshot: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EdgeReply {
    Schema(SourceSchema),
    /// First frame of the response to a sub-query with a `keyset`.
    Began {
        /// Identifies the table content that the rows are read from, if the source supports it. Results with the same
        /// name come from the same content.
        snapshot: Option<String>,
        /// Whether the content still matches `after`, so that `after.sql` runs.
        after_key: bool,
    },
    /// Both the edge and its source responded.
    Pong {
        source_ms: u64,
    },
    /// `None`: the source does not support snapshots shared by several sub-queries.
    Snapshot(Option<SharedSnapshot>),
    /// In the order of the request; empty if the source has no versions.
    Pins(Vec<Pin>),
    Files(Vec<FileRow>),
    Written(WriteReply),
    Privileges(Privileges),
    Recalled {
        schema: SourceSchema,
        /// The epoch at which the read of this schema began.
        read_at: Epoch,
    },
    Captured(CaptureReply),
}

/// Last frame of the response to `Query`. It shows that the stream is complete; TLS protects its content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trailer {
    pub attempt: AttemptId,
    /// Batches and rows that were sent, without those skipped for `resume`.
    pub batches: u64,
    pub rows: u64,
    /// Whether the result continues the attempt named by `reattach`.
    pub reattached: bool,
}
