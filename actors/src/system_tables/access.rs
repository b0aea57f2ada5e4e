//! `system.access`: what each principal that the mesh knows of may select from each table of the sources, now and over
//! HTTP. It names all tables and the conditions of policies, so only administrators get rows.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt, TryStreamExt, stream};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::{
        control::{Action, TableName},
        history::{Selection, Span},
    },
    principal::{Principal, attribute},
    state::CredentialStatus,
    statement::BatchStream,
};
use serde_json::json;

use super::{
    cells::{Cell, batch},
    columns::{
        Column,
        Kind::{Flag, Text},
    },
};
use crate::{
    coordinator::Coordinator,
    history::RequestRecord,
    management::policy_validator::{Asked, Decider, PolicyValidator},
    ports::planner::ScanConditions,
    recorder::scan_records,
};

pub const ACCESS: &[Column] = &[
    ("principal", Text, false),
    ("kind", Text, false),
    ("organisation", Text, true),
    ("roles", Text, false),
    ("attributes", Text, false),
    ("known_from", Text, false),
    ("source", Text, false),
    ("schema", Text, false),
    ("table", Text, false),
    ("permitted", Flag, false),
    ("reason", Text, true),
    ("row_filter", Text, true),
    ("masks", Text, false),
    ("hidden", Text, false),
    ("policies", Text, false),
];

const PRINCIPALS_MAX: usize = 10_000;
/// Tables decided about between two looks at whether the statement has been stopped.
const BATCH_ROWS: usize = 64;

pub async fn scan_access(
    coordinator: &Arc<Coordinator>,
    reader: &Principal,
    conditions: &ScanConditions,
) -> Result<BatchStream> {
    if !reader.is_admin() {
        return Ok(stream::empty().boxed());
    }
    let fits = |column: &str, value: &str| conditions.texts.get(column).is_none_or(|wanted| wanted == value);
    let principals = list_principals(coordinator, conditions.texts.get("principal")).await?;
    let mut tables = Vec::new();
    for (source, schema) in
        coordinator.catalog.view().catalog.sources.iter().filter(|(name, _)| fits("source", name.as_str()))
    {
        let named = schema.tables.iter().filter(|table| fits("schema", &table.schema) && fits("table", &table.name));
        tables.extend(named.map(|t| TableName {
            source: source.to_string(),
            schema: t.schema.clone(),
            table: t.name.clone(),
        }));
    }
    let decider =
        PolicyValidator::of(coordinator, coordinator.ctx.mesh.state().governance.clone()).into_decider().await?;
    let (now_unix_ms, count) = (coordinator.ctx.environment.clock.unix_ms(), tables.len().div_ceil(BATCH_ROWS));
    let batches = (0..principals.len() * count).map(move |at| {
        let tables = tables.chunks(BATCH_ROWS).nth(at % count).unwrap_or_default();
        batch(
            "access",
            tables.iter().map(|table| describe_access(&decider, &principals[at / count], table, now_unix_ms)),
        )
    });
    Ok(stream::iter(batches).boxed())
}

fn describe_access(
    decider: &Decider,
    (principal, known_from): &(Principal, &str),
    table: &TableName,
    at_unix_ms: u64,
) -> Vec<Cell> {
    let (tables, origin, claims) = (vec![table.clone()], "http".to_owned(), Default::default());
    let asked = Asked { principal: principal.clone(), action: Action::Select, tables, origin, at_unix_ms, claims };
    let access = decider.summarize(&asked);
    // The table has columns of its own here.
    let (name, join) = (table.to_string(), |texts: &[String], table: &str| {
        let short =
            texts.iter().map(|text| text.strip_prefix(table).unwrap_or(text).trim_start_matches(['.', ':', ' ']));
        short.collect::<Vec<_>>().join(", ")
    });
    vec![
        principal.id.clone().into(),
        principal.kind.as_str().into(),
        principal.organisation().map(str::to_owned).into(),
        principal.roles.join(",").into(),
        json!(principal.attributes).to_string().into(),
        (*known_from).into(),
        table.source.clone().into(),
        table.schema.clone().into(),
        table.table.clone().into(),
        access.denial.is_none().into(),
        access.denial.into(),
        (!access.row_filters.is_empty()).then(|| join(&access.row_filters, &name)).into(),
        join(&access.masks, &name).into(),
        join(&access.hidden, &name).into(),
        access.policies.join(", ").into(),
    ]
}

/// Those of valid keys, of the statements in the history, and of valid tokens. The log has no attributes of a token, so
/// that counts only until its principal is known otherwise.
async fn list_principals(coordinator: &Coordinator, id: Option<&String>) -> Result<Vec<(Principal, &'static str)>> {
    let (ctx, mut found) = (&coordinator.ctx, BTreeMap::new());
    let (state, now_unix_ms) = (ctx.mesh.state(), ctx.environment.clock.unix_ms());
    let add = |found: &mut BTreeMap<_, _>, mut principal: Principal, known_from| {
        principal.attributes.remove(attribute::SCOPES);
        if id.is_none_or(|id| *id == principal.id) {
            let key =
                (principal.id.clone(), principal.kind as u8, principal.roles.clone(), principal.attributes.clone());
            found.entry(key).or_insert((principal, known_from));
        }
        let message = || format!("there are more than {PRINCIPALS_MAX} principals: add `principal = '...'`");
        if found.len() > PRINCIPALS_MAX { Err(MeshError::new(ErrorCode::Memory, message())) } else { Ok(()) }
    };
    for key in state.governance.keys.values() {
        if state.governance.status(&format!("key:{}", key.id), now_unix_ms) == CredentialStatus::Good {
            add(&mut found, key.principal.clone(), "key")?;
        }
    }
    let mut scan = scan_records::<RequestRecord>(ctx.clone(), Selection { span: Span::ALL, query: None });
    while let Some(requests) = scan.try_next().await? {
        requests.into_iter().try_for_each(|request| add(&mut found, request.principal, "statement"))?;
    }
    for token in state.governance.bearers.values() {
        let Principal { id, roles, .. } = &token.principal;
        let is_known = found.keys().any(|(other, _, other_roles, _)| other == id && other_roles == roles);
        if token.revoked_unix_ms.is_none() && now_unix_ms < token.expires_unix_ms && !is_known {
            add(&mut found, token.principal.clone(), "token")?;
        }
    }
    Ok(found.into_values().collect())
}
