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
    versions::{AsOf, Pin, PinRequest, PinnedTable, name_snapshot},
};
use tokio::time::Instant;

use super::{
    asking::Asker,
    partial,
    restart::{Restarts, RunFailure},
    state::Query,
    transaction::Kept,
};
use crate::{
    coordinator::edges::pin_tables,
    ports::{
        coordinator::Snapshot,
        planner::{Catalog, Grant, References},
    },
};

/// What a statement has pinned.
#[derive(Default)]
pub struct Pins {
    /// What the sub-queries of these sources read.
    pub snapshots: BTreeMap<SourceName, Snapshot>,
    /// Without their descriptions.
    tables: BTreeMap<TableName, Pin>,
    /// Versions that are not chosen anew.
    fixed: BTreeMap<TableName, String>,
    /// Sources at which an edge has not found a version. Their edges may have different files.
    doubted: Vec<SourceName>,
    pub transaction: Option<Arc<Kept>>,
}

impl Pins {
    /// For a statement that another coordinator has pinned.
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
        let lost = cause.source.as_ref().filter(|_| cause.code == ErrorCode::SnapshotLost);
        let Some(source) = lost.filter(|source| self.snapshots.contains_key(source)) else { return Ok(false) };
        if !self.tables.keys().any(|table| table.source == source.as_str()) {
            let message = format!("the transaction has lost its snapshot: {}; begin it again", cause.message);
            return Err(MeshError { message, ..cause.clone() });
        }
        if !self.doubted.contains(source) {
            self.doubted.push(source.clone());
        }
        Ok(true)
    }

    /// For `EXPLAIN`.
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

/// The sources that a statement reads, by name.
fn list_sources(references: &References) -> impl Iterator<Item = &Arc<SourceSchema>> {
    let is_read = |source: &&Arc<SourceSchema>| references.tables.iter().any(|t| t.source == source.source.as_str());
    references.catalog.sources.values().filter(is_read)
}

fn find_table<'a>(source: &'a SourceSchema, table: &TableName) -> Option<&'a TableSchema> {
    source.tables.iter().find(|known| known.schema == table.schema && known.name == table.table)
}

fn has_bare_table(references: &References, source: &SourceSchema) -> bool {
    let tables = references.tables.iter().filter(|table| table.source == source.source.as_str());
    tables.filter_map(|table| find_table(source, table)).any(|table| table.columns.0.fields().is_empty())
}

/// The sources of a statement whose tables can be planned without asking an edge for their columns.
pub fn list_described_sources(references: &References) -> Vec<&SourceName> {
    let past = references.statement.past_tables(&references.catalog);
    let sources = list_sources(references).filter(|source| !has_bare_table(references, source));
    sources.map(|source| &source.source).filter(|name| past.iter().all(|table| table.source != name.as_str())).collect()
}

/// Whether even the columns of a statement's result are known only after [`pin`]. The catalog does not follow what
/// materialized views publish.
pub fn needs_versions(query: &Query, references: &References) -> bool {
    let state = query.ctx().mesh.state();
    references.statement.is_explain()
        || references.tables.iter().any(|table| state.find_publication(table).is_some())
        || query.session.options.transaction.0.strong_count() > 0
        || !references.statement.past_tables(&references.catalog).is_empty()
        || list_sources(references).any(|source| has_bare_table(references, source))
}

/// Pins what the statement reads. Returns its tables anew if their versions have other columns than the catalog says,
/// or if other sources are missing.
pub async fn pin(query: &Query, references: &References, restarts: &Restarts) -> Result<Option<References>> {
    let transaction = Kept::find(query)?;
    query.pins.lock().transaction.clone_from(&transaction);
    let asker = Asker {
        ctx: query.ctx(),
        circuits: &query.coordinator.circuits,
        query: query.id,
        excluded: restarts.excluded(),
        spread: query.id.0.as_u128() as u64,
    };
    let past = references.statement.past_tables(&references.catalog);
    fix_published(query, &past, transaction.as_deref())?;
    let mut catalog: Option<Catalog> = None;
    partial::omit_known_losses(query, references);
    for source in list_sources(references) {
        let name = &source.source;
        if query.omissions.lock().contains(name) {
            continue;
        }
        let tables = references.tables.iter().chain(&past).filter(|table| table.source == name.as_str());
        let pinned = match (source.dialect, &transaction) {
            (Dialect::DataFusion, _) => pin_source(query, asker, source, tables.cloned().collect()).await,
            (_, Some(transaction)) => transaction.pin_database(query, asker, name).await.map(|snapshot| {
                query.pins.lock().snapshots.extend(snapshot.map(|snapshot| (name.clone(), snapshot)));
                Vec::new()
            }),
            (_, None) => continue,
        };
        let described = match pinned {
            Err(error) if partial::omit_source(query, references, &error) => continue,
            pinned => pinned?,
        };
        if !described.is_empty() {
            let sources = &mut catalog.get_or_insert_with(|| Catalog::clone(&references.catalog)).sources;
            sources.insert(name.clone(), Arc::new(replace_tables(source, described)));
        }
    }
    let missing = query.omissions.lock().list_sources();
    if missing != references.catalog.missing {
        catalog.get_or_insert_with(|| Catalog::clone(&references.catalog)).missing = missing;
    }
    Ok(catalog.map(|catalog| References { catalog: Arc::new(catalog), ..references.clone() }))
}

