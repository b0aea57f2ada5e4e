//! The interface between the edge role and data sources. A connector implements [`Connector`]; only the edge role opens
//! it.

use std::{any::Any, collections::BTreeMap, sync::Arc, time::Duration};

use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
pub use greylag_protocol::state::SECRET_OPTIONS;
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, Result,
    messages::{
        capture::{CaptureReply, CaptureRequest},
        edge::{Keyset, SharedSnapshot, TablePart},
        write::{WriteReply, WriteRequest},
    },
    resume::ResumePoint,
    schema::SourceSchema,
    source_role::Privileges,
    state::{Firing, PoolMemory, SourceSpec, Trigger},
    statement::BatchStream,
    versions::{FileRow, Pin, PinRequest},
};
use tokio_util::sync::CancellationToken;

use crate::bounds::Bound;

/// One sub-query, as a connector sees it.
#[derive(Debug, Clone)]
pub struct ConnectorQuery {
    /// A single `SELECT` in the source's own dialect.
    pub sql: String,
    /// Types and names that the batches must have, by position. A value that does not fit is GL3011, a column that
    /// cannot be converted GL3006.
    pub schema: SchemaRef,
    /// Most rows per batch. The connector may send other sizes: the edge rebatches them.
    pub batch_rows: usize,
    /// Remaining time.
    pub timeout: Duration,
    /// Fires when the rows are no longer needed. The connector must then stop the statement in the database, not only
    /// drop it.
    pub cancel: CancellationToken,
    /// A comment for the source's own log, if it supports one.
    pub label: String,
}

/// An opened source. Only [`Self::write`] can change its rows.
#[async_trait]
pub trait Connector: Send + Sync + 'static {
    /// Tables, types, keys and estimates.
    async fn schema(&self) -> Result<SourceSchema>;
    /// Makes a round trip to the source itself.
    async fn ping(&self) -> Result<()>;
    /// Runs a sub-query. Errors before and in the stream are typed: GL3002 (retry here or elsewhere), GL3010 (retry
    /// later), GL3003 (do not retry). Dropping the stream cancels the query like `cancel` does.
    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream>;
    /// Runs a sub-query that is ordered by a key and, if the source supports it, names the state of the data that the
    /// rows come from. If `keyset.after` was made for the current state, runs its query instead.
    async fn query_by_key(&self, query: ConnectorQuery, keyset: Keyset) -> Result<EdgeRows> {
        let _ = keyset;
        self.query(query).await.map(EdgeRows::plain)
    }
    /// Takes a snapshot of the current data that several sub-queries can read. `None` if the source does not support
    /// snapshots.
    async fn snapshot(&self) -> Result<Option<HeldSnapshot>> {
        Ok(None)
    }
    /// Chooses a version of each table, for sub-queries to name as their snapshot. Empty if the source has none.
    async fn pin(&self, tables: Vec<PinRequest>) -> Result<Vec<Pin>> {
        let _ = tables;
        Ok(Vec::new())
    }
    /// The source's rows of `system.files`.
    async fn list_files(&self) -> Result<Vec<FileRow>> {
        Ok(Vec::new())
    }
    /// Lists what a database role may read. GL2003 if the source's account cannot take that role.
    async fn list_privileges(&self, _role: &str) -> Result<Privileges> {
        Err(refuse_roles())
    }
    /// Runs a sub-query that depends on more than its text.
    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        basis.check_no_snapshot()?;
        match basis.keyset {
            Some(keyset) => self.query_by_key(query, keyset).await,
            None => self.query(query).await.map(EdgeRows::plain),
        }
    }
    /// Takes one step of writing a table. `rows` are those to stage. GL1006 unless the source is writable.
    async fn write(&self, request: WriteRequest, rows: BatchStream) -> Result<WriteReply> {
        let _ = (request, rows);
        Err(refuse_writing())
    }
    /// Takes one step of following a table. The stream is empty unless the reply announces rows.
    async fn capture(&self, _request: CaptureRequest, _timeout: Duration) -> Result<(CaptureReply, BatchStream)> {
        Err(refuse_capture())
    }
    /// Whether this node executes the sub-queries instead of a database server. Each then runs on compute threads.
    fn computes(&self) -> bool {
        false
    }
    /// The connector's own limits, that of its connections first. Shown in `system.bounds` while the source is open.
    fn bounds(&self) -> Vec<Arc<Bound>> {
        Vec::new()
    }
}

fn refuse_roles() -> MeshError {
    MeshError::unsupported("the source has no roles for its readers")
}

pub fn refuse_capture() -> MeshError {
    MeshError::unsupported("only the tables of a `postgres` source can be followed")
}

pub fn refuse_writing() -> MeshError {
    MeshError::new(ErrorCode::ReadOnly, "the source is not a `delta` source with `writable: true`")
}

/// What a sub-query depends on besides its text.
#[derive(Debug, Clone, Default)]
pub struct Basis {
    /// See [`Connector::query_by_key`].
    pub keyset: Option<Keyset>,
    /// Name of the snapshot to read; GL3014 if it no longer exists.
    pub snapshot: Option<String>,
    /// See `TableSchema::definition`; GL3015 if one of them has changed.
    pub definitions: Vec<String>,
    /// Set if it reads only a part of its table.
    pub part: Option<TablePart>,
    /// The database role in which the sub-query runs. Edges pass one exactly if the source has `user_role`.
    pub role: Option<String>,
    /// The limits on memory that the statement has in its pool.
    pub pool: PoolMemory,
    /// Whether the reader is a task on the edge's node that never resumes this result. The rows may then come in any
    /// order and in batches of any size, which saves copying them.
    pub is_direct: bool,
}

