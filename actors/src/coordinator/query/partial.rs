//! Partial results: the sources that a statement does without, because they cannot be reached. It is planned again
//! without each, and the engine decides whether that is possible. A stream that merely ended would leave half a
//! branch, or invent rows under an anti join.
//!
//! INVARIANT: the caller learns the label before the first row, and from then on it does not change. So a result that
//! may become partial is announced only when it is complete.

use std::collections::{BTreeMap, BTreeSet};

use greylag_protocol::{ErrorCode, MeshError, SourceName};

use super::{sources::list_described_sources, state::Query};
use crate::{
    coordinator::edges::{candidates, find_restart_grace},
    ports::planner::References,
};

/// The sources that a statement does without.
#[derive(Default)]
pub struct Omissions {
    sources: BTreeMap<SourceName, Cause>,
    has_looked_for_losses: bool,
}

/// Why a source is left out.
enum Cause {
    /// The source has not been tried, since the mesh knows of no live edge.
    NoLiveEdge,
    Failed(MeshError),
}

impl Omissions {
    pub fn contains(&self, source: &SourceName) -> bool {
        self.sources.contains_key(source)
    }

    pub fn list_sources(&self) -> BTreeSet<SourceName> {
        self.sources.keys().cloned().collect()
    }

    /// Spares the statement the wait for sources whose edges are known to be down. Only the first call looks for them.
    pub fn omit_known_losses(&mut self, query: &Query, references: &References) {
        if self.has_looked_for_losses || !is_possible(query, references) {
            return;
        }
        self.has_looked_for_losses = true;
        let ctx = query.ctx();
        for source in list_described_sources(references) {
            let has_no_edge = candidates(ctx, &query.coordinator.circuits, source).is_empty();
            if has_no_edge && find_restart_grace(ctx, source).is_zero() {
                self.sources.insert(source.clone(), Cause::NoLiveEdge);
            }
        }
    }

    /// Returns whether the statement goes on without the source of this error. That is true at most once for each
    /// source.
    pub fn omit_source(&mut self, query: &Query, references: &References, error: &MeshError) -> bool {
        let Some(source) = &error.source else { return false };
        let omits = is_possible(query, references)
            && is_unreachable(query, source, error.code)
            && list_described_sources(references).contains(&source)
            && !self.contains(source);
        if omits {
            self.sources.insert(source.clone(), Cause::Failed(error.clone()));
            // Otherwise the next source would be given up at its first failure.
            query.runs.restarts.refill(query.ctx().limits.query_restarts_max);
        }
        omits
    }

    /// Handles an `error` of planning. If the statement needs a source that was left out without being tried, the source
    /// is taken back: the statement is planned again, and waits for it like any other. Otherwise the statement fails.
    pub fn take_back(&mut self, error: MeshError) -> Result<(), MeshError> {
        let cause = match &error.source {
            Some(source) if error.code == ErrorCode::NoEdge => self.sources.remove(source),
            _ => None,
        };
        match cause {
            Some(Cause::NoLiveEdge) => Ok(()),
            Some(Cause::Failed(cause)) => {
                Err(MeshError { message: format!("{}; {}", cause.message, error.message), ..cause })
            }
            None => Err(error),
        }
    }
}

/// Whether the statement may still lose sources.
pub fn is_possible(query: &Query, references: &References) -> bool {
    query.session.options.partial_results && !query.is_announced() && references.statement.has_union()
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
