//! Runs the statements that write to a writable source.
//!
//! A statement reads through an ordinary query, with its session's rights, and an edge stages the resulting rows. What
//! it has done goes into the session's workspace. A commit then publishes a whole workspace through the Raft log.
//!
//! | module | does |
//! |---|---|
//! | `write` | holds what one statement works with, and asks the policies |
//! | `names` | finds the table or the schema that a name means |
//! | `definitions` | creates, alters, shares and drops |
//! | `rows` | stages the rows of queries |
//! | `lineage` | notes where they have come from |
//! | `commit` | commits a transaction once, and finishes or undoes the commits of others |
//! | `upkeep` | finishes abandoned commits, and deletes the folders that no table has |
//! | `steps` | sends requests to edges |

mod commit;
mod definitions;
mod lineage;
mod names;
mod rows;
mod steps;
mod upkeep;
mod write;

use std::{sync::Arc, time::Duration};

use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use greylag_cluster::environment::Cores;
use greylag_governance::policy::WriteRules;
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, Result,
    level::Level,
    sql::writes::{WriteStatement, is_write},
    state::ControlState,
    statement::Session,
    workspace::Workspace,
};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use self::write::Write;
pub use self::{
    commit::{commit_transaction, release_drafts},
    upkeep::keep_tidy,
};
use crate::{
    NodeCtx,
    audit::AuditSubject,
    coordinator::statements::{SQL_BYTES_MAX, Statements},
    management::{policy_validator::away, recorded::recorded},
    task::computed,
};

/// The gateways through which statements can write. The tools of agents say of themselves that they only read.
const WRITING_GATEWAYS: [&str; 4] = ["flight", "http", "local", "postgres"];
/// Most attempts at a statement whose edge is lost before anything is committed.
const ATTEMPTS_MAX: u32 = 5;
const PAUSE: Duration = Duration::from_millis(500);
/// Longest wait for a source that another node may just have declared.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub struct Writer {
    /// The rules, with the epoch of the last change of policies that they reflect.
    rules: Mutex<Option<(Epoch, Arc<WriteRules>)>>,
}

/// Returns whether a statement is one for this module. Without a writable source it is not, and is refused as no query.
pub async fn takes(ctx: &NodeCtx, sql: &str) -> bool {
    if sql.len() > SQL_BYTES_MAX || !is_write(sql) {
        return false;
    }
    if !ctx.mesh.state().has_writable_source() {
        let _ = timeout(CATCH_UP_MAX, ctx.mesh.catch_up()).await;
    }
    ctx.mesh.state().has_writable_source()
}

impl Writer {
    /// Runs a statement, and returns PostgreSQL's tag for it. It is committed unless the session has a workspace.
    pub async fn run(
        &self,
        statements: &Statements,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<String> {
        let ctx = &statements.ctx;
        let statement = parse_statement(statements, session, sql).await?;
        let id = session.options.write_id.unwrap_or_else(Uuid::new_v4);
        let is_alone = !session.options.workspace.is_open();
        if is_alone && let Some(tag) = commit::find_outcome(ctx, id).await? {
            return Ok(tag);
        }
        let workspace = if is_alone { Workspace::open(Arc::default()) } else { session.options.workspace.clone() };
        let mut attempts = 0;
        let (subject, staged) = loop {
            attempts += 1;
            let mut write = self.begin(statements, session, &workspace, parameters.clone()).await?;
            match write.carry_out(&statement).await {
                Err(error) if attempts < ATTEMPTS_MAX && has_lost_edge(&error) => sleep(PAUSE * attempts).await,
                outcome => {
                    break (
                        write.names.join(", "),
                        outcome.map(|tag| (tag, write.session.options.workspace.get_changes())),
                    );
                }
            }
        };
        if let Ok((_, changes)) = &staged {
            workspace.set_changes(changes.clone());
        }
        let subject = AuditSubject::new(write::name_call(&statement), subject);
        let own = ctx.clone();
        let may_be_repeated = session.options.write_id.is_some();
        recorded(ctx, session, subject, async move {
            let mut outcome = staged.map(|(tag, _)| tag);
            if is_alone {
                let changes = Arc::unwrap_or_clone(workspace.get_changes());
                // A statement that has changed nothing could change something if it ran again.
                if (may_be_repeated || !changes.is_empty())
                    && let Ok(tag) = outcome
                {
                    outcome = commit::commit_changes(&own, id, changes, tag).await;
                }
                workspace.clear();
                release_drafts(&own, &workspace);
            }
            outcome
        })
        .await
    }

    /// Returns the types of a statement's parameters.
    pub async fn describe(
        &self,
        statements: &Statements,
        session: &Session,
        sql: &str,
        parameters: Option<RecordBatch>,
    ) -> Result<SchemaRef> {
        let statement = parse_statement(statements, session, sql).await?;
        if !sql.contains(['$', '?']) {
            return Ok(Arc::new(Schema::empty()));
        }
        self.begin(statements, session, &session.options.workspace, parameters).await?.list_parameters(&statement).await
    }

    async fn begin<'a>(
        &self,
        statements: &'a Statements,
        session: &Session,
        workspace: &Workspace,
        parameters: Option<RecordBatch>,
    ) -> Result<Write<'a>> {
        let ctx = &statements.ctx;
        ctx.mesh.catch_up().await?;
        let state = ctx.mesh.state();
        state.require_level(Level::WRITES, "writing")?;
        let rules = self.read_rules(ctx, &state).await?;
        Ok(Write::new(statements, session, workspace, rules, parameters))
    }

    async fn read_rules(&self, ctx: &NodeCtx, state: &Arc<ControlState>) -> Result<Arc<WriteRules>> {
        let since = state.governance.decided_since;
        if let Some((_, rules)) = self.rules.lock().as_ref().filter(|(epoch, _)| *epoch == since) {
            return Ok(rules.clone());
        }
        let state = state.clone();
        let rules = Arc::new(away(ctx, move || WriteRules::read(&state.governance)).await??);
        *self.rules.lock() = Some((since, rules.clone()));
        Ok(rules)
    }
}

