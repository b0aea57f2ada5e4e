//! The document of an organisation.

use std::collections::BTreeMap;

use greylag_protocol::state::Organisation;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OrganisationDocument {
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    prefix: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    paths: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    secrets: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    hosts: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    drivers: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
}

impl From<OrganisationDocument> for Organisation {
    fn from(document: OrganisationDocument) -> Self {
        let OrganisationDocument { name, prefix, paths, secrets, hosts, drivers, labels } = document;
        Self { prefix: prefix.unwrap_or_else(|| name.clone()), name, paths, secrets, hosts, drivers, labels }
    }
}

impl From<Organisation> for OrganisationDocument {
    fn from(Organisation { name, prefix, paths, secrets, hosts, drivers, labels }: Organisation) -> Self {
        Self { prefix: (prefix != name).then_some(prefix), name, paths, secrets, hosts, drivers, labels }
    }
}
