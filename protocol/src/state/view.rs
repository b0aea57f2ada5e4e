//! Views: named queries, declared like sources. A statement that names a view is run as if the view's query stood in its
//! place, with the rights of whoever runs it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Versioned;
use crate::{name::TableName, schema::WireSchema};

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
}

/// Where and when a view's rows are stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Materialization {
    /// A writable source. The coordinator replaces an empty name by the only one.
    pub source: String,
    /// `None`: after the materialized views that it reads, and on request.
    pub every_ms: Option<u64>,
    /// A refresh replaces only the rows from the greatest value that this column has had.
    pub incremental_by: Option<String>,
}

impl View {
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
    /// Whether it names this view itself, not only through another one.
    pub fn uses(&self, view: &str) -> bool {
        self.text.contains(&format!("\"{VIEWS_SCHEMA}\".\"{view}\""))
    }
}
