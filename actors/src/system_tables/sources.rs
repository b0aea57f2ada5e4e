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
    coordinator::{Coordinator, edges::nearest, health::Route},
    ports::edge::SECRET_OPTIONS,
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
        let read_failure = view.failures.get(name);
        let edges = nearest(&coordinator.ctx, name);
        let checks = EdgeChecks::collect(coordinator, name, source.version, &edges, circuits);
        let status = match (schema, read_failure) {
            (None, Some(_)) => "unavailable",
            (None, None) => "pending",
            _ if checks.working == 0 && checks.errors.is_empty() && !edges.is_empty() => "pending",
            _ if checks.working == 0 => "unreachable",
            _ if !checks.errors.is_empty() => "degraded",
            (Some(_), None) => "ready",
            (Some(_), Some(_)) => "stale",
        };
        let error = checks.errors.into_iter().next().or_else(|| read_failure.map(ToString::to_string));
        let description = state.metadata.descriptions.get(name.as_str()).map(|stored| &stored.value);
        let is_managed = manages(ResourceId::Source(name.clone()));
        let sealed = Some(source.spec.list_sealed_options()).filter(|options| is_managed && !options.is_empty());
        rows.push(SourcesRow {
            name: name.to_string(),
            kind: source.spec.kind.clone(),
            version: source.version,
            replicas: source.spec.replicas,
            edges: join_items(edges),
            status,
            tables: schema.map(|schema| schema.tables.len() as u32),
            options: is_managed.then(|| write_public_options(&source.spec)),
            labels: join_pairs(&source.spec.labels),
            error: if is_managed { error } else { None },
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

/// What pings and circuits say about the edges of one source. An edge about which neither says anything is not counted.
#[derive(Default)]
struct EdgeChecks {
    /// The number of edges through which the source answers.
    working: usize,
    /// The error of each edge that fails.
    errors: Vec<String>,
}

impl EdgeChecks {
    fn collect(
        coordinator: &Coordinator,
        source: &SourceName,
        version: u64,
        edges: &[NodeId],
        circuits: &[CircuitRow],
    ) -> Self {
        let mut checks = Self::default();
        for &edge in edges {
            let ping = coordinator.health.get_outcome(&Route { source: source.clone(), version, edge });
            let open_circuit = circuits
                .iter()
                .find(|circuit| circuit.is_open() && circuit.source == source.as_str() && circuit.edge == edge);
            if let Some(Err(error)) = &ping {
                checks.errors.push(error.to_string());
            } else if let Some(circuit) = open_circuit {
                checks.errors.push(circuit.error.clone());
            } else if ping.is_some() {
                checks.working += 1;
            }
        }
        checks
    }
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
