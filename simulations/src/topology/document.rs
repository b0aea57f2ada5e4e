//! A topology file as it is written. docs/simulation.md explains the fields.

use std::collections::BTreeMap;

use greylag_server::cases::Person;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::Compare;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Document {
    pub nodes: Vec<NodeEntry>,
    pub links: Vec<LinkEntry>,
    pub resources: Vec<String>,
    pub documents: String,
    pub tables: BTreeMap<String, TableEntry>,
    pub principals: BTreeMap<String, Person>,
    pub statements: Vec<StatementEntry>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NodeEntry {
    pub name: Option<String>,
    pub site: Option<String>,
    pub config: Option<String>,
    pub set: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub roles: Option<Vec<String>>,
    pub outbound_only: Option<bool>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LinkEntry {
    pub between: Vec<String>,
    pub latency_ms: Option<f64>,
    pub loss: Option<f64>,
    pub bandwidth_mbit: Option<f64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TableEntry {
    pub rows: Option<usize>,
    pub key: Option<String>,
    /// In the order of the file.
    pub columns: Map<String, Value>,
    pub values: BTreeMap<String, Vec<String>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StatementEntry {
    pub name: Option<String>,
    pub sql: Option<String>,
    pub file: Option<String>,
    #[serde(rename = "as")]
    pub principal: Option<String>,
    pub compare: Compare,
    pub partial_results: bool,
}
