//! The coordinator role: runs statements for the gateways of its node.
//!
//! Owns: the admission queue, the actors of running statements (linked below its own), results of background statements,
//! the catalog of schemas, the health and circuits of sources, and the task of the scheduler.
//! Calls: policy actors and other coordinators, through `Peers`; the planner of its node; edges, over data streams or
//! directly on its node; workers, over stage streams; its neighbours, through `Features`.
//! Called by: the gateways of its node and its neighbours, through `Statements`; the worker of its node, for the
//! sub-queries of stages; other coordinators, to cancel and to observe statements, and to run those whose largest source
//! is here.
//! Lost on restart: running statements, whose readers get GL9001 or GL5005; results of background statements, which run
//! again at the next poll; circuits.
//! Recovered on restart: the catalog, from the replicated state and the edges; open runs, from that state.

mod accept_moved;
mod actor;
mod background;
pub(crate) mod catalog;
mod circuits;
pub(crate) mod edges;
pub(crate) mod gather;
pub(crate) mod health;
mod jobs;
pub mod metering;
mod privileges;
pub mod query;
mod rates;
pub(crate) mod repair_mode;
pub mod replay_buffer;
pub(crate) mod statements;
pub mod subquery;
mod supervisor;
mod translations;
pub(crate) mod watch;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::BoxFuture;
use greylag_cluster::Incoming;
use greylag_protocol::{
    ErrorCode, JobId, MeshError, QueryId, Result,
    dialect::StatementDialect,
    messages::control::{BearerRequest, ControlReply, JobNote},
    owner::Owner,
    principal::Principal,
    state::{CredentialStatus, Governance, ResourceId, Role},
    statement::Session,
};
use parking_lot::Mutex;
use ractor::ActorCell;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout, timeout_at},
};
use uuid::Uuid;

use self::{
    catalog::CatalogHandle,
    circuits::Circuits,
    health::SourceHealth,
    jobs::{Jobs, notes::JobNotes},
    query::{DescribedQueries, Ending, Query, SnapshotPermits},
    rates::Rates,
    translations::Translations,
};
use crate::{
    ChildSpec, NodeCtx,
    history::QueryHistory,
    limits::{admission_queue::AdmissionQueue, bounds::Bound},
    ports::planner::SystemTables,
};
// These items have moved, and programs may still name them here.
#[doc(hidden)]
pub use crate::{
    service::{coordinator_spec as child_spec, statements},
    system_tables,
};

/// Longest wait for a role of this node that is being restarted.
pub const HANDLE_WAIT_MAX: Duration = Duration::from_millis(1_000);
/// Longest time that a statement may be given.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(12 * 3_600);
/// Longest time until a statement is stopped whose key has expired.
const REVOCATION_LOOK: Duration = Duration::from_millis(1_000);

/// What the coordinator needs of its neighbours. They import the coordinator, so it reaches them only through this.
pub(crate) trait Features: Send + Sync + 'static {
    /// Returns the system tables as the session's principal sees them.
    fn open_system_tables(&self, coordinator: Arc<Coordinator>, session: Session) -> Arc<dyn SystemTables>;
    /// Runs the scheduled jobs that this node claims, until the future is dropped.
    fn keep_schedules(&self, ctx: Arc<NodeCtx>) -> BoxFuture<'static, ()>;
    /// Lists the stored policies and tags that do not fit the catalog, each with a line that says why.
    fn list_flaws(&self, coordinator: Arc<Coordinator>) -> BoxFuture<'static, Result<Vec<(ResourceId, String)>>>;
    /// Answers a coordinator that needs a bearer token signed, and does not hold the key.
    fn sign_bearer(&self, ctx: &Arc<NodeCtx>, request: &BearerRequest) -> ControlReply;
}

/// Describes the role's actor, for the supervisor of roles.
pub(crate) fn spec_with(ctx: &Arc<NodeCtx>, features: Arc<dyn Features>) -> ChildSpec {
    let name = Role::Coordinator.to_string();
    let full_name = ctx.name(&name);
    let ctx = ctx.clone();
    ChildSpec::of(name, full_name, move || (actor::CoordinatorActor { features: features.clone() }, ctx.clone()))
}

