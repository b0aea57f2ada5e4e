//! Rows from this node's replicated state and catalog. Options that may hold credentials are never shown, not even as
//! references.

use std::collections::{BTreeMap, BTreeSet};

use arrow::array::RecordBatch;
use greylag_cluster::{LinkState, health::Health};
use greylag_governance::policy::Tagging;
use greylag_protocol::{
    NodeId, Result,
    messages::control::CircuitRow,
    principal::Principal,
    schema::TableSchema,
    state::{Allowed, Description, MemberStatus, ResourceId, Role, RoleCount},
    state::{Period, Quota, QuotaKey},
};

use super::{
    cells::{Cell, batch},
    known::{Known, KnownTable},
};
use crate::{
    coordinator::{Coordinator, edges::nearest, health::Route},
    ports::edge::SECRET_OPTIONS,
    quota::leased,
};

pub fn nodes(coordinator: &Coordinator, mut health: BTreeMap<NodeId, Health>) -> Result<RecordBatch> {
    let mesh = &coordinator.ctx.mesh;
    let state = mesh.state();
    let links = mesh.links();
    let links = links.borrow();
    let (leader, _) = mesh.leader();
    let link = |node| match links.get(&node) {
        _ if node == coordinator.ctx.node => "self",
        Some(LinkState::Connected) => "connected",
        Some(LinkState::Lost) | None => "lost",
    };
    let mut row = |member: &greylag_protocol::state::Member| -> Vec<Cell> {
        let (problem, detail) = match health.remove(&member.id) {
            Some(health) => (health.problem.to_string(), health.detail),
            // The node joined while the others were being called.
            None => ("ok".to_owned(), None),
        };
        let status = match member.status {
            MemberStatus::Up => "up",
            MemberStatus::Down => "down",
            MemberStatus::Draining => "draining",
        };
        let release = state.releases.get(&member.id);
        vec![
            member.id.to_string().into(),
            member.uuid.to_string().into(),
            member.name.clone().into(),
            member.address.clone().into(),
            member.gateway.clone().into(),
            status.into(),
            Cell::Time(member.status_since_unix_ms),
            member.voter.into(),
            (leader == Some(member.id)).into(),
            member.outbound_only.into(),
            pairs(&member.labels).into(),
            member.allowed.as_ref().map(names).into(),
            link(member.id).into(),
            problem.into(),
            detail.into(),
            release.map(|release| release.name.clone()).into(),
            release.map(|release| release.level_min.0).into(),
            release.map(|release| release.level_max.0).into(),
            state.level.0.into(),
        ]
    };
    batch("nodes", state.members.values().map(&mut row).collect::<Vec<_>>())
}

/// One row per holder, and one without a node for each requested role that nobody holds.
pub fn roles(coordinator: &Coordinator) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let edges = state.sources.keys().cloned().map(Role::Edge);
    let all: BTreeSet<Role> = state.desired.keys().chain(state.held.keys()).cloned().chain(edges).collect();
    let mut rows: Vec<Vec<Cell>> = Vec::new();
    for role in all {
        let desired = match (state.desired.get(&role).map(|w| w.count), &role) {
            (Some(RoleCount::All), _) => Some("all".to_owned()),
            (Some(RoleCount::AtMost(count)), _) => Some(count.to_string()),
            (None, Role::Edge(source)) => state.sources.get(source).map(|s| s.spec.replicas.to_string()),
            (None, _) => None,
        };
        let name = role.to_string();
        let holders = state.held.get(&role).filter(|nodes| !nodes.is_empty());
        let Some(holders) = holders else {
            rows.push(vec![name.into(), Cell::Null, desired.into(), false.into(), false.into()]);
            continue;
        };
        for node in holders {
            let live = state.member(*node).is_some_and(|m| m.status != MemberStatus::Down);
            let desired = desired.clone();
            rows.push(vec![name.clone().into(), node.to_string().into(), desired.into(), true.into(), live.into()]);
        }
    }
    batch("roles", rows)
}

