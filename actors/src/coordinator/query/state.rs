//! A statement from its arrival to its end: what its caller has asked, what its runs share, and how it ends. What the
//! steps find is not here, but in the pipeline's [`Progress`](super::progress::Progress).
//!
//! INVARIANT: a query ends once. Its caller or reader learns how, its record is handed in, and what others wait for is
//! given back, however it ends.

use std::{
    future::Future,
    sync::{Arc, OnceLock, Weak},
};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use futures::{FutureExt, future::BoxFuture};
use greylag_governance::audit::{AuditRecord, Outcome, SourceRead, StatementRecord, StepTime};
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    ipc::BATCH_ROWS_MAX,
    repair::ModelTask,
    resume::{Digests, ResumePoint},
    statement::Session,
    step::Step,
    trace::TraceParent,
};
use parking_lot::Mutex;
use ractor::ActorCell;
use tokio::{
    sync::{SetOnce, oneshot},
    time::{Instant, sleep_until},
};
use tracing::Instrument;

use super::{
    account::ChargeAccount,
    agreed::Agreed,
    described::Described,
    findings::{Findings, ReadElsewhere, facts, sources_read},
    prepared::Prepared,
    request::StatementRequest,
    span,
};
use crate::{
    NodeCtx,
    audit::{Admission, UnderWay},
    coordinator::{
        Coordinator, Registered,
        jobs::access::AccessSlot,
        metering::Meter,
        replay_buffer::{Released, ReplayBuffer, Room},
        subquery::{Budget, LostEdges},
    },
    disclosure::{self, VisibleMetrics},
    history::{QueryEntry, QueryRecord, Stage},
    limits::admission_queue::Permit,
    pools::Place,
    ports::planner::MergeOrder,
    roles::drain::Busy,
    task::caught,
    trace::{Span, SpanKind},
};

/// A statement whose plan is ready and which is about to run.
pub struct Announced {
    pub schema: SchemaRef,
    pub rows: Released,
}

/// How a query has ended.
#[derive(Debug, Clone)]
pub enum Ending {
    Done,
    Failed(MeshError),
    Cancelled(MeshError),
}

/// One statement. Steps read it, and return what they find.
pub struct Query {
    pub id: QueryId,
    pub coordinator: Arc<Coordinator>,
    pub session: Session,
    /// The text as the caller wrote it.
    pub sql: String,
    pub parameters: Option<RecordBatch>,
    pub deadline: Instant,
    pub access: Option<AccessSlot>,
    /// Set if the statement is run for another coordinator, which lists, charges and records it.
    pub moved: Option<Agreed>,
    /// The statement's row of `system.queries`.
    pub history: Arc<QueryEntry>,
    /// What the audit record will say, whenever the statement ends.
    pub findings: Mutex<Findings>,
    /// The rows on their way to the reader.
    pub output: ReplayBuffer,
    pub runs: SharedByRuns,
    life: Life,
}

/// What all runs of a statement and their sub-queries share.
#[non_exhaustive]
pub struct SharedByRuns {
    /// Memory and disk for rows that wait.
    pub room: Room,
    pub meter: Arc<Meter>,
    pub digests: Digests,
    pub merge_order: MergeOrder,
    /// The restarts that are left to the statement and its sub-queries together.
    pub restarts: Budget,
    pub lost: LostEdges,
    pub read_elsewhere: ReadElsewhere,
    /// The statement's actor, which supervises the sub-queries.
    pub supervisor: OnceLock<ActorCell>,
}

/// What begins and ends with the statement.
struct Life {
    /// The parent of the steps' spans.
    span: Option<TraceParent>,
    /// The plan that a description has left, until the pipeline takes it.
    described: Mutex<Option<Prepared>>,
    /// Why the statement is to end before it has ended by itself.
    ending: SetOnce<Ending>,
    /// Set once the reader has dropped its rows.
    reader_gone: SetOnce<()>,
    caller: Mutex<Option<Caller>>,
    /// `None` once the statement has ended.
    held: Mutex<Option<Held>>,
}

/// A step that has begun: `system.queries` shows it, and its time is counted.
pub(super) struct BegunStep {
    step: Step,
    logged: tracing::Span,
    traced: Span,
}

impl BegunStep {
    /// Returns the parent for the spans of what the step does on other nodes.
    pub(super) fn trace_parent(&self) -> Option<TraceParent> {
        self.traced.get_context()
    }

