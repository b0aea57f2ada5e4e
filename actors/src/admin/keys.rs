//! API keys. The secret is generated here from the system's randomness and returned in the reply; only its hash is
//! proposed to the log.

use std::time::Duration;

use greylag_governance::identity::key::{self, NewKey, RANDOM_BYTES};
use greylag_protocol::{
    MeshError, Result,
    admin::{KEYS_LISTED_MAX, KeyInfo},
    duration::DAY,
    principal::{Principal, attribute},
    state::{Command, GovernCommand, Network, Outcome, Scope},
    statement::AdminReply,
};
use ring::rand::{SecureRandom, SystemRandom};

use super::{propose, ttl_ms};
use crate::{
    NodeCtx,
    management::{Manager, check_principal},
};

/// Longest validity of a key that expires.
const KEY_TTL_MAX: Duration = DAY.saturating_mul(10 * 365);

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
        return Err(MeshError::invalid_resource(message));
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
    let mut rest = rest.filter(|(_, key)| manager.manages_holder(&key.principal));
    let keys = rest.by_ref().take(KEYS_LISTED_MAX).map(|(_, key)| KeyInfo::from(key)).collect();
    AdminReply::Keys { keys, more: rest.next().is_some() }
}

pub(super) async fn revoke(ctx: &NodeCtx, id: String) -> Result<AdminReply> {
    let now_unix_ms = ctx.environment.clock.unix_ms();
    propose(ctx, GovernCommand::RevokeKey { id, now_unix_ms }).await
}
