//! Administrator calls: change resources, keys, tokens and membership, and query them. `management` decides who may
//! make them. All checks are made before a command is proposed to the log, and no readable secret goes into the log.

mod apply;
mod audit_copy;
mod audit_names;
pub mod bearer;
mod bearers;
pub mod commands;
mod draft;
mod keys;
mod levels;
mod made;
mod materialized;
mod members;
mod memory_owners;
mod metadata;
mod resources;
mod sealing;
mod settings;
mod sign_in;
mod sources;
mod tokens;
mod trial;
mod view_changes;
mod view_users;
mod views;
mod why;

use std::{sync::Arc, time::Duration};

pub use audit_copy::copy_audit;
use greylag_cluster::state::Archive;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    duration::DAY,
    state::{Command, GovernCommand, Outcome},
    statement::{AdminCall, AdminReply, Session},
};
pub use sign_in::{sign_in, sign_out};
use tokio::time::timeout;

use crate::{
    NodeCtx, chaos,
    coordinator::Coordinator,
    management::{Manager, policy_validator::away, recorded},
    problems,
};

/// Longest time for which the old and the new certificate authority are both trusted.
const OVERLAP_MAX: Duration = DAY.saturating_mul(365);

/// Longest wait for this node to apply the change that a call has made.
const KNOWN_MAX: Duration = Duration::from_millis(1_000);

/// The coordinator of this node, or an error if there is none. A draining node has given up the role, but it must still
/// accept calls that need no coordinator, such as the one that ends the draining.
type Beside = Result<Arc<Coordinator>>;

/// Runs one call and records it in the audit log.
pub async fn run(ctx: &Arc<NodeCtx>, coordinator: Beside, session: &Session, call: AdminCall) -> Result<AdminReply> {
    let subject = audit_names::subject(&call);
    if audit_names::only_reads(&call) {
        let before = ctx.mesh.state().epoch;
        let outcome = carry_out(ctx, coordinator, session, call).await;
        if let Err(error) = &outcome
            && error.code == ErrorCode::Denied
        {
            ctx.audit.admit()?.record(recorded::record(ctx, session, subject, before, Some(error.code)));
        }
        return outcome;
    }
    let own = ctx.clone();
    let caller = session.clone();
    recorded::recorded(ctx, session, subject, async move {
        let reply = carry_out(&own, coordinator, &caller, call).await?;
        await_own_change(&own).await;
        Ok(reply)
    })
    .await
}

/// If there is no leader, the call's record contains the epoch known on this node.
async fn await_own_change(ctx: &NodeCtx) {
    let _ = timeout(KNOWN_MAX, ctx.mesh.catch_up()).await;
}

async fn carry_out(ctx: &Arc<NodeCtx>, coordinator: Beside, session: &Session, call: AdminCall) -> Result<AdminReply> {
    let manager = Manager::identify(ctx, session).await?;
    manager.check_call(ctx, &session.principal, &call)?;
    match call {
        AdminCall::CreateJoinToken { uses, ttl_secs, allowed } => tokens::create(ctx, uses, ttl_secs, allowed).await,
        AdminCall::ListJoinTokens => Ok(AdminReply::Tokens(tokens::list(ctx))),
        AdminCall::RevokeJoinToken { id } => done(ctx.mesh.propose(Command::RevokeGrant { id }).await?),
        AdminCall::RemoveNode { node } => {
            members::check(ctx, node)?;
            done(ctx.mesh.propose(Command::Remove { node }).await?)
        }
        AdminCall::DrainNode { node } => members::drain(ctx, node, true).await,
        AdminCall::UndrainNode { node } => members::drain(ctx, node, false).await,
        AdminCall::IssueBearer { mut principal, ttl_secs } => {
            made::limit_token(&session.principal, &mut principal)?;
            bearer::issue(ctx, &session.principal.id, principal, ttl_secs).await
        }
        AdminCall::RotateAuthority { overlap_secs } => {
            let overlap = Duration::from_millis(ttl_ms(overlap_secs, OVERLAP_MAX)?);
            ctx.mesh.rotate_authority(overlap).await.map(|()| AdminReply::Done)
        }
        AdminCall::SaveBackup { from } => members::save_snapshot(ctx, from, Archive::pack).await,
        AdminCall::SaveSnapshot { from } => members::save_snapshot(ctx, from, Archive::pack_for_old_clients).await,
        AdminCall::ReadRegister { name } => Ok(match ctx.mesh.read_register(&name).await? {
            Some(register) => AdminReply::Register { version: register.version, value: Some(register.value) },
            None => AdminReply::Register { version: 0, value: None },
        }),
        AdminCall::ChangeRegister { name, op, request } => done(ctx.mesh.change_register(&name, op, request).await?),
        AdminCall::HeldRoles { node } => {
            members::check(ctx, node)?;
            let roles = ctx.mesh.state().roles_of(node);
            Ok(AdminReply::Roles(roles.iter().map(ToString::to_string).collect()))
        }
        AdminCall::DescribeMesh => Ok(AdminReply::Mesh(ctx.mesh.describe().await)),
        AdminCall::ListProblems => Ok(AdminReply::Problems(problems::list_for_administrator(ctx).await)),
        AdminCall::PlanChaos(spec) => chaos::plan_experiment(ctx, &spec).await.map(AdminReply::ChaosPlan),
        AdminCall::StartChaos(spec) => {
            let own = ctx.clone();
            let caller = session.clone();
            let record = move |subject, code| recorded::record(&own, &caller, subject, own.mesh.state().epoch, code);
            chaos::start_experiment(ctx, spec, Box::new(record)).await.map(AdminReply::Chaos)
        }
        AdminCall::PollChaos { id, seen } => chaos::poll_experiment(ctx, id, seen).map(AdminReply::Chaos),
        AdminCall::StopChaos { id } => Ok(AdminReply::ChaosStopped(chaos::stop_experiment(ctx, id).await)),
        governing => govern(ctx, coordinator, session, manager, governing).await,
    }
}

