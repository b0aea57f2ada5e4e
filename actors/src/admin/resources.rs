//! Validates declared resources, and proposes them to the log. A change is rejected if it would make a policy invalid
//! for a table that this coordinator knows, because everything an invalid policy applies to is denied.

use std::sync::Arc;

use greylag_cluster::state::apply;
use greylag_governance::policy::{NamePattern, TablePattern, is_built_in};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    principal::attribute,
    state::{Command, ControlState, Outcome, Resource, ResourceId, TagPlace},
    statement::{AdminReply, Session},
};

use super::{
    Beside, done,
    draft::QueryChecker,
    materialized, metadata, settings, sources,
    view_changes::{check_targets_kept, find_named_owner, plan_view},
};
use crate::{
    NodeCtx,
    coordinator::{Coordinator, catalog::core::CatalogView},
    management::{check_principal, policy_validator::away, review::Review},
    policy::port::check_user,
    scheduler::{validate_contract, validate_trigger},
};

pub(super) async fn put(
    ctx: &Arc<NodeCtx>,
    coordinator: Beside,
    session: &Session,
    resource: Resource,
    expect_version: Option<u64>,
) -> Result<AdminReply> {
    let state = ctx.mesh.state();
    validate(ctx, coordinator.clone(), &state, &resource).await?;
    let named_owner = find_named_owner(&resource);
    let resource = if has_queries(&resource) {
        plan_queries(&QueryChecker::new(coordinator.clone()?, session, None), &state, resource).await?
    } else {
        resource
    };
    if let Some(owner) = named_owner
        && find_named_owner(&resource).as_ref() != Some(&owner)
    {
        return Err(MeshError::denied(format!(
            "only `{}` can restore the view that they had shared; apply it to share it with your own rights",
            owner.id
        )));
    }
    let by = session.principal.id.clone();
    let now_unix_ms = ctx.environment.clock.unix_ms();
    let command = Command::PutResource { resource: resource.clone(), expect_version, by, now_unix_ms };
    if let Resource::View(view) = &resource {
        let mut after = ControlState::clone(&state);
        apply(&mut after, &command);
        check_targets_kept(&*coordinator?, &state, &after, &view.name).await?;
    }
    let reply = done(ctx.mesh.propose(command).await?)?;
    if let Resource::View(view) = &resource {
        materialized::erase_former_table(ctx, &state, &view.name, Some(view)).await;
    }
    Ok(reply)
}

pub(super) async fn check(
    ctx: &Arc<NodeCtx>,
    coordinator: Beside,
    session: &Session,
    resource: &Resource,
    beside: Vec<Resource>,
) -> Result<AdminReply> {
    let mut state = (*ctx.mesh.state()).clone();
    for other in beside {
        check_alone(ctx, &other)?;
        // A view is planned, because later views and panels may name it.
        let other = if has_queries(&other) && has_queries(resource) {
            plan_queries(&QueryChecker::new(coordinator.clone()?, session, None), &state, other).await?
        } else {
            other
        };
        if let Outcome::Refused(error) = apply(&mut state, &Command::put(other)) {
            return Err(error);
        }
    }
    if has_queries(resource) {
        plan_queries(&QueryChecker::new(coordinator.clone()?, session, None), &state, resource.clone()).await?;
    }
    let tables = validate(ctx, coordinator, &state, resource).await?;
    if let Resource::Description(_) | Resource::Term(_) | Resource::Organisation(_) = resource {
        done(apply(&mut state, &Command::put(resource.clone())))?;
    }
    Ok(AdminReply::Fits { tables })
}

