//! Watched statements: system tables that somebody keeps looking at, such as a console. Such a statement runs again and
//! again, and its result is returned whenever it has changed.
//!
//! Each run is authorized like any other and waits for its turn, but is not listed in `system.queries` and costs
//! nothing. The audit log has one record when the watch begins and one when it ends.
//!
//! INVARIANT: a watch reads no source. It ends when its principal's credential or permission does.

use std::{sync::Arc, time::Duration};

use arrow::{array::RecordBatch, compute::concat_batches};
use async_trait::async_trait;
use futures::{TryStreamExt, stream};
use greylag_cluster::environment::Cores;
use greylag_config::AuditMode;
use greylag_governance::audit::{AuditRecord, Began, Outcome, StatementRecord};
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result,
    ids::RESERVED_NAMES,
    resume::{ResumePoint, content},
    row_bytes::batch_bytes,
    statement::{BatchStream, Changes, Session, WatchOptions, WatchedResult},
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{
    Coordinator, credential_holds,
    query::{Findings, admission, decision, facts, planning},
};
use crate::{
    audit::{Admission, WAITING_RECORDS_MAX},
    limits::admission_queue::{Entry, Permit},
    policy::port::{Decided, decide},
    ports::planner::{SubqueryOpener, SubqueryPlan},
    task::computed,
};

/// Watched statements of a node. Each keeps room for its last record, and the others need some too.
pub const WATCHED_MAX: u64 = WAITING_RECORDS_MAX / 2;
/// Longest time for one run, the wait for its turn included.
const RUN_MAX: Duration = Duration::from_secs(10);
/// After this time without a successful run, the watch ends: nobody should take an old result for the current one.
const STALE_MAX: Duration = Duration::from_secs(30);
/// Largest result, bytes.
const BYTES_MAX: u64 = 8 << 20;

struct Watch {
    coordinator: Arc<Coordinator>,
    session: Session,
    query: QueryId,
    sql: String,
    findings: Arc<Mutex<Findings>>,
    admission: Option<Admission>,
    _place: Permit,
    began_unix_ms: u64,
    rows: u64,
    bytes: u64,
    code: Option<ErrorCode>,
}

/// Begins to watch. GL1005 for a statement that reads a source; otherwise errors as of any other statement.
pub async fn watch(
    coordinator: Arc<Coordinator>,
    session: &Session,
    sql: &str,
    options: WatchOptions,
) -> Result<Changes> {
    let ctx = coordinator.ctx.clone();
    let request = admission::request(&session.principal, &ctx.mesh.state().governance.settings.value);
    let Entry::Admitted(place) = coordinator.watched.enter_as(request) else {
        let message = "too many statements are watched at this node: close other pages that do, or use another node";
        return Err(MeshError::new(ErrorCode::QueueFull, message).at_node(ctx.node));
    };
    let mut watch = Watch {
        _place: place,
        query: coordinator.query_id(),
        admission: Some(ctx.audit.admit()?),
        began_unix_ms: ctx.environment.clock.unix_ms(),
        coordinator,
        session: session.clone(),
        sql: sql.to_owned(),
        findings: Arc::default(),
        rows: 0,
        bytes: 0,
        code: None,
    };
    let first = watch.run().await;
    let first = watch.noted(first)?;
    watch.record_begin().await?;
    let state = (watch, Some(first), options.seen);
    Ok(Box::pin(stream::try_unfold(state, move |(mut watch, mut ready, seen)| async move {
        let mut current = Instant::now();
        loop {
            let rows = match ready.take() {
                Some(rows) => rows,
                None => {
                    sleep(options.every).await;
                    let run = watch.run().await;
                    match watch.noted(run) {
                        Ok(rows) => rows,
                        // The next run may succeed.
                        Err(error) if error.is_retryable() && current.elapsed() < STALE_MAX => continue,
                        Err(error) => return Err(error),
                    }
                }
            };
            current = Instant::now();
            let version = version(&rows);
            if seen.as_ref() != Some(&version) {
                watch.rows += rows.num_rows() as u64;
                watch.bytes += batch_bytes(&rows);
                let result = WatchedResult { rows, version: version.clone() };
                return Ok(Some((result, (watch, None, Some(version)))));
            }
        }
    })))
}

fn version(rows: &RecordBatch) -> String {
    let mut point = ResumePoint::default();
    point.extend(rows.num_rows(), content(rows));
    point.to_string()
}

