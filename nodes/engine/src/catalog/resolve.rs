//! Resolves a table name: `source.schema.table` exactly, `source.table` in the source's default schema, `schema.table`
//! or `table` alone if it is in the session's search path or matches one table across all sources, `system.x` for the
//! mesh's system tables.
//!
//! Unquoted parts arrive in lower case. An exact match wins; without one, a case-insensitive match counts if it is the
//! only one.

use std::{collections::BTreeSet, sync::Arc};

use datafusion::common::TableReference;
use greylag_ports::{
    planner::Catalog,
    postgres_catalog::schema_of,
    system_tables::{self, system_table},
};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    messages::control::TableName,
    name,
    schema::{Dialect, SourceSchema, TableSchema},
    state::VIEWS_SCHEMA,
    versions::AsOf,
};

use crate::nearest::nearest;

/// Catalog of the system tables.
pub(crate) const MESH_CATALOG: &str = "greylag";
/// Schema of the system tables.
const SYSTEM_SCHEMA: &str = "system";
const POSTGRES_SCHEMA: &str = "pg_catalog";
const INFORMATION_SCHEMA: &str = "information_schema";
/// Most candidates listed in an error.
const CANDIDATES_MAX: usize = 8;

/// The table that a name resolves to.
#[derive(Debug, Clone)]
pub(crate) enum Resolved {
    /// The table at `index` of a source.
    Source { source: Arc<SourceSchema>, index: usize },
    /// A system table of this name, whether or not it exists, or a nested view as `views.NAME`.
    System(String),
}

impl Resolved {
    /// The full name, as the sources spell it.
    pub(crate) fn name(&self) -> TableName {
        match self {
            Self::Source { source, index } => name_table(source, &source.tables[*index]),
            Self::System(table) => system_table(table),
        }
    }
}

/// The name by which policies and the audit know a table. A past version has that of its table.
pub(crate) fn name_table(source: &SourceSchema, table: &TableSchema) -> TableName {
    let name = if source.dialect == Dialect::DataFusion { AsOf::split_name(&table.name).0 } else { &table.name };
    TableName { source: source.source.to_string(), schema: table.schema.clone(), table: name.to_owned() }
}

/// The name without the version that it asks for, and that version.
pub(crate) fn split_version(name: &TableReference) -> (TableReference, Option<AsOf>) {
    let (current, as_of) = AsOf::split_name(name.table());
    let mut name = name.clone();
    let (TableReference::Bare { table } | TableReference::Partial { table, .. } | TableReference::Full { table, .. }) =
        &mut name;
    *table = current.into();
    (name, as_of)
}

/// Finds the table in the version that its name asks for. GL1005 if the statement has not pinned that.
pub(crate) fn resolve(catalog: &Catalog, name: &TableReference) -> Result<Resolved> {
    let (name, as_of) = split_version(name);
    let current = resolve_current(catalog, &name)?;
    let Some(as_of) = as_of else { return Ok(current) };
    let full = current.name();
    if let Resolved::Source { source, .. } = current
        && source.dialect == Dialect::DataFusion
        && let past = as_of.name_table(&full.table)
        && let Some(index) = source.tables.iter().position(|table| table.schema == full.schema && table.name == past)
    {
        return Ok(Resolved::Source { source, index });
    }
    let message = format!(
        "AS OF is not supported for `{full}` here: it needs a Delta or Iceberg table outside of a view, and protocol \
         level 3"
    );
    Err(MeshError::unsupported(message))
}

/// Finds the table. Returns GL1002 with similar names, GL1009 with the candidates, or GL3001 if the table may be in an
/// unavailable source.
fn resolve_current(catalog: &Catalog, name: &TableReference) -> Result<Resolved> {
    if let Some(table) = system(name) {
        return Ok(Resolved::System(table));
    }
    if let Some(view) = find_view_name(name).filter(|view| catalog.views.contains_key(*view)) {
        return Ok(Resolved::System(format!("{VIEWS_SCHEMA}.{view}")));
    }
    match &of_source(catalog, name) {
        TableReference::Full { catalog: source, schema, table } => full(catalog, source, schema, table),
        TableReference::Partial { schema, table } => partial(catalog, schema, table),
        TableReference::Bare { table } => match in_search_path(catalog, table)? {
            Some(found) => Ok(found),
            None => search(catalog, None, table, name),
        },
    }
}

