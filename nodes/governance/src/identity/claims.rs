//! Maps a token's claims to a principal.
//!
//! Issuers name claims differently, so the names are configurable; a path like `realm_access.roles` descends into
//! objects. Claims that are not configured are ignored.
//!
//! Delegation follows RFC 8693: `sub` is the person, `act.sub` is who acts for them. The principal is then the acting
//! one, with the person as `acts_for`: policies see both, and the audit records both. A token with an agent's id but
//! neither `act` nor a kind means the same: that agent acts for the subject.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{
    MeshError, Result,
    claims::Choices,
    issuer::{ClaimsConfig, RequiredClaim},
    principal::{ADMIN_ROLE, Principal, PrincipalKind, attribute},
};
use serde_json::{Map, Value};

use super::{claim_values::ClaimValues, refused};

/// Names of the claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimNames {
    /// The id. Required.
    pub subject: String,
    /// A list of strings, or one string.
    pub roles: String,
    pub groups: String,
    pub organisation: String,
    pub agent_id: String,
    pub framework: String,
    /// The highest priority that the token's holder may request.
    pub priority: String,
    /// Lists like `roles`: what the token's holder may choose from, call by call.
    pub may_act_for: String,
    pub may_be_agent: String,
    pub may_use_framework: String,
    /// `person`, `agent` or `service`.
    pub kind: String,
    /// OAuth's `scope`: becomes the credential's scopes if `scopes_limit` is set.
    pub scope: String,
    /// Whether the token's scopes limit its use. Most issuers' scopes have other meanings.
    pub scopes_limit: bool,
    /// Further claims (strings, numbers, booleans, and lists of them) that become attributes of the same name.
    pub attributes: BTreeSet<String>,
    /// Accepts only these roles from this issuer, renamed as given. `None`: all but `admin`. An outside issuer can only
    /// make somebody an admin of the mesh through this map.
    pub role_map: Option<BTreeMap<String, String>>,
    /// Claims that a token must have.
    pub required: BTreeMap<String, RequiredClaim>,
    /// For each claim that has several names in one string, what stands between them.
    pub separators: BTreeMap<String, String>,
    /// Put before ids, groups, and roles that no map renames.
    pub prefix: String,
}

impl Default for ClaimNames {
    fn default() -> Self {
        ClaimsConfig::default().into()
    }
}

impl From<ClaimsConfig> for ClaimNames {
    fn from(names: ClaimsConfig) -> Self {
        Self {
            subject: names.subject,
            roles: names.roles,
            groups: names.groups,
            organisation: names.organisation,
            agent_id: names.agent_id,
            framework: names.framework,
            priority: names.priority,
            may_act_for: names.may_act_for,
            may_be_agent: names.may_be_agent,
            may_use_framework: names.may_use_framework,
            kind: names.kind,
            scope: names.scope,
            scopes_limit: false,
            attributes: names.attributes.into_iter().collect(),
            role_map: None,
            required: BTreeMap::new(),
            separators: BTreeMap::new(),
            prefix: String::new(),
        }
    }
}

impl ClaimNames {
    pub(super) fn validate(&self) -> Result<()> {
        if self.separators.values().any(String::is_empty) {
            return Err(MeshError::invalid_config("an issuer's `separators` must not be empty"));
        }
        match self.attributes.iter().find(|name| attribute::is_reserved(name) || NAMED.contains(&name.as_str())) {
            Some(name) => Err(MeshError::invalid_config(format!(
                "`{name}` cannot be copied from a claim: the mesh sets it itself"
            ))),
            None => Ok(()),
        }
    }
}

/// Attributes that have a claim of their own in [`ClaimNames`].
const NAMED: [&str; 4] = [attribute::ORGANISATION, attribute::AGENT_ID, attribute::FRAMEWORK, attribute::PRIORITY];

