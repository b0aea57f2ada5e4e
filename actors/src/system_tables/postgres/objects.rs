//! The schemas, tables, columns and keys that a reader may know of, as PostgreSQL's clients see them.

use std::collections::BTreeMap;

use greylag_protocol::{name::part, postgres::ColumnType, statement::Session};

use super::oids::Oids;
use crate::system_tables::{
    known::{KnownTable, TableKind},
    references::{Reference, list_references},
};

/// PostgreSQL's oid of the schema `pg_catalog`.
pub(super) const PG_CATALOG: i64 = 11;
/// The oid of the schema `information_schema`.
const INFORMATION_SCHEMA: i64 = 13_000;

pub(super) struct Objects<'a> {
    /// The oids of the schemas by their names.
    pub(super) namespaces: BTreeMap<String, i64>,
    pub(super) tables: Vec<Object<'a>>,
    pub(super) foreign_keys: Vec<Constraint<'a>>,
}

/// A table, view or system table.
pub(super) struct Object<'a> {
    pub(super) oid: i64,
    /// The oid of the table's schema.
    pub(super) namespace: i64,
    pub(super) schema: String,
    pub(super) known: &'a KnownTable,
    pub(super) columns: Vec<ObjectColumn>,
    pub(super) keys: Vec<Key>,
    /// Whether a foreign key begins or ends at this table.
    pub(super) is_linked: bool,
}

pub(super) struct ObjectColumn {
    /// The column's position, starting at 1.
    pub(super) number: i64,
    pub(super) name: String,
    pub(super) kind: ColumnType,
    pub(super) nullable: bool,
    pub(super) comment: Option<String>,
}

/// A primary key, or another set of columns that is unique.
pub(super) struct Key {
    pub(super) index_oid: i64,
    pub(super) constraint_oid: i64,
    pub(super) name: String,
    pub(super) is_primary: bool,
    pub(super) columns: Vec<KeyColumn>,
}

pub(super) struct KeyColumn {
    /// The column's position in its table, starting at 1.
    pub(super) number: i64,
    pub(super) name: String,
}

/// A foreign key.
pub(super) struct Constraint<'a> {
    pub(super) oid: i64,
    pub(super) reference: Reference<'a>,
    /// The numbers of the key's own columns.
    pub(super) own_numbers: Vec<i64>,
    /// The numbers of the columns that the key refers to.
    pub(super) referenced_numbers: Vec<i64>,
}

impl<'a> Objects<'a> {
    /// Assigns oids to the schemas, then to each table and its keys, then to the foreign keys. This order decides
    /// between names with the same hash.
    pub(super) fn new(known: &'a [KnownTable]) -> Self {
        let mut oids = Oids::default();
        let mut namespaces: BTreeMap<String, i64> = known.iter().map(|table| (name_schema(table), 0)).collect();
        for (name, oid) in &mut namespaces {
            *oid = oids.assign(&["schema", name]);
        }
        namespaces.insert("pg_catalog".into(), PG_CATALOG);
        namespaces.insert("information_schema".into(), INFORMATION_SCHEMA);

        let tables = known.iter().map(|table| Object::new(table, &namespaces, &mut oids)).collect();
        let mut objects = Self { namespaces, tables, foreign_keys: Vec::new() };
        for reference in list_references(known) {
            objects.add_foreign_key(reference, &mut oids);
        }
        objects
    }

    /// Lists the primary and unique keys of all tables.
    pub(super) fn list_keys(&self) -> Vec<(&Object<'a>, &Key)> {
        let mut keys = Vec::new();
        for table in &self.tables {
            keys.extend(table.keys.iter().map(|key| (table, key)));
        }
        keys
    }

    /// Lists the schemas that a session searches. Unless it has chosen some, these are all but the system's own.
    pub(super) fn list_search_path<'s>(&'s self, session: &'s Session) -> Vec<&'s str> {
        let chosen = &session.options.search_path;
        if !chosen.is_empty() {
            return chosen.iter().map(String::as_str).collect();
        }
        let own = ["pg_catalog", "information_schema", "system"];
        self.namespaces.keys().map(String::as_str).filter(|name| !own.contains(name)).collect()
    }