/// The last part of `views.name` or `greylag.views.name`.
pub(crate) fn find_view_name(name: &TableReference) -> Option<&str> {
    (name.schema() == Some(VIEWS_SCHEMA) && name.catalog().is_none_or(|catalog| catalog == MESH_CATALOG))
        .then(|| name.table())
}

/// The first table of this name in the session's own order of schemas. An unavailable source among them is an error:
/// another table must not take the place of its own.
fn in_search_path(catalog: &Catalog, table: &str) -> Result<Option<Resolved>> {
    for schema in &catalog.search_path {
        let is_source = SourceName::new(schema.split('.').next().unwrap_or_default())
            .is_ok_and(|source| catalog.unavailable.contains_key(&source));
        match resolve(catalog, &TableReference::partial(schema.as_str(), table)) {
            Ok(Resolved::System(name)) if !system_tables::exists(&name) => {}
            Ok(found) => return Ok(Some(found)),
            Err(error) if is_source => return Err(error),
            Err(_) => {}
        }
    }
    Ok(None)
}

/// The name of a system table if it stands for one: `system.nodes`, and PostgreSQL's catalog, whose tables need no
/// schema.
pub(crate) fn system(name: &TableReference) -> Option<String> {
    let (schema, table) = match name {
        TableReference::Full { catalog, schema, table } if catalog.eq_ignore_ascii_case(MESH_CATALOG) => {
            (schema, table)
        }
        TableReference::Partial { schema, table } => (schema, table),
        TableReference::Bare { table } => {
            let own = format!("{POSTGRES_SCHEMA}.{table}");
            return (table.starts_with("pg_") && schema_of(&own).is_some()).then_some(own);
        }
        TableReference::Full { .. } => return None,
    };
    match schema.as_ref() {
        SYSTEM_SCHEMA => Some(table.to_string()),
        POSTGRES_SCHEMA | INFORMATION_SCHEMA => Some(format!("{schema}.{table}")),
        _ => None,
    }
}

/// PostgreSQL's clients know one database, `greylag`, whose schemas are named `source` or `source.schema`.
fn of_source(catalog: &Catalog, name: &TableReference) -> TableReference {
    let (schema, table) = match name {
        TableReference::Full { catalog, schema, table } if catalog.eq_ignore_ascii_case(MESH_CATALOG) => {
            (schema, table)
        }
        TableReference::Partial { schema, table } => (schema, table),
        _ => return name.clone(),
    };
    let in_source = schema.split_once('.').filter(|(source, _)| {
        let source = SourceName::new(source.to_ascii_lowercase());
        source.is_ok_and(|source| catalog.sources.contains_key(&source) || catalog.unavailable.contains_key(&source))
    });
    match in_source {
        Some((source, schema)) => TableReference::full(source, schema, table.as_ref()),
        None => TableReference::partial(schema.as_ref(), table.as_ref()),
    }
}

/// Every table that the name could resolve to if the others did not exist: the tables with its last part as their name,
/// in the sources and schemas that its first parts allow.
pub(crate) fn candidates(catalog: &Catalog, name: &TableReference) -> Vec<Resolved> {
    if let Some(table) = system(name) {
        return vec![Resolved::System(table)];
    }
    let name = &of_source(catalog, name);
    let same = |part: &str, desired: &str| part.eq_ignore_ascii_case(desired);
    let fits = |source: &SourceSchema, schema: &str| match name {
        TableReference::Full { catalog, schema: desired, .. } => {
            same(source.source.as_str(), catalog) && same(schema, desired)
        }
        TableReference::Partial { schema: first, .. } => same(source.source.as_str(), first) || same(schema, first),
        TableReference::Bare { .. } => true,
    };
    let tables = catalog.sources.values().flat_map(|source| {
        let all = source.tables.iter().enumerate();
        all.filter(|(_, t)| same(&t.name, name.table()) && fits(source, &t.schema))
            .map(move |(index, _)| (source, index))
    });
    tables.map(|(source, index)| Resolved::Source { source: Arc::clone(source), index }).collect()
}

