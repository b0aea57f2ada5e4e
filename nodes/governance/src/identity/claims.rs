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
    issuer::ClaimsConfig,
    principal::{Principal, PrincipalKind, attribute},
};
use serde_json::{Map, Value};

use super::refused;

/// Most roles or groups that a token may name.
pub const NAMES_MAX: usize = 1000;
/// Longest name or attribute, bytes.
pub const VALUE_BYTES_MAX: usize = 1024;

/// Names of the claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimNames {
    /// The id. Required.
    pub subject: String,
    /// A list of strings, or one string of words separated by spaces.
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
    /// Further claims (strings, numbers, booleans) that become attributes of the same name.
    pub attributes: BTreeSet<String>,
    /// Accepts only these roles from this issuer, renamed as given. `None`: all but `admin`. An outside issuer can only
    /// make somebody an admin of the mesh through this map.
    pub role_map: Option<BTreeMap<String, String>>,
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
        }
    }
}

impl ClaimNames {
    pub(super) fn validate(&self) -> Result<()> {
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
    let subject = text(claims, &names.subject)?.ok_or_else(|| refused("it has no subject"))?;
    let actor = at(claims, "act.sub").map(|_| text(claims, "act.sub")).transpose()?.flatten();
    let agent_id = text(claims, &names.agent_id)?;
    let said = text(claims, &names.kind)?;
    let kind = match (said.as_deref(), &actor, &agent_id) {
        (Some("person"), None, _) => PrincipalKind::Person,
        (Some("service"), _, _) => PrincipalKind::Service,
        (Some("agent"), _, _) => PrincipalKind::Agent,
        (Some(_), None, _) => return Err(refused("it names an unknown kind of principal")),
        (_, None, None) => PrincipalKind::Person,
        (_, _, _) => PrincipalKind::Agent,
    };
    let mut attributes = BTreeMap::new();
    let mut set = |name: &str, value: Option<String>| value.map(|value| attributes.insert(name.to_owned(), value));
    set(attribute::ORGANISATION, text(claims, &names.organisation)?);
    set(attribute::FRAMEWORK, text(claims, &names.framework)?);
    set(attribute::PRIORITY, text(claims, &names.priority)?);
    set(attribute::CREDENTIAL, Some(format!("jwt:{issuer}")));
    for name in &names.attributes {
        set(name, scalar(claims, name)?);
    }
    if names.scopes_limit {
        set(attribute::SCOPES, Some(list(claims, &names.scope)?.join(" ")));
    }
    let id = match (actor, agent_id) {
        (Some(acting), _) => {
            set(attribute::ACTS_FOR, Some(subject));
            acting
        }
        (None, Some(agent)) if said.is_none() => {
            set(attribute::ACTS_FOR, Some(subject).filter(|subject| *subject != agent));
            agent
        }
        (None, agent) => {
            set(attribute::AGENT_ID, agent.filter(|_| kind != PrincipalKind::Agent));
            subject
        }
    };
    let mut principal = Principal { id, kind, roles: roles(claims, names)?, attributes };
    let choices = Choices {
        act_for: list(claims, &names.may_act_for)?,
        be_agent: list(claims, &names.may_be_agent)?,
        use_framework: list(claims, &names.may_use_framework)?,
        priority: None,
    };
    choices.give(&mut principal);
    for group in list(claims, &names.groups)? {
        principal.join_group(&group);
    }
    Ok(principal)
}

fn roles(claims: &Map<String, Value>, names: &ClaimNames) -> Result<Vec<String>> {
    let said = list(claims, &names.roles)?;
    Ok(match &names.role_map {
        Some(map) => said.iter().filter_map(|role| map.get(role).cloned()).collect(),
        None => said.into_iter().filter(|role| role != greylag_protocol::principal::ADMIN_ROLE).collect(),
    })
}

/// The claim of this name, or the one at a dotted path.
fn at<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    if let Some(value) = claims.get(path) {
        return Some(value);
    }
    let mut parts = path.split('.');
    let first = claims.get(parts.next()?)?;
    parts.try_fold(first, |value, part| value.as_object()?.get(part))
}

fn text(claims: &Map<String, Value>, path: &str) -> Result<Option<String>> {
    match at(claims, path) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(s)) if !s.is_empty() && s.len() <= VALUE_BYTES_MAX => Ok(Some(s.clone())),
        Some(_) => Err(refused(format!("its `{path}` is not a name"))),
    }
}

fn scalar(claims: &Map<String, Value>, path: &str) -> Result<Option<String>> {
    match at(claims, path) {
        Some(Value::Bool(b)) => Ok(Some(b.to_string())),
        Some(Value::Number(n)) => Ok(Some(n.to_string())),
        _ => text(claims, path),
    }
}

fn list(claims: &Map<String, Value>, path: &str) -> Result<Vec<String>> {
    let wrong = || refused(format!("its `{path}` is not a list of names"));
    let all: Vec<String> = match at(claims, path) {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::String(words)) => words.split_ascii_whitespace().map(str::to_owned).collect(),
        Some(Value::Array(items)) => {
            items.iter().map(|i| i.as_str().map(str::to_owned)).collect::<Option<_>>().ok_or_else(wrong)?
        }
        Some(_) => return Err(wrong()),
    };
    if all.len() > NAMES_MAX || all.iter().any(|n| n.is_empty() || n.len() > VALUE_BYTES_MAX) {
        return Err(wrong());
    }
    Ok(all)
}
