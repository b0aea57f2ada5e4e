//! Copies of a member's audit chain. Whoever takes one is in this node's chain.

use std::sync::Arc;

use greylag_protocol::{
    NodeId, Result,
    statement::{AuditCopy, Session},
};

use super::members;
use crate::{
    NodeCtx,
    management::{check_admin, recorded::recorded},
    recorder::copy_chain,
};

pub async fn copy_audit(ctx: &Arc<NodeCtx>, session: &Session, node: NodeId) -> Result<AuditCopy> {
    let (own, principal) = (ctx.clone(), session.principal.clone());
    recorded(ctx, session, ("copy audit log", node.to_string()), async move {
        check_admin(&principal)?;
        members::check(&own, node)?;
        copy_chain(own, node).await
    })
    .await
}
