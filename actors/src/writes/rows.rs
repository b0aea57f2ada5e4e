//! Runs the queries of writing statements, and has an edge stage their rows.
//!
//! INVARIANT: a statement that reads its own table reads exactly the version on which its edit builds.

use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use futures::{StreamExt, stream};
use greylag_governance::policy::WriteTarget;
use greylag_ports::logical_type::{LogicalType, PADDED, Rules};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    lineage::Lineage,
    messages::table_step::{EXPORTS_FOLDER, EditKind, ExportFormat, TableStep},
    name::{TableName, quote_identifier},
    schema::{TableSchema, WireSchema},
    sql::writes::{ChangeQuery, RowChange, TargetColumn, WriteAction},
    state::{FolderEdit, Relation, RelationKind, Storage},
    statement::BatchStream,
    versions::WrittenVersion,
};

use super::{
    lineage::omit_kept_values,
    steps::{send_rows, take_step},
    write::{Write, remove_position},
};
use crate::coordinator::query::{self, Kept, planning::Authorized};

/// A statement about rows, ready to run.
pub(super) struct PlannedChange {
    table: Relation,
    pub query: ChangeQuery,
}

/// The rows of a running query.
struct Rows {
    columns: WireSchema,
    batches: BatchStream,
    /// The tables that it reads, and the decision about them.
    authorized: Option<Authorized>,
}

