//! Schemas, tables and keys with their oids.
//!
//! An oid is a hash of the object's name, so that it is the same on every node and after a restart. If two names have
//! the same hash, the later one gets the next free number.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{name, postgres::ColumnType};

use super::super::references::{Reference, list_references};
use crate::system_tables::known::KnownTable;

/// PostgreSQL's own oids of schemas.
pub(super) const PG_CATALOG: i64 = 11;
const INFORMATION_SCHEMA: i64 = 13_000;
/// PostgreSQL numbers the objects of users from here on.
const FIRST: u32 = 16_384;

pub(super) struct Object<'a> {
    pub(super) oid: i64,
    pub(super) namespace: i64,
    pub(super) schema: String,
    pub(super) known: &'a KnownTable,
    pub(super) columns: Vec<ObjectColumn>,
    pub(super) keys: Vec<Key>,
    /// Whether a foreign key begins or ends here.
    pub(super) is_linked: bool,
}

pub(super) struct Constraint<'a> {
    pub(super) oid: i64,
    pub(super) reference: Reference<'a>,
    /// Of the columns that refer, and of those that they refer to.
    pub(super) numbers: [Vec<i64>; 2],
}

pub(super) struct ObjectColumn {
    /// Starts with 1.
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
    /// Numbers and names.
    pub(super) columns: Vec<(i64, String)>,
}

pub(super) struct Objects<'a> {
    /// Oids of the schemas by name.
    pub(super) namespaces: BTreeMap<String, i64>,
    pub(super) tables: Vec<Object<'a>>,
    pub(super) foreign_keys: Vec<Constraint<'a>>,
}

impl<'a> Objects<'a> {
    pub(super) fn of(known: &'a [KnownTable]) -> Self {
        let mut oids = Oids::default();
        let mut namespaces: BTreeMap<String, i64> = known.iter().map(|table| (schema_name(table), 0)).collect();
        for (name, oid) in &mut namespaces {
            *oid = oids.next(&["schema", name]);
        }
        namespaces.insert("pg_catalog".into(), PG_CATALOG);
        namespaces.insert("information_schema".into(), INFORMATION_SCHEMA);
        let tables = known.iter().map(|known| {
            let schema = schema_name(known);
            let name = &known.name.table;
            let oid = oids.next(&["table", &schema, name]);
            let columns = columns(known);
            let keys = keys(known, &columns, |name| {
                [oids.next(&["index", &schema, name]), oids.next(&["constraint", &schema, name])]
            });
            Object {
                oid,
                namespace: namespaces.get(&schema).copied().unwrap_or_default(),
                schema,
                known,
                columns,
                keys,
                is_linked: false,
            }
        });
        let mut tables: Vec<Object> = tables.collect();
        let foreign_keys = list_references(known).into_iter().filter_map(|reference| {
            let Reference { key, from, to } = reference;
            let pairs =
                key.columns.iter().map(|(own, other)| tables[from].find_number(own).zip(tables[to].find_number(other)));
            let (own, referenced) = pairs.collect::<Option<(Vec<_>, Vec<_>)>>()?;
            (tables[from].is_linked, tables[to].is_linked) = (true, true);
            let oid = oids.next(&["foreign key", &tables[from].schema, &known[from].name.table, &key.name]);
            Some(Constraint { oid, reference, numbers: [own, referenced] })
        });
        Self { namespaces, foreign_keys: foreign_keys.collect(), tables }
    }

    /// Schemas of sources.
    pub(super) fn search_path(&self) -> Vec<&str> {
        let own = ["pg_catalog", "information_schema", "system"];
        self.namespaces.keys().map(String::as_str).filter(|name| !own.contains(name)).collect()
    }
}

impl Object<'_> {
    fn find_number(&self, column: &str) -> Option<i64> {
        self.columns.iter().find(|known| known.name == column).map(|known| known.number)
    }
}

/// The schema in which clients find a table.
fn schema_name(table: &KnownTable) -> String {
    match table.table() {
        None => table.name.schema.clone(),
        Some(_) if table.is_in_default_schema() => table.name.source.clone(),
        Some(_) => format!("{}.{}", table.name.source, table.name.schema),
    }
}

/// Columns that a statement can read.
fn columns(known: &KnownTable) -> Vec<ObjectColumn> {
    let supported = known.table().map_or(known.columns.fields().len(), |table| table.columns.0.fields().len());
    let fields = known.columns.fields().iter().take(supported).enumerate();
    let shown = fields.filter(|(_, field)| !known.is_hidden(field.name()));
    let column = |(number, (at, field)): (i64, (usize, &std::sync::Arc<arrow::datatypes::Field>))| {
        let comment = known.find_comment(at);
        let kind = ColumnType::declared(field, known.declared_type(at));
        ObjectColumn { number, name: field.name().clone(), kind, nullable: field.is_nullable(), comment }
    };
    (1..).zip(shown).map(column).collect()
}

fn keys(known: &KnownTable, columns: &[ObjectColumn], mut oids: impl FnMut(&str) -> [i64; 2]) -> Vec<Key> {
    let Some(table) = known.table() else { return Vec::new() };
    let primary = std::iter::once((true, &table.primary_key)).filter(|(_, key)| !key.is_empty());
    let all = primary.chain(table.unique.iter().map(|key| (false, key)));
    let keys = all.filter_map(|(is_primary, key)| {
        let number = |name: &String| {
            columns.iter().find(|column| column.name == *name).map(|column| (column.number, name.clone()))
        };
        let columns: Vec<(i64, String)> = key.iter().map(number).collect::<Option<_>>()?;
        let name = match is_primary {
            true => format!("{}_pkey", table.name),
            false => format!("{}_{}_key", table.name, key.join("_")),
        };
        let [index_oid, constraint_oid] = oids(&name);
        Some(Key { index_oid, constraint_oid, name, is_primary, columns })
    });
    keys.collect()
}

impl Key {
    /// As in `CREATE TABLE`.
    pub(super) fn definition(&self) -> String {
        let kind = if self.is_primary { "PRIMARY KEY" } else { "UNIQUE" };
        format!("{kind} ({})", self.names())
    }

    pub(super) fn names(&self) -> String {
        self.columns.iter().map(|(_, column)| name::dotted([column.as_str()])).collect::<Vec<_>>().join(", ")
    }
}

/// Hands out oids.
#[derive(Default)]
struct Oids(BTreeSet<u32>);

impl Oids {
    /// FNV-1a over the parts of a name, in the range that fits a signed number of 32 bits.
    fn next(&mut self, name: &[&str]) -> i64 {
        let bytes = name.iter().flat_map(|part| part.bytes().chain([0]));
        let hash =
            bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3));
        let mut oid = FIRST + ((hash ^ (hash >> 32)) as u32) % (i32::MAX as u32 - FIRST);
        while !self.0.insert(oid) {
            oid = FIRST + (oid - FIRST + 1) % (i32::MAX as u32 - FIRST);
        }
        oid.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_oid_depends_on_the_name_and_is_given_once() {
        let (mut oids, mut others) = (Oids::default(), Oids::default());
        let first = oids.next(&["table", "a", "bc"]);
        assert!(first >= FIRST.into() && first <= i32::MAX.into());
        assert_ne!(oids.next(&["table", "ab", "c"]), first);
        assert_eq!(oids.next(&["table", "a", "bc"]), first + 1);
        assert_eq!(others.next(&["table", "a", "bc"]), first);
    }
}