/// Only its managers see a source's options and errors, because both may contain host and file names. `circuits` are
/// those of all coordinators: a source may answer pings and fail sub-queries.
pub fn sources(
    coordinator: &Coordinator,
    manages: impl Fn(ResourceId) -> bool,
    circuits: &[CircuitRow],
) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let view = coordinator.catalog.view();
    let mut rows: Vec<Vec<Cell>> = Vec::new();
    for (name, source) in &state.sources {
        let known = view.catalog.sources.get(name);
        let failure = view.failures.get(name);
        let edges = nearest(&coordinator.ctx, name);
        let check_edge = |&edge: &NodeId| {
            let pinged = coordinator.health.get_outcome(&Route { source: name.clone(), version: source.version, edge });
            let open = circuits.iter().find(|row| row.is_open() && row.source == name.as_str() && row.edge == edge);
            match (pinged, open) {
                (Some(Err(error)), _) => Some(Err(error.to_string())),
                (_, Some(circuit)) => Some(Err(circuit.error.clone())),
                (pinged, None) => pinged.map(|_| Ok(())),
            }
        };
        let checked: Vec<_> = edges.iter().filter_map(check_edge).collect();
        let failing: Vec<String> = checked.iter().filter_map(|outcome| outcome.clone().err()).collect();
        let status = match (known, failure) {
            (None, Some(_)) => "unavailable",
            (None, None) => "pending",
            _ if checked.is_empty() && !edges.is_empty() => "pending",
            _ if failing.len() == checked.len() => "unreachable",
            _ if !failing.is_empty() => "degraded",
            (Some(_), None) => "ready",
            (Some(_), Some(_)) => "stale",
        };
        let error = failing.into_iter().next().or_else(|| failure.map(ToString::to_string));
        let description = state.metadata.descriptions.get(name.as_str()).map(|known| &known.value);
        let edges: Vec<String> = edges.iter().map(ToString::to_string).collect();
        let is_managed = manages(ResourceId::Source(name.clone()));
        let shown: BTreeMap<String, String> = source
            .spec
            .options
            .iter()
            .filter(|(option, _)| !SECRET_OPTIONS.contains(&option.as_str()))
            .map(|(option, value)| (option.clone(), value.clone()))
            .collect();
        rows.push(vec![
            name.to_string().into(),
            source.spec.kind.clone().into(),
            source.version.into(),
            source.spec.replicas.into(),
            edges.join(",").into(),
            status.into(),
            known.map(|schema| schema.tables.len() as u32).into(),
            is_managed.then(|| pairs(&shown)).into(),
            pairs(&source.spec.labels).into(),
            error.filter(|_| is_managed).into(),
            description.and_then(|description| description.text.clone()).into(),
            description.and_then(|description| description.owner.clone()).into(),
            state.find_organisation(name.as_str()).map(|owner| owner.name.clone()).into(),
        ]);
    }
    batch("sources", rows)
}

/// Quotas from the replicated log: the period that is currently granted from, and earlier ones that are still stored. A
/// period that has expired stays the current one until a part of the next is requested.
pub fn quotas(coordinator: &Coordinator) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let mut rows: Vec<Vec<Cell>> = Vec::new();
    let is_listed = |(key, quota): &(&QuotaKey, &Quota)| key.period != Period::Second || quota.limit.is_some();
    for (key, quota) in state.governance.quotas.quotas.iter().filter(is_listed) {
        for period in std::iter::once(&quota.current).chain(&quota.past) {
            let spent = coordinator.ctx.quota.spent(key, period);
            let (rate, limit) = if key.period == Period::Second { (quota.limit, None) } else { (None, quota.limit) };
            rows.push(vec![
                key.organisation.clone().into(),
                key.agent.clone().into(),
                key.period.to_string().into(),
                Cell::Time(period.start_unix_ms),
                Cell::Time(period.end_unix_ms),
                limit.into(),
                period.settled.into(),
                leased(period).into(),
                spent.into(),
                (period.open.len() as u32).into(),
                limit.map(|limit| limit.saturating_sub(spent)).into(),
                rate.into(),
            ]);
        }
    }
    batch("quotas", rows)
}

/// Tables of all sources and the system tables, as far as the principal may know of them. A source whose schema could
/// not be read has one row with the reason. Row counts and sizes are shown only to principals that may see all of the
/// table.
pub fn tables(known: &Known, reader: &Principal) -> Result<RecordBatch> {
    let mut rows: Vec<Vec<Cell>> = Vec::new();
    for known in &known.tables {
        let (table, key, description) = (known.table(), known.primary_key(), known.find_description(None));
        rows.push(vec![
            known.name.source.clone().into(),
            known.name.schema.clone().into(),
            known.name.table.clone().into(),
            known.kind().into(),
            table.filter(|_| known.visibility.whole).and_then(|table| table.rows).into(),
            table.filter(|_| known.visibility.plain).and_then(|table| table.bytes).into(),
            shown_columns(known).into(),
            (!key.is_empty()).then(|| key.join(",")).into(),
            table.and_then(|table| left_out(table, known)).into(),
            known.comment.clone().into(),
            description.and_then(|description| description.owner.clone()).into(),
            list_terms(description).into(),
            known.visibility.readable.into(),
            join_distinct(&known.visibility.filtered_by).into(),
        ]);
    }
    // Only administrators see the errors of a source, because they may contain host and file names.
    for (name, error) in known.unavailable.iter().filter(|_| reader.is_admin()) {
        let empty = || Cell::from("");
        rows.push(vec![
            name.to_string().into(),
            empty(),
            empty(),
            "source".into(),
            Cell::Null,
            Cell::Null,
            0u32.into(),
            Cell::Null,
            error.to_string().into(),
            Cell::Null,
            Cell::Null,
            empty(),
            false.into(),
            Cell::Null,
        ]);
    }
    batch("tables", rows)
}