impl Write<'_> {
    pub(super) async fn change_rows(&mut self, change: &RowChange) -> Result<String> {
        let PlannedChange { table, query } = self.plan_change(change).await?;
        if change.repeats_conditions() && self.trace_prepared(&self.prepare(&query.sql).await?).await?.selects_by_chance
        {
            return Err(MeshError::unsupported(
                "a MERGE with several clauses cannot have a volatile function such as random() in its source or its \
                 conditions; store those values in a temporary table first",
            ));
        }
        Ok(change.write_tag(self.stage_traced(&table, &query.sql, query.kind, None).await?))
    }

    pub(super) async fn plan_change(&mut self, change: &RowChange) -> Result<PlannedChange> {
        let table = self.require(&change.table, RelationKind::Table).await?;
        for action in change.list_actions() {
            self.check(action, WriteTarget::Table(&table.name))?;
        }
        let described = self.fix_base(&table).await?;
        let rules = &get_storage(&table)?.rules;
        let columns = described.columns.0.fields().iter().zip(&described.native).map(|(field, native)| {
            let default = rules.get(field.name()).and_then(|rules| rules.default.clone());
            let mut column = TargetColumn::new(field, Some(&native.type_name), default);
            if let Some(name) = find_checked_type(field, &native.type_name) {
                column.set_type(&name);
            }
            column
        });
        let columns: Vec<TargetColumn> = columns.collect();
        let given = match change.find_inserted_query() {
            Some(query) => self.prepare(query).await?.plan.schema().fields().len(),
            None => 0,
        };
        let query = change.write_query(&table.name, &columns, given)?;
        if query.kind != EditKind::Append {
            self.check_unrestricted(&table).await?;
        }
        Ok(PlannedChange { table, query })
    }

    pub(super) async fn truncate_tables(&mut self, names: &[Vec<String>]) -> Result<String> {
        for parts in names {
            let table = self.require(parts, RelationKind::Table).await?;
            self.check(WriteAction::Delete, WriteTarget::Table(&table.name))?;
            self.check_unrestricted(&table).await?;
            let described = self.fix_base(&table).await?;
            let rows = Rows { columns: described.columns, batches: stream::empty().boxed(), authorized: None };
            self.stage_rows(&table, EditKind::Replace, rows).await?;
        }
        Ok("TRUNCATE TABLE".to_owned())
    }

    /// Each commit has written the statistics of its files, so only the names are checked.
    pub(super) async fn analyze_tables(&self, names: &[Vec<String>]) -> Result<String> {
        for parts in names {
            self.find_existing(parts, false).await?;
        }
        Ok("ANALYZE".to_owned())
    }

    /// The rows are those that the caller may see, and they go to the view's readers. So only its owner can refresh it.
    pub(super) async fn refresh_view(&mut self, parts: &[String]) -> Result<String> {
        let view = self.require(parts, RelationKind::MaterializedView).await?;
        self.check(WriteAction::Update, WriteTarget::Table(&view.name))?;
        let Some(query) = view.query.as_ref().filter(|_| view.owner.is(&self.session.principal)) else {
            return Err(MeshError::denied(format!("only its owner can refresh `{}`", view.name)));
        };
        let described = self.fix_base(&view).await?;
        self.stage_traced(&view, &query.text, EditKind::Replace, Some(&described.columns.0)).await?;
        Ok("REFRESH MATERIALIZED VIEW".to_owned())
    }

    /// The file is no part of a transaction, as in PostgreSQL.
    pub(super) async fn export_rows(
        &mut self,
        query: &str,
        source: &str,
        path: &str,
        format: &ExportFormat,
    ) -> Result<String> {
        if !self.state.is_writable(source) {
            return Err(MeshError::new(ErrorCode::ReadOnly, format!("`{source}` is no writable source")));
        }
        let name = TableName { source: source.to_owned(), schema: EXPORTS_FOLDER.to_owned(), table: path.to_owned() };
        self.check(WriteAction::Export, WriteTarget::Table(&name))?;
        let sql = match format {
            ExportFormat::Parquet => query.to_owned(),
            ExportFormat::Csv { .. } => write_as_texts(query, &self.prepare(query).await?.plan.schema()),
        };
        let Rows { columns, batches, .. } = self.start_query(&sql).await?;
        let step = TableStep::Export { path: path.to_owned(), format: format.clone(), columns };
        Ok(format!("COPY {}", send_rows(self.ctx(), source, EXPORTS_FOLDER, step, batches).await?.received))
    }

    /// Chooses the version of a table that this statement reads and edits, and returns its columns.
    pub(super) async fn fix_base(&mut self, table: &Relation) -> Result<TableSchema> {
        let changes = self.get_changes();
        let mut version = self.state.written.view_with(&changes).find_version(get_storage(table)?);
        let is_own = !version.name.is_empty() || changes.relations.contains_key(&table.name.to_string());
        let read_before = Kept::find_version_read(&self.session, &table.name).filter(|_| !is_own);
        if let Some(read_before) = read_before.as_deref().and_then(WrittenVersion::parse) {
            if read_before.folder != version.folder {
                return Err(report_changed(&table.name));
            }
            version = read_before;
        }
        let step = TableStep::Describe { run: version.run, name: version.name.clone() };
        let facts = take_step(self.ctx(), &table.name.source, &version.folder, step).await?;
        version.name = facts.name;
        self.session.options.own_versions.insert(table.name.clone(), version.to_string());
        facts.described.ok_or_else(|| MeshError::internal("an edge has not described a table"))
    }

    /// Stages the rows of a query in a table, and returns their number. Their columns must have the names of `expected`.
    pub(super) async fn stage_query(
        &mut self,
        table: &Relation,
        sql: &str,
        kind: EditKind,
        expected: Option<&Schema>,
    ) -> Result<u64> {
        let rows = self.start_query(sql).await?;
        self.stage_expected(table, rows, kind, expected).await
    }

    /// Does the same, and notes where the rows have come from.
    async fn stage_traced(
        &mut self,
        table: &Relation,
        sql: &str,
        kind: EditKind,
        expected: Option<&Schema>,
    ) -> Result<u64> {
        let rows = self.start_query(sql).await?;
        // A change has the columns of the removed row first, and a deletion has no others.
        let has_former_rows = matches!(kind, EditKind::Change | EditKind::Delete);
        let first = if has_former_rows { table.columns.0.fields().len() } else { 0 };
        let mut lineage = Lineage::default();
        if let Some((references, grant)) = &rows.authorized
            && !references.tables.is_empty()
        {
            lineage = self.trace_query(references, grant, table, first).await?;
            omit_kept_values(&mut lineage, &table.name);
        }
        let count = self.stage_expected(table, rows, kind, expected).await?;
        self.note_lineage(table, &lineage);
        Ok(count)
    }

    async fn stage_expected(
        &mut self,
        table: &Relation,
        rows: Rows,
        kind: EditKind,
        expected: Option<&Schema>,
    ) -> Result<u64> {
        let list_names =
            |columns: &Schema| columns.fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>();
        if expected.is_some_and(|expected| list_names(expected) != list_names(&rows.columns.0)) {
            let message = format!("the query no longer has the columns of `{}`; create that again", table.name);
            return Err(MeshError::invalid_resource(message));
        }
        self.stage_rows(table, kind, rows).await
    }

    async fn stage_rows(&mut self, table: &Relation, kind: EditKind, rows: Rows) -> Result<u64> {
        let folder = &get_storage(table)?.folder;
        // A table that is being created may replace one that its query reads under the same name.
        let fixed = self.session.options.own_versions.remove(&table.name).as_deref().and_then(WrittenVersion::parse);
        let base = match fixed {
            Some(base) => base,
            None => {
                let step = TableStep::Describe { run: 0, name: String::new() };
                WrittenVersion::new(folder, 0, &take_step(self.ctx(), &table.name.source, folder, step).await?.name)
            }
        };
        let reads_itself = rows.authorized.is_some_and(|(references, _)| references.tables.contains(&table.name));
        let has_read = kind != EditKind::Append || reads_itself;
        let step = TableStep::Edit { base: base.name, kind, columns: rows.columns };
        let facts = send_rows(self.ctx(), &table.name.source, folder, step, rows.batches).await?;
        if !facts.name.is_empty() {
            let now_unix_ms = self.ctx().environment.clock.unix_ms();
            self.update(|changes| {
                changes.note_seen(&self.state.written, &table.name);
                let mut first = FolderEdit::default();
                first.base_run = base.run;
                first.began_unix_ms = now_unix_ms;
                let edit = changes.edits.entry(folder.clone()).or_insert(first);
                edit.staged = facts.name;
                edit.has_read |= has_read;
                edit.rows = facts.rows;
            });
        }
        Ok(facts.received)
    }

    async fn start_query(&self, sql: &str) -> Result<Rows> {
        let (coordinator, mut request) = self.statements.request(&self.session, sql, self.parameters.clone()).await?;
        request.admission = Some(self.ctx().audit.admit()?);
        let (query, running) = query::start(&coordinator, request, None).await.map_err(remove_position)?;
        let findings = query.findings.lock();
        let authorized = findings.references.clone().zip(findings.grant.clone());
        let columns = WireSchema(Arc::new(Schema::new(running.schema.fields().clone())));
        Ok(Rows { columns, batches: running.batches, authorized })
    }
}