fn full(catalog: &Catalog, source: &str, schema: &str, table: &str) -> Result<Resolved> {
    let name = TableReference::full(source, schema, table);
    match find_source(catalog, source)? {
        Some(found) => in_source(catalog, found, schema, table, &name),
        None => Err(unknown(catalog, &name, &format!("; there is no source `{source}`"))),
    }
}

fn partial(catalog: &Catalog, first: &str, table: &str) -> Result<Resolved> {
    let name = TableReference::partial(first, table);
    match find_source(catalog, first)? {
        Some(found) => in_source(catalog, found, &found.default_schema, table, &name),
        None => search(catalog, Some(first), table, &name),
    }
}

/// A source by name; GL3001 if it is known but unavailable.
fn find_source<'a>(catalog: &'a Catalog, name: &str) -> Result<Option<&'a Arc<SourceSchema>>> {
    let Ok(name) = SourceName::new(name.to_ascii_lowercase()) else { return Ok(None) };
    if let Some(reason) = catalog.unavailable.get(&name) {
        return Err(unavailable(&name, reason));
    }
    Ok(catalog.sources.get(&name))
}

fn in_source(
    catalog: &Catalog,
    source: &Arc<SourceSchema>,
    schema: &str,
    table: &str,
    name: &TableReference,
) -> Result<Resolved> {
    let exact = |t: &(usize, &greylag_protocol::schema::TableSchema)| t.1.schema == schema && t.1.name == table;
    let folded = |t: &(usize, &greylag_protocol::schema::TableSchema)| {
        t.1.schema.eq_ignore_ascii_case(schema) && t.1.name.eq_ignore_ascii_case(table)
    };
    let tables = || source.tables.iter().enumerate();
    if let Some((index, _)) = tables().find(exact) {
        return Ok(Resolved::Source { source: Arc::clone(source), index });
    }
    let found: Vec<usize> = tables().filter(folded).map(|(index, _)| index).collect();
    match found.as_slice() {
        [] => Err(unknown(catalog, name, "").of_source(source.source.clone())),
        [index] => Ok(Resolved::Source { source: Arc::clone(source), index: *index }),
        many => Err(ambiguous(name, many.iter().map(|i| full_name(source, *i)))),
    }
}

/// Finds a table by its name, and by its schema if given, across all sources.
fn search(catalog: &Catalog, schema: Option<&str>, table: &str, name: &TableReference) -> Result<Resolved> {
    let all = || {
        let sources = catalog.sources.values();
        sources.flat_map(|source| source.tables.iter().enumerate().map(move |(index, t)| (source, index, t)))
    };
    let exact: Vec<_> =
        all().filter(|(_, _, t)| t.name == table && schema.is_none_or(|schema| t.schema == schema)).collect();
    let found = if exact.is_empty() {
        all()
            .filter(|(_, _, t)| {
                t.name.eq_ignore_ascii_case(table) && schema.is_none_or(|schema| t.schema.eq_ignore_ascii_case(schema))
            })
            .collect()
    } else {
        exact
    };
    match found.as_slice() {
        [(source, index, _)] => Ok(Resolved::Source { source: Arc::clone(source), index: *index }),
        [] => match catalog.unavailable.first_key_value() {
            Some((source, reason)) => Err(unavailable(source, reason)),
            None => Err(unknown(catalog, name, "")),
        },
        many => Err(ambiguous(name, many.iter().map(|(source, index, _)| full_name(source, *index)))),
    }
}

fn full_name(source: &SourceSchema, index: usize) -> String {
    let table = &source.tables[index];
    name::dotted([source.source.as_str(), &table.schema, &table.name])
}

fn unavailable(source: &SourceName, reason: &MeshError) -> MeshError {
    let message = format!("source `{source}` is unavailable: {} ({})", reason.message, reason.code);
    let mut error = MeshError::new(ErrorCode::NoEdge, message).of_source(source.clone());
    error.node = reason.node;
    error
}

