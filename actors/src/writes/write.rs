//! What one writing statement works with: its view of the written tables, its rights, and its queries.

use std::sync::Arc;

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use greylag_governance::policy::{RequestContext, WriteRules, WriteTarget};
use greylag_protocol::{
    MeshError, Result,
    messages::control::RequestedTable,
    name::TableName,
    sql::writes::{WriteAction, WriteStatement},
    state::{Changes, ControlState, Relation},
    statement::Session,
    workspace::Workspace,
};

use crate::{
    NodeCtx,
    coordinator::{query::planning::Prepared, statements::Statements},
    policy::port::visibility_of,
};

/// Most names in the audit record of one statement.
const NAMES_MAX: usize = 16;

pub(super) struct Write<'a> {
    pub statements: &'a Statements,
    /// The session of its queries. Its workspace is a copy, so that a statement which fails leaves nothing behind.
    pub session: Session,
    /// The caller's workspace, which learns of each new folder at once.
    pub outer: Workspace,
    /// Whether the caller keeps its workspace after the statement.
    pub is_in_connection: bool,
    pub state: Arc<ControlState>,
    pub parameters: Option<RecordBatch>,
    /// What it has asked the policies about, for its audit record.
    pub names: Vec<String>,
    rules: Arc<WriteRules>,
}

impl<'a> Write<'a> {
    pub(super) fn new(
        statements: &'a Statements,
        caller: &Session,
        workspace: &Workspace,
        rules: Arc<WriteRules>,
        parameters: Option<RecordBatch>,
    ) -> Self {
        let mut session = caller.for_own_statements();
        session.options.workspace = Workspace::open(workspace.get_changes());
        session.options.skips_cache = true;
        session.options.resumable = false;
        session.options.resume = Default::default();
        session.options.described = None;
        let is_in_connection = caller.options.workspace.is_open();
        let state = statements.ctx.mesh.state();
        Self {
            statements,
            session,
            outer: workspace.clone(),
            is_in_connection,
            state,
            parameters,
            names: Vec::new(),
            rules,
        }
    }

    pub(super) fn ctx(&self) -> &'a Arc<NodeCtx> {
        &self.statements.ctx
    }

    pub(super) fn get_changes(&self) -> Arc<Changes> {
        self.session.options.workspace.get_changes()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Changes)) {
        let mut changes = Arc::unwrap_or_clone(self.get_changes());
        change(&mut changes);
        self.session.options.workspace.set_changes(Arc::new(changes));
    }

    /// Returns the relation of a name, whether or not the writer may know of it.
    pub(super) fn find_relation(&self, name: &TableName) -> Option<Relation> {
        self.state.written.view_with(&self.get_changes()).find_relation(name).cloned()
    }

    pub(super) fn list_relations(&self, is_wanted: impl Fn(&Relation) -> bool) -> Vec<Relation> {
        let changes = self.get_changes();
        self.state
            .written
            .view_with(&changes)
            .list_relations()
            .filter(|relation| is_wanted(relation))
            .cloned()
            .collect()
    }

    /// Gives a name to a relation, or with `None` frees it.
    pub(super) fn bind_name(&self, name: &TableName, relation: Option<Relation>) {
        self.update(|changes| {
            changes.note_seen(&self.state.written, name);
            let key = name.to_string();
            let was_committed = changes.seen.get(&key).is_some_and(Option::is_some);
            if relation.is_some() || was_committed {
                changes.relations.insert(key, relation);
            } else {
                changes.relations.remove(&key);
                changes.seen.remove(&key);
            }
        });
    }

    /// Frees a relation's name, and forgets the rows that were staged for it.
    pub(super) fn remove_relation(&self, relation: &Relation) {
        self.bind_name(&relation.name, None);
        self.update(|changes| changes.edits.retain(|folder, _| Some(folder.as_str()) != relation.find_folder()));
    }

    /// Fails with GL2003 unless policies permit the action.
    pub(super) fn check(&mut self, action: WriteAction, target: WriteTarget<'_>) -> Result<()> {
        let name = match target {
            WriteTarget::Table(table) => table.to_string(),
            WriteTarget::Schema(source, schema) => format!("{source}.{schema}"),
            _ => String::new(),
        };
        if self.names.len() < NAMES_MAX && !self.names.contains(&name) {
            self.names.push(name);
        }
        let Session { principal, gateway, claims, .. } = &self.session;
        let now_unix_ms = self.ctx().environment.clock.unix_ms();
        let context = RequestContext::new(&self.state.governance.settings.value, gateway, claims, now_unix_ms);
        self.rules.check(principal, action, target, &context)
    }

    /// Fails with GL2003 unless the writer sees every value of a relation. Otherwise it would store masks in place of
    /// values, or take the table away from the policies that name it.
    pub(super) async fn check_unrestricted(&self, relation: &Relation) -> Result<()> {
        let requested = [RequestedTable { table: relation.name.clone(), columns: relation.columns.clone() }];
        if visibility_of(self.ctx(), &self.session, &requested).await?.iter().all(|visibility| visibility.plain) {
            return Ok(());
        }
        Err(MeshError::denied(format!(
            "this change needs the right to read all rows and values of `{}`",
            relation.name
        )))
    }

    /// Authorizes and plans a query with the statement's parameters.
    pub(super) async fn prepare(&self, sql: &str) -> Result<Prepared> {
        let (_, prepared) =
            self.statements.prepare(&self.session, sql, self.parameters.clone()).await.map_err(remove_position)?;
        Ok(prepared)
    }

    /// Returns the columns of a planned query, with their logical types.
    pub(super) async fn mark_columns(&self, prepared: &Prepared) -> Result<SchemaRef> {
        self.statements
            .mark_columns(&self.session, &prepared.references, &prepared.grant, &prepared.plan.schema())
            .await
    }
}

/// The position in an error is one in a generated query, which the client has never seen.
pub(super) fn remove_position(error: MeshError) -> MeshError {
    error.relocate("?", "")
}

/// Returns the name of a statement in the audit log.
pub(super) fn name_call(statement: &WriteStatement) -> &'static str {
    match statement {
        WriteStatement::CreateSchema { .. } => "create schema",
        WriteStatement::DropSchema { .. } => "drop schema",
        WriteStatement::Create(_) => "create relation",
        WriteStatement::Drop { .. } => "drop relation",
        WriteStatement::Rename { .. } => "rename relation",
        WriteStatement::Alter { .. } => "alter table",
        WriteStatement::Truncate(_) => "truncate table",
        WriteStatement::Analyze(_) => "analyze table",
        WriteStatement::Refresh(_) => "refresh relation",
        WriteStatement::Change(_) => "change rows",
        WriteStatement::Share { is_revoked: false, .. } => "share relation",
        WriteStatement::Share { .. } => "unshare relation",
        WriteStatement::Export { .. } => "export rows",
        _ => "write",
    }
}
