//! API keys. The secret is generated here from the system's randomness and returned in the reply; only its hash is
//! proposed to the log.

use std::time::Duration;

use greylag_governance::identity::key::{self, NewKey, RANDOM_BYTES};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    admin::{KEYS_LISTED_MAX, KeyInfo},
    principal::{Principal, PrincipalKind, attribute},
    state::{Command, GovernCommand, Network, Outcome, Scope},
    statement::AdminReply,
};
use ring::rand::{SecureRandom, SystemRandom};

use super::{Manager, propose, ttl_ms};
use crate::NodeCtx;

/// Longest validity of a key that expires.
const KEY_TTL_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3_600);
/// Longest principal id, role name, attribute name and attribute value, in bytes.
const NAME_BYTES_MAX: usize = 256;
/// Most roles, and most attributes, of a principal.
const NAMES_MAX: usize = 64;

pub(super) async fn create(
    ctx: &NodeCtx,
    principal: Principal,
    scopes: Vec<Scope>,
    networks: Vec<Network>,
    ttl_secs: Option<u64>,
) -> Result<AdminReply> {
    check_principal(&principal)?;
    if principal.attributes.contains_key(attribute::SCOPES) {
        let message = "pass the scopes of a key separately from its principal: remove the attribute `scopes`";
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
    }
    let now_unix_ms = ctx.environment.clock.unix_ms();
    let ttl_ms = ttl_secs.map(|secs| ttl_ms(secs, KEY_TTL_MAX)).transpose()?;
    let expires_unix_ms = ttl_ms.map(|ttl| now_unix_ms.saturating_add(ttl));
    let mut random = [0; RANDOM_BYTES];
    SystemRandom::new()
        .fill(&mut random)
        .map_err(|_| MeshError::internal("the system's random number generator is not available"))?;
    let (key, plain) = key::mint(NewKey { principal, scopes, networks, expires_unix_ms }, &random, now_unix_ms)?;
    let id = key.id.clone();
    match ctx.mesh.propose(Command::Govern(GovernCommand::PutKey { key: Box::new(key) })).await? {
        Outcome::Refused(error) => Err(error),
        _ => Ok(AdminReply::Key { id, key: plain.reveal().to_owned() }),
    }
}

pub(super) fn list(ctx: &NodeCtx, manager: &Manager, after: Option<&str>) -> AdminReply {
    let state = ctx.mesh.state();
    let rest = state.governance.keys.iter().filter(|(id, _)| after.is_none_or(|after| id.as_str() > after));
    let mut rest = rest.filter(|(_, of)| manager.manages_holder(&of.principal));
    let keys = rest.by_ref().take(KEYS_LISTED_MAX).map(|(_, key)| KeyInfo::from(key)).collect();
    AdminReply::Keys { keys, more: rest.next().is_some() }
}

pub(super) async fn revoke(ctx: &NodeCtx, id: String) -> Result<AdminReply> {
    let now_unix_ms = ctx.environment.clock.unix_ms();
    propose(ctx, GovernCommand::RevokeKey { id, now_unix_ms }).await
}

/// GL6002 for a principal that is not valid in a credential. The attribute `scopes` is allowed: it limits a bearer
/// token.
pub(in crate::coordinator) fn check_principal(principal: &Principal) -> Result<()> {
    let wrong = |why: String| Err(MeshError::new(ErrorCode::InvalidResource, why));
    let is_name =
        |name: &str| !name.trim().is_empty() && name.len() <= NAME_BYTES_MAX && !name.chars().any(char::is_control);
    if !is_name(&principal.id) {
        return wrong(format!("a principal's id must be 1 to {NAME_BYTES_MAX} bytes of text"));
    }
    if principal.roles.len() > NAMES_MAX || principal.attributes.len() > NAMES_MAX {
        return wrong(format!("a principal can have at most {NAMES_MAX} roles and {NAMES_MAX} attributes"));
    }
    if let Some(role) = principal.roles.iter().find(|role| !is_name(role)) {
        return wrong(format!("`{role}` is not a valid role name"));
    }
    for (name, value) in &principal.attributes {
        let group = name.strip_prefix(attribute::GROUP_PREFIX);
        if !is_name(name) || group == Some("") || value.len() > NAME_BYTES_MAX {
            return wrong(format!("attribute `{name}`: the name or value is not valid"));
        }
        if name == attribute::CREDENTIAL {
            return wrong(format!("attribute `{name}` is set by the mesh itself"));
        }
        if name == attribute::SCOPES {
            value.split(' ').try_for_each(|scope| scope.parse::<Scope>().map(drop))?;
        }
    }
    check_choices(principal)?;
    match principal.attribute(attribute::PRIORITY).map(str::parse::<greylag_protocol::principal::Priority>) {
        Some(Err(())) => wrong("`priority` must be low, normal, high or critical".into()),
        _ => Ok(()),
    }
}

/// GL6002 for attributes that a principal of this kind cannot have or choose.
fn check_choices(principal: &Principal) -> Result<()> {
    let wrong = |why: String| Err(MeshError::new(ErrorCode::InvalidResource, why));
    let says = |name: &str| {
        let choice = attribute::may(name, "");
        principal.attributes.keys().any(|said| said == name || said.starts_with(&choice))
    };
    match principal.kind {
        PrincipalKind::Person if says(attribute::ACTS_FOR) => {
            return wrong(
                "a person cannot act for another principal: `acts_for` is for agents and services only".into(),
            );
        }
        PrincipalKind::Agent if says(attribute::AGENT_ID) => {
            let message = format!("an agent is identified by its name, `{}`: remove `agent_id`", principal.id);
            return wrong(message);
        }
        _ => {}
    }
    let choices = principal.attributes.keys().filter_map(|name| name.strip_prefix(attribute::MAY_PREFIX));
    let known = [attribute::ACTS_FOR, attribute::AGENT_ID, attribute::FRAMEWORK];
    let is_choice =
        |choice: &str| choice.split_once(':').is_some_and(|(of, value)| known.contains(&of) && !value.is_empty());
    match choices.into_iter().find(|choice| !is_choice(choice)) {
        Some(choice) => {
            wrong(format!("`may:{choice}` is not valid: expected `may:`, one of {}, `:` and a value", known.join(", ")))
        }
        None => Ok(()),
    }
}