pub(super) async fn delete(
    ctx: &NodeCtx,
    coordinator: Beside,
    session: &Session,
    id: ResourceId,
) -> Result<AdminReply> {
    let state = ctx.mesh.state();
    check_id(&id)?;
    if let ResourceId::Source(name) = &id
        && !state.sources.contains_key(name)
    {
        return Err(MeshError::new(ErrorCode::UnknownSource, format!("unknown source `{name}`")));
    }
    let policies_use_it = matches!(id, ResourceId::Tag(_) | ResourceId::Attribute(_));
    let command = Command::DeleteResource {
        id: id.clone(),
        by: session.principal.id.clone(),
        now_unix_ms: ctx.environment.clock.unix_ms(),
    };
    if policies_use_it {
        check_harmless(&coordinator?, &state, &command).await?;
    }
    let reply = done(ctx.mesh.propose(command).await?)?;
    if let ResourceId::View(name) = &id {
        materialized::erase_former_table(ctx, &state, name, None).await;
    }
    Ok(reply)
}

/// Checks whether a resource could be put into this state. Returns the number of tables that a policy applies to.
pub(super) async fn validate(
    ctx: &NodeCtx,
    coordinator: Beside,
    state: &ControlState,
    resource: &Resource,
) -> Result<u64> {
    check_alone(ctx, resource)?;
    if let Resource::User(user) = resource {
        check_user(ctx, state, user)?;
    }
    if matches!(resource, Resource::Tag { .. } | Resource::Attribute { .. }) {
        check_harmless(&coordinator.clone()?, state, &Command::put(resource.clone())).await?;
    }
    if !matches!(resource, Resource::Policy { .. } | Resource::Tag { .. }) {
        return check_job(ctx, resource).await.map(|()| 0);
    }
    let coordinator = coordinator?;
    let review = async |catalog: Arc<CatalogView>| {
        let own = coordinator.ctx.clone();
        let state = Arc::new(state.clone());
        let resource = resource.clone();
        let is_stored = state.resource(&resource.id()).as_ref() == Some(&resource);
        away(ctx, move || Review::new(&own, state, catalog).check_resource(&resource, is_stored)).await?
    };
    let fit = match review(coordinator.catalog.view()).await {
        Err(error) if renew_mentioned(&coordinator, &error).await => review(coordinator.catalog.view()).await,
        fit => fit,
    };
    Ok(fit?.tables)
}

/// Reads the schemas of the sources that an error names again, since a table or column may be new. Returns whether
/// there were any.
pub(super) async fn renew_mentioned(coordinator: &Coordinator, error: &MeshError) -> bool {
    let state = coordinator.ctx.mesh.state();
    let is_mentioned =
        |source: &&SourceName| error.source.as_ref() == Some(*source) || error.message.contains(&format!("{source}."));
    let renewals = state.sources.keys().filter(is_mentioned).map(|source| coordinator.catalog.renew(source.clone()));
    !futures::future::join_all(Vec::from_iter(renewals)).await.is_empty()
}

pub(super) fn has_queries(resource: &Resource) -> bool {
    matches!(resource, Resource::View(_) | Resource::Dashboard(_))
}

/// Returns a view or dashboard with what planning finds out about its queries, and any other resource as it is.
pub(super) async fn plan_queries(checker: &QueryChecker, state: &ControlState, resource: Resource) -> Result<Resource> {
    Ok(match resource {
        Resource::View(view) => Resource::View(Box::new(plan_view(checker, state, &view).await?)),
        Resource::Dashboard(dashboard) => {
            Resource::Dashboard(metadata::plan_dashboard(checker, &state.views, dashboard).await?)
        }
        other => other,
    })
}

/// Checks a contract or a trigger.
pub(super) async fn check_job(ctx: &NodeCtx, resource: &Resource) -> Result<()> {
    match resource {
        Resource::Contract(contract) => validate_contract(ctx, contract).await?,
        Resource::Trigger(trigger) => validate_trigger(ctx, trigger).await.map_err(|error| MeshError {
            message: format!("trigger `{}`: {}", trigger.name, error.message),
            ..error
        })?,
        _ => {}
    }
    Ok(())
}

