//! What people say about the data: descriptions with owners, glossary terms, and dashboards. No plan and no decision
//! depends on it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Versioned;
use crate::name::TableName;

/// Each by its name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    pub descriptions: BTreeMap<String, Versioned<Description>>,
    pub terms: BTreeMap<String, Versioned<GlossaryTerm>>,
    pub dashboards: BTreeMap<String, Versioned<Dashboard>>,
}

impl Metadata {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// About a source, table, view or column, which need not exist.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// `source`, `source.schema.table` or `source.schema.table.column`, as [`crate::name`] writes them.
    pub name: String,
    /// Shown in place of the source's own comment.
    pub text: Option<String>,
    /// Whom to ask. It grants nothing.
    pub owner: Option<String>,
    /// Names of glossary terms.
    pub terms: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlossaryTerm {
    pub name: String,
    pub definition: String,
    pub owner: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dashboard {
    pub name: String,
    pub title: Option<String>,
    pub description: Option<String>,
    pub panels: Vec<Panel>,
}

/// A query and how to draw it. It runs with the rights of whoever looks at it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Panel {
    pub title: String,
    pub sql: String,
    pub chart: Chart,
    /// Twelfths of the page.
    pub width: u32,
    /// What the query reads, as the coordinator has found before storing it. Empty in documents.
    pub tables: Vec<TableName>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Chart {
    #[default]
    Table,
    Number,
    Line,
    Bar,
}

impl Chart {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::Number => "number",
            Self::Line => "line",
            Self::Bar => "bar",
        }
    }
}