    /// Does the step's work. A panic is an error of this statement.
    ///
    /// The future of an `async fn` would contain `work`, and so would those of its callers, which each spawn copies.
    pub(super) fn run<'a, T: 'a, E: From<MeshError> + 'a>(
        self,
        work: impl Future<Output = Result<T, E>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, E>> {
        let Self { step, logged, traced } = self;
        let end = move |outcome: Result<Result<T, E>>| {
            drop(traced);
            outcome?
        };
        caught(step.name(), work.map(Ok).instrument(logged)).map(end).boxed()
    }
}

/// Waits for the plan, then for the rows.
struct Caller {
    announce: oneshot::Sender<Result<Announced>>,
    rows: Released,
}

/// What others wait for.
struct Held {
    admission: Option<Admission>,
    permit: Option<Arc<Permit>>,
    /// Set once the statement has been admitted to a pool.
    place: Option<Place>,
    /// The pool in whose queue the statement waits.
    awaited_pool: Option<String>,
    /// Set once credits are reserved.
    account: Option<ChargeAccount>,
    _under_way: Option<Arc<UnderWay>>,
    registered: Registered,
    _busy: Busy,
    span: Span,
}

impl Query {
    /// Opens a query, or one that has been described again. The receiver gets the schema and the rows, or why there are
    /// none.
    pub fn open(
        coordinator: &Arc<Coordinator>,
        request: StatementRequest,
        described: Option<Described>,
    ) -> (Arc<Self>, oneshot::Receiver<Result<Announced>>) {
        let ctx = &coordinator.ctx;
        let (id, history, prepared) = match (described, &request.moved) {
            (Some(Described { query, history, prepared, .. }), _) => (query, history, Some(prepared)),
            (None, Some(moved)) => (moved.query, Arc::new(coordinator.history.unlisted()), None),
            (None, None) => {
                let id = coordinator.query_id();
                (id, Arc::new(open_row(coordinator, id, &request)), None)
            }
        };
        let span = span::begin(ctx, id, &request);
        let findings = prepared.as_ref().map(Findings::of).unwrap_or_default();
        let room = Room::open(ctx);
        let (announce, announced) = oneshot::channel();
        let query = Arc::new_cyclic(|query: &Weak<Self>| {
            let reader = query.clone();
            let (output, rows) = ReplayBuffer::after(request.session.options.resume, &room, move |complete| {
                if let Some(query) = reader.upgrade() {
                    query.reader_has_gone(complete);
                }
            });
            let registered = coordinator.register(id, &request.session.principal, query.clone());
            Self {
                id,
                coordinator: coordinator.clone(),
                deadline: Instant::now() + request.timeout,
                session: request.session,
                sql: request.sql,
                parameters: request.parameters,
                access: request.access,
                moved: request.moved,
                history,
                findings: Mutex::new(findings),
                output,
                runs: SharedByRuns {
                    room,
                    meter: Arc::default(),
                    digests: Digests::default(),
                    merge_order: MergeOrder::default(),
                    restarts: Budget::new(ctx.limits.query_restarts_max),
                    lost: LostEdges::default(),
                    read_elsewhere: ReadElsewhere::default(),
                    supervisor: OnceLock::new(),
                },
                life: Life {
                    span: span.get_context(),
                    described: Mutex::new(prepared),
                    ending: SetOnce::new(),
                    reader_gone: SetOnce::new(),
                    caller: Mutex::new(Some(Caller { announce, rows })),
                    held: Mutex::new(Some(Held {
                        admission: request.admission,
                        permit: None,
                        place: None,
                        awaited_pool: None,
                        account: None,
                        _under_way: None,
                        registered,
                        _busy: request.busy,
                        span,
                    })),
                },
            }
        });
        (query, announced)
    }

    pub fn ctx(&self) -> &Arc<NodeCtx> {
        &self.coordinator.ctx
    }

    /// Returns the most rows that a batch of the result may have.
    pub fn batch_rows(&self) -> u32 {
        self.session.options.batch_rows.clamp(1, BATCH_ROWS_MAX as u32)
    }

    /// What the reader has of the result already.
    pub fn resumes_after(&self) -> ResumePoint {
        self.session.options.resume
    }

    /// Rows that wait for their reader take room too, so they keep the permit.
    pub fn admitted(&self, permit: Arc<Permit>) {
        if let Some(held) = self.life.held.lock().as_mut() {
            held.permit = Some(permit);
        }
    }

    /// Gives the permit back while the statement waits in its pool.
    pub(super) fn begin_waiting(&self, pool: &str) {
        let permit = self.life.held.lock().as_mut().and_then(|held| {
            held.awaited_pool = Some(pool.to_owned());
            held.permit.take()
        });
        // This may admit other statements, so the lock is not held.
        drop(permit);
    }

