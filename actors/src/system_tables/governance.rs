//! Makes the rows about policies, tags, attributes, API keys and bearer tokens from this node's replicated state.
//!
//! INVARIANT: no row contains the secret of a key, or its hash.

use arrow::array::RecordBatch;
use greylag_governance::policy::Policy;
use greylag_protocol::{
    Result,
    principal::attribute,
    state::{ApiKey, AttributeKind, ControlState, ResourceId},
};

use super::lists::{join_items, join_pairs};
use crate::{
    coordinator::Coordinator,
    management::review::ProblemCache,
    system_catalog::{
        UnixMs,
        governance::{
            ATTRIBUTES, AttributesRow, KEYS, KeysRow, POLICIES, PoliciesRow, TAGS, TOKENS, TagsRow, TokensRow,
        },
    },
};

pub async fn list_policies(coordinator: &Coordinator, problem_cache: &ProblemCache) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let problems = problem_cache.find_problems(coordinator, &state).await?;
    let mut rows = Vec::new();
    for (id, stored) in &state.governance.policies {
        let parsed = Policy::parse_stored(id, &stored.text).ok();
        let policy = parsed.as_ref();
        rows.push(PoliciesRow {
            id: id.clone(),
            version: stored.version,
            effect: policy.map(|policy| policy.effect.to_string()),
            mode: policy.map(|policy| policy.mode.as_str()),
            mask: policy.and_then(|policy| policy.mask.as_ref()).map(ToString::to_string),
            tables: policy.and_then(Policy::tables),
            changed_by: stored.changed_by.clone(),
            changed: UnixMs(stored.changed_unix_ms),
            text: stored.text.clone(),
            problem: problems.policies.get(id).cloned(),
            organisation: state.find_owner(&ResourceId::Policy(id.clone())).map(|owner| owner.name.clone()),
        });
    }
    POLICIES.build_batch(rows)
}

pub async fn list_tags(coordinator: &Coordinator, problem_cache: &ProblemCache) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let problems = problem_cache.find_problems(coordinator, &state).await?;
    let mut rows = Vec::new();
    for (tag, places) in &state.governance.tags {
        for place in &places.value {
            rows.push(TagsRow {
                tag: tag.clone(),
                version: places.version,
                tables: place.tables.clone(),
                columns: place.columns.clone(),
                problem: problems.places.get(place).cloned(),
            });
        }
    }
    TAGS.build_batch(rows)
}

pub fn list_attributes(state: &ControlState) -> Result<RecordBatch> {
    ATTRIBUTES.build_batch(state.governance.attributes.iter().map(|(name, kind)| {
        let value_type = match kind {
            AttributeKind::Text => "text",
            AttributeKind::Integer => "integer",
            AttributeKind::Bool => "bool",
            AttributeKind::Texts => "texts",
        };
        AttributesRow { name: name.clone(), value_type }
    }))
}

pub fn list_keys(state: &ControlState) -> Result<RecordBatch> {
    KEYS.build_batch(state.governance.keys.values().map(describe_key))
}

fn describe_key(key: &ApiKey) -> KeysRow {
    let principal = &key.principal;
    let other_attributes = principal.attributes.iter().filter(|(name, _)| *name != attribute::ORGANISATION);
    KeysRow {
        id: key.id.clone(),
        principal: principal.id.clone(),
        kind: principal.kind.as_str(),
        organisation: principal.organisation().map(str::to_owned),
        roles: principal.roles.join(","),
        attributes: join_pairs(other_attributes),
        scopes: join_items(key.scopes.iter().map(|scope| scope.as_str())),
        networks: join_items(&key.networks),
        created: UnixMs(key.created_unix_ms),
        expires: key.expires_unix_ms.map(UnixMs),
        revoked: key.revoked_unix_ms.map(UnixMs),
        last_used: key.last_used_unix_ms.map(UnixMs),
    }
}

pub fn list_tokens(state: &ControlState) -> Result<RecordBatch> {
    TOKENS.build_batch(state.governance.bearers.values().map(|token| TokensRow {
        id: token.id.clone(),
        principal: token.principal.id.clone(),
        kind: token.principal.kind.as_str(),
        organisation: token.principal.organisation().map(str::to_owned),
        roles: token.principal.roles.join(","),
        created_by: token.created_by.clone(),
        created: UnixMs(token.created_unix_ms),
        expires: UnixMs(token.expires_unix_ms),
        revoked: token.revoked_unix_ms.map(UnixMs),
        last_used: token.last_used_unix_ms.map(UnixMs),
    }))
}
