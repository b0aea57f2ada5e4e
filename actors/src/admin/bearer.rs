//! Issues bearer tokens. They are signed with the mesh's CA key, which only voters hold: a coordinator on another node
//! requests the signature from one of them.
//!
//! A token is listed in the log before it is signed, so that every token can be revoked.
//!
//! The log lists the valid tokens and not the revoked ones, since one wrong clock could empty a list of revocations.
//!
//! INVARIANT: a signature is given only to a node that holds the coordinator role in the replicated state and has
//! signed its request; a request is valid for a short time and for one node. No token is signed that the log does not
//! list.

use std::{sync::Arc, time::Duration};

use greylag_cluster::state::KEY_BYTES_MAX;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    duration::DAY,
    level::Level,
    messages::control::{BearerClaim, BearerRequest, ControlReply, ControlRequest},
    principal::{ADMIN_ROLE, Principal, attribute},
    state::{BearerToken, Command, GovernCommand, MemberStatus, Outcome, Role},
    statement::AdminReply,
    wire,
};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::ttl_ms;
use crate::{NodeCtx, management::check_principal};

/// Longest validity of a bearer token.
pub const BEARER_TTL_MAX: Duration = DAY.saturating_mul(365);
/// Longest accepted age of a request: covers clock differences between two nodes and the time in transit.
const CLAIM_AGE_MAX: Duration = Duration::from_secs(60);
/// Most CA holders to try, one after another.
const CA_HOLDERS_MAX: usize = 5;
/// Wait before all CA holders are tried again: they may not have applied the log entry that lists the token.
const PAUSE: Duration = Duration::from_millis(10);

pub async fn issue(ctx: &Arc<NodeCtx>, created_by: &str, principal: Principal, ttl_secs: u64) -> Result<AdminReply> {
    check(&principal, ttl_secs)?;
    let id = Uuid::new_v4().simple().to_string();
    let token = Box::new(make_entry(ctx, &id, &principal, created_by, ttl_secs));
    if let Outcome::Refused(error) = ctx.mesh.propose(Command::Govern(GovernCommand::PutBearer { token })).await? {
        return Err(error);
    }
    if ctx.mesh.authority().is_some() {
        ctx.mesh.catch_up().await?;
        return sign(ctx, &id, &principal, ttl_secs).map(|token| AdminReply::Token { token });
    }
    let until = Instant::now() + Duration::from_millis(ctx.timing.call_timeout_ms);
    loop {
        match request_from_ca_holders(ctx, &id, &principal, ttl_secs).await {
            Err(error) if error.code == ErrorCode::VersionConflict && Instant::now() < until => sleep(PAUSE).await,
            reply => return reply,
        }
    }
}

/// The entry has the whole principal if that fits, so that `system.access` can say what the token may read.
fn make_entry(ctx: &NodeCtx, id: &str, principal: &Principal, created_by: &str, ttl_secs: u64) -> BearerToken {
    let mut entry = BearerToken::new(id, principal, created_by, ctx.environment.clock.unix_ms(), ttl_secs);
    let fits = wire::measure(principal).is_some_and(|bytes| bytes <= KEY_BYTES_MAX);
    let is_looked_up = principal.attributes.contains_key(attribute::DIRECTORY_SESSION);
    if ctx.mesh.state().level < Level::GOVERNANCE || is_looked_up {
        return entry;
    }
    if fits {
        return BearerToken { principal: principal.clone(), is_complete: true, ..entry };
    }
    // An issuer may send hundreds of roles, too. Only the role `admin` decides who may revoke the token.

    if wire::measure(&entry.principal).is_none_or(|bytes| bytes > KEY_BYTES_MAX) {
        entry.principal.roles.retain(|role| role == ADMIN_ROLE);
    }
    entry
}