/// Carries out a call about declared resources, access control or levels, after this node has caught up with the log.
/// Otherwise a policy could be accepted although a tag that it conflicts with was set on another node a moment ago.
async fn govern(
    ctx: &Arc<NodeCtx>,
    coordinator: Beside,
    session: &Session,
    manager: Manager,
    call: AdminCall,
) -> Result<AdminReply> {
    ctx.mesh.catch_up().await?;
    let call = crate::deprecated::replace_call(&ctx.mesh.state(), call)?;
    match call {
        AdminCall::PutResource { resource, expect_version } => {
            resources::put(ctx, coordinator, session, resource, expect_version).await
        }
        AdminCall::CheckResource { resource, beside } => {
            resources::check(ctx, coordinator, session, &resource, beside).await
        }
        AdminCall::ApplyResources(request) => {
            let report = apply::apply_resources(coordinator?, session, manager, *request).await?;
            Ok(AdminReply::AppliedAll(Box::new(report)))
        }
        AdminCall::DeleteResource { id } => resources::delete(ctx, coordinator, session, id).await,
        AdminCall::ShowResource { of: id } => Ok(AdminReply::Resource(ctx.mesh.state().resource(&id))),
        AdminCall::ListResources => {
            let all = ctx.mesh.state().resources().into_iter();
            let managed = all.filter(move |resource| manager.check_id(&resource.id()).is_ok());
            away(ctx, move || AdminReply::Resources(managed.collect())).await
        }
        AdminCall::ListHistory { of: id } => {
            let state = ctx.mesh.state();
            let changes = state.history.iter().filter(|(_, change)| change.id == id);
            Ok(AdminReply::History(changes.map(|(number, change)| (*number, change.clone())).collect()))
        }
        AdminCall::CreateKey { principal, scopes, networks, ttl_secs } => {
            made::check_scopes(&session.principal, scopes.iter().map(|scope| scope.as_str()))?;
            let networks = made::limit_networks(&ctx.mesh.state().governance, &session.principal, networks)?;
            keys::create(ctx, principal, scopes, networks, ttl_secs).await
        }
        AdminCall::ListKeys { after } => Ok(keys::list(ctx, &manager, after.as_deref())),
        AdminCall::RevokeKey { id } => keys::revoke(ctx, id).await,
        AdminCall::ListBearers { after } => Ok(bearers::list(ctx, &manager, after.as_deref())),
        AdminCall::RevokeBearer { id } => bearers::revoke(ctx, id).await,
        AdminCall::DescribeLevels => Ok(AdminReply::Levels(levels::describe_levels(&ctx.mesh.state()))),
        AdminCall::RaiseLevel { to } => levels::raise_level(ctx, session, to).await,
        AdminCall::ReassignMemories { issuer, ids } => {
            Ok(AdminReply::Reassigned { memories: memory_owners::reassign_memories(ctx, session, issuer, ids).await? })
        }
        AdminCall::SealSecret { source, option, value } => sealing::seal_option(ctx, source, option, value).await,
        AdminCall::TryPolicies(request) => trial::try_changes(&coordinator?, *request).await.map(AdminReply::Trial),
        AdminCall::Why(request) => why::explain(&coordinator?, session, manager, *request).await,
        other => {
            let message = format!("this coordinator does not support `{}`", audit_names::subject(&other).call);
            Err(MeshError::unsupported(message))
        }
    }
}

async fn propose(ctx: &NodeCtx, command: GovernCommand) -> Result<AdminReply> {
    done(ctx.mesh.propose(Command::Govern(command)).await?)
}

/// Turns the outcome of a command into the reply to its call.
fn done(outcome: Outcome) -> Result<AdminReply> {
    match outcome {
        Outcome::Refused(error) => Err(error),
        Outcome::Applied { version, changed } => Ok(AdminReply::Applied { version, changed }),
        Outcome::Register { version, value } => Ok(AdminReply::Register { version, value }),
        _ => Ok(AdminReply::Done),
    }
}

/// Checks a validity against its maximum, and converts it to milliseconds.
fn ttl_ms(ttl_secs: u64, max: Duration) -> Result<u64> {
    if ttl_secs == 0 || ttl_secs > max.as_secs() {
        let message = format!("`ttl_secs` must be between 1 and {}", max.as_secs());
        return Err(MeshError::invalid_resource(message));
    }
    Ok(ttl_secs * 1_000)
}
