//! What the coordinator needs from outside, and what it offers to the worker of its node.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_governance::{audit::SourceRead, quota::Usage};
use greylag_protocol::{
    Epoch, MeshError, NodeId, Result, SourceName,
    messages::{edge::SharedSnapshot, join::Authority},
    owner::Owner,
    principal::Principal,
    schema::SourceSchema,
    source_role::SourceRoles,
    state::PoolMemory,
    statement::Delivery,
    trace::TraceParent,
};
use serde::{Deserialize, Serialize};

use super::{planner::SubqueryOpener, worker::RunId};

/// Signs bearer tokens with the mesh's own key. The tokens' format is the gateways' business, so a gateway's crate
/// implements it; a node without one issues no tokens.
pub trait BearerIssuer: Send + Sync + 'static {
    /// A token of this id for this principal, valid for `ttl_secs` from `now_unix_ms`.
    fn issue(
        &self,
        authority: &Authority,
        id: &str,
        principal: &Principal,
        ttl_secs: u64,
        now_unix_ms: u64,
    ) -> Result<String>;
}

/// A snapshot, and the edge that holds it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub shared: SharedSnapshot,
    pub edge: NodeId,
    /// Whether it only names versions of tables. The edge holds nothing then, but has them at hand.
    pub names_versions: bool,
}

/// What the sub-queries of a run have to know of it on another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunBrief {
    pub owner: Owner,
    /// See [`crate::disclosure::is_kept_back`].
    pub kept_back: bool,
    /// Epoch the statement was decided at.
    pub epoch: Epoch,
    pub time_left: Duration,
    pub batch_rows: u32,
    pub delivery: Delivery,
    /// Edges at which earlier runs have lost rows.
    pub excluded: Vec<NodeId>,
    pub compares_tables: bool,
    /// The run's coordinator keeps them alive.
    pub snapshots: Vec<(SourceName, Snapshot)>,
    /// Set if the statement is traced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub span: Option<TraceParent>,
    #[serde(default, skip_serializing_if = "SourceRoles::is_empty")]
    pub roles: SourceRoles,
    #[serde(default, skip_serializing_if = "PoolMemory::is_empty")]
    pub pool: PoolMemory,
}

/// Why a run cannot succeed any more, although another may.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Loss {
    /// Rows of a sub-query that the plan has used, at this edge.
    Rows { cause: MeshError, edge: Option<NodeId> },
    /// The snapshot that a table in parts needs.
    Snapshot(MeshError),
}

/// What the sub-queries of a run have done on one node so far.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Reading {
    pub usage: Usage,
    pub sources: Vec<SourceRead>,
    /// Ordinals of those that need their snapshot no longer.
    pub ended: Vec<u32>,
    /// How far each sub-query has been read, by its ordinal.
    #[serde(default)]
    pub scanned: Vec<(u32, Scanned)>,
}

/// What one opening of a sub-query has read.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Scanned {
    pub rows: u64,
    pub bytes: u64,
}

/// The sub-queries that the tasks of another coordinator's run open on this node.
#[async_trait]
pub trait HostedRun: SubqueryOpener {
    /// Resolves if the run has to be repeated.
    async fn await_loss(&self) -> Loss;

    fn measure_reading(&self) -> Reading;
}

/// A handle of `Role::Coordinator`. Edges accept sub-queries only from coordinators, so a worker has its own opened by
/// that of its node.
pub trait SubqueryHost: Send + Sync + 'static {
    /// GL5005 if the role is being handed over.
    fn host_run(&self, run: RunId, brief: RunBrief) -> Result<Arc<dyn HostedRun>>;
}

/// A handle of `Role::Coordinator`, through which other coordinators learn the tables of a source that is away.
#[async_trait]
pub(crate) trait KnownSchemas: Send + Sync + 'static {
    /// Returns the last schema of a source, and the epoch at which its read began. Returns `None` if there is none, or
    /// if the catalog does not reach `epoch` soon.
    async fn recall(&self, source: &SourceName, epoch: Epoch) -> Option<(Arc<SourceSchema>, Epoch)>;
}
