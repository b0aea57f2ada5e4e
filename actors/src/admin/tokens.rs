//! Join tokens. The log stores a public key per token, with which every node can verify a joining node. The token
//! itself is returned once, to its creator.

use std::time::Duration;

use greylag_cluster::identity::token;
use greylag_protocol::{
    MeshError, Result,
    duration::DAY,
    state::{AllowedRoles, Command, Grant, Outcome},
    statement::{AdminReply, JoinTokenInfo},
};

use super::ttl_ms;
use crate::NodeCtx;

/// Longest validity of a join token.
const JOIN_TTL_MAX: Duration = DAY.saturating_mul(30);
/// Most nodes that one join token can admit.
const JOIN_USES_MAX: u32 = 1_000;

pub(super) async fn create(ctx: &NodeCtx, uses: u32, ttl_secs: u64, allowed: AllowedRoles) -> Result<AdminReply> {
    if allowed.as_ref().is_some_and(|allowed| allowed.is_empty()) {
        return Err(MeshError::invalid_resource("`allowed` lists no roles: remove it to allow all"));
    }
    if !(1..=JOIN_USES_MAX).contains(&uses) {
        let message = format!("`uses` must be between 1 and {JOIN_USES_MAX}");
        return Err(MeshError::invalid_resource(message));
    }
    let ttl_ms = ttl_ms(ttl_secs, JOIN_TTL_MAX)?;
    let state = ctx.mesh.state();
    let facts = state.mesh.as_ref().ok_or_else(|| MeshError::internal("the mesh is not initialized yet"))?;
    let (minted, grant) = token::mint(&facts.ca_certificate, uses, ctx.environment.clock.unix_ms() + ttl_ms, allowed)?;
    match ctx.mesh.propose(Command::PutGrant { grant }).await? {
        Outcome::Refused(error) => Err(error),
        _ => Ok(AdminReply::Token { token: token::format(&minted) }),
    }
}

pub(super) fn list(ctx: &NodeCtx) -> Vec<JoinTokenInfo> {
    let shown = |grant: &Grant| JoinTokenInfo {
        id: grant.id.clone(),
        uses_left: grant.uses_left,
        expires_unix_ms: grant.expires_unix_ms,
        allowed: grant.allowed.clone(),
    };
    ctx.mesh.state().grants.values().map(shown).collect()
}
