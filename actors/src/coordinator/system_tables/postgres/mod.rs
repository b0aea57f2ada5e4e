//! `pg_catalog` and `information_schema`, which PostgreSQL's clients read: one database whose schemas are those of the
//! sources. The default schema of a source has the source's name, others are `source.schema`.
//!
//! All tables of PostgreSQL 15 that clients read exist, with its columns (`columns.txt`). Those about things that the
//! mesh does not have, such as triggers, are empty.
//!
//! INVARIANT: a row is only about tables that the reader may know of, and without columns hidden from it.

mod contents;
mod foreign_keys;
mod information;
mod objects;
mod values;

use std::{collections::BTreeMap, sync::LazyLock};

use arrow::{
    array::RecordBatch,
    datatypes::{IntervalMonthDayNano, SchemaRef},
};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    statement::Session,
    text::{
        self,
        calendar::{Moment, SECOND_NANOS},
        zone::Zone,
    },
};

use self::{
    objects::Objects,
    values::{Column, columns},
};
use super::known::KnownTable;

/// Tables and columns, in lines such as `pg_catalog.pg_am oid:long amname:name`.
const COLUMNS: &str = include_str!("columns.txt");
/// The one table whose rows depend on the time.
pub const TIME_ZONES: &str = "pg_catalog.pg_timezone_names";

/// Tables that are not always empty.
const FILLED: [&str; 33] = [
    "information_schema.character_sets",
    "information_schema.columns",
    "information_schema.foreign_key_columns",
    "information_schema.key_column_usage",
    "information_schema.constraint_column_usage",
    "information_schema.referential_constraints",
    "information_schema.schemata",
    "information_schema.table_constraints",
    "information_schema.table_privileges",
    "information_schema.tables",
    "pg_catalog.pg_am",
    "pg_catalog.pg_attribute",
    "pg_catalog.pg_authid",
    "pg_catalog.pg_class",
    "pg_catalog.pg_constraint",
    "pg_catalog.pg_database",
    "pg_catalog.pg_description",
    "pg_catalog.pg_index",
    "pg_catalog.pg_indexes",
    "pg_catalog.pg_keywords",
    "pg_catalog.pg_namespace",
    "pg_catalog.pg_object_definitions",
    "pg_catalog.pg_relation_names",
    "pg_catalog.pg_roles",
    "pg_catalog.pg_settings",
    "pg_catalog.pg_shadow",
    "pg_catalog.pg_stat_user_tables",
    "pg_catalog.pg_tables",
    "pg_catalog.pg_tablespace",
    TIME_ZONES,
    "pg_catalog.pg_type",
    "pg_catalog.pg_type_functions",
    "pg_catalog.pg_user",
];

static TABLES: LazyLock<BTreeMap<&'static str, (Vec<Column>, SchemaRef)>> = LazyLock::new(|| {
    let lines = COLUMNS.lines().filter_map(|line| line.split_once(' '));
    let tables = lines.map(|(name, list)| {
        let columns = columns(list);
        let schema = values::schema(&columns);
        (name, (columns, schema))
    });
    tables.collect()
});

/// Names with their schema, such as `pg_catalog.pg_class`, and columns.
pub fn schemas() -> impl Iterator<Item = (&'static str, SchemaRef)> {
    TABLES.iter().map(|(name, (_, schema))| (*name, schema.clone()))
}

/// Columns of one of these tables.
pub fn schema_of(name: &str) -> Option<SchemaRef> {
    TABLES.get(name).map(|(_, schema)| schema.clone())
}

/// Whether there is such a table, and it never has a row.
pub fn is_empty(name: &str) -> bool {
    TABLES.contains_key(name) && !FILLED.contains(&name)
}

/// Rows of one of these tables.
pub fn rows(name: &str, known: &[KnownTable], session: &Session) -> Result<RecordBatch> {
    let unknown = || MeshError::new(ErrorCode::UnknownTable, format!("unknown table `{name}`"));
    let (columns, _) = TABLES.get(name).ok_or_else(unknown)?;
    let (schema, table) = name.split_once('.').ok_or_else(unknown)?;
    let objects = Objects::of(if is_empty(name) { &[] } else { known });
    let mut rows = match schema {
        "information_schema" => information::rows(table, &objects),
        _ => contents::rows(table, &objects, session),
    };
    rows.extend(foreign_keys::list_rows(table, &objects));
    values::batch(name, columns, &rows)
}

/// Each zone as it is at this instant.
pub fn list_time_zones(unix_ms: u64) -> Result<RecordBatch> {
    let now = Moment { day: (unix_ms / 86_400_000) as i64, nanos: (unix_ms % 86_400_000) as i64 * 1_000_000 };
    let rows = Zone::list_named().map(|zone| {
        let offset = IntervalMonthDayNano::new(0, 0, i64::from(zone.find_offset(now)) * SECOND_NANOS);
        values::row! {
            name: zone.write_label(), abbrev: zone.abbreviate(now), utc_offset: text::interval(offset),
            is_dst: zone.is_summer_time(now),
        }
    });
    let columns = TABLES.get(TIME_ZONES).map_or(&[][..], |(columns, _)| columns);
    values::batch(TIME_ZONES, columns, &rows.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filled_tables_exist() {
        for name in FILLED {
            assert!(TABLES.contains_key(name), "{name}");
        }
        assert!(is_empty("pg_catalog.pg_trigger") && !is_empty("pg_catalog.pg_class") && !is_empty("pg_catalog.x"));
    }
}
