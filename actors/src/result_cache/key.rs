//! Decides whether a statement's result can be cached, under which key, and for how long.
//!
//! The key contains the syntax tree and not its printed text, which is the same for some different literals.
//!
//! INVARIANT: statements with one key have the same query, values, options, row filters and masks, over the same
//! versions of the same tables. A table without a version limits the result's age, and ends it with the policies.

use std::fmt;

use arrow::array::RecordBatch;
use greylag_ports::digest::digest_value;
use greylag_protocol::{
    Epoch,
    ipc::{Compression, Encoder},
    messages::control::TableName,
    state::ControlState,
    statement::Session,
    wire,
};

use super::Key;
use crate::ports::planner::{Grant, QueryEngine, References};

/// The most bytes that the row filters and masks of a cached statement may take when they are encoded.
const OBLIGATIONS_BYTES_MAX: usize = 1 << 20;

/// Everything that a result depends on.
pub(crate) struct KeyInputs<'a> {
    pub engine: &'a dyn QueryEngine,
    pub state: &'a ControlState,
    pub session: &'a Session,
    pub parameters: Option<&'a RecordBatch>,
    pub references: &'a References,
    pub grant: &'a Grant,
    pub versions: &'a dyn PinnedVersions,
}

/// What a statement has pinned of its tables.
pub(crate) trait PinnedVersions {
    /// Returns a text that changes whenever the table's rows do, if the table has one.
    fn find_content(&self, table: &TableName) -> Option<&str>;
    /// Whether the statement is part of a transaction that keeps snapshots.
    fn is_in_transaction(&self) -> bool;
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Cacheable {
    pub key: Key,
    /// The greatest age at which the result may be used. `None` if all its tables have versions, and no time limit.
    pub age_ms_max: Option<u64>,
}

/// Why a result is not cached. `EXPLAIN` shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Uncacheable {
    SwitchedOff,
    NoTableOrPartial,
    Volatile,
    TooLarge,
    SystemTable,
    ZeroTtl,
    NoVersion,
    InTransaction,
    UnknownTable,
}

impl fmt::Display for Uncacheable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SwitchedOff => "the session has set `greylag.cache` to `off`",
            Self::NoTableOrPartial => "it reads no table, or its result is partial",
            Self::Volatile => "it depends on the clock, on chance or on its connection",
            Self::TooLarge => "its parameters or row filters are too large",
            Self::SystemTable => "it reads a system table",
            Self::ZeroTtl => "a source has `cache_ttl: 0`",
            Self::NoVersion => "a table has no version, and its source no `cache_ttl`",
            Self::InTransaction => "its transaction reads a snapshot of its own",
            Self::UnknownTable => "a table is not known",
        })
    }
}

pub(crate) fn derive_key(inputs: &KeyInputs<'_>) -> Result<Cacheable, Uncacheable> {
    let references = inputs.references;
    let options = &inputs.session.options;
    if options.skips_cache {
        return Err(Uncacheable::SwitchedOff);
    }
    if references.tables.is_empty() || !references.catalog.missing.is_empty() {
        return Err(Uncacheable::NoTableOrPartial);
    }

    let past_tables = references.statement.past_tables(&references.catalog);
    let all_tables = references.tables.iter().filter(|table| !table.is_view()).chain(&past_tables);
    let tables: Vec<TableDigest> = all_tables.map(|table| digest_table(inputs, table)).collect::<Result<_, _>>()?;
    let query = inputs.engine.digest_query(&*references.statement).ok_or(Uncacheable::Volatile)?;
    let parameters = encode_parameters(inputs.parameters).map_err(|_| Uncacheable::TooLarge)?;
    let obligations =
        wire::encode(&inputs.grant.list_all_obligations(), OBLIGATIONS_BYTES_MAX).map_err(|_| Uncacheable::TooLarge)?;

    let views = references.catalog.list_nested_views().into_iter().map(|view| {
        let query = inputs.engine.digest_query(&*view.query.statement).ok_or(Uncacheable::Volatile)?;
        let zone = view.zone.map(|zone| zone.write_label());
        Ok(digest_value(&(&view.described.table, view.described.columns.0.fields(), view.owner.is_some(), zone, query)))
    });
    let key = digest_value(&KeyFields {
        query,
        views: views.collect::<Result<_, _>>()?,
        stored: references.catalog.stored.list_identities(),
        parameters,
        search_path: &options.search_path,
        time_zone: &options.time_zone,
        resumable_batch_rows: options.resumable.then_some(options.batch_rows),
        obligations,
        policies: tables.iter().any(|table| !table.has_version).then(|| identify_policies(inputs)),
        organisation: inputs.session.principal.organisation(),
        tables: &tables,
    });
    let age_ms_max = tables.iter().filter_map(|table| table.age_ms_max).min();
    Ok(Cacheable { key, age_ms_max })
}

