//! Records management calls in the audit log.
//!
//! INVARIANT: a call that changes something is recorded even if its caller does not wait for the reply.

use std::sync::Arc;

use greylag_governance::audit::{AuditRecord, ChangeRecord, Outcome, Who};
use greylag_protocol::{Epoch, ErrorCode, MeshError, Result, statement::Session};

use crate::{NodeCtx, audit::AuditSubject, task::caught};

/// Carries out a call, and records it even if its caller leaves meanwhile. The call does not begin unless the audit log
/// has room for its record.
pub async fn recorded<T: Send + 'static>(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    subject: AuditSubject,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let admission = ctx.audit.admit()?;
    let before = ctx.mesh.state().epoch;
    let node = ctx.node;
    let ctx = ctx.clone();
    let session = session.clone();
    let done = tokio::spawn(async move {
        let outcome = caught("an administrator's call", work).await;
        let code = outcome.as_ref().err().map(|error| error.code);
        admission.record(record(&ctx, &session, subject, before, code));
        outcome
    });
    let gone = || MeshError::new(ErrorCode::ShuttingDown, "the node is shutting down").at_node(node);
    done.await.unwrap_or_else(|_| Err(gone()))
}

/// Records a call that has changed nothing, before its caller gets the reply.
pub fn record_call(ctx: &Arc<NodeCtx>, session: &Session, subject: AuditSubject) -> Result<()> {
    ctx.audit.record(record(ctx, session, subject, ctx.mesh.state().epoch, None))
}

/// Builds the record of a finished call. `before` is the epoch at its start, and `code` is set if it failed.
pub fn record(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    subject: AuditSubject,
    before: Epoch,
    code: Option<ErrorCode>,
) -> AuditRecord {
    AuditRecord::Change(Box::new(ChangeRecord {
        at_unix_ms: ctx.environment.clock.unix_ms(),
        who: Who::of(&session.principal, &session.claims),
        gateway: session.gateway.to_string(),
        client: session.client.map(|client| client.to_string()),
        call: subject.call.to_owned(),
        what: subject.what,
        epoch_before: before.0,
        epoch_after: code.is_none().then(|| ctx.mesh.state().epoch.0),
        outcome: code.map_or(Outcome::Done, Outcome::of),
        code: code.map(|code| code.to_string()),
        cut: false,
    }))
}