/// The task that accepts statements of other coordinators. Every node runs it; one without the role declines them.
pub fn moved_spec(ctx: &Arc<NodeCtx>, streams: mpsc::Receiver<Incoming>) -> ChildSpec {
    let node = ctx.clone();
    let streams = Arc::new(tokio::sync::Mutex::new(streams));
    ChildSpec::task(&ctx.home, "moved-accept", move || accept_moved::accept(node.clone(), streams.clone()))
}

/// What the role's actor, its statements and the gateways share while the actor lives.
pub struct Coordinator {
    pub ctx: Arc<NodeCtx>,
    /// The child of the role's actor that supervises the statements.
    cell: ActorCell,
    statements: AdmissionQueue,
    /// Watched statements. Nobody waits for a place among them.
    watched: AdmissionQueue,
    pub(crate) history: QueryHistory,
    pub(crate) circuits: Arc<Circuits>,
    pub(crate) health: Arc<SourceHealth>,
    jobs: Jobs,
    notes: JobNotes,
    pub(crate) catalog: CatalogHandle,
    described: DescribedQueries,
    translations: Translations,
    rates: Rates,
    pub(crate) features: Arc<dyn Features>,
    snapshot_permits: SnapshotPermits,
    running: Mutex<BTreeMap<QueryId, Running>>,
}

struct Running {
    owner: Owner,
    /// What named the principal, and what that was made with: whoever revokes one of them stops the statement.
    credentials: Vec<String>,
    query: Weak<Query>,
}

impl Coordinator {
    fn new(ctx: Arc<NodeCtx>, cell: ActorCell, catalog: CatalogHandle, features: Arc<dyn Features>) -> Self {
        let circuits = Arc::<Circuits>::default();
        let health = SourceHealth::new(ctx.clone(), catalog.clone(), circuits.clone());
        let limits = &ctx.limits;
        let statements = AdmissionQueue::new(
            ctx.bounds.open("limits.running_statements_max", "", limits.running_statements_max.max(1).into()),
            ctx.bounds.open("limits.queue_statements_max", "", limits.queue_statements_max.into()),
        );
        let watched = AdmissionQueue::new(
            ctx.bounds.open("watch.statements_max", "", watch::WATCHED_MAX),
            Arc::new(Bound::of(0)),
        );
        Self {
            statements,
            watched,
            cell,
            history: ctx.history.live.clone(),
            circuits,
            health,
            jobs: Jobs::new(&ctx),
            notes: JobNotes::default(),
            catalog,
            described: DescribedQueries::default(),
            translations: Translations::default(),
            rates: Rates::new(&ctx),
            features,
            snapshot_permits: Default::default(),
            running: Mutex::default(),
            ctx,
        }
    }

    /// Descriptions are of no use without the role's actor.
    fn forget_described(&self) {
        self.described.close();
    }

    /// A text of the session's dialect in the engine's SQL. This may compute for long.
    pub(crate) fn translate(&self, session: &Session, sql: &str) -> Result<String> {
        match session.options.dialect {
            StatementDialect::PostgreSql => Ok(sql.to_owned()),
            other => Ok(self.translations.translate(self.ctx.engine.as_ref(), other, sql)?.sql.clone()),
        }
    }

    /// Statements that run, and that wait to.
    pub fn load(&self) -> (usize, usize) {
        self.statements.load()
    }

    /// An id that sorts by time.
    fn query_id(&self) -> QueryId {
        let random = Uuid::new_v4();
        let mut tail = [0; 10];
        tail.copy_from_slice(&random.as_bytes()[..10]);
        QueryId(uuid::Builder::from_unix_timestamp_millis(self.ctx.environment.clock.unix_ms(), &tail).into_uuid())
    }

    /// Makes a statement findable for as long as what is returned is kept.
    fn register(self: &Arc<Self>, id: QueryId, principal: &Principal, query: Weak<Query>) -> Registered {
        let credentials = principal.credentials().map(str::to_owned).collect();
        self.running.lock().insert(id, Running { owner: Owner::from(principal), credentials, query });
        Registered { coordinator: self.clone(), id }
    }