/// The values that a key is the digest of.
#[derive(Hash)]
struct KeyFields<'a, Zone> {
    query: [u8; 32],
    /// A digest of each nested view.
    views: Vec<Key>,
    /// The materialized views whose rows may have stood for those of the tables.
    stored: Vec<String>,
    parameters: Option<[Vec<u8>; 2]>,
    search_path: &'a [String],
    time_zone: &'a Zone,
    /// The digests of a resumable result depend on how its rows are divided into batches.
    resumable_batch_rows: Option<u32>,
    obligations: Vec<u8>,
    /// Set if a table has no version. A mask may have followed its column to a name that this node does not know yet.
    policies: Option<Epoch>,
    /// A hit tells that somebody has asked the same, and that must stay within an organisation.
    organisation: Option<&'a str>,
    tables: &'a [TableDigest],
}

/// Returns an epoch that differs after each change of policies. The policy actor may be ahead of this node.
fn identify_policies(inputs: &KeyInputs<'_>) -> Epoch {
    let decided_at = inputs.grant.epoch();
    if decided_at > inputs.state.epoch { decided_at } else { inputs.state.governance.decided_since }
}

/// Returns the schema and the values in Arrow IPC.
fn encode_parameters(parameters: Option<&RecordBatch>) -> greylag_protocol::Result<Option<[Vec<u8>; 2]>> {
    let Some(values) = parameters else { return Ok(None) };
    if values.num_columns() == 0 {
        return Ok(None);
    }
    let mut encoder = Encoder::new(values.schema(), Compression::None)?;
    Ok(Some([encoder.schema()?, encoder.batch(values)?]))
}

#[derive(Hash)]
struct TableDigest {
    /// A digest of the table's source, definition and version, and of the database role that reads it.
    digest: Key,
    /// The `cache_ttl` of the table's source.
    age_ms_max: Option<u64>,
    has_version: bool,
}

fn digest_table(inputs: &KeyInputs<'_>, name: &TableName) -> Result<TableDigest, Uncacheable> {
    let mut schemas = inputs.references.catalog.sources.values();
    let schema = schemas.find(|schema| schema.source.as_str() == name.source).ok_or(Uncacheable::SystemTable)?;
    let source = inputs.state.sources.get(&schema.source).ok_or(Uncacheable::SystemTable)?;
    let spec = &source.spec;

    let content = inputs.versions.find_content(name);
    let age_ms_max = spec.find_cache_ttl().map(|ttl| ttl.as_millis() as u64);
    if age_ms_max == Some(0) {
        return Err(Uncacheable::ZeroTtl);
    }
    if content.is_none() && age_ms_max.is_none() {
        return Err(Uncacheable::NoVersion);
    }
    if content.is_none() && inputs.versions.is_in_transaction() {
        return Err(Uncacheable::InTransaction);
    }

    let mut tables = schema.tables.iter();
    let table = tables
        .find(|table| table.schema == name.schema && table.name == name.table)
        .ok_or(Uncacheable::UnknownTable)?;
    // A definition covers the columns, and is much shorter.
    let columns = table.definition.is_empty().then(|| table.columns.0.fields());
    let declaration = (source.version, &spec.kind, &spec.options, &spec.labels);
    let mut digest = digest_value(&(name, declaration, &table.definition, columns, content));
    if let Some((_, role)) = inputs.grant.table_roles().iter().find(|(table, _)| table == name) {
        digest = digest_value(&(digest, &role.name, role.has_row_security, &role.row_rules));
    }
    Ok(TableDigest { digest, age_ms_max, has_version: content.is_some() })
}
