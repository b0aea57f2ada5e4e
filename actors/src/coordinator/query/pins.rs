//! Snapshot: fixes the version of each table of a lake or folder that a statement reads, once it is authorized.
//!
//! A lake keeps its versions, so all runs of the statement read the same one. A folder keeps nothing: if a file changes
//! before it is read, the statement begins again with the folder as it is then. Databases have [`super::snapshots`],
//! for one run or for a [`transaction`](super::transaction).
//!
//! INVARIANT: a statement is decided on and planned with the columns of the versions that it reads.

use std::{collections::BTreeMap, sync::Arc};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, SourceName,
    level::Level,
    messages::{control::TableName, edge::SharedSnapshot},
    schema::{Dialect, SourceSchema, TableSchema},
    versions::{AsOf, Pin, PinRequest, PinnedTable, WrittenVersion, name_snapshot},
};
use tokio::time::Instant;

pub use super::sources::list_described_sources;
use super::{
    asking::Asker,
    partial::Omissions,
    prepared::Authorized,
    restart::{Restarts, RunFailure},
    sources::{find_table, has_bare_table, list_sources},
    state::Query,
    transaction::Kept,
};
use crate::{
    coordinator::edges,
    ports::{
        coordinator::Snapshot,
        planner::{Catalog, Grant, References},
    },
    result_cache::PinnedVersions,
};

/// What a statement has pinned.
#[derive(Default)]
pub struct Pins {
    /// What the sub-queries of these sources read.
    pub snapshots: BTreeMap<SourceName, Snapshot>,
    /// The pins of tables, without their descriptions.
    tables: BTreeMap<TableName, Pin>,
    /// Versions that are not chosen anew.
    fixed: BTreeMap<TableName, String>,
    /// Tables that the transaction has changed. A rollback to a savepoint may take their versions away.
    uncommitted: Vec<TableName>,
    /// Sources at which an edge has not found a version. Their edges may have different files.
    doubted: Vec<SourceName>,
    pub transaction: Option<Arc<Kept>>,
}

impl Pins {
    /// Takes over the versions that another coordinator has pinned for the statement.
    pub fn adopt_versions(&mut self, versions: Vec<(TableName, String)>) {
        self.fixed.extend(versions);
    }

    pub fn list_versions(&self) -> Vec<(TableName, String)> {
        self.tables.iter().map(|(table, pin)| (table.clone(), pin.version.clone())).collect()
    }

    /// See [`Pin::content`].
    pub fn find_content(&self, table: &TableName) -> Option<&str> {
        self.tables.get(table)?.content.as_deref()
    }

    /// Whether a run has lost a version, so that the statement has to be pinned again. Fails if it has lost a snapshot
    /// of its transaction, which no other can replace.
    pub fn note_failure(&mut self, failure: &RunFailure) -> Result<bool> {
        let RunFailure::Lost { cause, .. } = failure else { return Ok(false) };
        let Some(source) = &cause.source else { return Ok(false) };
        if cause.code != ErrorCode::SnapshotLost || !self.snapshots.contains_key(source) {
            return Ok(false);
        }
        if !self.tables.keys().any(|table| table.source == source.as_str()) {
            let message = format!("the transaction has lost its snapshot: {}; begin it again", cause.message);
            return Err(MeshError { message, ..cause.clone() });
        }
        if !self.doubted.contains(source) {
            self.doubted.push(source.clone());
        }
        Ok(true)
    }

    /// Returns the lines about versions in `EXPLAIN`.
    pub fn describe(&self, references: &References) -> Vec<String> {
        let pinned = self.tables.iter().map(|(table, pin)| format!("{table}: {}", pin.shown));
        let unpinned = list_sources(references).filter_map(|source| {
            let name = &source.source;
            let text = match (source.dialect, self.snapshots.contains_key(name)) {
                _ if references.catalog.missing.contains(name) => "cannot be reached, and is left out",
                (Dialect::DataFusion, true) => return None,
                (_, true) => "the snapshot of the transaction",
                (Dialect::Postgres | Dialect::MySql, false) if self.transaction.is_none() => {
                    "one snapshot for each run, if the server can share it"
                }
                (_, false) => "cannot be pinned; each sub-query reads it as it is",
            };
            Some(format!("{name}: {text}"))
        });
        pinned.chain(unpinned).collect()
    }
}

impl PinnedVersions for Pins {
    fn find_content(&self, table: &TableName) -> Option<&str> {
        Pins::find_content(self, table)
    }

    fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }
}

/// Whether even the columns of a statement's result are known only after its versions are pinned. The catalog does not follow what
/// materialized views publish.
pub fn needs_versions(query: &Query, references: &References) -> bool {
    let state = query.ctx().mesh.state();
    references.statement.is_explain()
        || references.tables.iter().any(|table| state.find_publication(table).is_some())
        || reads_written(query, references)
        || query.session.options.transaction.0.strong_count() > 0
        || !references.statement.past_tables(&references.catalog).is_empty()
        || list_sources(references).any(|source| has_bare_table(references, source))
}

/// Whether the statement names a table or view that statements have created. Only its pins tell the columns of these.
pub(super) fn reads_written(query: &Query, references: &References) -> bool {
    references.tables.iter().any(|table| is_written(query, table))
}

pub(super) fn is_written(query: &Query, table: &TableName) -> bool {
    let changes = query.session.options.workspace.get_changes();
    query.ctx().mesh.state().written.view_with(&changes).find_relation(table).is_some()
}

pub fn has_version_of(past: &[TableName], table: &TableName) -> bool {
    past.iter().any(|past| past.source == table.source && AsOf::split_name(&past.table).0 == table.table)
}

impl Pins {
    /// Pins what the statement reads. Returns its tables anew if their versions have other columns than the catalog
    /// says, or if other sources are missing.
    pub(super) async fn pin(
        &mut self,
        query: &Query,
        authorized: &Authorized,
        omissions: &mut Omissions,
        restarts: &Restarts,
    ) -> Result<Option<References>> {
        let references = &authorized.references;
        self.transaction = Kept::find(query)?;
        let asker = build_asker(query, restarts);
        let past = references.statement.past_tables(&references.catalog);
        self.fixed.extend(query.session.options.own_versions.clone());
        self.fix_published(query, &authorized.grant, &past)?;
        check_past_memories(query, references, &past)?;
        check_published(query, references, &authorized.grant, &past)?;
        omissions.omit_known_losses(query, references);

        let mut catalog: Option<Catalog> = None;
        for source in list_sources(references) {
            let name = &source.source;
            if omissions.contains(name) {
                continue;
            }
            let pinned = if source.dialect == Dialect::DataFusion {
                let tables = references.tables.iter().chain(&past).filter(|table| table.source == name.as_str());
                let views = references.catalog.list_nested_views();
                let tables = tables.filter(|table| views.iter().all(|view| view.described.table != **table));
                self.pin_tables(query, asker, source, tables.cloned().collect()).await
            } else {
                self.pin_database(query, asker, name).await.map(|()| Vec::new())
            };
            let described = match pinned {
                Ok(described) => described,
                Err(error) if omissions.omit_source(query, references, &error) => continue,
                Err(error) => return Err(error),
            };
            if !described.is_empty() {
                let sources = &mut catalog.get_or_insert_with(|| Catalog::clone(&references.catalog)).sources;
                sources.insert(name.clone(), Arc::new(replace_tables(source, described)));
            }
        }
        let missing = omissions.list_sources();
        if missing != references.catalog.missing {
            catalog.get_or_insert_with(|| Catalog::clone(&references.catalog)).missing = missing;
        }
        Ok(catalog.map(|catalog| References { catalog: Arc::new(catalog), ..references.clone() }))
    }

    /// Pins one more table, in this version, and returns its description. If the statement `is_named` that table
    /// itself, it may have another version already.
    pub(super) async fn pin_stored(
        &mut self,
        query: &Query,
        restarts: &Restarts,
        source: &SourceSchema,
        table: &TableName,
        version: &str,
        is_named: bool,
    ) -> Option<TableSchema> {
        if is_named && self.fixed.get(table).is_none_or(|fixed| fixed != version) {
            return None;
        }
        self.fixed.insert(table.clone(), version.to_owned());
        // One snapshot names the versions of all tables of a source.
        let others = self.tables.keys().filter(|other| other.source == table.source && *other != table);
        let tables: Vec<TableName> = others.chain([table]).cloned().collect();
        let described = self.pin_tables(query, build_asker(query, restarts), source, tables).await.ok()?;
        self.tables.get(table)?;
        let own = described.into_iter().find(|found| found.schema == table.schema && found.name == table.table);
        own.or_else(|| find_table(source, table).cloned())
    }

