//! One sub-query of a running plan: an attempt at some edge is kept alive until all rows have passed the replay buffer.
//!
//! | file | what |
//! |---|---|
//! | `core` | which edge gets the next attempt, and when one may be repeated; pure |
//! | `parent` | what a sub-query knows of its run, and what it reports to it |
//! | `local` | the first attempt at an edge of this node, in the plan's own task |
//! | `actor` | a sub-query that is remote, or whose first attempt has failed |
//! | `arguments`, `attempt`, `receive` | one attempt, and the rows that come of it |

mod actor;
mod arguments;
mod attempt;
pub mod core;
#[cfg(test)]
mod core_test;
mod local;
mod parent;
mod receive;

use std::{
    collections::BTreeSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU32, Ordering},
    },
};

use futures::StreamExt;
use greylag_cluster::Mesh;
use greylag_protocol::{
    AttemptId, ErrorCode, MeshError, NodeId, Result, SubqueryId, state::PoolTerms, statement::BatchStream,
};
use parking_lot::Mutex;
use ractor::ActorRef;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::Instant;

pub use self::parent::{ParentRun, RunFacts};
use self::{
    actor::SubqueryMessage,
    arguments::{AttemptArguments, AttemptOptions},
    core::{Candidate, Event, SubqueryConfig, SubqueryCore},
};
use super::{
    edges::{candidates, serves_pool},
    metering::even_bytes_of,
    replay_buffer::{Released, ReplayBuffer, core::Buffering},
};
use crate::{
    ports::{
        coordinator::{Scanned, Snapshot},
        planner::SubqueryPlan,
    },
    rebatch::bytes_of,
};

/// Restarts left to a query, its sub-queries and itself together. Clones are one budget.
#[derive(Debug, Clone)]
pub struct Budget(Arc<AtomicU32>);

impl Budget {
    pub fn new(restarts: u32) -> Self {
        Self(Arc::new(AtomicU32::new(restarts)))
    }

    pub fn refill(&self, restarts: u32) {
        self.0.store(restarts, Ordering::Release);
    }

    /// Takes one. False if none is left.
    pub fn spend(&self) -> bool {
        self.0.fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| left.checked_sub(1)).is_ok()
    }
}

/// Nodes that may be lost while they work for one piece of work, before it is taken for what ends them.
pub const NODES_LOST_MAX: usize = 2;
/// Connections that may be, since one that broke is not always a node that died.
const CONNECTIONS_LOST_MAX: usize = 6;

/// Edges' nodes that were lost with a sub-query of one statement. Clones are one list.
#[derive(Debug, Clone)]
pub struct LostEdges {
    nodes: Arc<Mutex<Vec<NodeId>>>,
    since: Instant,
}

impl Default for LostEdges {
    fn default() -> Self {
        Self { nodes: Arc::default(), since: Instant::now() }
    }
}

impl LostEdges {
    /// [`Self::with`], with the mesh's explanations.
    pub async fn record_loss(&self, mesh: &Mesh, edge: NodeId, error: MeshError) -> MeshError {
        self.with(edge, error, |node| mesh.explains_loss(node, self.since)).await
    }

    /// An edge's node was lost after it had a sub-query. The error to go on with: GL4017 if the statement is not to be
    /// tried at another. Nodes that the network or an administrator has taken away are not held against the statement:
    /// `is_explained` finds out.
    pub async fn with<F>(&self, edge: NodeId, error: MeshError, is_explained: impl Fn(NodeId) -> F) -> MeshError
    where
        F: Future<Output = bool>,
    {
        let nodes = match self.add(edge) {
            lost if too_many(&lost) => lost.into_iter().collect::<BTreeSet<_>>(),
            _ => return error,
        };
        let requested = nodes.into_iter().map(|node| {
            let explained = is_explained(node);
            async move { (node, explained.await) }
        });
        let explained = futures::future::join_all(requested).await.into_iter().filter(|(_, explained)| *explained);
        let explained: BTreeSet<NodeId> = explained.map(|(node, _)| node).collect();
        let mut lost = self.nodes.lock();
        lost.retain(|node| !explained.contains(node));
        if !too_many(&lost) {
            return error;
        }
        let nodes: BTreeSet<String> = lost.iter().map(NodeId::to_string).collect();
        let nodes: Vec<String> = nodes.into_iter().collect();
        let message = format!("{} were lost while they worked for the statement: {}", nodes.join(", "), error.message);
        MeshError { code: ErrorCode::NodesLost, message, ..error }
    }