/// Columns that a statement of the reader can name.
pub fn columns(coordinator: &Coordinator, known: &Known) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let tagging: Vec<Tagging> =
        state.governance.tags.iter().flat_map(|(tag, places)| Tagging::of(tag, &places.value)).collect();
    let mut rows: Vec<Vec<Cell>> = Vec::new();
    for known in &known.tables {
        let tags = known.tags(&tagging, &state);
        let columns = known.columns.fields().iter().zip(tags).enumerate();
        let shown =
            columns.filter(|(_, (field, _))| !known.is_hidden(field.name()) && !is_unsupported(known, field.name()));
        for (position, (at, (field, tags))) in (1u32..).zip(shown) {
            let (native, description) = (known.native(at), known.find_description(Some(field.name())));
            let masks = || known.visibility.masks.iter().filter(|mask| mask.column == *field.name());
            let in_key = known.primary_key().iter().position(|key| key == field.name());
            rows.push(vec![
                known.name.source.clone().into(),
                known.name.schema.clone().into(),
                known.name.table.clone().into(),
                field.name().clone().into(),
                position.into(),
                field.data_type().to_string().into(),
                native.map(|native| native.type_name.clone()).into(),
                field.is_nullable().into(),
                in_key.map(|at| at as u32 + 1).into(),
                tags.into(),
                known.visibility.masked.contains(field.name()).into(),
                known.find_comment(at).into(),
                description.and_then(|description| description.owner.clone()).into(),
                list_terms(description).into(),
                join_distinct(masks().map(|mask| &mask.mask)).into(),
                join_distinct(masks().flat_map(|mask| &mask.policies)).into(),
                known.find_logical_type(at).into(),
            ]);
        }
    }
    batch("columns", rows)
}

fn list_terms(description: Option<&Description>) -> String {
    description.map(|description| description.terms.join(",")).unwrap_or_default()
}

/// `None` if there are none.
fn join_distinct<'a>(texts: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let texts: BTreeSet<&str> = texts.into_iter().map(String::as_str).collect();
    (!texts.is_empty()).then(|| Vec::from_iter(texts).join(", "))
}

fn is_unsupported(known: &KnownTable, column: &str) -> bool {
    known.table().is_some_and(|table| table.unsupported.iter().any(|(name, _)| name == column))
}

/// Number of columns that a statement can read.
fn shown_columns(known: &KnownTable) -> u32 {
    let names = known.columns.fields().iter().map(|field| field.name());
    names.filter(|name| !known.is_hidden(name) && !is_unsupported(known, name)).count() as u32
}

/// Columns with unsupported types, except hidden ones.
fn left_out(table: &TableSchema, known: &KnownTable) -> Option<String> {
    let shown = table.unsupported.iter().filter(|(column, _)| !known.is_hidden(column));
    let left_out: Vec<String> = shown.map(|(column, of)| format!("column `{column}`: type `{of}`")).collect();
    (!left_out.is_empty()).then(|| format!("left out: {}", left_out.join(", ")))
}

/// Example: `edge:a,voter`.
fn names(allowed: &BTreeSet<Allowed>) -> String {
    allowed.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Example: `a=1,b=2`.
fn pairs(map: &BTreeMap<String, String>) -> String {
    map.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// Views that the reader can list. Only administrators see their queries, which may name what others must not know.
pub fn views(coordinator: &Coordinator, known: &Known, reader: &Principal) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let rows = known.tables.iter().filter(|table| table.kind() == "view").filter_map(|table| {
        let view = state.views.get(&table.name.table)?;
        let measures = view.value.measures.iter().map(|(name, sql)| format!("{name} = {sql}"));
        Some(vec![
            view.value.name.clone().into(),
            view.version.into(),
            table.comment.clone().into(),
            measures.collect::<Vec<_>>().join("\n").into(),
            reader.is_admin().then(|| view.value.sql.clone()).into(),
        ])
    });
    batch("views", rows.collect::<Vec<_>>())
}
