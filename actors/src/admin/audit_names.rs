//! Names each administrator call and its target for the audit log. Read-only calls are recorded only if they are
//! denied, return the mesh's keys, or show what another principal may see.
//!
//! INVARIANT: a name contains no secret and no literal of a statement.

use greylag_protocol::{
    state::{Period, Resource, ResourceId, SECRET_OPTIONS},
    statement::AdminCall,
};

use crate::audit::AuditSubject;

/// Returns whether the call is recorded only if it is denied.
pub(super) fn only_reads(call: &AdminCall) -> bool {
    match call {
        AdminCall::SaveBackup { from } | AdminCall::SaveSnapshot { from } => *from > 0,
        // `apply_resources` writes an audit record for each change.
        AdminCall::ApplyResources(_) => true,
        AdminCall::ListJoinTokens
        | AdminCall::ReadRegister { .. }
        | AdminCall::CheckResource { .. }
        | AdminCall::ListKeys { .. }
        | AdminCall::ListBearers { .. }
        | AdminCall::ShowResource { .. }
        | AdminCall::ListResources
        | AdminCall::ListHistory { .. }
        | AdminCall::DescribeMesh
        | AdminCall::ListProblems
        | AdminCall::DescribeLevels
        | AdminCall::PlanChaos(_)
        | AdminCall::PollChaos { .. }
        | AdminCall::HeldRoles { .. } => true,
        #[expect(deprecated, reason = "recorded like `CheckResource`")]
        AdminCall::CheckPolicy { .. } => true,
        _ => false,
    }
}

