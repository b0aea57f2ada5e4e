//! Issues bearer tokens to people who have signed in through an issuer. Unlike the issuer's own tokens, these are
//! listed and can be revoked.
//!
//! The issuer's own tokens also often expire within minutes. Only a gateway can request a token of the mesh, after it
//! has exchanged the issuer's code, or checked a directory's password, itself.
//!
//! INVARIANT: such a token has the rights that the issuer's token had, and no caller can request one with a credential.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    MeshError, Result,
    level::Level,
    principal::attribute,
    state::BearerToken,
    statement::{AdminReply, Session},
};

use super::{bearer, bearers, made};
use crate::{NodeCtx, audit::AuditSubject, management::recorded::recorded};

pub async fn sign_in(ctx: &Arc<NodeCtx>, session: &Session, ttl: Duration) -> Result<String> {
    if session.principal.attributes.contains_key(attribute::DIRECTORY_SESSION) {
        // An older node would accept the token without the person's groups.
        ctx.mesh.state().require_level(Level::GOVERNANCE, "a session for a directory's password")?;
    }
    let own = ctx.clone();
    let caller = session.principal.clone();
    recorded(ctx, session, AuditSubject::new("sign in", format!("for {} s", ttl.as_secs())), async move {
        let mut principal = caller.clone();
        principal.attributes.remove(attribute::CREDENTIAL);
        made::limit_token(&caller, &mut principal)?;
        match bearer::issue(&own, BearerToken::SIGN_IN, principal, ttl.as_secs()).await? {
            AdminReply::Token { token } => Ok(token),
            _ => Err(MeshError::internal("unexpected reply to a request for a token")),
        }
    })
    .await
}

/// Revokes the session's token if `sign_in` has issued it.
pub async fn sign_out(ctx: &Arc<NodeCtx>, session: &Session) -> Result<()> {
    let credential = session.principal.attribute(attribute::CREDENTIAL).and_then(|name| name.strip_prefix("bearer:"));
    let state = ctx.mesh.state();
    let token = credential.and_then(|id| state.governance.bearers.get(id));
    let Some(token) = token.filter(|token| token.created_by == BearerToken::SIGN_IN) else { return Ok(()) };
    let own = ctx.clone();
    let id = token.id.clone();
    recorded(ctx, session, AuditSubject::new("sign out", &token.id), async move {
        bearers::revoke(&own, id).await.map(drop)
    })
    .await
}