    /// Returns the whole list.
    fn add(&self, edge: NodeId) -> Vec<NodeId> {
        let mut lost = self.nodes.lock();
        if lost.len() < CONNECTIONS_LOST_MAX {
            lost.push(edge);
        }
        lost.clone()
    }
}

fn too_many(lost: &[NodeId]) -> bool {
    lost.len() >= CONNECTIONS_LOST_MAX || lost.iter().collect::<BTreeSet<_>>().len() >= NODES_LOST_MAX
}

/// One opening of a sub-query by a running plan.
pub struct Opening {
    pub run: Arc<dyn ParentRun>,
    pub plan: Arc<SubqueryPlan>,
    /// How often the run had opened this sub-query before.
    pub partition: u32,
    pub buffering: Buffering,
    /// What it reads, if not the source as it is.
    pub snapshot: Option<Snapshot>,
}

/// What is known of a sub-query, whether an actor keeps it alive or the plan's own task does.
pub struct Subquery {
    core: SubqueryCore,
    run: Arc<dyn ParentRun>,
    plan: Arc<SubqueryPlan>,
    partition: u32,
    snapshot: Option<Snapshot>,
    buffer: ReplayBuffer,
    /// Set once there is one.
    actor: Arc<OnceLock<ActorRef<SubqueryMessage>>>,
    jitter: StdRng,
}

/// Opens a sub-query. Its rows come once each, whatever becomes of the edges that serve it; an error means that the
/// query cannot go on.
pub async fn open(opening: Opening) -> Result<BatchStream> {
    let (mut subquery, released) = Subquery::new(opening);
    let meter = subquery.run.facts().meter.clone();
    let kept_back = subquery.run.facts().kept_back;
    let counts_once = subquery.run.counts_rows_once();
    let ordinal = subquery.plan.ordinal;
    let edges = subquery.edges();
    let own_is_well = local::is_well(&edges, subquery.run.facts().ctx.node);
    let effects = subquery.core.on(Event::Opened { edges });
    let first_attempt = if own_is_well { local::first_attempt(&subquery, &effects) } else { None };
    let rows: BatchStream = match first_attempt {
        Some(options) => Box::pin(local::LocalRows::new(subquery, options, released)),
        None => {
            actor::spawn(subquery, effects).await?;
            Box::pin(released)
        }
    };
    let mut so_far = Scanned::default();
    let metered = rows.map(move |batch| {
        let batch = batch?;
        let bytes = if kept_back { even_bytes_of(&batch) } else { bytes_of(&batch) };
        let rows = batch.num_rows() as u64;
        if counts_once {
            so_far.rows += rows;
            so_far.bytes += bytes;
            meter.scanned_up_to(ordinal, so_far)?;
        } else {
            meter.scanned(rows, bytes)?;
        }
        Ok(batch)
    });
    Ok(Box::pin(metered))
}

impl Subquery {
    fn new(opening: Opening) -> (Self, Released) {
        let Opening { run, plan, partition, buffering, snapshot } = opening;
        let facts = run.facts();
        let actor = Arc::new(OnceLock::<ActorRef<SubqueryMessage>>::new());
        let reader = actor.clone();
        let (buffer, released) =
            ReplayBuffer::new(buffering, &facts.room, Some(plan.source.clone()), move |complete| {
                if let Some(actor) = reader.get() {
                    // A sub-query that has ended does not care.
                    let _ = actor.cast(SubqueryMessage::Happened(Event::Abandoned { complete }));
                }
            });
        let spread = facts.query.0.as_u128() as u64 ^ u64::from(plan.ordinal);
        let core = SubqueryCore::new(SubqueryConfig {
            source: plan.source.clone(),
            own: facts.ctx.node,
            preferred: prefer_edge(facts, &plan, snapshot.as_ref(), spread),
            attempts_max: facts.ctx.limits.subquery_attempts_max.max(1),
            run: facts.run,
            spread,
            excluded: facts.excluded.clone(),
        });
        let jitter = StdRng::seed_from_u64(facts.ctx.environment.seed ^ spread.rotate_left(17));
        (Self { core, run, plan, partition, snapshot, buffer, actor, jitter }, released)
    }