/// Names a call and its target.
pub(super) fn subject(call: &AdminCall) -> AuditSubject {
    match call {
        AdminCall::PutResource { resource, .. } => name_put(resource),
        AdminCall::DeleteResource { id } => name_delete(id),
        AdminCall::CreateJoinToken { uses, ttl_secs, .. } => {
            AuditSubject::new("create join token", format!("{uses} uses, {ttl_secs} s"))
        }
        AdminCall::RevokeJoinToken { id } => AuditSubject::new("revoke join token", id),
        AdminCall::RemoveNode { node } => AuditSubject::new("remove node", node),
        AdminCall::IssueBearer { principal, ttl_secs } => AuditSubject::new(
            "issue bearer token",
            format!("for {}, roles: {}, {ttl_secs} s", principal.id, principal.roles.join(" ")),
        ),
        AdminCall::DrainNode { node } => AuditSubject::new("drain node", node),
        AdminCall::UndrainNode { node } => AuditSubject::new("undrain node", node),
        AdminCall::RotateAuthority { overlap_secs } => {
            AuditSubject::new("rotate authority", format!("{overlap_secs} s of overlap"))
        }
        AdminCall::SaveBackup { .. } | AdminCall::SaveSnapshot { .. } => {
            AuditSubject::new("save snapshot", "the control state with the mesh's keys")
        }
        AdminCall::CreateKey { principal, .. } => AuditSubject::new("create key", format!("for {}", principal.id)),
        AdminCall::RevokeKey { id } => AuditSubject::new("revoke key", id),
        AdminCall::Why(request) => AuditSubject::new("why", format!("as {}", request.principal.id)),
        AdminCall::TryPolicies(request) => {
            AuditSubject::new("try policies", format!("on the last {} hours", request.hours))
        }
        AdminCall::ChangeRegister { name, .. } => AuditSubject::new("change register", name),
        AdminCall::ListJoinTokens => AuditSubject::new("list join tokens", ""),
        AdminCall::ReadRegister { name, .. } => AuditSubject::new("read register", name),
        AdminCall::CheckResource { resource: Resource::Policy { .. }, .. } => AuditSubject::new("check policy", ""),
        AdminCall::CheckResource { .. } => AuditSubject::new("check resource", ""),
        AdminCall::ListKeys { .. } => AuditSubject::new("list keys", ""),
        AdminCall::ListBearers { .. } => AuditSubject::new("list bearer tokens", ""),
        AdminCall::RevokeBearer { id } => AuditSubject::new("revoke bearer token", id),
        AdminCall::ShowResource { .. } => AuditSubject::new("show resource", ""),
        AdminCall::ListResources => AuditSubject::new("list resources", ""),
        AdminCall::ListHistory { .. } => AuditSubject::new("list history", ""),
        AdminCall::DescribeMesh => AuditSubject::new("describe mesh", ""),
        AdminCall::ListProblems => AuditSubject::new("list problems", ""),
        AdminCall::DescribeLevels => AuditSubject::new("describe levels", ""),
        AdminCall::RaiseLevel { to } => {
            AuditSubject::new("raise level", to.map_or_else(|| "to the newest".into(), |to| format!("to {to}")))
        }
        AdminCall::ReassignMemories { issuer, ids } => {
            AuditSubject::new("reassign memories", format!("to {issuer}: {}", ids.join(" ")))
        }
        AdminCall::ApplyResources(request) => {
            request.put.first().map_or_else(|| AuditSubject::new("apply resources", ""), name_put)
        }
        AdminCall::SealSecret { source, option, .. } if SECRET_OPTIONS.contains(&option.as_str()) => {
            AuditSubject::new("seal secret", format!("{source}: {option}"))
        }
        AdminCall::SealSecret { source, .. } => AuditSubject::new("seal secret", source),
        AdminCall::PlanChaos(spec) => AuditSubject::new("plan chaos", spec),
        AdminCall::StartChaos(spec) => AuditSubject::new("start chaos", spec),
        AdminCall::PollChaos { .. } => AuditSubject::new("poll chaos", ""),
        AdminCall::StopChaos { .. } => AuditSubject::new("stop chaos", ""),
        AdminCall::HeldRoles { node } => AuditSubject::new("held roles", node),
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

/// Names the call that puts this resource.
pub(super) fn name_put(resource: &Resource) -> AuditSubject {
    match resource {
        Resource::Source(spec) => AuditSubject::new("apply source", &spec.name),
        Resource::Policy { id, .. } => AuditSubject::new("put policy", id),
        Resource::Tag { tag, .. } => AuditSubject::new("put tag", tag),
        Resource::Attribute { name, .. } => AuditSubject::new("declare attribute", name),
        Resource::Governance(_) => AuditSubject::new("put settings", "governance"),
        Resource::Quota { key, limit } if key.period == Period::Second => {
            AuditSubject::new("set quota", format!("{key}: {limit} statements"))
        }
        Resource::Quota { key, limit } => AuditSubject::new("set quota", format!("{key}: {limit} micro-credits")),
        Resource::View(view) if view.sharing.is_some() => AuditSubject::new("share view", &view.name),
        Resource::View(view) => AuditSubject::new("put view", &view.name),
        Resource::Term(term) => AuditSubject::new("put term", &term.name),
        Resource::Description(description) => AuditSubject::new("put description", &description.name),
        Resource::Dashboard(dashboard) => AuditSubject::new("put dashboard", &dashboard.name),
        Resource::Contract(contract) => AuditSubject::new("put contract", &contract.name),
        Resource::Organisation(organisation) => AuditSubject::new("put organisation", &organisation.name),
        Resource::Trigger(trigger) => AuditSubject::new("put trigger", &trigger.name),
        Resource::User(user) => AuditSubject::new("put user", &user.name),
        Resource::Pool(pool) => AuditSubject::new("put pool", &pool.name),
    }
}

/// Names the call that deletes this resource.
pub(super) fn name_delete(id: &ResourceId) -> AuditSubject {
    match id {
        ResourceId::Source(name) => AuditSubject::new("drop source", name),
        ResourceId::Policy(id) => AuditSubject::new("drop policy", id),
        ResourceId::Tag(tag) => AuditSubject::new("put tag", tag),
        ResourceId::Attribute(name) => AuditSubject::new("declare attribute", name),
        ResourceId::Governance => AuditSubject::new("delete settings", "governance"),
        ResourceId::Quota(key) => AuditSubject::new("set quota", format!("{key}: no limit")),
        ResourceId::View(name) => AuditSubject::new("drop view", name),
        ResourceId::Term(name) => AuditSubject::new("drop term", name),
        ResourceId::Description(name) => AuditSubject::new("drop description", name),
        ResourceId::Dashboard(name) => AuditSubject::new("drop dashboard", name),
        ResourceId::Contract(name) => AuditSubject::new("drop contract", name),
        ResourceId::Organisation(name) => AuditSubject::new("drop organisation", name),
        ResourceId::Trigger(name) => AuditSubject::new("drop trigger", name),
        ResourceId::User(name) => AuditSubject::new("drop user", name),
        ResourceId::Pool(name) => AuditSubject::new("drop pool", name),
    }
}
