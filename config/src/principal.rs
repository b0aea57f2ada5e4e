//! Principals in documents: that of a trigger, and a declared user.

use std::collections::BTreeMap;

use greylag_protocol::{
    Result,
    principal::{Principal, PrincipalKind, attribute},
    state::User,
};
use serde::{Deserialize, Serialize};

use crate::yaml::Fault;

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct PrincipalDocument {
    id: String,
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    issuer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    organisation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acts_for: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct UserDocument {
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    issuer: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    organisation: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    roles: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    groups: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
}

impl UserDocument {
    pub(crate) fn read_user(self) -> Result<User, Fault> {
        let Self { name, id, issuer, organisation, roles, groups, attributes } = self;
        let id = id.unwrap_or_else(|| name.clone());
        let person =
            PrincipalDocument { id, kind: None, issuer, organisation, acts_for: None, roles, groups, attributes };
        Ok(User::new(name, read_principal(person)?))
    }
}

impl From<User> for UserDocument {
    fn from(user: User) -> Self {
        let PrincipalDocument { id, issuer, organisation, roles, groups, attributes, .. } =
            write_principal(user.principal);
        Self { id: (id != user.name).then_some(id), name: user.name, issuer, organisation, roles, groups, attributes }
    }
}

pub(crate) fn read_principal(document: PrincipalDocument) -> Result<Principal, Fault> {
    let PrincipalDocument { id, kind, issuer, organisation, acts_for, roles, groups, mut attributes } = document;
    let kind = match kind.as_deref() {
        None | Some("person") => PrincipalKind::Person,
        Some("agent") => PrincipalKind::Agent,
        Some("service") => PrincipalKind::Service,
        Some(_) => return Err(Fault::new("principal", "its `kind` must be person, agent or service")),
    };
    attributes.extend(issuer.map(|name| (attribute::ISSUER.to_owned(), name)));
    attributes.extend(organisation.map(|name| (attribute::ORGANISATION.to_owned(), name)));
    attributes.extend(acts_for.map(|person| (attribute::ACTS_FOR.to_owned(), person)));
    let mut principal = Principal { id, kind, roles, attributes };
    groups.iter().for_each(|group| principal.join_group(group));
    Ok(principal)
}

pub(crate) fn write_principal(principal: Principal) -> PrincipalDocument {
    let groups = principal.groups().map(str::to_owned).collect();
    let Principal { id, kind, roles, mut attributes } = principal;
    attributes.retain(|name, _| !name.starts_with(attribute::GROUP_PREFIX));
    let issuer = attributes.remove(attribute::ISSUER);
    let organisation = attributes.remove(attribute::ORGANISATION);
    let acts_for = attributes.remove(attribute::ACTS_FOR);
    PrincipalDocument {
        id,
        kind: Some(kind.as_str().to_owned()),
        issuer,
        organisation,
        acts_for,
        roles,
        groups,
        attributes,
    }
}
