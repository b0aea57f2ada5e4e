//! Rows about access control: policies, tags, attributes, API keys and bearer tokens from this node's replicated state.
//! Neither the secret of a key nor its hash is included.

use std::sync::Arc;

use arrow::array::RecordBatch;
use greylag_governance::policy::Policy;
use greylag_protocol::{
    Result,
    principal::attribute,
    state::{ApiKey, AttributeKind, ResourceId},
};

use super::cells::{Cell, batch};
use crate::{coordinator::Coordinator, management::policy_validator::ProblemCache};

/// `problem` explains why a policy is invalid for a table. Such a policy denies everything it applies to.
pub async fn policies(coordinator: &Arc<Coordinator>, problem_cache: &ProblemCache) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let mut problems = problem_cache.find_problems(coordinator, &state.governance).await?;
    let rows = state.governance.policies.iter().map(|(id, stored)| {
        let policy = Policy::parse_stored(id, &stored.text).ok();
        let of = |what: fn(&Policy) -> Option<String>| policy.as_ref().and_then(what);
        vec![
            id.clone().into(),
            stored.version.into(),
            of(|p| Some(p.effect.to_string())).into(),
            of(|p| Some(p.mode.as_str().to_owned())).into(),
            of(|p| p.mask.as_ref().map(ToString::to_string)).into(),
            of(Policy::tables).into(),
            stored.changed_by.clone().into(),
            Cell::Time(stored.changed_unix_ms),
            stored.text.clone().into(),
            problems.remove(id).map(|problem| problem.message).into(),
            state.find_owner(&ResourceId::Policy(id.clone())).map(|owner| owner.name.clone()).into(),
        ]
    });
    batch("policies", rows.collect::<Vec<_>>())
}

/// One row per place that has the tag.
pub fn tags(coordinator: &Coordinator) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let places = state.governance.tags.iter().flat_map(|(tag, t)| t.value.iter().map(move |p| (tag, t.version, p)));
    let rows = places.map(|(tag, version, place)| {
        vec![tag.clone().into(), version.into(), place.tables.clone().into(), place.columns.clone().into()]
    });
    batch("tags", rows.collect::<Vec<_>>())
}

pub fn attributes(coordinator: &Coordinator) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let name = |kind: &AttributeKind| match kind {
        AttributeKind::Text => "text",
        AttributeKind::Integer => "integer",
        AttributeKind::Bool => "bool",
        AttributeKind::Texts => "texts",
    };
    let rows =
        state.governance.attributes.iter().map(|(attribute, kind)| vec![attribute.clone().into(), name(kind).into()]);
    batch("attributes", rows.collect::<Vec<_>>())
}

pub fn keys(coordinator: &Coordinator) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    batch("keys", state.governance.keys.values().map(key).collect::<Vec<_>>())
}

/// Bearer tokens issued by the mesh.
pub fn tokens(coordinator: &Coordinator) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let rows = state.governance.bearers.values().map(|token| {
        vec![
            token.id.clone().into(),
            token.principal.id.clone().into(),
            token.principal.kind.as_str().into(),
            token.principal.organisation().map(str::to_owned).into(),
            token.principal.roles.join(",").into(),
            token.created_by.clone().into(),
            Cell::Time(token.created_unix_ms),
            Cell::Time(token.expires_unix_ms),
            Cell::from_time(token.revoked_unix_ms),
            Cell::from_time(token.last_used_unix_ms),
        ]
    });
    batch("tokens", rows.collect::<Vec<_>>())
}

fn key(key: &ApiKey) -> Vec<Cell> {
    let others = key.principal.attributes.iter().filter(|(name, _)| *name != attribute::ORGANISATION);
    vec![
        key.id.clone().into(),
        key.principal.id.clone().into(),
        key.principal.kind.as_str().into(),
        key.principal.organisation().map(str::to_owned).into(),
        key.principal.roles.join(",").into(),
        others.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",").into(),
        key.scopes.iter().map(|scope| scope.as_str()).collect::<Vec<_>>().join(",").into(),
        key.networks.iter().map(ToString::to_string).collect::<Vec<_>>().join(",").into(),
        Cell::Time(key.created_unix_ms),
        Cell::from_time(key.expires_unix_ms),
        Cell::from_time(key.revoked_unix_ms),
        Cell::from_time(key.last_used_unix_ms),
    ]
}