async fn request_from_ca_holders(
    ctx: &Arc<NodeCtx>,
    id: &str,
    principal: &Principal,
    ttl_secs: u64,
) -> Result<AdminReply> {
    let peers = ctx.peers()?;
    let within = Duration::from_millis(ctx.timing.call_timeout_ms);
    let message = "this node does not hold the CA key, and no coordinator that does can be reached";
    let mut last = MeshError::peer_unreachable(message).at_node(ctx.node);
    for ca_holder in ca_holders(ctx) {
        let claim = BearerClaim {
            requested_by: ctx.node,
            ca_holder,
            requested_unix_ms: ctx.environment.clock.unix_ms(),
            principal: principal.clone(),
            ttl_secs,
            id: id.to_owned(),
        };
        let signature = ctx.mesh.sign(&claim.signed_bytes()?);
        let request = ControlRequest::IssueBearer(BearerRequest { claim, signature });
        match peers.call(ca_holder, &Role::Coordinator, request, within).await {
            Ok(ControlReply::Bearer(token)) => return Ok(AdminReply::Token { token }),
            Ok(ControlReply::Error(error)) | Err(error) => last = error,
            Ok(_) => {}
        }
    }
    Err(last)
}

/// Handles the request of another coordinator.
pub fn answer(ctx: &NodeCtx, request: &BearerRequest) -> ControlReply {
    let claim = &request.claim;
    let reply = check_claim(ctx, request)
        .and_then(|()| check(&claim.principal, claim.ttl_secs))
        .and_then(|()| sign(ctx, &claim.id, &claim.principal, claim.ttl_secs));
    reply.map_or_else(ControlReply::Error, ControlReply::Bearer)
}

fn check_claim(ctx: &NodeCtx, BearerRequest { claim, signature }: &BearerRequest) -> Result<()> {
    let denied = |message: String| Err(MeshError::denied(message).at_node(ctx.node));
    ctx.mesh.verify(claim.requested_by, &claim.signed_bytes()?, signature)?;
    if !ctx.mesh.state().holds(claim.requested_by, &Role::Coordinator) {
        return denied(format!("{} does not hold the coordinator role", claim.requested_by));
    }
    let age = ctx.environment.clock.unix_ms().abs_diff(claim.requested_unix_ms);
    if claim.ca_holder != ctx.node || u128::from(age) > CLAIM_AGE_MAX.as_millis() {
        return denied("the request has expired or was meant for another node".to_owned());
    }
    Ok(())
}

fn check(principal: &Principal, ttl_secs: u64) -> Result<()> {
    check_principal(principal)?;
    ttl_ms(ttl_secs, BEARER_TTL_MAX).map(|_| ())
}

/// Fails with GL4008 for a token that this node does not find in the log yet.
fn check_listed(ctx: &NodeCtx, id: &str, requested: &Principal, ttl_secs: u64) -> Result<()> {
    let expected = make_entry(ctx, id, requested, "", ttl_secs);
    let state = ctx.mesh.state();
    let is_listed = state.governance.bearers.get(id).is_some_and(|token| {
        let apart = token.expires_unix_ms.abs_diff(expected.expires_unix_ms);
        token.revoked_unix_ms.is_none()
            && token.principal == expected.principal
            && u128::from(apart) <= CLAIM_AGE_MAX.as_millis()
    });
    if is_listed {
        return Ok(());
    }
    let message = format!("the bearer token `{id}` is not listed in the log yet");
    Err(MeshError::new(ErrorCode::VersionConflict, message).at_node(ctx.node))
}

fn sign(ctx: &NodeCtx, id: &str, principal: &Principal, ttl_secs: u64) -> Result<String> {
    check_listed(ctx, id, principal, ttl_secs)?;
    let missing = |message: &str| MeshError::unsupported(message).at_node(ctx.node);
    let authority = ctx.mesh.authority().ok_or_else(|| missing("this node does not hold the CA key"))?;
    let issuer = ctx.bearer.as_ref().ok_or_else(|| missing("this node runs no server that issues bearer tokens"))?;
    issuer.issue(&authority, id, principal, ttl_secs, ctx.environment.clock.unix_ms())
}

/// Lists the other live coordinators that are voters, and therefore hold the CA key.
fn ca_holders(ctx: &NodeCtx) -> Vec<NodeId> {
    let state = ctx.mesh.state();
    let votes = |node: &NodeId| state.member(*node).is_some_and(|m| m.voter && m.status != MemberStatus::Down);
    let all = state.live_holders(&Role::Coordinator);
    all.into_iter().filter(|node| *node != ctx.node).filter(votes).take(CA_HOLDERS_MAX).collect()
}
