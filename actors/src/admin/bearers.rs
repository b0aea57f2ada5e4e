//! Lists and revokes bearer tokens for administrators. The module `bearer` issues them.

use greylag_protocol::{Result, admin::KEYS_LISTED_MAX, state::GovernCommand, statement::AdminReply};

use super::propose;
use crate::{NodeCtx, management::Manager};

pub(super) fn list(ctx: &NodeCtx, manager: &Manager, after: Option<&str>) -> AdminReply {
    let state = ctx.mesh.state();
    let rest = state.governance.bearers.iter().filter(|(id, _)| after.is_none_or(|after| id.as_str() > after));
    let mut rest = rest.filter(|(_, token)| manager.manages_holder(&token.principal));
    let tokens = rest.by_ref().take(KEYS_LISTED_MAX).map(|(_, token)| token.clone()).collect();
    AdminReply::Bearers { tokens, more: rest.next().is_some() }
}

pub(super) async fn revoke(ctx: &NodeCtx, id: String) -> Result<AdminReply> {
    let now_unix_ms = ctx.environment.clock.unix_ms();
    propose(ctx, GovernCommand::RevokeBearer { id, now_unix_ms }).await
}
