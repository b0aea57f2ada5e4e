//! Lists all tables of the schema `system`, and finds the columns of a system table by its name.

use arrow::datatypes::SchemaRef;
use greylag_ports::postgres_catalog;
use greylag_protocol::{ids::RESERVED_NAMES, messages::control::TableName, schema::WireSchema};

use super::{
    audit, catalog, column::Column, declaration::Declaration, governance, mesh, pools, problems, scheduled, sources,
    statements, usage,
};

/// Makes the enum of tables, and the lists that must agree with it.
macro_rules! list_tables {
    ($($variant:ident => $table:path,)+) => {
        /// A table of the schema `system`.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum SystemTable {
            $($variant,)+
        }

        impl SystemTable {
            /// All tables, in the order in which `system.tables` lists them.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            pub fn get_declaration(self) -> &'static Declaration {
                match self {
                    $(Self::$variant => const { &$table.declaration },)+
                }
            }
        }

        /// The name of each table of the schema `system`, with the name, type and nullability of its columns. A history
        /// table is listed with its parent's deprecated columns, which its schema leaves out.
        pub const TABLES: [(&str, &[Column]); SystemTable::ALL.len()] =
            [$(($table.declaration.name, $table.declaration.columns),)+];
    };
}

list_tables! {
    Nodes => mesh::NODES,
    Roles => mesh::ROLES,
    Sources => sources::SOURCES,
    Tables => catalog::TABLES,
    Columns => catalog::COLUMNS,
    Views => catalog::VIEWS,
    MaterializedViews => scheduled::MATERIALIZED_VIEWS,
    Contracts => scheduled::CONTRACTS,
    WrittenTables => catalog::WRITTEN_TABLES,
    Triggers => scheduled::TRIGGERS,
    Queries => statements::QUERIES,
    Subqueries => statements::SUBQUERIES,
    Actors => mesh::ACTORS,
    Bounds => mesh::BOUNDS,
    Circuits => sources::CIRCUITS,
    Events => mesh::EVENTS,
    Usage => usage::USAGE,
    Quotas => usage::QUOTAS,
    Policies => governance::POLICIES,
    Tags => governance::TAGS,
    Attributes => governance::ATTRIBUTES,
    Keys => governance::KEYS,
    Audit => audit::AUDIT,
    Decisions => audit::DECISIONS,
    Tokens => governance::TOKENS,
    Files => sources::FILES,
    Links => mesh::LINKS,
    QueryHistory => statements::QUERY_HISTORY,
    SubqueryHistory => statements::SUBQUERY_HISTORY,
    EventHistory => mesh::EVENT_HISTORY,
    UsageHistory => usage::USAGE_HISTORY,
    AuditHistory => audit::AUDIT_HISTORY,
    LoadHistory => mesh::LOAD_HISTORY,
    Terms => catalog::TERMS,
    Dashboards => catalog::DASHBOARDS,
    Relations => catalog::RELATIONS,
    Access => governance::ACCESS,
    Problems => problems::PROBLEMS,
    Pools => pools::POOLS,
}

impl SystemTable {
    /// Finds a table by its name within the schema `system`.
    pub fn find(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|table| table.name() == name)
    }

    /// Returns the table's name within the schema `system`.
    pub fn name(self) -> &'static str {
        self.get_declaration().name
    }
}

/// Lists the names and schemas of all system tables. Only the names in `pg_catalog` and `information_schema` are
/// qualified.
pub fn schemas() -> Vec<(&'static str, SchemaRef)> {
    let declared = SystemTable::ALL.iter().map(|table| (table.name(), table.get_declaration().schema()));
    declared.chain(postgres_catalog::schemas()).collect()
}

/// Returns the columns of a system table as policies see them, or `None` for any other table.
pub fn schema_of(table: &TableName) -> Option<SchemaRef> {
    let [source, system, _] = RESERVED_NAMES;
    if table.source != source {
        return None;
    }
    if table.schema != system {
        return postgres_catalog::schema_of(&format!("{}.{}", table.schema, table.table));
    }
    let declaration = SystemTable::find(&table.table)?.get_declaration();
    let parent = declaration.parent.map(|parent| [system.to_owned(), parent.to_owned()]);
    Some(WireSchema(declaration.schema()).with_ancestors(parent.as_slice()).0)
}
