//! Makes the rows of `system.sources` and `system.circuits`.
//!
//! INVARIANT: options that may hold credentials are never shown, not even as references. Other options and errors may
//! contain the names of hosts and files, so only a source's managers see them, and only administrators those of
//! circuits.

use arrow::array::RecordBatch;
use greylag_protocol::{
    NodeId, Result, SourceName,
    messages::control::CircuitRow,
    principal::Principal,
    state::{ControlState, ResourceId, SourceSpec, refers_to_vault},
};

use super::lists::{join_items, join_pairs};
use crate::{
    coordinator::Coordinator,
    ports::edge::SECRET_OPTIONS,
    problems::SourceCondition,
    system_catalog::sources::{CIRCUITS, CircuitsRow, SOURCES, SourcesRow},
};

/// Lists the sources. It takes the circuits of all coordinators, because a source may answer pings and yet fail
/// sub-queries.
pub fn list_sources(
    coordinator: &Coordinator,
    manages: impl Fn(ResourceId) -> bool,
    circuits: &[CircuitRow],
) -> Result<RecordBatch> {
    let state = coordinator.ctx.mesh.state();
    let view = coordinator.catalog.view();
    let mut rows = Vec::new();
    for (name, source) in &state.sources {
        let schema = view.catalog.sources.get(name);
        let condition = SourceCondition::check(coordinator, &view, source, circuits);
        let description = state.metadata.descriptions.get(name.as_str()).map(|stored| &stored.value);
        let is_managed = manages(ResourceId::Source(name.clone()));
        let sealed = Some(source.spec.list_sealed_options()).filter(|options| is_managed && !options.is_empty());
        rows.push(SourcesRow {
            name: name.to_string(),
            kind: source.spec.kind.clone(),
            version: source.version,
            replicas: source.spec.replicas,
            edges: join_items(condition.edges),
            status: condition.status.as_str(),
            tables: schema.map(|schema| schema.tables.len() as u32),
            options: is_managed.then(|| write_public_options(&source.spec)),
            labels: join_pairs(&source.spec.labels),
            error: if is_managed { condition.error } else { None },
            comment: description.and_then(|description| description.text.clone()),
            owner: description.and_then(|description| description.owner.clone()),
            organisation: state.find_organisation(name.as_str()).map(|owner| owner.name.clone()),
            sealed_for: sealed.as_ref().map(|options| join_items(list_key_holders(&state, name, options))),
            sealed_options: sealed.map(join_items),
        });
    }
    SOURCES.build_batch(rows)
}

pub fn list_circuits(circuits: Vec<CircuitRow>, reader: &Principal) -> Result<RecordBatch> {
    CIRCUITS.build_batch(circuits.into_iter().map(|circuit| CircuitsRow {
        coordinator: circuit.coordinator.to_string(),
        source: circuit.source,
        edge: circuit.edge.to_string(),
        state: circuit.state,
        failures: circuit.failures,
        failing_ms: circuit.failing_ms,
        next_try_ms: circuit.next_try_ms,
        error: reader.is_admin().then_some(circuit.error),
    }))
}

fn list_key_holders(state: &ControlState, source: &SourceName, options: &[&str]) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = state.members.keys().copied().collect();
    for option in options {
        let secret = state.find_sealed(source, option);
        nodes.retain(|node| secret.is_some_and(|secret| secret.wrapped_keys.contains_key(node)));
    }
    nodes
}

/// Writes the options that cannot hold credentials.
fn write_public_options(spec: &SourceSpec) -> String {
    join_pairs(
        spec.options
            .iter()
            .filter(|(option, value)| !SECRET_OPTIONS.contains(&option.as_str()) && !refers_to_vault(option, value)),
    )
}
