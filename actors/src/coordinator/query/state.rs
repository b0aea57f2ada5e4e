//! What the steps of a statement share, and how the statement ends.
//!
//! INVARIANT: a query ends once. Its caller or reader learns how, its record is handed in, and what others wait for is
//! given back, however it ends.

use std::{
    future::Future,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use futures::{FutureExt, future::BoxFuture};
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    dialect::Translation,
    ipc::BATCH_ROWS_MAX,
    repair::ModelTask,
    resume::{Digests, ResumePoint},
    state::Role,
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
    audit::{Findings, ReadElsewhere},
    cache::Miss,
    described::Described,
    metering::Meter,
    moved::Agreed,
    partial::{Omissions, label_schema},
    pins::Pins,
    planning::Prepared,
    quota::ChargeAccount,
    span,
};
use crate::{
    NodeCtx,
    audit::{Admission, UnderWay},
    coordinator::{
        Coordinator, Registered,
        jobs::access::AccessSlot,
        replay_buffer::{Released, ReplayBuffer, Room},
        subquery::{Budget, LostEdges},
    },
    disclosure,
    history::{QueryEntry, QueryRecord, Stage},
    limits::admission_queue::Permit,
    ports::planner::MergeOrder,
    roles::drain::Busy,
    task::caught,
    trace::{Span, SpanKind},
};

/// A statement as its caller hands it over.
pub struct StatementRequest {
    pub session: Session,
    pub sql: String,
    pub parameters: Option<RecordBatch>,
    pub timeout: Duration,
    /// Where the decision is kept, for a result that outlives the call.
    pub access: Option<AccessSlot>,
    pub busy: Busy,
    /// Room for the record of a statement that is run. `None` for one that is only described.
    pub admission: Option<Admission>,
    /// Set if it is run for another coordinator.
    pub moved: Option<Agreed>,
}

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

