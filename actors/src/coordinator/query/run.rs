//! One run of a plan: opens its sub-queries, and learns from them whether the run can still succeed.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, QueryId, Result, SourceName, TraceId,
    owner::Owner,
    resume::Digests,
    statement::{BatchStream, Delivery},
};
use parking_lot::Mutex;
use ractor::ActorCell;
use tokio::{sync::SetOnce, time::Instant};

use super::{
    metering::Meter,
    planning::Prepared,
    restart::{Restarts, RunFailure},
    snapshots::{SNAPSHOTS_LOST_MAX, Snapshot, Snapshots},
    state::Query,
};
use crate::{
    NodeCtx,
    coordinator::{
        circuits::Circuits,
        history::QueryHistory,
        replay_buffer::{Room, core::Buffering},
        subquery::{self, Budget, LostEdges, Opening},
    },
    disclosure::is_kept_back,
    ports::planner::{AttemptFigures, MergeOrder, SubqueryOpener, SubqueryPlan},
};

/// Sub-queries that one run of a plan may open.
const SUBQUERIES_MAX: u32 = 1_024;

/// What all sub-queries of one run know of their query.
pub struct RunFacts {
    pub ctx: Arc<NodeCtx>,
    pub history: QueryHistory,
    pub circuits: Arc<Circuits>,
    pub query: QueryId,
    /// Supervises the actors of sub-queries.
    pub supervisor: Option<ActorCell>,
    pub trace: TraceId,
    pub owner: Owner,
    /// See [`is_kept_back`].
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
}

pub struct Run {
    pub facts: Arc<RunFacts>,
    delivery: Delivery,
    merge_order: MergeOrder,
    /// Snapshots of the statement or its transaction, and those of this run.
    pinned: BTreeMap<SourceName, Snapshot>,
    snapshots: Mutex<Snapshots>,
    /// How often each sub-query of the plan was opened.
    openings: Mutex<BTreeMap<u32, u32>>,
    /// Why a sub-query has failed for good. The plan reports it too, but in the engine's words.
    cause: OnceLock<MeshError>,
    lost: SetOnce<RunFailure>,
}

impl Run {
    pub fn new(query: &Query, prepared: &Prepared, restarts: &Restarts) -> Arc<Self> {
        let coordinator = &query.coordinator;
        let facts = Arc::new(RunFacts {
            ctx: query.ctx().clone(),
            history: coordinator.history.clone(),
            circuits: coordinator.circuits.clone(),
            query: query.id,
            supervisor: query.actor.get().cloned(),
            trace: TraceId(query.id.0.as_u128()),
            owner: Owner::from(&query.session.principal),
            kept_back: is_kept_back(prepared.grant.obligations()),
            epoch: prepared.grant.epoch(),
            deadline: query.deadline,
            batch_rows: query.batch_rows(),
            run: restarts.run(),
            excluded: restarts.excluded().to_vec(),
            room: query.room.clone(),
            budget: query.restarts.clone(),
            lost: query.lost.clone(),
            meter: query.meter.clone(),
            digests: query.digests.clone(),
            compares_tables: restarts.compares_tables(),
        });
        let pinned = query.pins.lock().snapshots.clone();
        let mut unpinned = prepared.plan.subqueries();
        unpinned.retain(|subquery| !pinned.contains_key(&subquery.source));
        let snapshots = match restarts.snapshots_lost() {
            SNAPSHOTS_LOST_MAX.. => Snapshots::none(),
            _ => Snapshots::take(&facts, &unpinned),
        };
        if restarts.resume().is_empty() {
            query.merge_order.lock().clear();
        }
        Arc::new(Self {
            facts,
            merge_order: query.merge_order.clone(),
            delivery: query.session.options.delivery,
            pinned,
            snapshots: Mutex::new(snapshots),
            openings: Mutex::default(),
            cause: OnceLock::new(),
            lost: SetOnce::new(),
        })
    }

    /// Resolves if the run cannot succeed any more, and another may.
    pub async fn lost(&self) -> RunFailure {
        self.lost.wait().await.clone()
    }

    /// Why a sub-query has failed for good, if one has.
    pub fn cause(&self) -> Option<MeshError> {
        self.cause.get().cloned()
    }

    /// A sub-query has failed for good. Whether the plan needs it, the plan says.
    pub fn subquery_failed(&self, error: &MeshError) {
        // The first reason counts.
        let _ = self.cause.set(error.clone());
    }

    /// A sub-query was lost after the plan had used rows of it.
    pub fn subquery_lost(&self, cause: MeshError, edge: Option<NodeId>) {
        let _ = self.lost.set(RunFailure::Lost { cause, edge });
    }

    /// A sub-query has all its rows, or needs none any more.
    pub fn subquery_ended(&self, ordinal: u32) {
        self.snapshots.lock().has_read(ordinal);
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

/// What a running plan holds of its run.
pub struct Opener(pub Arc<Run>);

#[async_trait]
impl SubqueryOpener for Opener {
    async fn open(&self, plan: &SubqueryPlan) -> Result<BatchStream> {
        let Self(run) = self;
        let reader = run.snapshots.lock().reader();
        let pinned = run.pinned.get(&plan.source).cloned();
        let is_shared = plan.in_snapshot.is_some() || pinned.as_ref().is_some_and(|pinned| !pinned.names_versions);
        let snapshot = reader.of(&plan.source).await?.or(pinned);
        if plan.part.is_some_and(|part| part.row_groups.is_none()) && snapshot.is_none() {
            let message = "the source has no snapshot in which a table can be read in parts";
            let cause = MeshError::new(ErrorCode::SnapshotLost, message).of_source(plan.source.clone());
            let _ = run.lost.set(RunFailure::NoSnapshot(cause));
            // The run is dropped, and this call with it.
            return std::future::pending().await;
        }
        let partition = run.count(plan.ordinal)?;
        // One that waited for its reader would keep the others from the snapshot, and the reader may wait for those.
        let one_by_one = snapshot.as_ref().is_some_and(|snapshot| snapshot.shared.one_by_one);
        let buffering = match run.delivery {
            _ if one_by_one && is_shared => Buffering::Spool,
            Delivery::Spooled => Buffering::Spool,
            Delivery::Streamed if plan.blocks_consumer => Buffering::Build,
            Delivery::Streamed => Buffering::Window { bytes: run.facts.ctx.limits.hold_back_bytes_max },
        };
        let plan = Arc::new(plan.clone());
        subquery::open(Opening { run: run.clone(), plan, partition, buffering, snapshot }).await
    }

    fn merge_order(&self) -> MergeOrder {
        self.0.merge_order.clone()
    }

    fn list_attempts(&self) -> Vec<AttemptFigures> {
        self.0.facts.history.measure_attempts(self.0.facts.query)
    }

    fn accepts_join_keys(&self, source: &SourceName) -> bool {
        self.0.facts.ctx.mesh.state().sources.get(source).is_none_or(|source| source.spec.accepts_join_keys())
    }
}