    /// Fixes the published version of each materialized view. Other versions may have other inputs, or have failed
    /// their checks.
    fn fix_published(&mut self, query: &Query, grant: &Grant, past: &[TableName]) -> Result<()> {
        for (table, published) in grant.versions() {
            if let Some(version) = WrittenVersion::parse(published) {
                self.fix_written(query, table, version, past)?;
            } else if !has_version_of(past, table) {
                let kept = self.transaction.as_ref().and_then(|transaction| transaction.get_version(table));
                self.fixed.entry(table.clone()).or_insert(kept.unwrap_or_else(|| published.clone()));
            } else if !query.ctx().mesh.state().shows_unpublished(&table.source, &query.session.principal) {
                let message = format!("only administrators may read other versions of `{table}`");
                return Err(MeshError::new(ErrorCode::Denied, message));
            }
        }
        Ok(())
    }

    /// Fixes the versions of a table that statements write. A transaction reads its own rows at every isolation level.
    fn fix_written(
        &mut self,
        query: &Query,
        table: &TableName,
        version: WrittenVersion,
        past: &[TableName],
    ) -> Result<()> {
        let earlier = past.iter().filter(|past| past.source == table.source && past.schema == table.schema);
        for earlier in earlier.filter(|past| AsOf::split_name(&past.table).0 == table.table) {
            // Past versions have the rows that were deleted before the table was shared.
            let state = query.ctx().mesh.state();
            let relation = state.written.relations.get(&table.to_string());
            if !relation.is_some_and(|relation| relation.owner.admits(&query.session.principal)) {
                return Err(MeshError::denied(format!("only its owner may read other versions of `{table}`")));
            }
            self.fixed
                .entry(earlier.clone())
                .or_insert(WrittenVersion::new(&version.folder, version.run, "").to_string());
        }
        let changes = query.session.options.workspace.get_changes();
        let is_own = changes.edits.contains_key(&version.folder) || changes.relations.contains_key(&table.to_string());
        let kept = self.transaction.as_ref().filter(|_| !is_own).and_then(|transaction| transaction.get_version(table));
        self.fixed.entry(table.clone()).or_insert(kept.unwrap_or_else(|| version.to_string()));
        if is_own {
            self.uncommitted.push(table.clone());
        }
        Ok(())
    }

    /// Only a transaction pins a database. Otherwise each run takes its own snapshots.
    async fn pin_database(&mut self, query: &Query, asker: Asker<'_>, source: &SourceName) -> Result<()> {
        if let Some(transaction) = &self.transaction
            && let Some(snapshot) = transaction.pin_database(query, asker, source).await?
        {
            self.snapshots.insert(source.clone(), snapshot);
        }
        Ok(())
    }

    /// Pins tables of a lake or folder. Returns those whose descriptions differ from the ones in `source`.
    async fn pin_tables(
        &mut self,
        query: &Query,
        asker: Asker<'_>,
        source: &SourceSchema,
        tables: Vec<TableName>,
    ) -> Result<Vec<TableSchema>> {
        let ctx = asker.ctx;
        let name = &source.source;
        let requests: Vec<PinRequest> = tables.iter().map(|table| self.request_pin(source, table)).collect();
        let ask = |edge: NodeId| {
            let requests = requests.clone();
            let time_left = query.deadline.saturating_duration_since(Instant::now());
            async move {
                let knows_versions = edge == ctx.node || ctx.mesh.state().find_level_of(edge) >= Level::VERSIONS;
                if knows_versions {
                    edges::pin_tables(ctx, name, edge, requests, time_left).await
                } else {
                    Ok(Vec::new())
                }
            }
        };
        let (edge, pins) = asker.ask_edges(name, ask).await?;
        if pins.len() != tables.len() {
            if let Some(transaction) = &self.transaction {
                transaction.note_unpinned(query, name.as_str());
            }
            return Ok(Vec::new());
        }

        let mut named: Vec<PinnedTable> = Vec::new();
        let mut described = Vec::new();
        for ((table, mut pin), request) in tables.into_iter().zip(pins).zip(&requests) {
            named.push([table.schema.clone(), table.table.clone(), pin.version.clone()]);
            let is_latest = request.version.is_none() && AsOf::split_name(&table.table).1.is_none();
            if is_latest && pin.described.is_some() {
                query.coordinator.catalog.renew_later(name);
            }
            described.extend(pin.described.take());
            self.keep_pin(query, table, pin);
        }
        // Two releases may divide a table into different parts, so their edges must not share one statement.
        let one_by_one = self.doubted.contains(name) || edges::mixes_releases(ctx, name);
        let shared = SharedSnapshot { name: name_snapshot(&named), one_by_one };
        self.snapshots.insert(name.clone(), Snapshot { shared, edge, names_versions: true });
        Ok(described)
    }

