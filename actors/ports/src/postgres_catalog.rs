//! The tables and columns of `pg_catalog` and `information_schema`, as PostgreSQL 15 has them. The engine resolves and
//! rewrites names by this list, and the system tables of a coordinator supply the rows.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};

/// Each line has a table and its columns, such as `pg_catalog.pg_am oid:long amname:name`.
const DECLARATIONS: &str = include_str!("postgres_catalog.txt");
/// The one table whose rows depend on the time.
pub const TIME_ZONES: &str = "pg_catalog.pg_timezone_names";

/// Tables that are not always empty.
const FILLED: [&str; 38] = [
    "information_schema.character_sets",
    "information_schema.columns",
    "information_schema.foreign_key_columns",
    "information_schema.key_column_usage",
    "information_schema.constraint_column_usage",
    "information_schema.referential_constraints",
    "information_schema.role_table_grants",
    "information_schema.schemata",
    "information_schema.table_constraints",
    "information_schema.table_privileges",
    "information_schema.tables",
    "information_schema.views",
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
    "pg_catalog.pg_matviews",
    "pg_catalog.pg_namespace",
    "pg_catalog.pg_object_definitions",
    "pg_catalog.pg_relation_facts",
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
    "pg_catalog.pg_views",
];

static TABLES: LazyLock<BTreeMap<&'static str, Table>> = LazyLock::new(|| {
    let lines = DECLARATIONS.lines().filter_map(|line| line.split_once(' '));
    lines.map(|(name, columns)| (name, Table::parse(columns))).collect()
});

#[derive(Debug)]
#[non_exhaustive]
pub struct Table {
    pub columns: Vec<Column>,
    pub schema: SchemaRef,
}

#[derive(Debug)]
#[non_exhaustive]
pub struct Column {
    pub name: &'static str,
    pub kind: Kind,
}

/// The type of a column, and the value that it has in a row that gives none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    Short,
    Int,
    /// An `integer` that is NULL rather than 0.
    Count,
    /// `bigint`, `oid`.
    Long,
    Longs,
    Real,
    Bool,
    /// Text that is empty rather than NULL.
    Name,
    Text,
    Texts,
    /// The name of a function, `-` for none.
    Function,
    Time,
    /// A `bigint` that is NULL rather than 0.
    Size,
}

impl Table {
    /// Reads a list of columns such as `oid:long amname:name`.
    fn parse(list: &'static str) -> Self {
        let pairs = list.split(' ').filter_map(|column| column.split_once(':'));
        let columns: Vec<Column> = pairs.map(|(name, kind)| Column { name, kind: Kind::parse(kind) }).collect();
        let fields = columns.iter().map(|column| Field::new(column.name, column.kind.data_type(), true));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        Self { columns, schema }
    }
}

impl Kind {
    fn parse(name: &str) -> Self {
        match name {
            "short" => Self::Short,
            "int" => Self::Int,
            "count" => Self::Count,
            "long" => Self::Long,
            "longs" => Self::Longs,
            "real" => Self::Real,
            "bool" => Self::Bool,
            "name" => Self::Name,
            "texts" => Self::Texts,
            "function" => Self::Function,
            "time" => Self::Time,
            "size" => Self::Size,
            _ => Self::Text,
        }
    }

    fn data_type(self) -> DataType {
        let list = |item| DataType::List(Arc::new(Field::new("item", item, true)));
        match self {
            Self::Short => DataType::Int16,
            Self::Int | Self::Count => DataType::Int32,
            Self::Long | Self::Size => DataType::Int64,
            Self::Longs => list(DataType::Int64),
            Self::Real => DataType::Float32,
            Self::Bool => DataType::Boolean,
            Self::Name | Self::Text | Self::Function => DataType::Utf8,
            Self::Texts => list(DataType::Utf8),
            Self::Time => DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())),
        }
    }
}

/// Finds a table by its name with the schema, such as `pg_catalog.pg_class`.
pub fn find_table(name: &str) -> Option<&'static Table> {
    TABLES.get(name)
}

/// Lists the name and the columns of each table.
pub fn schemas() -> impl Iterator<Item = (&'static str, SchemaRef)> {
    TABLES.iter().map(|(name, table)| (*name, table.schema.clone()))
}

/// Returns the columns of a table.
pub fn schema_of(name: &str) -> Option<SchemaRef> {
    find_table(name).map(|table| table.schema.clone())
}

/// Whether there is such a table, and it never has a row.
pub fn is_empty(name: &str) -> bool {
    TABLES.contains_key(name) && !FILLED.contains(&name)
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