impl Watch {
    /// The current result.
    async fn run(&self) -> Result<RecordBatch> {
        let (coordinator, ctx) = (&self.coordinator, &self.coordinator.ctx);
        if !credential_holds(ctx, &self.session.principal) {
            return Err(MeshError::unauthenticated("the credential has been revoked"));
        }
        let late = |_| MeshError::new(ErrorCode::QueueFull, "a watched statement has waited for too long");
        let until = Instant::now() + RUN_MAX;
        let request = admission::request(&self.session.principal, &ctx.mesh.state().governance.settings.value);
        let permit = match coordinator.statements.enter_as(request) {
            Entry::Admitted(permit) => Some(permit),
            Entry::Queued(queued) => timeout(RUN_MAX, queued.wait()).await.map_err(late)?,
            Entry::Refused => None,
        };
        let permit = permit.ok_or_else(|| MeshError::new(ErrorCode::QueueFull, "the node is too busy to watch"))?;
        let (coordinator, session) = (coordinator.clone(), self.session.clone());
        let (query, sql, findings) = (self.query, self.sql.clone(), self.findings.clone());
        let run = computed(&ctx.computing, Cores::One, "a watched statement", permit, async move {
            result(&coordinator, &session, query, &sql, &findings).await
        });
        timeout(until.saturating_duration_since(Instant::now()), run).await.map_err(late)?
    }

    /// Remembers for the record why the watch ends, if it does.
    fn noted<T>(&mut self, run: Result<T>) -> Result<T> {
        self.code = run.as_ref().err().map(|error| error.code);
        run
    }

    async fn record_begin(&mut self) -> Result<()> {
        let ctx = &self.coordinator.ctx;
        let facts = facts(ctx, self.query, &self.session, &self.findings.lock());
        let record = AuditRecord::Began(Box::new(Began { at_unix_ms: self.began_unix_ms, facts, cut: false }));
        let recorded = match ctx.audit.mode() {
            AuditMode::Strict => ctx.audit.record_durably(record).await,
            _ => ctx.audit.record(record),
        };
        self.noted(recorded)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let Some(admission) = self.admission.take() else { return };
        let ctx = &self.coordinator.ctx;
        let at_unix_ms = ctx.environment.clock.unix_ms();
        admission.record(AuditRecord::Statement(Box::new(StatementRecord {
            at_unix_ms,
            facts: facts(ctx, self.query, &self.session, &self.findings.lock()),
            rows: self.rows,
            bytes: self.bytes,
            attempts: 0,
            sources: Vec::new(),
            restarts: 0,
            cost_micro_credits: 0,
            steps: Vec::new(),
            duration_us: at_unix_ms.saturating_sub(self.began_unix_ms).saturating_mul(1_000),
            outcome: self.code.map_or(Outcome::Done, Outcome::of),
            code: self.code.map(|code| code.to_string()),
            cut: false,
        })));
    }
}

/// One run, from the text to all rows.
async fn result(
    coordinator: &Arc<Coordinator>,
    session: &Session,
    query: QueryId,
    sql: &str,
    findings: &Mutex<Findings>,
) -> Result<RecordBatch> {
    let ctx = &coordinator.ctx;
    let sql = coordinator.translate(session, sql)?;
    let statement = coordinator.catalog.parse_with_views(session, &sql).await?;
    let references = coordinator.catalog.references(&statement, session).await?;
    findings.lock().references = Some(references.clone());
    if let Some(table) = references.tables.iter().find(|table| table.source != RESERVED_NAMES[0]) {
        let message = format!("only system tables can be watched, and `{table}` is none");
        return Err(MeshError::unsupported(message));
    }
    let grant = match decide(ctx, &decision::request(query, session, &references)?).await? {
        Decided::Permitted(grant) => grant,
        Decided::Denied(denial, error) => {
            findings.lock().denial = Some(denial);
            return Err(error);
        }
    };
    findings.lock().granted(grant.clone());
    let request = planning::request(coordinator, session, &references, &grant);
    let plan = planning::planner(ctx).await?.plan(query, request, Cores::One).await?;
    let plan = plan.ok_or_else(|| MeshError::internal("the plan of a watched statement was put off"))?;
    let (schema, mut batches, mut bytes) = (plan.schema(), Vec::new(), 0);
    let mut rows = plan.execute(Arc::new(NoSources))?;
    while let Some(batch) = rows.try_next().await? {
        bytes += batch_bytes(&batch);
        if bytes > BYTES_MAX {
            let message = format!("a watched result can have at most {BYTES_MAX} bytes: select fewer columns or rows");
            return Err(MeshError::unsupported(message));
        }
        batches.push(batch);
    }
    concat_batches(&schema, &batches)
        .map_err(|error| MeshError::internal(format!("the rows of a watched statement do not fit together: {error}")))
}

struct NoSources;

#[async_trait]
impl SubqueryOpener for NoSources {
    async fn open(&self, _: &SubqueryPlan) -> Result<BatchStream> {
        Err(MeshError::internal("a watched statement has a sub-query"))
    }
}