    /// Stops a statement. False if none of this id runs here; GL2003 if it is another's.
    fn cancel(&self, query: QueryId, principal: &Principal) -> Result<bool> {
        let found = match self.running.lock().get(&query) {
            Some(found) if found.owner.admits(principal) => found.query.upgrade(),
            Some(_) => {
                return Err(MeshError::denied("only an admin may cancel another principal's statement"));
            }
            None => None,
        };
        let Some(query) = found else { return Ok(false) };
        let message = format!("the statement was cancelled by `{}`", principal.id);
        query.end(Ending::Cancelled(MeshError::new(ErrorCode::Cancelled, message)));
        Ok(true)
    }
}

impl Coordinator {
    /// Stops a statement in the background, forgets its rows, and remembers that nobody is to run it again. False if it
    /// is not known here, or is another's.
    fn cancel_job(&self, job: JobId, principal: &Principal) -> bool {
        let cancelled = self.jobs.forget(job, principal);
        if cancelled {
            self.notes.note(job, JobNote::Cancelled);
        }
        cancelled
    }

    /// Stops statements whose credentials are revoked or have expired.
    fn stop_revoked(&self, governance: &Governance, now_unix_ms: u64) {
        let is_over = |credential: &String| governance.status(credential, now_unix_ms) == CredentialStatus::Over;
        let running = self.running.lock();
        let stopped = running.values().filter(|running| running.credentials.iter().any(is_over));
        let stopped: Vec<Arc<Query>> = stopped.filter_map(|running| running.query.upgrade()).collect();
        drop(running);
        for query in stopped {
            let revoked = MeshError::unauthenticated("the credential has been revoked");
            query.end(Ending::Cancelled(revoked));
        }
    }
}

/// Whether the credentials that have named this principal are still good.
fn credential_holds(ctx: &NodeCtx, principal: &Principal) -> bool {
    let state = ctx.mesh.state();
    let now_unix_ms = ctx.environment.clock.unix_ms();
    principal.credentials().all(|credential| state.governance.status(credential, now_unix_ms) != CredentialStatus::Over)
}

/// Runs until the mesh has closed: looks whenever the log has changed, and now and then for keys that expire.
async fn watch_revocations(coordinator: std::sync::Weak<Coordinator>, ctx: Arc<NodeCtx>) {
    let mut states = ctx.mesh.watch();
    loop {
        let state = states.borrow_and_update().clone();
        let Some(coordinator) = coordinator.upgrade() else { return };
        coordinator.stop_revoked(&state.governance, ctx.environment.clock.unix_ms());
        coordinator.described.sweep();
        drop(coordinator);
        if matches!(timeout(REVOCATION_LOOK, states.changed()).await, Ok(Err(_))) {
            return;
        }
    }
}

/// Keeps a statement findable.
pub struct Registered {
    coordinator: Arc<Coordinator>,
    id: QueryId,
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.coordinator.running.lock().remove(&self.id);
    }
}

/// A handle that a role of this node offers, waiting a little for one that is being restarted.
async fn handle_within<T: ?Sized + Send + Sync + 'static>(
    ctx: &NodeCtx,
    role: &Role,
    within: Duration,
) -> Option<Arc<T>> {
    let mut changes = ctx.directory.watch();
    let until = Instant::now() + within;
    loop {
        changes.borrow_and_update();
        if let Some(handle) = ctx.directory.handle::<T>(role) {
            return Some(handle);
        }
        timeout_at(until, changes.changed()).await.ok()?.ok()?;
    }
}

/// The error of a statement whose actor ends under it. A statement that outlives the grace of a drain continues elsewhere.
pub fn lost(ctx: &NodeCtx) -> MeshError {
    let leaves = ctx.stopping.is_cancelled() || !ctx.mesh.state().holds(ctx.node, &Role::Coordinator);
    let error = if leaves {
        MeshError::new(ErrorCode::ShuttingDown, "the coordinator is shutting down")
    } else {
        MeshError::internal("the statement's actor was lost")
    };
    error.at_node(ctx.node)
}