pub fn has_version_of(past: &[TableName], table: &TableName) -> bool {
    past.iter().any(|past| past.source == table.source && AsOf::split_name(&past.table).0 == table.table)
}

/// Other versions of a materialized view may have other inputs, or have failed their checks.
fn fix_published(query: &Query, past: &[TableName], transaction: Option<&Kept>) -> Result<()> {
    let published = query.findings.lock().grant.as_ref().map(|grant| grant.versions().to_vec());
    for (table, version) in published.unwrap_or_default() {
        if !has_version_of(past, &table) {
            let kept = transaction.and_then(|transaction| transaction.get_version(&table));
            query.pins.lock().fixed.entry(table).or_insert(kept.unwrap_or(version));
        } else if !query.ctx().mesh.state().shows_unpublished(&table.source, &query.session.principal) {
            return Err(MeshError::new(
                ErrorCode::Denied,
                format!("only administrators may read other versions of `{table}`"),
            ));
        }
    }
    Ok(())
}

/// Returns the tables whose descriptions differ from those in `source`.
async fn pin_source(
    query: &Query,
    asker: Asker<'_>,
    source: &SourceSchema,
    tables: Vec<TableName>,
) -> Result<Vec<TableSchema>> {
    let (ctx, name) = (asker.ctx, &source.source);
    let transaction = query.pins.lock().transaction.clone();
    let request = |table: &TableName| PinRequest {
        schema: table.schema.clone(),
        table: table.table.clone(),
        definition: find_table(source, table).map(|known| known.definition.clone()).unwrap_or_default(),
        version: (query.pins.lock().fixed.get(table).cloned()).or_else(|| transaction.as_ref()?.get_version(table)),
    };
    let requests: Vec<PinRequest> = tables.iter().map(request).collect();
    let ask = |edge: NodeId| {
        let (requests, left) = (requests.clone(), query.deadline.saturating_duration_since(Instant::now()));
        async move {
            match edge == ctx.node || ctx.mesh.state().find_level_of(edge) >= Level::VERSIONS {
                true => pin_tables(ctx, name, edge, requests, left).await,
                false => Ok(Vec::new()),
            }
        }
    };
    let (edge, pins) = asker.ask_edges(name, ask).await?;
    if pins.len() != tables.len() {
        transaction.iter().for_each(|transaction| transaction.note_unpinned(query, name.as_str()));
        return Ok(Vec::new());
    }
    let (mut named, mut described) = (Vec::<PinnedTable>::new(), Vec::new());
    let mut state = query.pins.lock();
    for ((table, mut pin), request) in tables.into_iter().zip(pins).zip(&requests) {
        named.push([table.schema.clone(), table.table.clone(), pin.version.clone()]);
        let is_latest = request.version.is_none() && AsOf::split_name(&table.table).1.is_none();
        if is_latest && pin.described.is_some() {
            query.coordinator.catalog.renew_later(name);
        }
        described.extend(pin.described.take());
        match (&transaction, pin.is_lasting) {
            (Some(transaction), true) => transaction.keep_version(&table, &pin.version),
            (Some(transaction), false) => transaction.note_unpinned(query, &table.to_string()),
            (None, _) => {}
        }
        if pin.is_lasting {
            state.fixed.insert(table.clone(), pin.version.clone());
        }
        state.tables.insert(table, pin);
    }
    let shared = SharedSnapshot { name: name_snapshot(&named), one_by_one: state.doubted.contains(name) };
    state.snapshots.insert(name.clone(), Snapshot { shared, edge, names_versions: true });
    Ok(described)
}

fn replace_tables(source: &SourceSchema, described: Vec<TableSchema>) -> SourceSchema {
    let mut source = source.clone();
    source.tables.retain(|old| !described.iter().any(|new| new.schema == old.schema && new.name == old.name));
    source.tables.extend(described);
    source.tables.sort_by(|a, b| (&a.schema, &a.name).cmp(&(&b.schema, &b.name)));
    source
}

/// Masks and row filters go by the names of columns, so they would miss one that has been renamed or dropped since. A
/// past version is governed safely only if its columns are the first ones of today.
pub fn check_past_columns(references: &References, grant: &Grant) -> Result<()> {
    for past in references.statement.past_tables(&references.catalog) {
        let table = TableName { table: AsOf::split_name(&past.table).0.to_owned(), ..past.clone() };
        let source = list_sources(references).find(|source| source.source.as_str() == table.source);
        let both = source.and_then(|source| find_table(source, &past).zip(find_table(source, &table)));
        let Some((then, now)) = both.filter(|_| grant.obligation(&table).is_some()) else { continue };
        let [then, now] =
            [then, now].map(|of| of.columns.0.fields().iter().map(|field| field.name()).collect::<Vec<_>>());
        if !now.starts_with(&then) {
            let message =
                format!("`{table}` has masks or a row filter, and its columns have changed since this version");
            return Err(MeshError::new(ErrorCode::Denied, message));
        }
    }
    Ok(())
}
