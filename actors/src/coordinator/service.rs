//! The coordinator as gateways see it. It starts an actor for each statement and hands its rows over; a caller that
//! goes away, while waiting or while reading, ends its statement.

use std::{sync::Arc, time::Duration};

use arrow::array::RecordBatch;
use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_protocol::{
    ErrorCode, JobId, MeshError, NodeId, QueryId, Result,
    level::Level,
    memories::{MemoryCall, MemoryReply},
    messages::control::{ControlReply, ControlRequest, JobNote},
    preview::Preview,
    resume::ResumePoint,
    sql::{Command, Handler},
    state::Role,
    statement::{
        AdminCall, AdminReply, AuditCopy, Changes, Progress, RunningStatement, Session, SessionOptions, StatementInfo,
        StatementService, WatchOptions,
    },
};
use tokio::time::timeout;

use super::{
    Coordinator, HANDLE_WAIT_MAX, admin, commands, handle_within,
    jobs::{
        Job,
        access::{self, AccessSlot},
        notes::Known,
    },
    memories, preview,
    query::{self, Query, StatementRequest, lost, pipeline, planning::Prepared},
    repair, watch,
};
use crate::NodeCtx;

/// Longest time that a statement may be given.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(12 * 3_600);
/// Longest statement text, bytes.
pub const SQL_BYTES_MAX: usize = 1 << 20;

pub struct Statements {
    pub(super) ctx: Arc<NodeCtx>,
}

impl Statements {
    pub fn new(ctx: Arc<NodeCtx>) -> Self {
        Self { ctx }
    }

    pub(super) async fn coordinator(&self) -> Result<Arc<Coordinator>> {
        handle_within::<Coordinator>(&self.ctx, &Role::Coordinator, HANDLE_WAIT_MAX).await.ok_or_else(|| {
            MeshError::new(ErrorCode::ShuttingDown, "no coordinator runs on this node").at_node(self.ctx.node)
        })
    }

    /// GL5005 on a node that drains, while another coordinates: what has begun here may end, and nothing begins.
    fn check_stays(&self) -> Result<()> {
        let (state, me) = (self.ctx.mesh.state(), self.ctx.node);
        if state.draining.contains(&me) && state.others_stay(me, &Role::Coordinator) {
            return Err(MeshError::new(ErrorCode::ShuttingDown, "the node drains").at_node(me));
        }
        Ok(())
    }

