//! Records administrator calls in the audit log: the name of the call, and of its subject. Read-only calls are recorded
//! only if they are denied, return the mesh's keys, or show what another principal may see.
//!
//! INVARIANT: a call that changes something is recorded even if its caller does not wait for the reply. The record
//! contains no secret and no literal of a statement.

use std::sync::Arc;

use greylag_governance::audit::{AuditRecord, ChangeRecord, Outcome, Who};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, Result,
    state::Resource,
    statement::{AdminCall, Session},
};

use super::resources;
use crate::{NodeCtx, task::caught};

/// Whether the call is recorded only if it is denied.
pub(super) fn only_reads(call: &AdminCall) -> bool {
    match call {
        AdminCall::SaveBackup { from } | AdminCall::SaveSnapshot { from } => *from > 0,
        AdminCall::ListJoinTokens
        | AdminCall::ReadRegister { .. }
        | AdminCall::CheckResource { .. }
        | AdminCall::ListKeys { .. }
        | AdminCall::ListBearers { .. }
        | AdminCall::ShowResource { .. }
        | AdminCall::ListResources
        | AdminCall::ListHistory { .. }
        | AdminCall::DescribeMesh
        | AdminCall::DescribeLevels
        | AdminCall::PlanChaos(_)
        | AdminCall::PollChaos { .. }
        | AdminCall::HeldRoles { .. } => true,
        #[expect(deprecated, reason = "recorded like `CheckResource`")]
        AdminCall::CheckPolicy { .. } => true,
        _ => false,
    }
}

/// Names of the call and of its subject.
pub(super) fn subject(call: &AdminCall) -> (&'static str, String) {
    match call {
        AdminCall::PutResource { resource, .. } => resources::put_recorded(resource),
        AdminCall::DeleteResource { id } => resources::delete_recorded(id),
        AdminCall::CreateJoinToken { uses, ttl_secs, .. } => {
            ("create join token", format!("{uses} uses, {ttl_secs} s"))
        }
        AdminCall::RevokeJoinToken { id } => ("revoke join token", id.clone()),
        AdminCall::RemoveNode { node } => ("remove node", node.to_string()),
        AdminCall::IssueBearer { principal, ttl_secs } => {
            ("issue bearer token", format!("for {}, roles: {}, {ttl_secs} s", principal.id, principal.roles.join(" ")))
        }
        AdminCall::DrainNode { node } => ("drain node", node.to_string()),
        AdminCall::UndrainNode { node } => ("undrain node", node.to_string()),
        AdminCall::RotateAuthority { overlap_secs } => ("rotate authority", format!("{overlap_secs} s of overlap")),
        AdminCall::SaveBackup { .. } | AdminCall::SaveSnapshot { .. } => {
            ("save snapshot", "the control state with the mesh's keys".into())
        }
        AdminCall::CreateKey { principal, .. } => ("create key", format!("for {}", principal.id)),
        AdminCall::RevokeKey { id } => ("revoke key", id.clone()),
        AdminCall::Why(request) => ("why", format!("as {}", request.principal.id)),
        AdminCall::TryPolicies(request) => ("try policies", format!("on the last {} hours", request.hours)),
        AdminCall::ChangeRegister { name, .. } => ("change register", name.clone()),
        AdminCall::ListJoinTokens => ("list join tokens", String::new()),
        AdminCall::ReadRegister { name, .. } => ("read register", name.clone()),
        AdminCall::CheckResource { resource: Resource::Policy { .. }, .. } => ("check policy", String::new()),
        AdminCall::CheckResource { .. } => ("check resource", String::new()),
        AdminCall::ListKeys { .. } => ("list keys", String::new()),
        AdminCall::ListBearers { .. } => ("list bearer tokens", String::new()),
        AdminCall::RevokeBearer { id } => ("revoke bearer token", id.clone()),
        AdminCall::ShowResource { .. } => ("show resource", String::new()),
        AdminCall::ListResources => ("list resources", String::new()),
        AdminCall::ListHistory { .. } => ("list history", String::new()),
        AdminCall::DescribeMesh => ("describe mesh", String::new()),
        AdminCall::DescribeLevels => ("describe levels", String::new()),
        AdminCall::RaiseLevel { to } => {
            ("raise level", to.map_or_else(|| "to the newest".into(), |to| format!("to {to}")))
        }
        AdminCall::PlanChaos(spec) => ("plan chaos", spec.to_string()),
        AdminCall::StartChaos(spec) => ("start chaos", spec.to_string()),
        AdminCall::PollChaos { .. } => ("poll chaos", String::new()),
        AdminCall::StopChaos { .. } => ("stop chaos", String::new()),
        AdminCall::HeldRoles { node } => ("held roles", node.to_string()),
        #[expect(deprecated, reason = "recorded like the calls that replace them")]
        AdminCall::ApplySource { .. }
        | AdminCall::DropSource { .. }
        | AdminCall::PutPolicy { .. }
        | AdminCall::CheckPolicy { .. }
        | AdminCall::DropPolicy { .. }
        | AdminCall::PutTag { .. }
        | AdminCall::DeclareAttribute { .. }
        | AdminCall::PutSettings { .. }
        | AdminCall::SetQuota { .. } => subject(&call.clone().replace_deprecated()),
    }
}

/// Carries out a call, and records it even if its caller leaves meanwhile. Nothing begins that could not be recorded.
pub async fn recorded<T: Send + 'static>(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    subject: (&'static str, String),
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let (admission, before, node) = (ctx.audit.admit()?, ctx.mesh.state().epoch, ctx.node);
    let (ctx, session) = (ctx.clone(), session.clone());
    let done = tokio::spawn(async move {
        let outcome = caught("an administrator's call", work).await;
        let code = outcome.as_ref().err().map(|error| error.code);
        admission.record(record(&ctx, &session, subject, before, code));
        outcome
    });
    let gone = || MeshError::new(ErrorCode::ShuttingDown, "the node is shutting down").at_node(node);
    done.await.unwrap_or_else(|_| Err(gone()))
}

/// The record of a finished call; `code` is set if it failed.
pub(super) fn record(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    (call, what): (&'static str, String),
    before: Epoch,
    code: Option<ErrorCode>,
) -> AuditRecord {
    AuditRecord::Change(Box::new(ChangeRecord {
        at_unix_ms: ctx.environment.clock.unix_ms(),
        who: Who::of(&session.principal, &session.claims),
        gateway: session.gateway.to_string(),
        client: session.client.map(|client| client.to_string()),
        call: call.to_owned(),
        what,
        epoch_before: before.0,
        epoch_after: code.is_none().then(|| ctx.mesh.state().epoch.0),
        outcome: code.map_or(Outcome::Done, Outcome::of),
        code: code.map(|code| code.to_string()),
        cut: false,
    }))
}
