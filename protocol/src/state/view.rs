//! Views: named queries, declared like sources. A statement that names a view is run as if the view's query stood in its
//! place, with the rights of whoever runs it. Only a shared view runs with the rights of its owner.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Materialization, Versioned};
use crate::{
    ids::RESERVED_NAMES,
    name::{TableName, quote_identifier},
    principal::Principal,
    schema::WireSchema,
};

/// The schema of all views: `views.active_patients`.
pub const VIEWS_SCHEMA: &str = "views";
/// How deep views can use each other.
pub const VIEW_DEPTH_MAX: u32 = 8;

/// All views by name.
pub type Views = BTreeMap<String, Versioned<View>>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    pub name: String,
    /// One query without placeholders.
    pub sql: String,
    pub description: Option<String>,
    /// Aggregates over the view's columns that people agree on, such as `revenue`: `sum(price * pieces)`.
    pub measures: BTreeMap<String, String>,
    /// What the coordinator has found out about the query before storing it. `None` in documents.
    pub query: Option<ViewQuery>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub materialized: Option<Materialization>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sharing: Option<Sharing>,
}

/// Makes a view run with its owner's rights. It is empty in documents, and the coordinator fills it in.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Sharing {
    /// Who has shared the view, as they were described then.
    pub owner: Option<Principal>,
    /// A digest of the organisations' views that it uses. Their managers could otherwise read with the owner's rights.
    pub delegated_views: String,
}

impl View {
    /// The name by which policies know it.
    pub fn name_table(&self) -> TableName {
        TableName { source: RESERVED_NAMES[0].to_owned(), schema: VIEWS_SCHEMA.to_owned(), table: self.name.clone() }
    }

    /// Lists the views that it uses, also through other views.
    pub fn list_used<'a>(&self, views: &'a Views) -> Vec<&'a View> {
        let mut used: BTreeMap<&String, &View> = BTreeMap::new();
        let mut open = Vec::from_iter(&self.query);
        while let Some(query) = open.pop() {
            for view in query.list_named(views) {
                if used.insert(&view.name, view).is_none() {
                    open.extend(&view.query);
                }
            }
        }
        used.into_values().collect()
    }

    /// Lists what a reader needs rights to: the tables that it reads, with shared views in place of what is behind
    /// them.
    pub fn list_inputs(&self, views: &Views) -> BTreeSet<TableName> {
        if self.list_used(views).iter().all(|view| view.sharing.is_none()) {
            return self.query.iter().flat_map(|query| query.tables.iter().cloned()).collect();
        }
        let mut inputs = BTreeSet::new();
        let mut seen = BTreeSet::new();
        let mut open = Vec::from_iter(&self.query);
        while let Some(query) = open.pop() {
            inputs.extend(query.tables.iter().filter(|table| query.names_table(table)).cloned());
            for view in query.list_named(views).filter(|view| seen.insert(&view.name)) {
                match view.sharing {
                    Some(_) => inputs.extend([view.name_table()]),
                    None => open.extend(&view.query),
                }
            }
        }
        inputs
    }

    /// The table that has its rows.
    pub fn name_storage(&self) -> Option<TableName> {
        let source = self.materialized.as_ref()?.source.clone();
        Some(TableName { source, schema: "main".to_owned(), table: self.name.clone() })
    }
}

/// `greylag.views.NAME`, as contracts and schedules name a view.
pub fn qualify_view(name: &str) -> String {
    format!("greylag.{VIEWS_SCHEMA}.{name}")
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ViewQuery {
    /// The query with the full names of its tables and views, so that it means the same inside of any statement.
    pub text: String,
    /// Tables that it reads, also through other views; sorted.
    pub tables: Vec<TableName>,
    /// 1 if it uses no other view.
    pub depth: u32,
    pub columns: WireSchema,
}

impl ViewQuery {
    fn list_named<'a>(&self, views: &'a Views) -> impl Iterator<Item = &'a View> {
        let candidates = views.values().take_while(|_| self.depth > 1);
        candidates.map(|view| &view.value).filter(|view| self.uses(&view.name))
    }

    fn names_table(&self, TableName { source, schema, table }: &TableName) -> bool {
        self.text.contains(&[source, schema, table].map(|part| quote_identifier(part)).join("."))
    }

    /// Whether it names this view itself, not only through another one.
    pub fn uses(&self, view: &str) -> bool {
        self.text.contains(&format!("\"{VIEWS_SCHEMA}\".\"{view}\""))
    }
}

impl TableName {
    /// Whether this is the name of a view of the mesh.
    pub fn is_view(&self) -> bool {
        self.source == RESERVED_NAMES[0] && self.schema == VIEWS_SCHEMA
    }
}