    /// A statement that may begin here. GL1001 for a text that is too long.
    pub(super) async fn request(
        &self,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<(Arc<Coordinator>, StatementRequest)> {
        if sql.len() > SQL_BYTES_MAX {
            let message = format!("a statement of {} bytes is over the limit of {SQL_BYTES_MAX}", sql.len());
            return Err(MeshError::new(ErrorCode::Syntax, message));
        }
        self.check_stays()?;
        self.check_ticket_options(&session.options)?;
        let busy = self.ctx.work.begin(Role::Coordinator).map_err(|error| error.at_node(self.ctx.node))?;
        let standard = Duration::from_millis(self.ctx.timing.statement_timeout_ms);
        let request = StatementRequest {
            session: session.clone(),
            sql: sql.to_owned(),
            parameters,
            timeout: session.options.timeout.unwrap_or(standard).min(TIMEOUT_MAX),
            access: None,
            busy,
            admission: None,
            moved: None,
        };
        // Without a coordinator, the statement gets no row that would count it.
        let count = |error: &MeshError| self.ctx.history.live.count_statement(Some(error.code));
        Ok((self.coordinator().await.inspect_err(count)?, request))
    }

    /// GL4018 while a node would ignore an option in a ticket. The statements of a connection have no tickets.
    fn check_ticket_options(&self, options: &SessionOptions) -> Result<()> {
        let (name, needed) = match options {
            _ if options.connection.0.is_some() => return Ok(()),
            _ if !options.dialect.is_native() => ("greylag.dialect", Level::AGENTS),
            _ if options.time_zone.is_some() => ("greylag.time_zone", Level::TIME_ZONES),
            _ => return Ok(()),
        };
        let level = self.ctx.mesh.state().level;
        let message = || format!("`{name}` needs protocol level {needed}, but the mesh is at level {level}");
        if level >= needed { Ok(()) } else { Err(MeshError::new(ErrorCode::LevelTooLow, message())) }
    }

    /// Plans a query, and keeps the plan for a moment.
    pub(super) async fn plan(
        &self,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<StatementInfo> {
        let (query, Prepared { plan, .. }) = self.prepare(session, sql, parameters).await?;
        Ok(StatementInfo { query: Some(query), schema: plan.schema(), parameters: plan.parameters() })
    }

    pub(super) async fn prepare(
        &self,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<(QueryId, Prepared)> {
        let (coordinator, request) = self.request(session, sql, parameters).await?;
        let (query, _) = Query::open(&coordinator, request, None);
        match query.until_ended(Box::pin(pipeline::describe(query.clone()))).await {
            Ok(prepared) => {
                query.keep_described(prepared.clone());
                Ok((query.id, prepared))
            }
            Err(ending) => Err(query.finish(ending).unwrap_or_else(|| lost(&self.ctx))),
        }
    }

    /// Starts a statement and waits for its plan. Dropping the future, or the rows, ends the statement.
    async fn run(
        &self,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
        access: Option<AccessSlot>,
    ) -> Result<RunningStatement> {
        let (coordinator, mut request) = self.request(session, sql, parameters).await?;
        // Nothing is begun that could not be recorded.
        request.admission = Some(self.ctx.audit.admit()?);
        request.access = access;
        // Who reads the result later is decided about by the request, which a description does not keep.
        let described =
            if request.access.is_none() { coordinator.described.take(&coordinator, &request) } else { None };
        Ok(query::start(&coordinator, request, described).await?.1)
    }

    /// Answers of the other coordinators, in any order.
    async fn ask_others(&self, request: ControlRequest) -> Result<Vec<Result<ControlReply>>> {
        let peers = self.ctx.peers()?;
        let within = Duration::from_millis(self.ctx.timing.call_timeout_ms);
        let others = peers.members(&Role::Coordinator).into_iter().filter(|node| *node != self.ctx.node);
        let requested = others.map(|node| {
            let (peers, request) = (peers.clone(), request.clone());
            async move { peers.call(node, &Role::Coordinator, request, within).await }
        });
        Ok(futures::future::join_all(requested).await)
    }

    /// Has every coordinator remember something of a job. Returns what was known of it before.
    async fn note(&self, job: JobId, note: JobNote) -> Result<Known> {
        let here = self.coordinator().await?.notes.note(job, note);
        let answers = self.ask_others(ControlRequest::NoteJob { job, note }).await?;
        let there = answers.into_iter().filter_map(|answer| match answer {
            Ok(ControlReply::JobNoted { begun, cancelled }) => Some(Known { begun, cancelled }),
            _ => None,
        });
        Ok(there.fold(here, Known::and))
    }

    /// Tells that a job has ended as soon as it has; one that did not begin has ended.
    fn note_end(&self, id: JobId, job: Option<Job>) {
        let statements = Self::new(self.ctx.clone());
        let noting = async move {
            if let Some(job) = job {
                job.ended().await;
            }
            // Who is not told takes this coordinator for lost with it, and counts that once.
            let _ = statements.note(id, JobNote::Ended).await;
        };
        drop(self.ctx.environment.queries.spawn(Box::pin(noting)));
    }
}

#[async_trait]
#[outline_futures]
impl StatementService for Statements {
    async fn describe(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<StatementInfo> {
        match Command::parse(sql, Handler::Coordinator)? {
            Some(Command::Admin(_)) => Ok(commands::described()),
            Some(Command::List(listing)) => {
                self.plan(&session.for_own_statements(), commands::get_listing_query(listing), None).await
            }
            _ => match self.plan(session, sql, parameters.clone()).await {
                Err(error) => {
                    let correction = repair::correct(self, session, sql, error).await?;
                    let planned = self.plan(&correction.session, &correction.sql, parameters).await;
                    planned.map_err(|failure| correction.explain_failure(&failure))
                }
                planned => planned,
            },
        }
    }

    async fn preview(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<Preview> {
        preview::preview(self, session, sql, parameters).await
    }

    async fn call_memory(&self, session: &Session, call: MemoryCall) -> Result<MemoryReply> {
        memories::run_call(self, session, call).await
    }

    async fn execute(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<RunningStatement> {
        match Command::parse(sql, Handler::Coordinator)? {
            Some(Command::Admin(command)) => commands::run(self, session, command).await,
            Some(Command::List(listing)) => {
                self.run(&session.for_own_statements(), commands::get_listing_query(listing), None, None).await
            }
            _ => match self.run(session, sql, parameters.clone(), None).await {
                Err(error) => {
                    let correction = repair::correct(self, session, sql, error).await?;
                    match self.run(&correction.session, &correction.sql, parameters, None).await {
                        Ok(running) => Ok(RunningStatement { correction: Some(correction.sql), ..running }),
                        Err(failure) => Err(correction.explain_failure(&failure)),
                    }
                }
                running => running,
            },
        }
    }

    async fn cancel(&self, session: &Session, query: QueryId) -> Result<bool> {
        if self.coordinator().await?.cancel(query, &session.principal)? {
            return Ok(true);
        }
        // It may run at another coordinator: a client may have come back through another node.
        let mut denied = None;
        for answer in self.ask_others(ControlRequest::Cancel { query, principal: session.principal.clone() }).await? {
            match answer {
                Ok(ControlReply::Cancelled(true)) => return Ok(true),
                Err(error) if error.code == ErrorCode::Denied => denied = Some(error),
                _ => {}
            }
        }
        denied.map_or(Ok(false), Err)
    }

    async fn submit(
        &self,
        session: &Session,
        job: JobId,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<Progress> {
        if let Some(known) = self.progress(session, job, Duration::ZERO).await? {
            return Ok(known);
        }
        self.check_stays()?;
        let (coordinator, statements) = (self.coordinator().await?, Self::new(self.ctx.clone()));
        self.note(job, JobNote::Begins).await?.check()?;
        let (mut session, sql) = (session.clone(), sql.to_owned());
        let principal = session.principal.clone();
        session.options = SessionOptions { resumable: true, resume: ResumePoint::default(), ..session.options };
        let start = |access| async move { statements.run(&session, &sql, parameters, Some(access)).await };
        let begun = coordinator.jobs.begin(&self.ctx, job, &principal, start);
        self.note_end(job, begun.as_ref().ok().cloned());
        Ok(begun?.progress(self.ctx.node))
    }

    async fn progress(&self, session: &Session, job: JobId, wait: Duration) -> Result<Option<Progress>> {
        if let Some(found) = self.coordinator().await?.granted(job, &session.principal, &session.gateway).await? {
            // Whether it has ended or the time is up, this is how far it is.
            let _ = timeout(wait, found.ended()).await;
            return Ok(Some(found.progress(self.ctx.node)));
        }
        let (principal, origin) = (session.principal.clone(), session.gateway.to_string());
        let request = ControlRequest::JobProgress { job, principal, origin };
        let answers = self.ask_others(request).await?;
        Ok(answers.into_iter().find_map(|answer| match answer {
            Ok(ControlReply::Progress(progress)) => progress,
            _ => None,
        }))
    }

    async fn results(&self, session: &Session, job: JobId) -> Result<Option<RunningStatement>> {
        let coordinator = self.coordinator().await?;
        let Some(found) = coordinator.granted(job, &session.principal, &session.gateway).await? else {
            return Ok(None);
        };
        let results = found.results(session.options.resume).await?;
        // Whoever has waited for the first row may have lost the permission meanwhile.
        let Some(access) = found.access().get() else { return Ok(Some(results)) };
        if !access.holds(&self.ctx, &session.principal, &session.gateway).await? {
            return Ok(None);
        }
        let batches = access::watched(&self.ctx, session, access, results.batches);
        Ok(Some(RunningStatement { batches, ..results }))
    }

    async fn cancel_job(&self, session: &Session, job: JobId) -> Result<bool> {
        let here = self.coordinator().await?.cancel_job(job, &session.principal);
        let request = ControlRequest::CancelJob { job, principal: session.principal.clone() };
        let there = self.ask_others(request).await?;
        let cancelled = here || there.into_iter().any(|answer| matches!(answer, Ok(ControlReply::Cancelled(true))));
        if cancelled {
            // The one that ran it knows already, so that no poll begins it in between.
            self.note(job, JobNote::Cancelled).await?;
        }
        Ok(cancelled)
    }

    async fn watch(&self, session: &Session, sql: &str, options: WatchOptions) -> Result<Changes> {
        self.check_stays()?;
        watch::watch(self.coordinator().await?, session, sql, options).await
    }

    async fn sign_in(&self, session: &Session, ttl: Duration) -> Result<String> {
        admin::sign_in(&self.ctx, session, ttl).await
    }

    async fn sign_out(&self, session: &Session) -> Result<()> {
        admin::sign_out(&self.ctx, session).await
    }

    async fn copy_audit(&self, session: &Session) -> Result<AuditCopy> {
        self.copy_audit_of(session, self.ctx.node).await
    }

    async fn copy_audit_of(&self, session: &Session, node: NodeId) -> Result<AuditCopy> {
        admin::copy_audit(&self.ctx, session, node).await
    }

    async fn admin(&self, session: &Session, call: AdminCall) -> Result<AdminReply> {
        admin::run(&self.ctx, self.coordinator().await, session, call).await
    }
}
