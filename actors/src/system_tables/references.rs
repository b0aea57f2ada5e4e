//! The foreign keys that a reader may know of.
//!
//! INVARIANT: a key is shown only if the reader may know of both tables and of all its columns.

use std::collections::BTreeMap;

use greylag_protocol::schema::ForeignKey;

use super::known::KnownTable;

/// A foreign key, with the positions of its two tables among the known ones.
pub(super) struct Reference<'a> {
    pub(super) key: &'a ForeignKey,
    pub(super) from: usize,
    pub(super) to: usize,
}

pub(super) fn list_references(tables: &[KnownTable]) -> Vec<Reference<'_>> {
    let names = tables.iter().map(|table| [&table.name.source, &table.name.schema, &table.name.table]);
    let positions: BTreeMap<_, _> = names.zip(0..).collect();
    let shows = |table: &KnownTable, column: &str| table.columns.index_of(column).is_ok() && !table.is_hidden(column);
    let mut references = Vec::new();
    for (from, table) in tables.iter().enumerate() {
        for key in table.table().iter().flat_map(|table| &table.foreign_keys) {
            if let Some(&to) = positions.get(&[&table.name.source, &key.referenced_schema, &key.referenced_table])
                && key.columns.iter().all(|(own, referenced)| shows(table, own) && shows(&tables[to], referenced))
            {
                references.push(Reference { key, from, to });
            }
        }
    }
    references
}