/// One statement. Steps read it, and note what they find in [`Findings`].
pub struct Query {
    pub id: QueryId,
    pub coordinator: Arc<Coordinator>,
    pub session: Session,
    /// As its caller wrote it.
    pub sql: String,
    /// Set for another dialect, by the step of that name.
    pub translation: OnceLock<Arc<Translation>>,
    pub parameters: Option<RecordBatch>,
    pub deadline: Instant,
    pub access: Option<AccessSlot>,
    /// Set if it is run for another coordinator, which lists, charges and records it.
    pub moved: Option<Agreed>,
    /// Its row of `system.queries`.
    pub history: Arc<QueryEntry>,
    /// Its rows on their way to the reader.
    pub output: ReplayBuffer,
    pub room: Room,
    pub meter: Arc<Meter>,
    pub digests: Digests,
    pub merge_order: MergeOrder,
    /// Restarts left to it and its sub-queries together.
    pub restarts: Budget,
    pub lost: LostEdges,
    /// Where it is charged, once something has been reserved for it.
    pub account: OnceLock<ChargeAccount>,
    pub findings: Mutex<Findings>,
    pub read_elsewhere: ReadElsewhere,
    pub pins: Mutex<Pins>,
    pub omissions: Mutex<Omissions>,
    pub miss: Mutex<Option<Miss>>,
    /// Supervises its sub-queries while it runs.
    pub actor: OnceLock<ActorCell>,
    /// The parent of its steps' spans.
    span: Option<TraceParent>,
    /// The parent of the spans of what the current step does elsewhere.
    pub step_span: Mutex<Option<TraceParent>>,
    described: Mutex<Option<Prepared>>,
    /// Why it is to end before it has ended by itself.
    ending: SetOnce<Ending>,
    /// The reader has dropped its rows.
    reader_gone: SetOnce<()>,
    caller: Mutex<Option<Caller>>,
    /// `None` once it has ended.
    held: Mutex<Option<Held>>,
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
                translation: OnceLock::new(),
                parameters: request.parameters,
                access: request.access,
                moved: request.moved,
                history,
                output,
                room,
                meter: Arc::default(),
                digests: Digests::default(),
                merge_order: MergeOrder::default(),
                restarts: Budget::new(ctx.limits.query_restarts_max),
                lost: LostEdges::default(),
                account: OnceLock::new(),
                findings: Mutex::new(findings),
                read_elsewhere: ReadElsewhere::default(),
                pins: Mutex::default(),
                omissions: Mutex::default(),
                miss: Mutex::default(),
                actor: OnceLock::new(),
                span: span.get_context(),
                step_span: Mutex::new(span.get_context()),
                described: Mutex::new(prepared),
                ending: SetOnce::new(),
                reader_gone: SetOnce::new(),
                caller: Mutex::new(Some(Caller { announce, rows })),
                held: Mutex::new(Some(Held {
                    admission: request.admission,
                    permit: None,
                    _under_way: None,
                    registered,
                    _busy: request.busy,
                    span,
                })),
            }
        });
        (query, announced)
    }

    pub fn ctx(&self) -> &Arc<NodeCtx> {
        &self.coordinator.ctx
    }

    /// Its text in the engine's SQL.
    pub fn get_native_sql(&self) -> &str {
        self.translation.get().map_or(&self.sql, |translation| &translation.sql)
    }

    /// Most rows of its batches.
    pub fn batch_rows(&self) -> u32 {
        self.session.options.batch_rows.clamp(1, BATCH_ROWS_MAX as u32)
    }

    /// What the reader has of the result already.
    pub fn resumes_after(&self) -> ResumePoint {
        self.session.options.resume
    }

    /// Rows that wait for their reader take room too, so they keep the permit.
    pub fn admitted(&self, permit: Arc<Permit>) {
        if let Some(held) = self.held.lock().as_mut() {
            held.permit = Some(permit);
        }
    }

    /// See [`super::audit::under_way`].
    pub fn noted(&self, under_way: Arc<UnderWay>) {
        if let Some(held) = self.held.lock().as_mut() {
            held._under_way = Some(under_way);
        }
    }

    /// The plan that a description has left, once.
    pub fn take_described(&self) -> Option<Prepared> {
        self.described.lock().take()
    }

    /// Does the work of one step, which `system.queries` shows and whose time is counted. A panic is an error of this
    /// statement.
    ///
    /// The future of an `async fn` would contain `work`, and so would those of its callers, which each spawn copies.
    pub fn step<'a, T: 'a, E: From<MeshError> + 'a>(
        &self,
        step: Step,
        work: impl Future<Output = Result<T, E>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, E>> {
        self.history.stage(Stage::At(step));
        let claims = &self.session.claims;
        let span = tracing::debug_span!(
            "step",
            name = step.name(),
            query = %self.id,
            claimed.request_id = claims.request_id.as_deref(),
            claimed.agent_id = claims.agent_id.as_deref(),
            claimed.framework = claims.framework.as_deref(),
        );
        let traced = self.ctx().tracer.begin(step.name(), SpanKind::Internal, self.span);
        *self.step_span.lock() = traced.get_context();
        let end = move |outcome: Result<Result<T, E>>| {
            drop(traced);
            outcome?
        };
        caught(step.name(), work.map(Ok).instrument(span)).map(end).boxed()
    }

    /// Tells the caller that the plan is ready. One that was planned anew must have the columns that were announced.
    pub fn announce(&self, prepared: &Prepared) -> Result<()> {
        let schema = label_schema(prepared);
        self.findings.lock().announce(&schema)?;
        if let Some(Caller { announce, rows }) = self.caller.lock().take() {
            // If the caller has gone, dropping the rows ends the query.
            let _ = announce.send(Ok(Announced { schema, rows }));
        }
        Ok(())
    }

    pub fn is_announced(&self) -> bool {
        self.caller.lock().is_none()
    }

    /// Ends the query from outside.
    pub fn end(&self, ending: Ending) {
        // The first reason counts.
        let _ = self.ending.set(ending);
    }

    fn reader_has_gone(&self, complete: bool) {
        let _ = self.reader_gone.set(());
        self.end(match complete {
            true => Ending::Done,
            false => Ending::Cancelled(caller_gone()),
        });
    }

    /// Does `work` until it is done, until somebody ends the query, or until its time is up.
    pub async fn until_ended<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T, Ending> {
        tokio::select! {
            biased;
            ending = self.ending.wait() => Err(ending.clone()),
            outcome = work => outcome.map_err(Ending::Failed),
            () = sleep_until(self.deadline) => {
                Err(Ending::Failed(MeshError::new(ErrorCode::Deadline, "the deadline has passed")))
            }
        }
    }

    /// Resolves once nobody reads its rows any more.
    pub async fn reader_gone(&self) {
        self.reader_gone.wait().await;
    }

    /// Ends it for good: see the module. Returns the error as its principal may read it. Later endings change nothing.
    pub fn finish(&self, ending: Ending) -> Option<MeshError> {
        let held = self.held.lock().take()?;
        self.miss.lock().take();
        let (stage, error) = match ending {
            Ending::Done => (Stage::Done, None),
            Ending::Failed(error) => (Stage::Failed, Some(error)),
            Ending::Cancelled(error) => (Stage::Cancelled, Some(error)),
        };
        let visible = self.findings.lock().visible_metrics;
        let error = error.map(|error| disclosure::to_owner(error, visible));
        tracing::debug!(query = %self.id, gateway = %self.session.gateway, stage = stage.name(), "a statement has ended");
        if let Some(error) = &error {
            self.history.error(error);
        }
        self.history.stage(stage);
        self.record(held.admission, error.as_ref().map(|error| error.code));
        span::end(self, held.span, error.as_ref().map(|error| error.code));
        // Whoever has got its error must no longer find it.
        drop(held.registered);
        match (self.caller.lock().take(), error.clone()) {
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
        let Some(mut held) = self.held.lock().take() else { return };
        self.history.stage(Stage::Done);
        span::end(self, std::mem::take(&mut held.span), None);
        drop(held);
        self.coordinator.described.keep(self, prepared);
    }
}

impl Drop for Query {
    fn drop(&mut self) {
        self.finish(Ending::Cancelled(caller_gone()));
    }
}

fn open_row(coordinator: &Coordinator, id: QueryId, request: &StatementRequest) -> QueryEntry {
    let (ctx, session) = (&coordinator.ctx, &request.session);
    let record = QueryRecord::new(id, ctx.node, session, &request.sql, ctx.environment.clock.unix_ms());
    let row = coordinator.history.query(record);
    if let Some(ModelTask::Repair(took)) = session.options.written_by {
        row.add_time(Step::Repair, took);
    }
    row
}

/// For a statement that nobody waits for any more.
pub fn caller_gone() -> MeshError {
    MeshError::new(ErrorCode::Cancelled, "the statement's reader has gone")
}

/// What a statement is told whose actor ends under it. One that outlives the grace of a drain continues elsewhere.
pub fn lost(ctx: &NodeCtx) -> MeshError {
    let leaves = ctx.stopping.is_cancelled() || !ctx.mesh.state().holds(ctx.node, &Role::Coordinator);
    let error = if leaves {
        MeshError::new(ErrorCode::ShuttingDown, "the coordinator is shutting down")
    } else {
        MeshError::internal("the statement's actor was lost")
    };
    error.at_node(ctx.node)
}
