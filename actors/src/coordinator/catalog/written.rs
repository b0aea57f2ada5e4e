//! Adds the tables and views that statements have created to the schemas of their sources. Edges do not list them: the
//! Raft log has their names, and a session's workspace has those that it has not committed.

use std::{collections::BTreeSet, sync::Arc};

use greylag_protocol::{
    schema::{NativeColumn, TableSchema},
    state::{Changes, Relation, Written, WrittenView},
};
use parking_lot::Mutex;

use super::core::CatalogView;

/// The catalog with the committed relations. It is kept, because plans are reused only with the very same schemas.
#[derive(Default)]
pub(super) struct Overlay(Mutex<Option<Committed>>);

struct Committed {
    listed: Arc<CatalogView>,
    revision: u64,
    complete: Arc<CatalogView>,
}

impl Overlay {
    /// Returns what the edges have listed, together with the relations that a transaction with these changes sees.
    pub(super) fn complete(&self, listed: Arc<CatalogView>, written: &Written, changes: &Changes) -> Arc<CatalogView> {
        if !changes.relations.is_empty() {
            return add_relations(&listed, written.view_with(changes));
        }
        if written.relations.is_empty() {
            return listed;
        }
        let mut kept = self.0.lock();
        if let Some(kept) =
            kept.as_ref().filter(|kept| Arc::ptr_eq(&kept.listed, &listed) && kept.revision == written.revision)
        {
            return kept.complete.clone();
        }
        let complete = add_relations(&listed, written.view_with(&Changes::default()));
        *kept = Some(Committed { listed, revision: written.revision, complete: complete.clone() });
        complete
    }
}

fn add_relations(listed: &CatalogView, written: WrittenView<'_>) -> Arc<CatalogView> {
    let mut complete = listed.clone();
    for (name, source) in &listed.catalog.sources {
        let own: Vec<&Relation> =
            written.list_relations().filter(|relation| relation.name.source == name.as_str()).collect();
        if own.is_empty() {
            continue;
        }
        let taken: BTreeSet<(&String, &String)> = own.iter().map(|own| (&own.name.schema, &own.name.table)).collect();
        let mut source = (**source).clone();
        source.tables.retain(|table| !taken.contains(&(&table.schema, &table.name)));
        source.tables.extend(own.iter().map(|relation| describe_relation(relation, written)));
        source.tables.sort_by(|one, other| (&one.schema, &one.name).cmp(&(&other.schema, &other.name)));
        let source = Arc::new(source);
        for catalog in [&mut complete.catalog, &mut complete.catalog_with_types] {
            Arc::make_mut(catalog).sources.insert(name.clone(), source.clone());
        }
    }
    Arc::new(complete)
}

fn describe_relation(relation: &Relation, written: WrittenView<'_>) -> TableSchema {
    let storage = relation.storage.as_ref();
    let native = relation.columns.0.fields().iter().enumerate().map(|(position, field)| {
        let stated = storage.and_then(|storage| storage.type_names.get(position).cloned());
        let type_name = stated.unwrap_or_else(|| field.data_type().to_string());
        NativeColumn { type_name, order_is_binary: true, ..NativeColumn::default() }
    });
    TableSchema {
        schema: relation.name.schema.clone(),
        name: relation.name.table.clone(),
        columns: relation.columns.clone(),
        native: native.collect(),
        primary_key: Vec::new(),
        unique: Vec::new(),
        foreign_keys: Vec::new(),
        rows: storage.and_then(|storage| written.count_rows(storage)),
        bytes: None,
        row_groups: None,
        definition: String::new(),
        unsupported: Vec::new(),
        comment: None,
    }
}
