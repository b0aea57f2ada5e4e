//! Principals as callers write them in JSON.

use std::collections::BTreeMap;

use greylag_protocol::principal::{Principal, PrincipalKind, attribute};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A person, agent or service.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Principal)]
pub(super) struct WrittenPrincipal {
    #[schema(min_length = 1)]
    id: String,
    /// `person` if absent.
    #[serde(default)]
    kind: Option<WrittenKind>,
    #[serde(default)]
    roles: Vec<String>,
    #[serde(default)]
    groups: Vec<String>,
    /// The issuer or directory that has assigned the id; the mesh if absent.
    #[serde(default)]
    issuer: Option<String>,
    /// Whose quota is charged.
    #[serde(default)]
    organisation: Option<String>,
    /// The person for whom an agent or service acts.
    #[serde(default)]
    acts_for: Option<String>,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
}

/// Unlike between nodes, the names are in lower case.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = PrincipalKind, description = "The kind of a principal.")]
pub(super) enum WrittenKind {
    Person,
    Agent,
    Service,
}

impl From<PrincipalKind> for WrittenKind {
    fn from(kind: PrincipalKind) -> Self {
        match kind {
            PrincipalKind::Person => Self::Person,
            PrincipalKind::Agent => Self::Agent,
            PrincipalKind::Service => Self::Service,
        }
    }
}

impl From<WrittenPrincipal> for Principal {
    fn from(written: WrittenPrincipal) -> Self {
        let kind = match written.kind {
            None | Some(WrittenKind::Person) => PrincipalKind::Person,
            Some(WrittenKind::Agent) => PrincipalKind::Agent,
            Some(WrittenKind::Service) => PrincipalKind::Service,
        };
        let mut attributes = written.attributes;
        let also = [
            (attribute::ISSUER, written.issuer),
            (attribute::ORGANISATION, written.organisation),
            (attribute::ACTS_FOR, written.acts_for),
        ];
        attributes.extend(also.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        let mut principal = Self { id: written.id, kind, roles: written.roles, attributes };
        written.groups.iter().for_each(|group| principal.join_group(group));
        principal
    }
}
