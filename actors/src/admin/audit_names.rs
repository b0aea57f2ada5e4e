//! How the audit log names each administrator call and its subject. Read-only calls are recorded only if they are
//! denied, return the mesh's keys, or show what another principal may see.
//!
//! INVARIANT: a name contains no secret and no literal of a statement.

use greylag_protocol::{
    state::{Period, Resource, ResourceId},
    statement::AdminCall,
};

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
        AdminCall::PutResource { resource, .. } => name_put(resource),
        AdminCall::DeleteResource { id } => name_delete(id),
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

/// The name of the call that puts a resource, and of its subject, in the audit log.
fn name_put(resource: &Resource) -> (&'static str, String) {
    match resource {
        Resource::Source(spec) => ("apply source", spec.name.to_string()),
        Resource::Policy { id, .. } => ("put policy", id.clone()),
        Resource::Tag { tag, .. } => ("put tag", tag.clone()),
        Resource::Attribute { name, .. } => ("declare attribute", name.clone()),
        Resource::Governance(_) => ("put settings", "governance".into()),
        Resource::Quota { key, limit } if key.period == Period::Second => {
            ("set quota", format!("{key}: {limit} statements"))
        }
        Resource::Quota { key, limit } => ("set quota", format!("{key}: {limit} micro-credits")),
        Resource::View(view) => ("put view", view.name.clone()),
        Resource::Term(term) => ("put term", term.name.clone()),
        Resource::Description(description) => ("put description", description.name.clone()),
        Resource::Dashboard(dashboard) => ("put dashboard", dashboard.name.clone()),
        Resource::Contract(contract) => ("put contract", contract.name.clone()),
        Resource::Organisation(organisation) => ("put organisation", organisation.name.clone()),
        Resource::Trigger(trigger) => ("put trigger", trigger.name.clone()),
    }
}

/// The name of the call that deletes a resource, and of its subject, in the audit log.
fn name_delete(id: &ResourceId) -> (&'static str, String) {
    match id {
        ResourceId::Source(name) => ("drop source", name.to_string()),
        ResourceId::Policy(id) => ("drop policy", id.clone()),
        ResourceId::Tag(tag) => ("put tag", tag.clone()),
        ResourceId::Attribute(name) => ("declare attribute", name.clone()),
        ResourceId::Governance => ("delete settings", "governance".into()),
        ResourceId::Quota(key) => ("set quota", format!("{key}: no limit")),
        ResourceId::View(name) => ("drop view", name.clone()),
        ResourceId::Term(name) => ("drop term", name.clone()),
        ResourceId::Description(name) => ("drop description", name.clone()),
        ResourceId::Dashboard(name) => ("drop dashboard", name.clone()),
        ResourceId::Contract(name) => ("drop contract", name.clone()),
        ResourceId::Organisation(name) => ("drop organisation", name.clone()),
        ResourceId::Trigger(name) => ("drop trigger", name.clone()),
    }
}