    fn request_pin(&self, source: &SourceSchema, table: &TableName) -> PinRequest {
        let fixed = self.fixed.get(table).cloned();
        PinRequest {
            schema: table.schema.clone(),
            table: table.table.clone(),
            definition: find_table(source, table).map(|known| known.definition.clone()).unwrap_or_default(),
            version: fixed.or_else(|| self.transaction.as_ref()?.get_version(table)),
        }
    }

    /// A version that lasts holds for later runs of the statement, and for later statements of its transaction.
    fn keep_pin(&mut self, query: &Query, table: TableName, pin: Pin) {
        if let Some(transaction) = self.transaction.as_ref().filter(|_| !self.uncommitted.contains(&table)) {
            if pin.is_lasting {
                transaction.keep_version(&table, &pin.version);
            } else {
                transaction.note_unpinned(query, &table.to_string());
            }
        }
        if pin.is_lasting {
            self.fixed.insert(table.clone(), pin.version.clone());
        }
        self.tables.insert(table, pin);
    }
}

fn build_asker<'a>(query: &'a Query, restarts: &'a Restarts) -> Asker<'a> {
    Asker {
        ctx: query.ctx(),
        circuits: &query.coordinator.circuits,
        query: query.id,
        excluded: restarts.excluded(),
        spread: query.id.0.as_u128() as u64,
    }
}

/// Fails if the statement reads the table of a materialized view that has published nothing. That table exists from the
/// beginning of the first refresh, and would pass for an empty result.
fn check_published(query: &Query, references: &References, grant: &Grant, past: &[TableName]) -> Result<()> {
    let state = query.ctx().mesh.state();
    for table in &references.tables {
        let storage = state.views.get(&table.table).and_then(|view| view.value.name_storage());
        let is_published = grant.versions().iter().any(|(published, _)| published == table)
            || query.session.options.own_versions.contains_key(table);
        if storage.as_ref() == Some(table) && !is_published && !has_version_of(past, table) {
            let view = &table.table;
            return Err(MeshError::invalid_resource(format!(
                "the materialized view `{view}` has published nothing in `{table}` yet; read `views.{view}` instead, \
                 and see system.materialized_views for its last refresh"
            )));
        }
    }
    Ok(())
}

/// Past versions of the table of memories still have what their owners have asked to forget.
fn check_past_memories(query: &Query, references: &References, past: &[TableName]) -> Result<()> {
    let state = query.ctx().mesh.state();
    match references.tables.iter().find(|table| state.is_memory_table(table) && has_version_of(past, table)) {
        Some(table) => Err(MeshError::denied(format!("`{table}` has no past versions that statements may read"))),
        None => Ok(()),
    }
}

fn replace_tables(source: &SourceSchema, described: Vec<TableSchema>) -> SourceSchema {
    let mut source = source.clone();
    source.tables.retain(|old| !described.iter().any(|new| new.schema == old.schema && new.name == old.name));
    source.tables.extend(described);
    source.tables.sort_by(|a, b| (&a.schema, &a.name).cmp(&(&b.schema, &b.name)));
    source
}

/// Masks and row filters go by the names of columns, so they would miss one that has been renamed or dropped since. A
/// past version is governed safely only if its columns are the first ones of today, by name and by identity.
pub fn check_past_columns(references: &References, grant: &Grant) -> Result<()> {
    for past in references.statement.past_tables(&references.catalog) {
        let table = TableName { table: AsOf::split_name(&past.table).0.to_owned(), ..past.clone() };
        let source = list_sources(references).find(|source| source.source.as_str() == table.source);
        let both = source.and_then(|source| find_table(source, &past).zip(find_table(source, &table)));
        let Some((then, now)) = both else { continue };
        let keeps_columns = || now.columns.list_identities().starts_with(&then.columns.list_identities());
        if grant.obligation(&table).is_some() && !keeps_columns() {
            let message =
                format!("`{table}` has masks or a row filter, and its columns have changed since this version");
            return Err(MeshError::new(ErrorCode::Denied, message));
        }
    }
    Ok(())
}