    /// Keeps the statement's place in its pool until all its rows are computed, or it fails.
    pub(super) fn hold_place(&self, place: Place) {
        if let Some(held) = self.life.held.lock().as_mut() {
            held.place = Some(place);
            held.awaited_pool = None;
        }
    }

    pub(super) fn release_place(&self) {
        let place = self.life.held.lock().as_mut().and_then(|held| held.place.take());
        drop(place);
    }

    /// Returns the pool that has admitted the statement.
    pub(super) fn find_pool(&self) -> Option<String> {
        Some(self.life.held.lock().as_ref()?.place.as_ref()?.get_pool().to_owned())
    }

    /// Keeps the statement's account until it ends.
    pub(super) fn hold_account(&self, account: ChargeAccount) {
        if let Some(held) = self.life.held.lock().as_mut() {
            held.account = Some(account);
        }
    }

    pub(super) fn find_account(&self) -> Option<ChargeAccount> {
        self.life.held.lock().as_ref()?.account.clone()
    }

    /// Keeps the statement among the running ones of the audit log until its record is handed in.
    pub fn noted(&self, under_way: Arc<UnderWay>) {
        if let Some(held) = self.life.held.lock().as_mut() {
            held._under_way = Some(under_way);
        }
    }

    /// The plan that a description has left, once.
    pub fn take_described(&self) -> Option<Prepared> {
        self.life.described.lock().take()
    }

    /// Does the work of one step, which `system.queries` shows and whose time is counted. A panic is an error of this
    /// statement.
    pub fn step<'a, T: 'a, E: From<MeshError> + 'a>(
        &self,
        step: Step,
        work: impl Future<Output = Result<T, E>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, E>> {
        self.begin_step(step).run(work)
    }

    /// Begins a step whose work needs its span.
    pub(super) fn begin_step(&self, step: Step) -> BegunStep {
        self.history.stage(Stage::At(step));
        let claims = &self.session.claims;
        let logged = tracing::debug_span!(
            "step",
            name = step.name(),
            query = %self.id,
            claimed.request_id = claims.request_id.as_deref(),
            claimed.agent_id = claims.agent_id.as_deref(),
            claimed.framework = claims.framework.as_deref(),
        );
        let traced = self.ctx().tracer.begin(step.name(), SpanKind::Internal, self.life.span);
        BegunStep { step, logged, traced }
    }

    /// Returns the parent for spans that belong to no step.
    pub(super) fn trace_parent(&self) -> Option<TraceParent> {
        self.life.span
    }

    /// Tells the caller that the plan is ready. One that was planned anew must have the columns that were announced.
    pub fn announce(&self, prepared: &Prepared) -> Result<()> {
        let schema = prepared.mark_restrictions(prepared.label_schema());
        self.findings.lock().announce(&schema)?;
        if let Some(Caller { announce, rows }) = self.life.caller.lock().take() {
            // If the caller has gone, dropping the rows ends the query.
            let _ = announce.send(Ok(Announced { schema, rows }));
        }
        Ok(())
    }

    pub fn is_announced(&self) -> bool {
        self.life.caller.lock().is_none()
    }

    /// Ends the query from outside.
    pub fn end(&self, ending: Ending) {
        // The first reason counts.
        let _ = self.life.ending.set(ending);
    }

    fn reader_has_gone(&self, complete: bool) {
        let _ = self.life.reader_gone.set(());
        self.end(match complete {
            true => Ending::Done,
            false => Ending::Cancelled(caller_gone()),
        });
    }

    /// Does `work` until it is done, until somebody ends the query, or until its time is up.
    pub async fn until_ended<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T, Ending> {
        tokio::select! {
            biased;
            ending = self.life.ending.wait() => Err(ending.clone()),
            outcome = work => outcome.map_err(Ending::Failed),
            () = sleep_until(self.deadline) => Err(Ending::Failed(self.report_deadline())),
        }
    }

    /// A pool may be chosen by an estimate, so only those who may see all metrics learn its name.
    fn report_deadline(&self) -> MeshError {
        let awaited = self.life.held.lock().as_ref().and_then(|held| held.awaited_pool.clone());
        let Some(name) = awaited else { return MeshError::new(ErrorCode::Deadline, "the deadline has passed") };
        let may_name = self.findings.lock().visible_metrics == VisibleMetrics::All;
        let pool = if may_name { format!("the pool `{name}`") } else { "its pool".to_owned() };
        let message = format!(
            "the deadline has passed while the statement waited for a place in {pool}: run it again later, or have an \
             administrator raise the pool's limits"
        );
        MeshError::new(ErrorCode::Deadline, message)
    }

    /// Resolves once nobody reads its rows any more.
    pub async fn reader_gone(&self) {
        self.life.reader_gone.wait().await;
    }

