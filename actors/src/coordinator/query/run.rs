//! One run of a plan: opens its sub-queries, and learns from them whether the run can still succeed.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use futures::{FutureExt, StreamExt, future};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName, TraceId,
    owner::Owner,
    resume::Digests,
    state::PoolTerms,
    statement::{BatchStream, Delivery},
    trace::TraceParent,
};
use parking_lot::Mutex;
use tokio::{sync::SetOnce, time::Instant};

use super::{
    pins::Pins,
    prepared::Prepared,
    restart::Restarts,
    snapshots::{SNAPSHOTS_LOST_MAX, Snapshots},
    state::Query,
};
use crate::{
    coordinator::{
        Coordinator, TIMEOUT_MAX,
        replay_buffer::{Room, core::Buffering},
        subquery::{self, Budget, LostEdges, Opening, ParentRun, RunFacts},
    },
    disclosure::keeps_back,
    ports::{
        coordinator::{Loss, RunBrief, Snapshot},
        planner::{MergeOrder, SubqueryPlan},
        worker::RunId,
    },
};

/// Sub-queries that one run of a plan may open.
const SUBQUERIES_MAX: u32 = 1_024;

/// What the steps before execution have found, as one run needs it.
#[derive(Clone, Copy)]
pub(super) struct RunInputs<'a> {
    pub query: &'a Query,
    pub prepared: &'a Prepared,
    pub pins: &'a Pins,
    pub pool: Option<&'a Arc<PoolTerms>>,
    pub restarts: &'a Restarts,
    /// The parent for the spans of what the run does on other nodes.
    pub span: Option<TraceParent>,
}

pub struct Run {
    pub facts: Arc<RunFacts>,
    /// The statement's pool. Only its own coordinator knows it.
    pub(super) pool: Option<Arc<PoolTerms>>,
    delivery: Delivery,
    merge_order: MergeOrder,
    /// Snapshots of the statement or its transaction, and those of this run.
    pinned: BTreeMap<SourceName, Snapshot>,
    snapshots: Mutex<Snapshots>,
    /// How often each sub-query of the plan was opened.
    openings: Mutex<BTreeMap<u32, u32>>,
    /// Why a sub-query has failed for good. The plan reports it too, but in the engine's words.
    cause: OnceLock<MeshError>,
    lost: SetOnce<Loss>,
    /// Ordinals of the sub-queries that have ended here.
    ended: Mutex<Vec<u32>>,
    /// Whether this is the part of another coordinator's run.
    is_hosted: bool,
}

impl Run {
    pub(super) fn new(inputs: RunInputs<'_>) -> Arc<Self> {
        let RunInputs { query, prepared, pins, pool, restarts, span } = inputs;
        let coordinator = &query.coordinator;
        let facts = Arc::new(RunFacts {
            ctx: query.ctx().clone(),
            history: coordinator.history.clone(),
            circuits: coordinator.circuits.clone(),
            query: query.id,
            supervisor: query.runs.supervisor.get().cloned(),
            trace: TraceId(query.id.0.as_u128()),
            span,
            owner: Owner::from(&query.session.principal),
            roles: prepared.grant.list_source_roles(),
            kept_back: keeps_back(&prepared.grant),
            epoch: prepared.grant.epoch(),
            deadline: query.deadline,
            batch_rows: query.batch_rows(),
            run: restarts.run(),
            excluded: restarts.excluded().to_vec(),
            room: query.runs.room.clone(),
            budget: query.runs.restarts.clone(),
            lost: query.runs.lost.clone(),
            meter: query.runs.meter.clone(),
            digests: query.runs.digests.clone(),
            compares_tables: restarts.compares_tables(),
            pool: pool.map(|pool| pool.memory.clone()).unwrap_or_default(),
            is_distributed: prepared.plan.is_distributed(),
        });
        let pinned = pins.snapshots.clone();
        let mut unpinned = prepared.plan.subqueries();
        unpinned.retain(|subquery| !pinned.contains_key(&subquery.source));
        let snapshots = match restarts.snapshots_lost() {
            SNAPSHOTS_LOST_MAX.. => Snapshots::none(),
            _ => Snapshots::take(&facts, &unpinned),
        };
        if restarts.resume().is_empty() {
            query.runs.merge_order.lock().clear();
        }
        let run = Self::assemble(facts, query.session.options.delivery, pinned, snapshots);
        Arc::new(Self { merge_order: query.runs.merge_order.clone(), pool: pool.cloned(), ..run })
    }

    /// The part of another coordinator's run that this node has.
    pub fn from_brief(coordinator: &Coordinator, id: RunId, brief: RunBrief) -> Arc<Self> {
        let ctx = &coordinator.ctx;
        let facts = Arc::new(RunFacts {
            ctx: ctx.clone(),
            history: coordinator.history.clone(),
            circuits: coordinator.circuits.clone(),
            query: id.query,
            supervisor: Some(coordinator.cell.clone()),
            trace: TraceId(id.query.0.as_u128()),
            span: brief.span,
            owner: brief.owner,
            roles: brief.roles,
            kept_back: brief.kept_back,
            epoch: brief.epoch,
            deadline: Instant::now() + brief.time_left.min(TIMEOUT_MAX),
            batch_rows: brief.batch_rows,
            run: id.run,
            excluded: brief.excluded,
            room: Room::open(ctx),
            budget: Budget::new(ctx.limits.query_restarts_max),
            lost: LostEdges::default(),
            meter: Arc::default(),
            digests: Digests::default(),
            compares_tables: brief.compares_tables,
            pool: brief.pool,
            is_distributed: true,
        });
        let pinned = brief.snapshots.into_iter().collect();
        Arc::new(Self { is_hosted: true, ..Self::assemble(facts, brief.delivery, pinned, Snapshots::none()) })
    }