impl Basis {
    /// For sources that hold no snapshots: GL3014 if one is to be read.
    pub fn check_no_snapshot(&self) -> Result<()> {
        let Some(snapshot) = &self.snapshot else { return Ok(()) };
        Err(MeshError::new(ErrorCode::SnapshotLost, format!("the source no longer holds snapshot `{snapshot}`")))
    }
}

/// A snapshot that several sub-queries can read until this is dropped.
pub struct HeldSnapshot {
    pub shared: SharedSnapshot,
    pub held: Box<dyn Any + Send>,
}

/// The rows of a sub-query, and what is known about the state of the data they come from.
pub struct EdgeRows {
    pub rows: BatchStream,
    /// See `EdgeReply::Began`.
    pub snapshot: Option<String>,
    pub after_key: bool,
}

impl EdgeRows {
    /// Rows of a source that cannot name the state of its data.
    pub fn plain(rows: BatchStream) -> Self {
        Self { rows, snapshot: None, after_key: false }
    }
}

/// Opens sources by kind.
#[async_trait]
pub trait ConnectorFactory: Send + Sync + 'static {
    /// The supported kinds.
    fn kinds(&self) -> Vec<&'static str>;
    /// Checks a source specification without opening anything: GL6002 naming the field.
    fn validate(&self, spec: &SourceSpec) -> Result<()>;
    /// Whether this path of the node's disk is a symbolic link.
    fn is_link(&self, _path: &str) -> bool {
        false
    }
    /// Opens a source. `secrets` resolves references of the form `env:NAME` and `file:/path`.
    async fn open(&self, spec: &SourceSpec, secrets: &dyn Secrets) -> Result<Arc<dyn Connector>>;
    /// For coordinators. It sends nothing yet. GL6002 if this node lacks the secret, or may not call the address.
    async fn open_webhook(&self, _trigger: &Trigger, _secrets: &dyn Secrets) -> Result<Box<dyn Receiver>> {
        Err(MeshError::new(ErrorCode::Unsupported, "this node calls no webhooks"))
    }
}

/// The webhook of a trigger.
#[async_trait]
pub trait Receiver: Send + Sync {
    /// One attempt. GL7006 unless it was accepted.
    async fn deliver_firing(&self, firing: &Firing) -> Result<()>;
}

/// Resolves credential references on this node.
pub trait Secrets: Send + Sync {
    /// Returns the value behind a reference. GL6002 if the value is not a reference or the reference has no target.
    fn resolve(&self, reference: &str) -> Result<String>;
    /// Returns the sealed credential of an option of the source that is being opened.
    fn unseal(&self, _option: &str) -> Result<String> {
        Err(MeshError::invalid_resource("only a credential of a source can be `sealed`"))
    }
}

/// Options with resolved references, for the connector to parse.
pub type Options = BTreeMap<String, String>;

/// A sub-query for an edge on this node: the fields of a `Subquery` that are needed without a network.
#[derive(Debug, Clone)]
pub struct LocalSubquery {
    pub sql: String,
    pub schema: SchemaRef,
    pub batch_rows: usize,
    pub timeout: Duration,
    pub label: String,
    /// What the plan already consumed of an earlier attempt. These rows are left out if this attempt begins with the
    /// same ones; otherwise GL3012.
    pub resume: ResumePoint,
    pub basis: Basis,
}

/// An edge role on this node, registered in the role directory under `Role::Edge`. Edge calls of other nodes end here
/// too, once their signatures have been verified.
#[async_trait]
pub trait LocalEdge: Send + Sync + 'static {
    /// Waits for a permit, then runs the sub-query. Batches are canonical (see `rebatch`), each with at least one row;
    /// the end of the stream means that all rows were delivered. Dropping the future or the stream stops the source's
    /// statement.
    async fn query(&self, subquery: LocalSubquery) -> Result<EdgeRows>;
    async fn schema(&self, timeout: Duration) -> Result<SourceSchema>;
    /// See [`Connector::snapshot`].
    async fn snapshot(&self, timeout: Duration) -> Result<Option<HeldSnapshot>>;
    /// See [`Connector::pin`].
    async fn pin(&self, tables: Vec<PinRequest>, timeout: Duration) -> Result<Vec<Pin>>;
    async fn list_files(&self, timeout: Duration) -> Result<Vec<FileRow>>;
    /// See [`Connector::list_privileges`].
    async fn list_privileges(&self, _role: &str, _timeout: Duration) -> Result<Privileges> {
        Err(refuse_roles())
    }
    /// See [`Connector::write`].
    async fn write(&self, _request: WriteRequest, _rows: BatchStream, _timeout: Duration) -> Result<WriteReply> {
        Err(refuse_writing())
    }
    /// See [`Connector::capture`].
    async fn capture(&self, _request: CaptureRequest, _timeout: Duration) -> Result<(CaptureReply, BatchStream)> {
        Err(refuse_capture())
    }
    /// Returns the round-trip time of the source.
    async fn ping(&self, timeout: Duration) -> Result<Duration>;
}

/// Returns GL2009, the error of a sub-query that was authorized before the last change of policies.
pub fn stale(decided: Epoch, since: Epoch) -> MeshError {
    let message = format!("the statement was authorized at epoch {decided}, but policies changed at epoch {since}");
    MeshError::new(ErrorCode::StaleDecision, message)
}
