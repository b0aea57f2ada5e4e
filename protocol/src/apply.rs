//! The request and the reply with which several declared resources are changed at once.

use serde::{Deserialize, Serialize};

use crate::{
    error::MeshError,
    state::{Resource, ResourceId},
    wire::unknown_fields::skip_unknown_fields_of_nodes,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
#[non_exhaustive]
pub struct ApplyRequest {
    /// The resources to create or replace. A view must follow those that it uses; the rest may have any order.
    pub put: Vec<Resource>,
    /// The resources to delete afterwards, dependants first.
    #[serde(default)]
    pub delete: Vec<ResourceId>,
    #[serde(default)]
    pub is_dry_run: bool,
}
skip_unknown_fields_of_nodes!(ApplyRequest);

impl ApplyRequest {
    pub fn new(put: Vec<Resource>, delete: Vec<ResourceId>, is_dry_run: bool) -> Self {
        Self { put, delete, is_dry_run }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ApplyReport {
    /// The resource because of which nothing was changed.
    pub refusal: Option<(ResourceId, MeshError)>,
    /// The resources that were put, dependencies first.
    pub applied: Vec<AppliedResource>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AppliedResource {
    pub id: ResourceId,
    /// 0 for a kind without versions.
    pub version: u64,
    pub changed: bool,
    /// The number of tables that a policy applies to.
    pub tables: u64,
}

impl AppliedResource {
    pub fn new(id: ResourceId, version: u64, changed: bool, tables: u64) -> Self {
        Self { id, version, changed, tables }
    }
}
