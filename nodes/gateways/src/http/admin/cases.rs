//! The shape of test cases for policies and of their results, for the OpenAPI document only: the node's
//! [`Documents`](crate::http::Documents) read and judge them.
//!
//! INVARIANT: the fields are those that the node reads, except names of files (`tests/clients/openapi.py`).

#![expect(dead_code, reason = "only their schemas are used")]

use std::collections::BTreeMap;

use greylag_protocol::{
    claims::Claims,
    state::{AttributeKind, GovernanceSettings, TagPlace},
};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::http::{principal::WrittenKind, rows::Row};

/// Cases, and the tables and principals that they name. The mesh's own policies, tags and settings apply.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::http) struct PolicyTest {
    /// Resources in YAML, which replace those of the same name.
    documents: Option<String>,
    /// By `source.schema.table`.
    tables: BTreeMap<String, TestTable>,
    #[serde(default)]
    tags: BTreeMap<String, Vec<TagPlace>>,
    #[serde(default)]
    attributes: BTreeMap<String, AttributeKind>,
    settings: Option<GovernanceSettings>,
    /// By id.
    principals: BTreeMap<String, TestPrincipal>,
    cases: Vec<TestCase>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TestTable {
    /// Names and types: `bool`, `integer`, `integer32`, `float`, `text`, `decimal(P,S)`, `date`, `timestamp` or
    /// `bytes`, followed by `not null` if the column is never NULL.
    columns: BTreeMap<String, String>,
    /// Only for `sees`. A missing column is NULL.
    #[serde(default)]
    rows: Vec<Row>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TestPrincipal {
    #[schema(nullable = false)]
    kind: Option<WrittenKind>,
    #[serde(default)]
    roles: Vec<String>,
    #[serde(default)]
    groups: Vec<String>,
    organisation: Option<String>,
    /// The person for whom an agent or service acts.
    acts_for: Option<String>,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TestCase {
    name: String,
    /// One of `principals`.
    #[serde(rename = "as")]
    principal: String,
    /// `select` if absent.
    #[schema(nullable = false)]
    action: Option<TestAction>,
    /// Tables that a statement references, whichever columns it reads.
    #[serde(default)]
    tables: Vec<String>,
    /// Tables with the columns that it reads: reading a hidden one is denied.
    #[serde(default)]
    reads: BTreeMap<String, Vec<String>>,
    /// Such as `2026-03-02T10:00`: local time of the mesh, unless it ends with `Z` or an offset.
    at: Option<String>,
    /// The gateway, for `context.origin`.
    origin: Option<String>,
    #[serde(default)]
    claimed: Claims,
    expect: TestVerdict,
    /// Text that the reason of a denial must contain.
    reason: Option<String>,
    /// Ids of all policies that determine the decision.
    by: Option<Vec<String>>,
    /// For each table, all visible rows in order, each with the columns to compare.
    #[serde(default)]
    sees: BTreeMap<String, Vec<Row>>,
    /// For each table, all columns that are hidden from the principal.
    #[serde(default)]
    hidden: BTreeMap<String, Vec<String>>,
    /// Ids of all policies in mode `warn` or `log` that would have changed something.
    notices: Option<Vec<String>>,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum TestAction {
    Select,
    Describe,
    Explain,
    Manage,
}

#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
enum TestVerdict {
    Permit,
    Deny,
}

#[derive(ToSchema)]
pub(in crate::http) struct PolicyTestResult {
    passed: u64,
    failed: u64,
    cases: Vec<TestCaseResult>,
}

#[derive(ToSchema)]
struct TestCaseResult {
    name: String,
    passed: bool,
    /// Ids of the policies that determined the decision.
    policies: Vec<String>,
    /// What is not as the case expects.
    differences: Vec<String>,
}