    /// The edges that could serve it now.
    fn edges(&self) -> Vec<Candidate> {
        edges(self.run.facts(), &self.plan, self.snapshot.as_ref())
    }

    fn name(&self) -> String {
        format!("query/{}/{}.{}", self.run.facts().query, self.plan.ordinal, self.partition)
    }

    fn attempt(&self, attempt: u32, edge: NodeId, options: AttemptOptions) -> AttemptArguments {
        let subquery = SubqueryId { query: self.run.facts().query, ordinal: self.plan.ordinal };
        AttemptArguments {
            facts: self.run.facts().clone(),
            plan: self.plan.clone(),
            snapshot: self.snapshot.as_ref().map(|snapshot| snapshot.shared.name.clone()),
            id: AttemptId { subquery, partition: self.partition, attempt },
            edge,
            options,
            buffer: self.buffer.clone(),
            parent_name: self.name(),
        }
    }
}

impl Drop for Subquery {
    fn drop(&mut self) {
        self.run.subquery_ended(self.plan.ordinal);
    }
}

fn edges(facts: &RunFacts, plan: &SubqueryPlan, snapshot: Option<&Snapshot>) -> Vec<Candidate> {
    let edges = candidates(&facts.ctx, &facts.circuits, &plan.source);
    match snapshot {
        Some(snapshot) => snapshot.readable(edges),
        None => edges,
    }
}

/// Returns the edge that comes before this node's own: the one that has listed the sub-query's files. If the statement's
/// pool has edges of the source, it is one of those, so that the statement does not compute on another pool's node.
fn prefer_edge(facts: &RunFacts, plan: &SubqueryPlan, snapshot: Option<&Snapshot>, spread: u64) -> Option<NodeId> {
    let listed = snapshot.filter(|pinned| pinned.names_versions && plan.part.is_none());
    let lister = listed.map(|pinned| pinned.edge);
    let Some(pool) = facts.pool.get_pool() else { return lister };
    let state = facts.ctx.mesh.state();
    let terms = PoolTerms::find(&state.pools, pool);
    let usual = lister.unwrap_or(facts.ctx.node);
    let mut of_pool = edges(facts, plan, snapshot);
    of_pool.retain(|edge| edge.linked && serves_pool(&state, edge.node, terms.as_ref()));
    if of_pool.is_empty() || of_pool.iter().any(|edge| edge.node == usual) {
        return lister;
    }
    Some(of_pool[(spread % of_pool.len() as u64) as usize].node)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn after(lost: &[u64], explained: &[u64]) -> ErrorCode {
        let (edges, mut error) = (LostEdges::default(), MeshError::new(ErrorCode::PeerUnreachable, "gone"));
        for edge in lost {
            let is_explained = |node: NodeId| std::future::ready(explained.contains(&node.0));
            error = edges.with(NodeId(*edge), MeshError::new(ErrorCode::PeerUnreachable, "gone"), is_explained).await;
        }
        error.code
    }

    #[tokio::test]
    async fn a_statement_that_has_lost_two_edges_is_not_tried_at_a_third() {
        assert_eq!(after(&[1], &[]).await, ErrorCode::PeerUnreachable);
        assert_eq!(after(&[1, 2], &[]).await, ErrorCode::NodesLost);
        // A connection may break now and then, but not for ever.
        assert_eq!(after(&[1; 5], &[]).await, ErrorCode::PeerUnreachable);
        assert_eq!(after(&[1; 6], &[]).await, ErrorCode::NodesLost);
        // What the network does is not the statement's doing.
        assert_eq!(after(&[1, 2], &[1]).await, ErrorCode::PeerUnreachable);
        assert_eq!(after(&[1, 2, 3], &[1, 2]).await, ErrorCode::PeerUnreachable);
        assert_eq!(after(&[1, 2, 3], &[1]).await, ErrorCode::NodesLost);
    }
}