/// Fails with GL6003 for the first policy that is valid now and would be invalid after the change.
async fn check_harmless(coordinator: &Arc<Coordinator>, state: &ControlState, change: &Command) -> Result<()> {
    let mut changed = state.clone();
    apply(&mut changed, change);
    if changed.governance == state.governance {
        return Ok(());
    }
    let ctx = coordinator.ctx.clone();
    let catalog = coordinator.catalog.view();
    let before = Arc::new(state.clone());
    let reviewing = move || {
        find_harmed(&Review::new(&ctx, Arc::new(changed), catalog.clone()), || Review::new(&ctx, before, catalog))
    };
    away(&coordinator.ctx, reviewing).await?.map_or(Ok(()), Err)
}

/// Returns the error of the first policy that a change makes invalid, or of a forbid from which it takes a target.
pub(super) fn find_harmed(after: &Review, before: impl FnOnce() -> Review) -> Option<MeshError> {
    let invalid = after.list_invalid();
    let lost = after.list_lost_targets();
    if invalid.is_empty() && lost.is_empty() {
        return None;
    }
    let before = before();
    let known = before.list_invalid();
    if let Some((_, error)) = invalid.into_iter().find(|(id, _)| !known.contains_key(id)) {
        return Some(error);
    }
    let message = format!(
        "the change would disable {}; change both in one file",
        lost.difference(&before.list_lost_targets()).next()?
    );
    Some(MeshError::new(ErrorCode::InvalidPolicy, message))
}

/// Checks what does not depend on other resources.
pub(super) fn check_alone(ctx: &NodeCtx, resource: &Resource) -> Result<()> {
    check_id(&resource.id())?;
    match resource {
        Resource::Source(spec) => sources::check(ctx, spec),
        Resource::Tag { tag, places } => check_places(tag, places),
        Resource::Governance(settings) => settings::check(settings),
        Resource::User(user) => check_principal(&user.principal),
        Resource::Term(term) => metadata::check_term(term),
        Resource::Description(description) => metadata::check_description(description),
        Resource::Policy { .. }
        | Resource::Attribute { .. }
        | Resource::Quota { .. }
        | Resource::View(_)
        | Resource::Contract(_)
        | Resource::Organisation(_)
        | Resource::Trigger(_)
        | Resource::Pool(_)
        | Resource::Dashboard(_) => Ok(()),
    }
}

fn check_id(id: &ResourceId) -> Result<()> {
    match id {
        ResourceId::Tag(tag) if tag.trim().is_empty() => {
            Err(MeshError::invalid_resource(format!("tag `{tag}`: the name is empty")))
        }
        ResourceId::Attribute(name) if name.trim().is_empty() => {
            Err(MeshError::invalid_resource(format!("attribute `{name}` needs a name")))
        }
        ResourceId::Attribute(name) if is_built_in(name) || attribute::is_reserved(name) => {
            Err(MeshError::invalid_resource(format!("attribute `{name}` is built in and cannot be declared")))
        }
        ResourceId::Quota(key) if key.organisation.trim().is_empty() => {
            Err(MeshError::invalid_resource("a quota needs an organisation that is not empty"))
        }
        ResourceId::Quota(key) if key.agent.as_ref().is_some_and(|agent| agent.trim().is_empty()) => {
            Err(MeshError::invalid_resource("a quota needs an agent that is not empty"))
        }
        _ => Ok(()),
    }
}

fn check_places(tag: &str, places: &[TagPlace]) -> Result<()> {
    let wrong = |why: String| Err(MeshError::invalid_resource(format!("tag `{tag}`: {why}")));
    if places.is_empty() {
        return wrong("it has no places".into());
    }
    for place in places {
        if TablePattern::parse(&place.tables).is_none() {
            return wrong(format!(
                "`{}` is not a table pattern such as `source.schema.*` or `source.schema.\"a.b\"`",
                place.tables
            ));
        }
        if place.columns.as_deref().is_some_and(|columns| NamePattern::new(columns.trim()).as_str().is_empty()) {
            return wrong("the column pattern is empty".into());
        }
    }
    Ok(())
}
