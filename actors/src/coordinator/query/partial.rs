//! Partial results: the sources that a statement does without, because they cannot be reached. It is planned again
//! without each, and the engine decides whether that is possible.
//!
//! INVARIANT: the caller learns the label before the first row, and from then on it does not change. So a result that
//! may become partial is announced only when it is complete.

use std::collections::{BTreeMap, BTreeSet};

use arrow::datatypes::SchemaRef;
use greylag_protocol::{ErrorCode, MeshError, SourceName, partial::set_label};

use super::{pins, planning::Prepared, state::Query};
use crate::{
    coordinator::edges::{candidates, find_restart_grace},
    ports::planner::References,
};

#[derive(Default)]
pub struct Omissions {
    /// With the error of each. `None` for one that has not been tried, since the mesh knows of no live edge.
    sources: BTreeMap<SourceName, Option<MeshError>>,
    has_looked: bool,
}

impl Omissions {
    pub fn contains(&self, source: &SourceName) -> bool {
        self.sources.contains_key(source)
    }

    pub fn list_sources(&self) -> BTreeSet<SourceName> {
        self.sources.keys().cloned().collect()
    }

    /// Returns the statement's error for one of planning. `None` if it needs a source that has not been tried: it is
    /// planned again, and waits for that source like any other statement.
    pub fn explain_refusal(&mut self, error: MeshError) -> Option<MeshError> {
        let needed = error.source.as_ref().filter(|_| error.code == ErrorCode::NoEdge);
        let Some(cause) = needed.and_then(|source| self.sources.remove(source)) else { return Some(error) };
        cause.map(|cause| MeshError { message: format!("{}; {}", cause.message, error.message), ..cause })
    }
}

/// Whether the statement may still lose sources.
pub fn is_possible(query: &Query, references: &References) -> bool {
    query.session.options.partial_results && !query.is_announced() && references.statement.has_union()
}

/// Spares the statement the wait for sources whose edges are known to be down, once.
pub fn omit_known_losses(query: &Query, references: &References) {
    if !is_possible(query, references) || std::mem::replace(&mut query.omissions.lock().has_looked, true) {
        return;
    }
    let (ctx, circuits) = (query.ctx(), &query.coordinator.circuits);
    for source in pins::list_described_sources(references) {
        if candidates(ctx, circuits, source).is_empty() && find_restart_grace(ctx, source).is_zero() {
            query.omissions.lock().sources.insert(source.clone(), None);
        }
    }
}

/// Whether the statement goes on without the source of this error. That is true at most once for each source.
pub fn omit_source(query: &Query, references: &References, error: &MeshError) -> bool {
    let Some(source) = &error.source else { return false };
    let omits = is_possible(query, references)
        && is_unreachable(query, source, error.code)
        && pins::list_described_sources(references).contains(&source)
        && !query.omissions.lock().contains(source);
    if omits {
        query.omissions.lock().sources.insert(source.clone(), Some(error.clone()));
        // Otherwise the next source would be given up at its first failure.
        query.restarts.refill(query.ctx().limits.query_restarts_max);
    }
    omits
}

fn is_unreachable(query: &Query, source: &SourceName, code: ErrorCode) -> bool {
    match code {
        ErrorCode::NoEdge | ErrorCode::PeerUnreachable | ErrorCode::SourceUnreachable | ErrorCode::CircuitOpen => true,
        // These have other causes too.
        ErrorCode::NodesLost | ErrorCode::TruncatedStream | ErrorCode::ShuttingDown => {
            !candidates(query.ctx(), &query.coordinator.circuits, source).iter().any(|edge| edge.linked)
        }
        _ => false,
    }
}

fn list_missing(prepared: &Prepared) -> Vec<String> {
    prepared.references.catalog.missing.iter().map(SourceName::to_string).collect()
}

/// Tells the audit log and `system.queries` what the plan leaves out.
pub fn note_missing(query: &Query, prepared: &Prepared) {
    if query.session.options.partial_results {
        query.history.note_missing(list_missing(prepared));
        query.findings.lock().missing = list_missing(prepared);
    }
}

/// The schema of the plan's result, with its label.
pub fn label_schema(prepared: &Prepared) -> SchemaRef {
    let label = list_missing(prepared).join(",");
    set_label(prepared.plan.schema(), (!label.is_empty()).then_some(label.as_str()))
}
