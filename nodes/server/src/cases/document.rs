//! The format of test cases, for `greylag policy test` and `POST /v1/policies/test`.
//!
//! ```yaml
//! policies: [policies.cedar]        # files of several policies, each with its @id
//! resources: [governance.yaml]      # Policy, Tag, Attribute and Governance documents as for `greylag apply`
//! documents: |                      # the same written here; they replace declared resources of the same name
//!   { kind: Policy, name: .., text: .. }
//! tables:
//!   clinic.main.patients:
//!     columns: { id: integer not null, name: text, born: date }
//!     rows: patients.csv            # or a list: [{ id: 1, name: A. }]; only for `sees`
//! principals:
//!   berta: { kind: person, roles: [doctor], attributes: { ward: north } }
//! cases:
//!   - name: doctors see the patients of their own ward
//!     as: berta
//!     tables: [clinic.main.patients]
//!     at: 2026-03-02T10:00          # local time of the mesh, unless it ends with Z or an offset
//!     claimed: { framework: x }     # what the caller claims: agent_id, framework, request_id, priority
//!     expect: permit
//!     sees: { clinic.main.patients: [{ id: 1 }, { id: 4, name: D. }] }
//! ```
//!
//! Types of columns are `bool`, `integer` (64 bits), `integer32`, `float`, `text`, `decimal(P,S)`, `date`, `timestamp`,
//! `bytes`; append `not null` if the column is never NULL. Paths are relative to the file that contains them.

use std::collections::BTreeMap;

use greylag_protocol::{
    claims::Claims,
    messages::control::Action,
    state::{AttributeKind, GovernanceSettings, TagPlace},
};
use serde::Deserialize;
use serde_json::Value;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Document {
    #[serde(default)]
    pub policies: Vec<String>,
    #[serde(default)]
    pub resources: Vec<String>,
    #[serde(default)]
    pub documents: Option<String>,
    pub tables: BTreeMap<String, Table>,
    #[serde(default)]
    pub tags: BTreeMap<String, Vec<TagPlace>>,
    #[serde(default)]
    pub attributes: BTreeMap<String, AttributeKind>,
    /// Replaces a `Governance` document.
    #[serde(default)]
    pub settings: Option<GovernanceSettings>,
    pub principals: BTreeMap<String, Person>,
    pub cases: Vec<Case>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Table {
    /// Names and types, in any order.
    pub columns: BTreeMap<String, String>,
    #[serde(default)]
    pub rows: Rows,
}

/// A CSV file with a header, where an empty value is NULL; or a list of rows, where a missing column is NULL.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "expected the name of a file or a list of rows")]
pub enum Rows {
    File(String),
    Here(Vec<BTreeMap<String, Value>>),
}

impl Default for Rows {
    fn default() -> Self {
        Self::Here(Vec::new())
    }
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    #[default]
    Person,
    Agent,
    Service,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Person {
    #[serde(default)]
    pub kind: Kind,
    #[serde(default)]
    pub roles: Vec<String>,
    #[serde(default)]
    pub groups: Vec<String>,
    #[serde(default)]
    pub organisation: Option<String>,
    /// The person for whom an agent or service acts.
    #[serde(default)]
    pub acts_for: Option<String>,
    #[serde(default)]
    pub attributes: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Deed {
    #[default]
    Select,
    Describe,
    Explain,
    Manage,
}

impl From<Deed> for Action {
    fn from(deed: Deed) -> Self {
        match deed {
            Deed::Select => Action::Select,
            Deed::Describe => Action::Describe,
            Deed::Explain => Action::Explain,
            Deed::Manage => Action::Manage,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Expect {
    Permit,
    Deny,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Case {
    pub name: String,
    /// Name of one of the principals.
    #[serde(rename = "as")]
    pub principal: String,
    #[serde(default)]
    pub action: Deed,
    /// Tables that a statement references, whichever columns it reads.
    #[serde(default)]
    pub tables: Vec<String>,
    /// Tables with the columns that it reads: reading a hidden one is denied.
    #[serde(default)]
    pub reads: BTreeMap<String, Vec<String>>,
    #[serde(default)]
    pub at: Option<String>,
    #[serde(default)]
    pub origin: Option<String>,
    #[serde(default)]
    pub claimed: Claims,
    pub expect: Expect,
    /// Text that the reason of a denial must contain.
    #[serde(default)]
    pub reason: Option<String>,
    /// Ids of all policies that determine the decision.
    #[serde(default)]
    pub by: Option<Vec<String>>,
    /// For each table, all visible rows in order, each with the columns to compare.
    #[serde(default)]
    pub sees: BTreeMap<String, Vec<BTreeMap<String, Value>>>,
    /// For each table, all columns that are hidden from the principal.
    #[serde(default)]
    pub hidden: BTreeMap<String, Vec<String>>,
    /// Ids of all policies in mode `warn` or `log` that would have changed something.
    #[serde(default)]
    pub notices: Option<Vec<String>>,
}
