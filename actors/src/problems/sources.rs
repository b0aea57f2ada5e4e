//! The status of a source, for `system.sources` and the list of problems. A coordinator goes by its pings of all edges
//! and by its catalog. Any other node knows only the pings of its own edges.

use greylag_protocol::{
    NodeId, SourceName,
    messages::control::CircuitRow,
    state::{ControlState, Role, Source},
};

use crate::{
    NodeCtx,
    coordinator::{Coordinator, catalog::core::CatalogView, edges::nearest, health::Route},
};

/// `docs/operations.md` explains each status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceStatus {
    Ready,
    Degraded,
    Unreachable,
    Stale,
    Unavailable,
    Pending,
}

impl SourceStatus {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Degraded => "degraded",
            Self::Unreachable => "unreachable",
            Self::Stale => "stale",
            Self::Unavailable => "unavailable",
            Self::Pending => "pending",
        }
    }
}

/// A source as one node sees it.
#[derive(Debug, Clone)]
pub struct SourceCondition {
    pub name: SourceName,
    pub status: SourceStatus,
    /// The live edges, the nearest first.
    pub edges: Vec<NodeId>,
    pub error: Option<String>,
}

impl SourceCondition {
    /// Judges a source as a coordinator. It takes circuits, because a source may answer pings and yet fail sub-queries.
    pub fn check(coordinator: &Coordinator, view: &CatalogView, source: &Source, circuits: &[CircuitRow]) -> Self {
        let name = &source.spec.name;
        let read_failure = view.failures.get(name);
        let edges = nearest(&coordinator.ctx, name);
        let checks = EdgeChecks::collect(coordinator, source, &edges, circuits);
        let status = match (view.catalog.sources.get(name), read_failure) {
            (None, Some(_)) => SourceStatus::Unavailable,
            (None, None) => SourceStatus::Pending,
            _ if checks.working == 0 && checks.errors.is_empty() && !edges.is_empty() => SourceStatus::Pending,
            _ if checks.working == 0 => SourceStatus::Unreachable,
            _ if !checks.errors.is_empty() => SourceStatus::Degraded,
            (Some(_), None) => SourceStatus::Ready,
            (Some(_), Some(_)) => SourceStatus::Stale,
        };
        let error = checks.errors.into_iter().next().or_else(|| read_failure.map(ToString::to_string));
        Self { name: name.clone(), status, edges, error }
    }

    /// Judges a source without a coordinator. Returns `None` if only other nodes serve it.
    pub fn check_locally(ctx: &NodeCtx, state: &ControlState, name: &SourceName) -> Option<Self> {
        let role = Role::Edge(name.clone());
        if !state.holds(ctx.node, &role) {
            let is_served = !state.live_holders(&role).is_empty();
            let unserved =
                Self { name: name.clone(), status: SourceStatus::Unreachable, edges: Vec::new(), error: None };
            return if is_served { None } else { Some(unserved) };
        }
        let (status, error) = match ctx.vitals.get_ping(name) {
            None => (SourceStatus::Pending, None),
            Some(Ok(())) => (SourceStatus::Ready, None),
            Some(Err(error)) => (SourceStatus::Unreachable, Some(error.to_string())),
        };
        Some(Self { name: name.clone(), status, edges: vec![ctx.node], error })
    }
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
    fn collect(coordinator: &Coordinator, source: &Source, edges: &[NodeId], circuits: &[CircuitRow]) -> Self {
        let name = &source.spec.name;
        let mut checks = Self::default();
        for &edge in edges {
            let ping = coordinator.health.get_outcome(&Route { source: name.clone(), version: source.version, edge });
            let open_circuit = circuits
                .iter()
                .find(|circuit| circuit.is_open() && circuit.source == name.as_str() && circuit.edge == edge);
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