pub(super) fn quote_table(name: &TableName) -> String {
    [&name.source, &name.schema, &name.table].map(|part| quote_identifier(part)).join(".")
}

/// Returns the type of a text column that has come from a query, if a cast to it checks and normalises the values.
fn find_checked_type(field: &Field, native_type: &str) -> Option<String> {
    match LogicalType::read_mark(field) {
        Some(marked) => Rules::find_builtin(&marked.name).map(|_| marked.name.clone()),
        None => (native_type == PADDED).then(|| PADDED.to_owned()),
    }
}

fn get_storage(relation: &Relation) -> Result<&Storage> {
    relation.storage.as_ref().ok_or_else(|| MeshError::internal("a view has no rows to change"))
}

/// Writes a query that returns the columns of another as PostgreSQL's texts.
fn write_as_texts(query: &str, columns: &Schema) -> String {
    let names: Vec<String> = (0..columns.fields().len()).map(|position| format!("c{position}")).collect();
    let pairs = names.iter().zip(columns.fields());
    let outputs: Vec<String> =
        pairs.map(|(name, field)| format!("CAST({name} AS text) AS {}", quote_identifier(field.name()))).collect();
    format!("SELECT {} FROM ({query}) AS given ({})", outputs.join(", "), names.join(", "))
}

fn report_changed(table: &TableName) -> MeshError {
    MeshError::new(
        ErrorCode::WriteConflict,
        format!("could not serialize access: another transaction has replaced `{table}`"),
    )
}