    fn assemble(
        facts: Arc<RunFacts>,
        delivery: Delivery,
        pinned: BTreeMap<SourceName, Snapshot>,
        snapshots: Snapshots,
    ) -> Self {
        Self {
            facts,
            pool: None,
            merge_order: MergeOrder::default(),
            is_hosted: false,
            delivery,
            ended: Mutex::default(),
            pinned,
            snapshots: Mutex::new(snapshots),
            openings: Mutex::default(),
            cause: OnceLock::new(),
            lost: SetOnce::new(),
        }
    }

    /// Resolves if the run cannot succeed any more, and another may.
    pub async fn lost(&self) -> Loss {
        self.lost.wait().await.clone()
    }

    /// The first loss counts.
    pub fn note_loss(&self, loss: Loss) {
        let _ = self.lost.set(loss);
    }

    pub fn is_lost(&self) -> bool {
        self.lost.initialized()
    }

    /// Withholds the errors of a sub-query once the run is lost, so that they do not overtake the report of that loss.
    pub(super) fn hold_errors_if_lost(self: &Arc<Self>, batches: BatchStream) -> BatchStream {
        let run = self.clone();
        let hold_error = move |batch: Result<_>| match batch {
            Err(_) if run.is_lost() => future::pending().left_future(),
            batch => future::ready(batch).right_future(),
        };
        Box::pin(batches.then(hold_error))
    }

    /// What other nodes have to know, once the run has all its snapshots.
    pub async fn write_brief(&self) -> Result<RunBrief> {
        let facts = &self.facts;
        let reader = self.snapshots.lock().reader();
        let mut snapshots = self.pinned.clone();
        snapshots.extend(reader.await_all().await?.as_deref().cloned().unwrap_or_default());
        Ok(RunBrief {
            owner: facts.owner.clone(),
            roles: facts.roles.clone(),
            kept_back: facts.kept_back,
            epoch: facts.epoch,
            time_left: facts.deadline.saturating_duration_since(Instant::now()),
            batch_rows: facts.batch_rows,
            delivery: self.delivery.for_other_nodes(),
            excluded: facts.excluded.clone(),
            compares_tables: facts.compares_tables,
            snapshots: snapshots.into_iter().collect(),
            span: facts.span,
            pool: facts.pool.clone(),
        })
    }

    pub fn list_ended(&self) -> Vec<u32> {
        self.ended.lock().clone()
    }

    /// Why a sub-query has failed for good, if one has.
    pub fn cause(&self) -> Option<MeshError> {
        self.cause.get().cloned()
    }

    /// A sub-query of any node needs its snapshot no longer.
    pub fn release_snapshot(&self, ordinal: u32) {
        self.snapshots.lock().has_read(ordinal);
    }

    pub(super) fn merge_order(&self) -> MergeOrder {
        self.merge_order.clone()
    }

    /// Opens a sub-query that reports to `parent`, once the run has its snapshots.
    pub(super) async fn open_subquery_for(
        &self,
        parent: Arc<dyn ParentRun>,
        plan: &SubqueryPlan,
    ) -> Result<BatchStream> {
        let reader = self.snapshots.lock().reader();
        let pinned = self.pinned.get(&plan.source).cloned();
        let is_shared = plan.in_snapshot.is_some() || pinned.as_ref().is_some_and(|pinned| !pinned.names_versions);
        let snapshot = reader.of(&plan.source).await?.or(pinned);
        if plan.part.is_some_and(|part| part.row_groups.is_none()) && snapshot.is_none() {
            let message = "the source has no snapshot in which a table can be read in parts";
            let cause = MeshError::new(ErrorCode::SnapshotLost, message).of_source(plan.source.clone());
            self.note_loss(Loss::Snapshot(cause));
            // The run is dropped, and this call with it.
            return std::future::pending().await;
        }
        let partition = self.count(plan.ordinal)?;
        // One that waited for its reader would keep the others from the snapshot, and the reader may wait for those.
        let one_by_one = snapshot.as_ref().is_some_and(|snapshot| snapshot.shared.one_by_one);
        let buffering = match self.delivery {
            _ if one_by_one && is_shared => Buffering::Spool,
            Delivery::Spooled => Buffering::Spool,
            _ if plan.blocks_consumer => Buffering::Build,
            Delivery::Eager => Buffering::Nothing,
            Delivery::Streamed => Buffering::Window { bytes: self.facts.ctx.limits.hold_back_bytes_max },
        };
        let plan = Arc::new(plan.clone());
        subquery::open(Opening { run: parent, plan, partition, buffering, snapshot }).await
    }

    /// How often this sub-query was opened before. GL1005 if the run has opened too many.
    fn count(&self, ordinal: u32) -> Result<u32> {
        let mut openings = self.openings.lock();
        if openings.values().sum::<u32>() >= SUBQUERIES_MAX {
            let message = format!("one run of a plan may open {SUBQUERIES_MAX} sub-queries");
            return Err(MeshError::new(ErrorCode::Unsupported, message));
        }
        let times = openings.entry(ordinal).or_default();
        *times += 1;
        Ok(*times - 1)
    }
}

impl ParentRun for Run {
    fn facts(&self) -> &Arc<RunFacts> {
        &self.facts
    }

    fn counts_rows_once(&self) -> bool {
        self.is_hosted
    }

    fn subquery_failed(&self, error: &MeshError) {
        // The first reason counts.
        let _ = self.cause.set(error.clone());
    }

    fn subquery_lost(&self, cause: MeshError, edge: Option<NodeId>) {
        self.note_loss(Loss::Rows { cause, edge });
    }

    fn subquery_ended(&self, ordinal: u32) {
        self.release_snapshot(ordinal);
        self.ended.lock().push(ordinal);
    }
}