impl Write<'_> {
    /// Stages what a statement does, and returns its tag.
    async fn carry_out(&mut self, statement: &WriteStatement) -> Result<String> {
        match statement {
            WriteStatement::CreateSchema { name, if_missing } => self.create_schema(name, *if_missing),
            WriteStatement::DropSchema { name, if_exists, cascades } => {
                self.drop_schema(name, *if_exists, *cascades).await
            }
            WriteStatement::Create(creation) => self.create_relation(creation).await,
            WriteStatement::Drop { kind, names, if_exists, cascades } => {
                self.drop_relations(*kind, names, *if_exists, *cascades).await
            }
            WriteStatement::Rename { kind, name, if_exists, to } => {
                self.rename_relation(*kind, name, *if_exists, to).await
            }
            WriteStatement::Alter { name, if_exists, alterations } => {
                self.alter_table(name, *if_exists, alterations).await
            }
            WriteStatement::Share { names, readers, is_revoked } => {
                self.share_relations(names, readers, *is_revoked).await
            }
            WriteStatement::Truncate(names) => self.truncate_tables(names).await,
            WriteStatement::Analyze(names) => self.analyze_tables(names).await,
            WriteStatement::Refresh(name) => self.refresh_view(name).await,
            WriteStatement::Change(change) => self.change_rows(change).await,
            WriteStatement::Export { query, source, path, format } => {
                self.export_rows(query, source, path, format).await
            }
            _ => Err(MeshError::unsupported("this statement is not supported")),
        }
    }

    async fn list_parameters(&mut self, statement: &WriteStatement) -> Result<SchemaRef> {
        let query = match statement {
            WriteStatement::Change(change) => Some(self.plan_change(change).await?.query.sql),
            WriteStatement::Create(creation) => creation.query.clone(),
            WriteStatement::Export { query, .. } => Some(query.clone()),
            _ => None,
        };
        match query {
            Some(query) => Ok(self.prepare(&query).await?.plan.parameters()),
            None => Ok(Arc::new(Schema::empty())),
        }
    }
}

async fn parse_statement(statements: &Statements, session: &Session, sql: &str) -> Result<WriteStatement> {
    if !WRITING_GATEWAYS.contains(&session.gateway.as_ref()) || session.options.written_by.is_some() {
        return Err(MeshError::new(ErrorCode::ReadOnly, "a tool's or a model's statement can only be a query"));
    }
    if !session.options.dialect.is_native() {
        return Err(MeshError::new(ErrorCode::ReadOnly, "only queries are translated from other dialects"));
    }
    statements.check_stays()?;
    statements.coordinator().await?;
    let sql = sql.to_owned();
    computed(&statements.ctx.computing, Cores::One, "parsing", (), async move { WriteStatement::parse(&sql) }).await
}

fn has_lost_edge(error: &MeshError) -> bool {
    matches!(
        error.code,
        ErrorCode::NoEdge | ErrorCode::PeerUnreachable | ErrorCode::SubqueryLost | ErrorCode::ShuttingDown
    )
}
