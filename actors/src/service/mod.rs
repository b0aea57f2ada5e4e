//! A node as its gateways see it. Each call of [`StatementService`] goes to the coordinator or to the neighbour that
//! owns it: administration, writes, memories, previews or repair.

mod delivery;
mod features;
mod impersonation;
mod preview;
mod repair;

use std::{sync::Arc, time::Duration};

use arrow::array::RecordBatch;
use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_protocol::{
    JobId, NodeId, QueryId, Result,
    memories::{MemoryCall, MemoryReply},
    preview::Preview,
    principal::Principal,
    sql::{Command, Handler},
    statement::{
        AdminCall, AdminReply, AuditCopy, Changes, Progress, RunningStatement, Session, StatementInfo,
        StatementService, WatchOptions,
    },
    workspace::Workspace,
};

pub use self::features::coordinator_spec;
use self::{delivery::hold_until_read, impersonation::Impersonator};
use crate::{
    NodeCtx,
    admin::{self, commands},
    coordinator::{statements::Statements, watch},
    memories,
    writes::{self, Writer},
};

/// Returns the service for the gateways of this node. It outlives the coordinator's actor, and answers GL5005 while
/// none runs.
pub fn statements(ctx: &Arc<NodeCtx>) -> Arc<dyn StatementService> {
    Arc::new(Service {
        statements: Statements::new(ctx.clone()),
        impersonator: Impersonator::default(),
        writer: Writer::default(),
    })
}

struct Service {
    statements: Statements,
    impersonator: Impersonator,
    writer: Writer,
}

impl Service {
    async fn start(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<RunningStatement> {
        if writes::takes(&self.statements.ctx, sql).await {
            return commands::reply(self.writer.run(&self.statements, session, sql, parameters).await?);
        }
        match Command::parse(sql, Handler::Coordinator)? {
            Some(Command::Admin(command)) => commands::run(&self.statements, session, command).await,
            Some(Command::List(listing)) => {
                self.statements
                    .run(&session.for_own_statements(), commands::get_listing_query(listing), None, None)
                    .await
            }
            _ => match self.statements.run(session, sql, parameters.clone(), None).await {
                Err(error) => {
                    let correction = repair::correct(self, session, sql, error).await?;
                    match self.statements.run(&correction.session, &correction.sql, parameters, None).await {
                        Ok(running) => Ok(RunningStatement { correction: Some(correction.sql), ..running }),
                        Err(failure) => Err(correction.explain_failure(&failure)),
                    }
                }
                running => running,
            },
        }
    }
}

#[async_trait]
#[outline_futures]
impl StatementService for Service {
    async fn describe(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<StatementInfo> {
        if writes::takes(&self.statements.ctx, sql).await {
            let parameters = self.writer.describe(&self.statements, session, sql, parameters).await?;
            return Ok(StatementInfo { parameters, ..commands::described() });
        }
        match Command::parse(sql, Handler::Coordinator)? {
            Some(Command::Admin(_)) => Ok(commands::described()),
            Some(Command::List(listing)) => {
                self.statements.plan(&session.for_own_statements(), commands::get_listing_query(listing), None).await
            }
            _ => match self.statements.plan(session, sql, parameters.clone()).await {
                Err(error) => {
                    let correction = repair::correct(self, session, sql, error).await?;
                    let planned = self.statements.plan(&correction.session, &correction.sql, parameters).await;
                    planned.map_err(|failure| correction.explain_failure(&failure))
                }
                planned => planned,
            },
        }
    }

    fn accepts_writes(&self) -> bool {
        self.statements.ctx.mesh.state().has_writable_source()
    }

    async fn commit_writes(&self, session: &Session) -> Result<()> {
        writes::commit_transaction(&self.statements.ctx, session).await
    }

    fn release_writes(&self, workspace: &Workspace) {
        writes::release_drafts(&self.statements.ctx, workspace);
    }

    async fn preview(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<Preview> {
        preview::preview(&self.statements, session, sql, parameters).await
    }

    async fn call_memory(&self, session: &Session, call: MemoryCall) -> Result<MemoryReply> {
        memories::run_call(&self.statements, session, call).await
    }

    async fn execute(&self, session: &Session, sql: &str, parameters: Option<RecordBatch>) -> Result<RunningStatement> {
        let delivering = self.statements.ctx.work.begin_delivery();
        let running = self.start(session, sql, parameters).await?;
        Ok(hold_until_read(running, delivering))
    }

    async fn cancel(&self, session: &Session, query: QueryId) -> Result<bool> {
        self.statements.cancel(session, query).await
    }

    async fn submit(
        &self,
        session: &Session,
        job: JobId,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<Progress> {
        self.statements.submit(session, job, sql, parameters).await
    }

    async fn progress(&self, session: &Session, job: JobId, wait: Duration) -> Result<Option<Progress>> {
        self.statements.progress(session, job, wait).await
    }

    fn check_stays(&self) -> Result<()> {
        self.statements.check_stays()
    }

    async fn results(&self, session: &Session, job: JobId) -> Result<Option<RunningStatement>> {
        let delivering = self.statements.ctx.work.begin_delivery();
        let running = self.statements.results(session, job).await?;
        Ok(running.map(|running| hold_until_read(running, delivering)))
    }

    async fn cancel_job(&self, session: &Session, job: JobId) -> Result<bool> {
        self.statements.cancel_job(session, job).await
    }

    async fn watch(&self, session: &Session, sql: &str, options: WatchOptions) -> Result<Changes> {
        self.statements.check_stays()?;
        watch::watch(self.statements.coordinator().await?, session, sql, options).await
    }

    async fn impersonate(&self, session: &Session, user: &str) -> Result<Principal> {
        self.impersonator.impersonate(&self.statements.ctx, session, user).await
    }

    async fn sign_in(&self, session: &Session, ttl: Duration) -> Result<String> {
        admin::sign_in(&self.statements.ctx, session, ttl).await
    }

    async fn sign_out(&self, session: &Session) -> Result<()> {
        admin::sign_out(&self.statements.ctx, session).await
    }

    async fn copy_audit(&self, session: &Session) -> Result<AuditCopy> {
        self.copy_audit_of(session, self.statements.ctx.node).await
    }

    async fn copy_audit_of(&self, session: &Session, node: NodeId) -> Result<AuditCopy> {
        admin::copy_audit(&self.statements.ctx, session, node).await
    }

    async fn admin(&self, session: &Session, call: AdminCall) -> Result<AdminReply> {
        admin::run(&self.statements.ctx, self.statements.coordinator().await, session, call).await
    }
}