    /// Ends it for good: see the module. Returns the error as its principal may read it. Later endings change nothing.
    pub fn finish(&self, ending: Ending) -> Option<MeshError> {
        let held = self.life.held.lock().take()?;
        let (stage, error) = match ending {
            Ending::Done => (Stage::Done, None),
            Ending::Failed(error) => (Stage::Failed, Some(error)),
            Ending::Cancelled(error) => (Stage::Cancelled, Some(error)),
        };
        let visible = self.findings.lock().visible_metrics;
        let mut error = error.map(|error| disclosure::to_owner(error, visible));
        if !self.session.principal.is_admin() && self.findings.lock().reads_shared_view {
            error = error.map(disclosure::conceal_values);
        }
        tracing::debug!(query = %self.id, gateway = %self.session.gateway, stage = stage.name(), "a statement has ended");
        if let Some(error) = &error {
            self.history.error(error);
        }
        self.history.stage(stage);
        self.record(held.admission, error.as_ref().map(|error| error.code));
        span::end(held.span, &self.history, &self.findings, error.as_ref().map(|error| error.code));
        // Whoever has got its error must no longer find it.
        drop(held.registered);
        drop(held.place);
        drop(held.account);
        match (self.life.caller.lock().take(), error.clone()) {
            // A caller that has gone needs no answer.
            (Some(caller), Some(error)) => drop(caller.announce.send(Err(error))),
            (None, Some(error)) => self.output.fail(error),
            (_, None) => {}
        }
        if let Some(permit) = held.permit {
            self.output.keep_for_rows(permit);
        }
        error
    }

    /// Leaves the query to a statement that may run it soon.
    pub fn keep_described(&self, prepared: Prepared) {
        let Some(mut held) = self.life.held.lock().take() else { return };
        self.history.stage(Stage::Done);
        span::end(std::mem::take(&mut held.span), &self.history, &self.findings, None);
        drop(held);
        self.coordinator.described.keep(Described {
            query: self.id,
            history: self.history.clone(),
            prepared,
            session: self.session.clone(),
            sql: self.sql.clone(),
            parameters: self.parameters.clone(),
            since: Instant::now(),
        });
    }

    /// Hands in the record of a statement that has ended, with the `code` of its error. That a statement was described
    /// is not recorded, unless it was refused.
    fn record(&self, admission: Option<Admission>, code: Option<ErrorCode>) {
        let findings = self.findings.lock();
        // A denial is recorded as one, also if the caller was told that the table is unknown.
        let code = code.map(|code| if findings.denial.is_some() { ErrorCode::Denied } else { code });
        if self.moved.is_some() || admission.is_none() && code.is_none() {
            return;
        }
        let Some((totals, began_unix_ms)) = self.history.totals() else { return };
        let elsewhere: Vec<SourceRead> = self.runs.read_elsewhere.lock().values().flatten().cloned().collect();
        let sources = sources_read(&self.coordinator.history, self.id, &elsewhere);
        let at_unix_ms = self.ctx().environment.clock.unix_ms();
        let record = AuditRecord::Statement(Box::new(StatementRecord {
            at_unix_ms,
            facts: facts(self.ctx(), self.id, &self.session, &findings),
            rows: totals.rows,
            bytes: totals.bytes,
            attempts: sources.iter().map(|source| source.attempts).sum(),
            sources,
            restarts: totals.restarts,
            cost_micro_credits: totals.cost,
            steps: StepTime::all(&totals.times),
            duration_us: at_unix_ms.saturating_sub(began_unix_ms).saturating_mul(1_000),
            outcome: code.map_or(Outcome::Done, Outcome::of),
            code: code.map(|code| code.to_string()),
            cut: false,
        }));
        match admission {
            Some(admission) => admission.record(record),
            // Nothing was given away; the log that refuses has said so itself.
            None => drop(self.ctx().audit.record(record)),
        }
    }
}

impl Drop for Query {
    fn drop(&mut self) {
        self.finish(Ending::Cancelled(caller_gone()));
    }
}

fn open_row(coordinator: &Coordinator, id: QueryId, request: &StatementRequest) -> QueryEntry {
    let ctx = &coordinator.ctx;
    let session = &request.session;
    let record = QueryRecord::new(id, ctx.node, session, &request.sql, ctx.environment.clock.unix_ms());
    let row = coordinator.history.query(record);
    if let Some(ModelTask::Repair(took)) = session.options.written_by {
        row.add_time(Step::Repair, took);
    }
    row
}

/// The error of a statement that nobody waits for any more.
pub fn caller_gone() -> MeshError {
    MeshError::new(ErrorCode::Cancelled, "the statement's reader has gone")
}