/// The principal that verified claims identify.
pub(super) fn principal(claims: &Map<String, Value>, names: &ClaimNames, issuer: &str) -> Result<Principal> {
    let values = &ClaimValues { claims, separators: &names.separators };
    check_required(values, names)?;
    let mut principal = identify(values, names)?;
    let mut set =
        |name: &str, value: Option<String>| principal.attributes.extend(value.map(|value| (name.to_owned(), value)));
    set(attribute::ISSUER, Some(issuer.to_owned()));
    set(attribute::CREDENTIAL, Some(format!("jwt:{issuer}")));
    set(attribute::ORGANISATION, read_organisation(values, &names.organisation)?);
    set(attribute::FRAMEWORK, values.read_name(&names.framework)?);
    if names.scopes_limit {
        set(attribute::SCOPES, Some(values.read_names(&names.scope)?.join(" ")));
    }
    for name in &names.attributes {
        // An issuer without lists writes `texts` as one string with commas.
        if matches!(values.find(name)?, Some(Value::String(_))) && !names.separators.contains_key(name) {
            principal.attributes.extend(values.read_name(name)?.map(|value| (name.clone(), value)));
        } else if !principal.set_list(name, &values.read_values(name)?) {
            return Err(refused(format!("its `{name}` is a list with a comma in one of its values")));
        }
    }
    let priority = values.read_name(&names.priority)?.map(|word| word.parse()).transpose();
    let choices = Choices {
        act_for: read_prefixed(values, names, &names.may_act_for)?,
        be_agent: read_prefixed(values, names, &names.may_be_agent)?,
        use_framework: values.read_names(&names.may_use_framework)?,
        priority: priority
            .map_err(|()| refused(format!("its `{}` is not low, normal, high or critical", names.priority)))?,
    };
    choices.give(&mut principal);
    for group in read_prefixed(values, names, &names.groups)? {
        principal.join_group(&group);
    }
    Ok(principal)
}

fn check_required(values: &ClaimValues<'_>, names: &ClaimNames) -> Result<()> {
    for (path, required) in &names.required {
        if values.find(path)?.is_none() {
            return Err(refused(format!("it lacks the required claim `{path}`")));
        }
        if !required.is_met_by(&values.read_values(path)?) {
            return Err(refused(format!("its `{path}` does not have a required value")));
        }
    }
    let relies_on_email = names.subject == "email" || names.attributes.contains("email");
    if relies_on_email && values.read_flag("email_verified")? == Some(false) {
        return Err(refused("its issuer has not verified its `email`"));
    }
    Ok(())
}

/// Finds out who acts, for whom, and with which roles.
fn identify(values: &ClaimValues<'_>, names: &ClaimNames) -> Result<Principal> {
    let read_id = |path: &str| match values.find(path)? {
        Some(Value::String(_)) | None => Ok(values.read_name(path)?.map(|id| format!("{}{id}", names.prefix))),
        Some(_) => Err(refused(format!("its `{path}` is not a name"))),
    };
    let subject =
        read_id(&names.subject)?.ok_or_else(|| refused(format!("it has no subject in `{}`", names.subject)))?;
    let actor = read_id("act.sub")?;
    if actor.is_none() && values.find("act")?.is_some() {
        return Err(refused("its `act` does not say who acts"));
    }
    let agent_id = read_id(&names.agent_id)?;
    let said = values.read_name(&names.kind)?;
    let kind = match said.as_deref() {
        Some("person") if actor.is_none() => PrincipalKind::Person,
        Some("service") => PrincipalKind::Service,
        Some("agent" | "person") => PrincipalKind::Agent,
        Some(_) => return Err(refused("it names an unknown kind of principal")),
        None if actor.is_none() && agent_id.is_none() => PrincipalKind::Person,
        None => PrincipalKind::Agent,
    };
    let mut attributes = BTreeMap::new();
    let id = match (actor, agent_id) {
        (Some(acting), _) => {
            attributes.insert(attribute::ACTS_FOR.to_owned(), subject);
            acting
        }
        (None, Some(agent)) if said.is_none() && agent != subject => {
            attributes.insert(attribute::ACTS_FOR.to_owned(), subject);
            agent
        }
        (None, Some(agent)) if kind != PrincipalKind::Agent => {
            attributes.insert(attribute::AGENT_ID.to_owned(), agent);
            subject
        }
        (None, _) => subject,
    };
    Ok(Principal { id, kind, roles: read_roles(values, names)?, attributes })
}

fn read_roles(values: &ClaimValues<'_>, names: &ClaimNames) -> Result<Vec<String>> {
    Ok(match &names.role_map {
        Some(map) => values.read_names(&names.roles)?.iter().filter_map(|role| map.get(role).cloned()).collect(),
        None => read_prefixed(values, names, &names.roles)?.into_iter().filter(|role| role != ADMIN_ROLE).collect(),
    })
}

/// Keycloak sends an object by the organisation's name if it is asked for its id or attributes.
fn read_organisation(values: &ClaimValues<'_>, path: &str) -> Result<Option<String>> {
    match values.find(path)? {
        Some(Value::Object(by_name)) if by_name.len() == 1 && by_name.values().all(Value::is_object) => {
            Ok(by_name.keys().next().cloned())
        }
        _ => values.read_name(path),
    }
}

fn read_prefixed(values: &ClaimValues<'_>, names: &ClaimNames, path: &str) -> Result<Vec<String>> {
    let mut found = values.read_names(path)?;
    for name in &mut found {
        name.insert_str(0, &names.prefix);
    }
    Ok(found)
}
