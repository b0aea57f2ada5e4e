//! The names of the system tables. The engine needs them to resolve a name before it has a statement's
//! [`SystemTables`](crate::planner::SystemTables). The actors declare the columns, and test that the two lists agree.

use greylag_protocol::{ids::RESERVED_NAMES, messages::control::TableName};

use crate::postgres_catalog;

/// The tables of the schema `system`.
pub const NAMES: &[&str] = &[
    "nodes",
    "roles",
    "sources",
    "tables",
    "columns",
    "views",
    "materialized_views",
    "contracts",
    "written_tables",
    "triggers",
    "queries",
    "subqueries",
    "actors",
    "bounds",
    "circuits",
    "events",
    "usage",
    "quotas",
    "policies",
    "tags",
    "attributes",
    "keys",
    "audit",
    "decisions",
    "tokens",
    "files",
    "links",
    "query_history",
    "subquery_history",
    "event_history",
    "usage_history",
    "audit_history",
    "load_history",
    "terms",
    "dashboards",
    "relations",
    "access",
    "problems",
    "pools",
];

/// Returns the full name of a system table. A `name` without a schema is one of `system`.
pub fn system_table(name: &str) -> TableName {
    let [source, system, _] = RESERVED_NAMES;
    let (schema, table) = name.split_once('.').unwrap_or((system, name));
    TableName { source: source.to_owned(), schema: schema.to_owned(), table: table.to_owned() }
}

/// Whether [`system_table`] names a table that exists.
pub fn exists(name: &str) -> bool {
    let [_, system, _] = RESERVED_NAMES;
    let table = system_table(name);
    if table.schema == system {
        NAMES.contains(&table.table.as_str())
    } else {
        postgres_catalog::find_table(name).is_some()
    }
}
