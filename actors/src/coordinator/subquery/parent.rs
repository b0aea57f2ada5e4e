//! The run of a plan as its sub-queries see it: what they know of it, and what they report to it.

use std::sync::Arc;

use greylag_protocol::{
    Epoch, MeshError, NodeId, QueryId, TraceId, owner::Owner, resume::Digests, source_role::SourceRoles,
    state::PoolMemory, trace::TraceParent,
};
use ractor::ActorCell;
use tokio::time::Instant;

use super::{Budget, LostEdges};
use crate::{
    NodeCtx,
    coordinator::{circuits::Circuits, metering::Meter, replay_buffer::Room},
    history::QueryHistory,
};

/// The run that has opened a sub-query.
pub trait ParentRun: Send + Sync {
    fn facts(&self) -> &Arc<RunFacts>;
    /// Whether another opening of a sub-query, here or on another node, reads the same rows again.
    fn counts_rows_once(&self) -> bool {
        false
    }
    /// A sub-query has failed for good. The plan decides whether it needs that sub-query.
    fn subquery_failed(&self, error: &MeshError);
    /// A sub-query was lost after the plan had used rows of it.
    fn subquery_lost(&self, cause: MeshError, edge: Option<NodeId>);
    /// A sub-query has all its rows, or needs none any more.
    fn subquery_ended(&self, ordinal: u32);
}

/// What all sub-queries of one run know of their query.
pub struct RunFacts {
    pub ctx: Arc<NodeCtx>,
    pub history: QueryHistory,
    pub circuits: Arc<Circuits>,
    pub query: QueryId,
    /// Supervises the actors of sub-queries.
    pub supervisor: Option<ActorCell>,
    pub trace: TraceId,
    /// The parent of their spans.
    pub span: Option<TraceParent>,
    pub owner: Owner,
    pub roles: SourceRoles,
    /// See [`crate::disclosure::is_kept_back`].
    pub kept_back: bool,
    /// Epoch the statement was decided at.
    pub epoch: Epoch,
    pub deadline: Instant,
    pub batch_rows: u32,
    pub run: u32,
    pub excluded: Vec<NodeId>,
    pub room: Room,
    pub budget: Budget,
    pub lost: LostEdges,
    pub meter: Arc<Meter>,
    pub digests: Digests,
    /// Whether edges look for changed tables.
    pub compares_tables: bool,
    /// The limits that the statement has in its pool.
    pub pool: PoolMemory,
    /// Whether the plan has stages, and so does not depend on the order of the rows of large tables.
    pub is_distributed: bool,
}
