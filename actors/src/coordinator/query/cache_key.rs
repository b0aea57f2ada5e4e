//! Whether a statement's result can be cached, under which key, and for how long.
//!
//! INVARIANT: statements with one key have the same query, values, options, row filters and masks, over the same
//! versions of the same tables. A table without a version limits the result's age.

use greylag_protocol::{
    ipc::{Compression, Encoder},
    messages::control::TableName,
    state::ControlState,
    wire,
};

use super::state::Query;
use crate::{
    ports::planner::{Grant, References},
    result_cache::{Key, digest_value},
};

const OBLIGATIONS_BYTES_MAX: usize = 1 << 20;
const TOO_LARGE: &str = "its parameters or row filters are too large";

#[derive(Debug, Clone, Copy)]
pub struct Cacheable {
    pub key: Key,
    pub age_ms_max: u64,
}

/// The error says why not, for `EXPLAIN`.
pub fn derive_key(query: &Query, references: &References, grant: &Grant) -> Result<Cacheable, &'static str> {
    let (options, state) = (&query.session.options, query.ctx().mesh.state());
    if options.skips_cache {
        return Err("the session has set `greylag.cache` to `off`");
    }
    if references.tables.is_empty() || !references.catalog.missing.is_empty() {
        return Err("it reads no table, or its result is partial");
    }
    let past = references.statement.past_tables(&references.catalog);
    let tables = references.tables.iter().chain(&past).map(|table| digest_table(query, &state, references, table));
    let tables = tables.collect::<Result<Vec<_>, _>>()?;
    let text = query
        .ctx()
        .engine
        .digest_query(&*references.statement)
        .ok_or("it depends on the clock, on chance or on its connection")?;
    let values = query.parameters.as_ref().filter(|values| values.num_columns() > 0).map(|values| {
        Encoder::new(values.schema(), Compression::None)
            .and_then(|mut encoder| Ok([encoder.schema()?, encoder.batch(values)?]))
    });
    let obligations = wire::encode(&grant.obligations(), OBLIGATIONS_BYTES_MAX).map_err(|_| TOO_LARGE)?;
    // A hit tells that somebody has asked the same, which stays within an organisation.
    let reader = (obligations, query.session.principal.organisation());
    let options = (&options.search_path, &options.time_zone, options.resumable.then_some(options.batch_rows));
    let key = digest_value(&(text, values.transpose().map_err(|_| TOO_LARGE)?, options, reader, &tables));
    Ok(Cacheable { key, age_ms_max: tables.iter().map(|(_, age_ms)| *age_ms).min().unwrap_or_default() })
}

/// With the longest age of its rows.
fn digest_table(
    query: &Query,
    state: &ControlState,
    references: &References,
    name: &TableName,
) -> Result<(Key, u64), &'static str> {
    let schema = references.catalog.sources.values().find(|schema| schema.source.as_str() == name.source);
    let (schema, source) = schema
        .and_then(|schema| Some((schema, state.sources.get(&schema.source)?)))
        .ok_or("it reads a system table")?;
    let pins = query.pins.lock();
    let content = pins.find_content(name);
    let age_ms_max = match (source.spec.find_cache_ttl().map(|ttl| ttl.as_millis() as u64), content) {
        (Some(0), _) => return Err("a source has `cache_ttl: 0`"),
        (None, None) => return Err("a table has no version, and its source no `cache_ttl`"),
        (_, None) if pins.transaction.is_some() => return Err("its transaction reads a snapshot of its own"),
        (age_ms, _) => age_ms.unwrap_or(u64::MAX),
    };
    let table = schema.tables.iter().find(|table| table.schema == name.schema && table.name == name.table);
    let (table, spec) = (table.ok_or("a table is not known")?, &source.spec);
    let columns = table.definition.is_empty().then(|| table.columns.0.fields());
    let source = (source.version, &spec.kind, &spec.options, &spec.labels);
    Ok((digest_value(&(name, source, &table.definition, columns, content)), age_ms_max))
}