    /// Adds a foreign key, unless a statement cannot read one of its columns.
    fn add_foreign_key(&mut self, reference: Reference<'a>, oids: &mut Oids) {
        let from = &self.tables[reference.from];
        let to = &self.tables[reference.to];
        let mut own_numbers = Vec::new();
        let mut referenced_numbers = Vec::new();
        for (own, referenced) in &reference.key.columns {
            let Some(own_number) = from.find_number(own) else { return };
            let Some(referenced_number) = to.find_number(referenced) else { return };
            own_numbers.push(own_number);
            referenced_numbers.push(referenced_number);
        }
        let oid = oids.assign(&["foreign key", &from.schema, from.name(), &reference.key.name]);
        self.tables[reference.from].is_linked = true;
        self.tables[reference.to].is_linked = true;
        self.foreign_keys.push(Constraint { oid, reference, own_numbers, referenced_numbers });
    }
}

impl<'a> Object<'a> {
    fn new(known: &'a KnownTable, namespaces: &BTreeMap<String, i64>, oids: &mut Oids) -> Self {
        let schema = name_schema(known);
        let mut object = Self {
            oid: oids.assign(&["table", &schema, &known.name.table]),
            namespace: namespaces.get(&schema).copied().unwrap_or_default(),
            schema,
            known,
            columns: list_columns(known),
            keys: Vec::new(),
            is_linked: false,
        };
        let Some(table) = known.get_schema() else { return object };
        if !table.primary_key.is_empty() {
            object.add_key(format!("{}_pkey", table.name), &table.primary_key, true, oids);
        }
        for columns in &table.unique {
            object.add_key(format!("{}_{}_key", table.name, columns.join("_")), columns, false, oids);
        }
        object
    }

    pub(super) fn name(&self) -> &str {
        &self.known.name.table
    }

    /// Whether this is a table of a source. Clients see views and system tables as views.
    pub(super) fn is_base_table(&self) -> bool {
        self.known.kind() == TableKind::Table
    }

    /// Whether this is a materialized view of a writable source. Clients see those of the mesh as plain views too.
    pub(super) fn is_only_materialized(&self) -> bool {
        !self.is_base_table() && self.known.is_stored() && self.known.written.is_some()
    }

    fn find_number(&self, name: &str) -> Option<i64> {
        self.columns.iter().find(|column| column.name == name).map(|column| column.number)
    }

    /// Adds a key, unless a statement cannot read one of its columns.
    fn add_key(&mut self, name: String, column_names: &[String], is_primary: bool, oids: &mut Oids) {
        let mut columns = Vec::new();
        for column in column_names {
            let Some(number) = self.find_number(column) else { return };
            columns.push(KeyColumn { number, name: column.clone() });
        }
        let index_oid = oids.assign(&["index", &self.schema, &name]);
        let constraint_oid = oids.assign(&["constraint", &self.schema, &name]);
        self.keys.push(Key { index_oid, constraint_oid, name, is_primary, columns });
    }
}

impl Key {
    /// Returns the words with which SQL declares such a key.
    pub(super) fn name_kind(&self) -> &'static str {
        if self.is_primary { "PRIMARY KEY" } else { "UNIQUE" }
    }

    /// Writes the key as in `CREATE TABLE`.
    pub(super) fn write_definition(&self) -> String {
        format!("{} ({})", self.name_kind(), self.write_columns())
    }

    pub(super) fn write_columns(&self) -> String {
        let names: Vec<_> = self.columns.iter().map(|column| part(&column.name)).collect();
        names.join(", ")
    }

    pub(super) fn list_numbers(&self) -> Vec<i64> {
        self.columns.iter().map(|column| column.number).collect()
    }
}

/// Names the schema in which clients find a table.
fn name_schema(table: &KnownTable) -> String {
    if table.get_schema().is_none() || table.has_bare_schema {
        table.name.schema.clone()
    } else if table.is_in_default_schema() {
        table.name.source.clone()
    } else {
        format!("{}.{}", table.name.source, table.name.schema)
    }
}

/// Lists the columns that a statement can read. Columns of unsupported types come last in a known table.
fn list_columns(table: &KnownTable) -> Vec<ObjectColumn> {
    let fields = table.columns.fields();
    let supported = table.get_schema().map_or(fields.len(), |schema| schema.columns.0.fields().len());
    let mut columns = Vec::new();
    for (index, field) in fields.iter().take(supported).enumerate() {
        if table.is_hidden(field.name()) {
            continue;
        }
        columns.push(ObjectColumn {
            number: columns.len() as i64 + 1,
            name: field.name().clone(),
            kind: ColumnType::declared(field, table.find_declared_type(index)),
            nullable: field.is_nullable(),
            comment: table.find_comment(index),
        });
    }
    columns
}