fn ambiguous(name: &TableReference, candidates: impl ExactSizeIterator<Item = String>) -> MeshError {
    let more = candidates.len().saturating_sub(CANDIDATES_MAX);
    let mut list: Vec<String> = candidates.take(CANDIDATES_MAX).map(|c| format!("`{c}`")).collect();
    list.sort();
    let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
    MeshError::new(
        ErrorCode::AmbiguousTable,
        format!("table `{name}` is ambiguous: it may be {}{rest}", list.join(", ")),
    )
}

fn unknown(catalog: &Catalog, name: &TableReference, why: &str) -> MeshError {
    let desired = name.table();
    let tables: BTreeSet<&str> =
        catalog.sources.values().flat_map(|s| s.tables.iter().map(|t| t.name.as_str())).collect();
    let near = nearest(desired, &tables.into_iter().collect::<Vec<_>>());
    let mut candidates: Vec<String> = Vec::new();
    for source in catalog.sources.values() {
        for (index, table) in source.tables.iter().enumerate() {
            if near.contains(&table.name.as_str()) && candidates.len() < CANDIDATES_MAX {
                candidates.push(format!("`{}`", full_name(source, index)));
            }
        }
    }
    let hint = if candidates.is_empty() { String::new() } else { format!("; there is {}", candidates.join(", ")) };
    MeshError::new(ErrorCode::UnknownTable, format!("table `{name}` is not known{why}{hint}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::datatypes::Schema;
    use greylag_protocol::schema::{Dialect, TableSchema};

    use super::*;

    fn source(name: &str, default_schema: &str, tables: &[(&str, &str)]) -> (SourceName, Arc<SourceSchema>) {
        let tables = tables.iter().map(|(schema, name)| TableSchema {
            schema: (*schema).into(),
            name: (*name).into(),
            columns: Schema::empty().into(),
            native: vec![],
            primary_key: vec![],
            unique: vec![],
            foreign_keys: Vec::new(),
            rows: None,
            bytes: None,
            row_groups: None,
            definition: String::new(),
            unsupported: vec![],
            comment: None,
        });
        let name = SourceName::new(name).unwrap();
        let schema = SourceSchema {
            source: name.clone(),
            kind: "postgres".into(),
            dialect: Dialect::Postgres,
            version: String::new(),
            default_schema: default_schema.into(),
            tables: tables.collect(),
        };
        (name, Arc::new(schema))
    }

    fn catalog() -> Catalog {
        let mut catalog = Catalog::default();
        catalog.sources.extend([
            source("pg", "public", &[("public", "orders"), ("public", "Mixed"), ("audit", "orders"), ("audit", "log")]),
            source("lite", "main", &[("main", "ORDERS"), ("main", "PART"), ("main", "a"), ("main", "A")]),
        ]);
        catalog
    }

    fn found(name: &TableReference) -> std::result::Result<String, ErrorCode> {
        resolve(&catalog(), name).map(|r| r.name().to_string()).map_err(|e| e.code)
    }

    #[test]
    fn the_search_path_decides_between_tables_of_one_name() {
        let found = |path: &[&str], table: &str| {
            let mut catalog = catalog();
            catalog.search_path = path.iter().map(|schema| (*schema).to_owned()).collect();
            let away = MeshError::new(ErrorCode::NoEdge, "away");
            catalog.unavailable.insert(SourceName::new("my").unwrap(), away);
            resolve(&catalog, &TableReference::bare(table)).map(|r| r.name().to_string()).map_err(|e| e.code)
        };
        for (path, table, expected) in [
            (&[][..], "orders", Err(ErrorCode::AmbiguousTable)),
            (&["public"], "orders", Ok("pg.public.orders")),
            (&["pg.audit", "pg"], "orders", Ok("pg.audit.orders")),
            (&["nowhere", "lite"], "orders", Ok("lite.main.ORDERS")),
            (&["lite"], "log", Ok("pg.audit.log")),
            (&["my", "pg"], "orders", Err(ErrorCode::NoEdge)),
            (&["system"], "nodes", Ok("greylag.system.nodes")),
            (&["pg_catalog", "pg"], "orders", Ok("pg.public.orders")),
        ] {
            assert_eq!(found(path, table), expected.map(str::to_owned), "{path:?} {table}");
        }
    }

    #[test]
    fn names_find_their_tables() {
        let cases: [(TableReference, std::result::Result<&str, ErrorCode>); 19] = [
            (TableReference::full("pg", "public", "orders"), Ok("pg.public.orders")),
            (TableReference::full("PG", "PUBLIC", "Orders"), Ok("pg.public.orders")),
            (TableReference::full("pg", "public", "mixed"), Ok("pg.public.Mixed")),
            (TableReference::full("pg", "nowhere", "orders"), Err(ErrorCode::UnknownTable)),
            (TableReference::full("nobody", "public", "orders"), Err(ErrorCode::UnknownTable)),
            (TableReference::full("greylag", "system", "nodes"), Ok("greylag.system.nodes")),
            (TableReference::full("greylag", "public", "nodes"), Err(ErrorCode::UnknownTable)),
            (TableReference::partial("system", "nodes"), Ok("greylag.system.nodes")),
            (TableReference::partial("pg", "orders"), Ok("pg.public.orders")),
            (TableReference::partial("pg", "log"), Err(ErrorCode::UnknownTable)),
            (TableReference::partial("audit", "orders"), Ok("pg.audit.orders")),
            (TableReference::partial("lite", "orders"), Ok("lite.main.ORDERS")),
            (TableReference::bare("log"), Ok("pg.audit.log")),
            (TableReference::bare("part"), Ok("lite.main.PART")),
            (TableReference::bare("a"), Ok("lite.main.a")),
            (TableReference::bare("A"), Ok("lite.main.A")),
            (TableReference::bare("orders"), Err(ErrorCode::AmbiguousTable)),
            (TableReference::bare("ORDERS"), Ok("lite.main.ORDERS")),
            (TableReference::bare("nothing"), Err(ErrorCode::UnknownTable)),
        ];
        for (name, expected) in cases {
            assert_eq!(found(&name), expected.map(str::to_owned), "{name}");
        }
    }

    #[test]
    fn candidates_are_all_that_a_name_could_stand_for() {
        let of = |name: TableReference| -> Vec<String> {
            candidates(&catalog(), &name).iter().map(|found| found.name().to_string()).collect()
        };
        assert_eq!(of(TableReference::bare("orders")), ["lite.main.ORDERS", "pg.public.orders", "pg.audit.orders"]);
        assert_eq!(of(TableReference::partial("audit", "orders")), ["pg.audit.orders"]);
        assert_eq!(of(TableReference::partial("pg", "orders")), ["pg.public.orders", "pg.audit.orders"]);
        assert_eq!(of(TableReference::full("PG", "Public", "ORDERS")), ["pg.public.orders"]);
        assert_eq!(of(TableReference::partial("system", "nodes")), ["greylag.system.nodes"]);
        assert!(of(TableReference::full("pg", "public", "nothing")).is_empty());
    }

    #[test]
    fn errors_help() {
        let ambiguous = resolve(&catalog(), &TableReference::bare("orders")).unwrap_err();
        assert_eq!(ambiguous.message, "table `orders` is ambiguous: it may be `pg.audit.orders`, `pg.public.orders`");
        let near = resolve(&catalog(), &TableReference::bare("order")).unwrap_err();
        assert!(near.message.contains("there is `lite.main.ORDERS`, `pg.public.orders`"), "{near}");
        let mut catalog = catalog();
        let name = SourceName::new("gone").unwrap();
        catalog.unavailable.insert(name, MeshError::new(ErrorCode::SourceUnreachable, "refused"));
        for reference in [TableReference::partial("gone", "t"), TableReference::bare("t")] {
            let error = resolve(&catalog, &reference).unwrap_err();
            assert_eq!(error.code, ErrorCode::NoEdge);
            assert!(error.message.contains("refused (GL3002)"), "{error}");
        }
    }
}
