//! One run of a plan: opens its sub-queries, and learns from them whether the run can still succeed.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
};

use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, QueryId, Result, SourceName, TraceId,
    owner::Owner,
    resume::Digests,
    statement::{BatchStream, Delivery},
    trace::TraceParent,
};
use parking_lot::Mutex;
use ractor::ActorCell;
use tokio::{sync::SetOnce, time::Instant};

use super::{
    audit::ReadElsewhere,
    crew::Crew,
    metering::Meter,
    planning::Prepared,
    restart::Restarts,
    snapshots::{SNAPSHOTS_LOST_MAX, Snapshots},
    state::Query,
};
use crate::{
    NodeCtx,
    coordinator::{
        Coordinator,
        circuits::Circuits,
        replay_buffer::{Room, core::Buffering},
        statements::TIMEOUT_MAX,
        subquery::{self, Budget, LostEdges, Opening},
    },
    disclosure::is_kept_back,
    history::QueryHistory,
    ports::{
        coordinator::{Loss, RunBrief, Snapshot},
        planner::{AttemptFigures, MergeOrder, SubqueryOpener, SubqueryPlan},
        worker::{RunId, Workers},
    },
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
    /// The parent of their spans.
    pub span: Option<TraceParent>,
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
    lost: SetOnce<Loss>,
    /// Ordinals of the sub-queries that have ended here.
    ended: Mutex<Vec<u32>>,
    /// Set if the plan has stages. It ends with the execution, which sub-queries may outlive.
    crew: OnceLock<Weak<Crew>>,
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
            span: *query.step_span.lock(),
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
        Self::assemble(facts, query.merge_order.clone(), query.session.options.delivery, pinned, snapshots)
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
        });
        let pinned = brief.snapshots.into_iter().collect();
        Self::assemble(facts, MergeOrder::default(), brief.delivery, pinned, Snapshots::none())
    }

    fn assemble(
        facts: Arc<RunFacts>,
        merge_order: MergeOrder,
        delivery: Delivery,
        pinned: BTreeMap<SourceName, Snapshot>,
        snapshots: Snapshots,
    ) -> Arc<Self> {
        Arc::new(Self {
            facts,
            merge_order,
            delivery,
            ended: Mutex::default(),
            crew: OnceLock::new(),
            pinned,
            snapshots: Mutex::new(snapshots),
            openings: Mutex::default(),
            cause: OnceLock::new(),
            lost: SetOnce::new(),
        })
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

    /// What other nodes have to know, once the run has all its snapshots.
    pub async fn write_brief(&self) -> Result<RunBrief> {
        let (facts, reader) = (&self.facts, self.snapshots.lock().reader());
        let mut snapshots = self.pinned.clone();
        snapshots.extend(reader.await_all().await?.as_deref().cloned().unwrap_or_default());
        Ok(RunBrief {
            owner: facts.owner.clone(),
            kept_back: facts.kept_back,
            epoch: facts.epoch,
            time_left: facts.deadline.saturating_duration_since(Instant::now()),
            batch_rows: facts.batch_rows,
            delivery: self.delivery.for_other_nodes(),
            excluded: facts.excluded.clone(),
            compares_tables: facts.compares_tables,
            snapshots: snapshots.into_iter().collect(),
            span: facts.span,
        })
    }

    /// Lets the plan use workers for as long as the result is kept.
    pub fn open_crew(self: &Arc<Self>, read_elsewhere: ReadElsewhere) -> Arc<Crew> {
        let crew = Arc::new(Crew::new(self.clone(), read_elsewhere));
        let _ = self.crew.set(Arc::downgrade(&crew));
        crew
    }

    fn find_crew(&self) -> Option<Arc<Crew>> {
        self.crew.get()?.upgrade()
    }

    pub fn list_ended(&self) -> Vec<u32> {
        self.ended.lock().clone()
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
        self.note_loss(Loss::Rows { cause, edge });
    }

    /// A sub-query has all its rows, or needs none any more.
    pub fn subquery_ended(&self, ordinal: u32) {
        self.release_snapshot(ordinal);
        self.ended.lock().push(ordinal);
    }

    /// The same for one of any node.
    pub fn release_snapshot(&self, ordinal: u32) {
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
#[outline_futures]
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
            run.note_loss(Loss::Snapshot(cause));
            // The run is dropped, and this call with it.
            return std::future::pending().await;
        }
        let partition = run.count(plan.ordinal)?;
        // One that waited for its reader would keep the others from the snapshot, and the reader may wait for those.
        let one_by_one = snapshot.as_ref().is_some_and(|snapshot| snapshot.shared.one_by_one);
        let buffering = match run.delivery {
            _ if one_by_one && is_shared => Buffering::Spool,
            Delivery::Spooled => Buffering::Spool,
            _ if plan.blocks_consumer => Buffering::Build,
            Delivery::Eager => Buffering::Nothing,
            Delivery::Streamed => Buffering::Window { bytes: run.facts.ctx.limits.hold_back_bytes_max },
        };
        let plan = Arc::new(plan.clone());
        subquery::open(Opening { run: run.clone(), plan, partition, buffering, snapshot }).await
    }

    fn merge_order(&self) -> MergeOrder {
        self.0.merge_order.clone()
    }

    fn list_attempts(&self) -> Vec<AttemptFigures> {
        let mut attempts = self.0.facts.history.measure_attempts(self.0.facts.query);
        attempts.extend(self.0.find_crew().iter().flat_map(|crew| crew.list_attempts()));
        attempts
    }

    async fn enlist_workers(&self) -> Result<Option<Arc<dyn Workers>>> {
        match self.0.find_crew() {
            Some(crew) => crew.enlist().await.map(Some),
            None => Ok(None),
        }
    }

    fn accepts_join_keys(&self, source: &SourceName) -> bool {
        self.0.facts.ctx.mesh.state().sources.get(source).is_none_or(|source| source.spec.accepts_join_keys())
    }
}
