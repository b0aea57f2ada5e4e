//! Lists the foreign keys that a reader may know of.
//!
//! INVARIANT: a key is shown only if the reader may know of both tables and of all its columns.

use std::collections::BTreeMap;

use greylag_protocol::schema::ForeignKey;

use super::known::KnownTable;

/// A foreign key between two known tables.
pub(super) struct Reference<'a> {
    pub(super) key: &'a ForeignKey,
    /// The index of the table that has the key.
    pub(super) from: usize,
    /// The index of the table that the key refers to.
    pub(super) to: usize,
}

pub(super) fn list_references(tables: &[KnownTable]) -> Vec<Reference<'_>> {
    let names = tables.iter().map(|table| (&table.name.source, &table.name.schema, &table.name.table));
    let indexes: BTreeMap<_, usize> = names.zip(0..).collect();
    let mut references = Vec::new();
    for (from, table) in tables.iter().enumerate() {
        let Some(schema) = table.get_schema() else { continue };
        for key in &schema.foreign_keys {
            let referenced_name = (&table.name.source, &key.referenced_schema, &key.referenced_table);
            let Some(&to) = indexes.get(&referenced_name) else { continue };
            if key.columns.iter().all(|(own, referenced)| shows(table, own) && shows(&tables[to], referenced)) {
                references.push(Reference { key, from, to });
            }
        }
    }
    references
}

/// Whether the table has the column, and the reader may know of it.
fn shows(table: &KnownTable, column: &str) -> bool {
    table.columns.index_of(column).is_ok() && !table.is_hidden(column)
}
