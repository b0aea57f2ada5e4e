//! Copies a member's audit chain for an administrator. The call is recorded in this node's chain.

use std::sync::Arc;

use greylag_protocol::{
    NodeId, Result,
    statement::{AuditCopy, Session},
};

use super::members;
use crate::{
    NodeCtx,
    audit::AuditSubject,
    management::{check_admin, recorded::recorded},
    recorder::copy_chain,
};

pub async fn copy_audit(ctx: &Arc<NodeCtx>, session: &Session, node: NodeId) -> Result<AuditCopy> {
    let own = ctx.clone();
    let principal = session.principal.clone();
    recorded(ctx, session, AuditSubject::new("copy audit log", node), async move {
        check_admin(&principal)?;
        members::check(&own, node)?;
        copy_chain(own, node).await
    })
    .await
}
