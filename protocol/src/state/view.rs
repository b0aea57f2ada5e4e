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
