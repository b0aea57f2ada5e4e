//! Statements that were described a moment ago. Their decision and plan are used when they are run, so that a client
//! which asks for the schema first does not pay twice, and both calls are one query: it is authorized and planned
//! once, and has one row in `system.queries` and one `statement` record in the audit log. If the client executes it later
//! or at another node, or if policies or schemas have changed, it is a new query. So is a background statement: whenever
//! its result is read, it is authorized again by the original request, which a description does not keep.
//!
//! INVARIANT: a plan is used only by its own principal, for the same statement, while policies and schemas are those it
//! was made with.

use std::{collections::BTreeMap, sync::Arc};

use arrow::array::RecordBatch;
use greylag_protocol::{QueryId, SourceName, name::TableName, row_bytes::batch_bytes, statement::Session};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

use super::{prepared::Prepared, request::StatementRequest};
use crate::{coordinator::Coordinator, history::QueryEntry};

/// Descriptions kept at one coordinator; the oldest go first.
const DESCRIBED_MAX: usize = 256;
/// Bytes of all of them. The newest is kept whatever its size.
const BYTES_MAX: usize = 64 << 20;
/// Most that the syntax tree takes for each byte of text: lists of digits have a node for every second one.
const TREE_BYTES: usize = 200;
/// How long one is kept.
const KEPT_MAX: Duration = Duration::from_secs(30);

/// A statement that may be run soon.
pub struct Described {
    pub query: QueryId,
    pub history: Arc<QueryEntry>,
    pub prepared: Prepared,
    pub(super) session: Session,
    pub(super) sql: String,
    pub(super) parameters: Option<RecordBatch>,
    pub(super) since: Instant,
}

impl Described {
    fn bytes(&self) -> usize {
        let parameters = self.parameters.as_ref().map_or(0, batch_bytes) as usize;
        self.sql.len() * TREE_BYTES + parameters + self.prepared.plan.bytes()
    }
}

/// In the order of their ids, which is that of time. `None` once the coordinator has stopped.
pub struct DescribedQueries(Mutex<Option<BTreeMap<QueryId, Described>>>);

impl Default for DescribedQueries {
    fn default() -> Self {
        Self(Mutex::new(Some(BTreeMap::new())))
    }
}

impl DescribedQueries {
    pub(super) fn keep(&self, described: Described) {
        let mut kept = self.0.lock();
        let Some(all) = kept.as_mut() else { return };
        all.insert(described.query, described);
        let mut displaced = Vec::new();
        let mut bytes: usize = all.values().map(Described::bytes).sum();
        while all.len() > DESCRIBED_MAX || all.len() > 1 && bytes > BYTES_MAX {
            let Some((_, oldest)) = all.pop_first() else { break };
            bytes -= oldest.bytes();
            displaced.push(oldest);
        }
        drop(kept);
        // Dropping a plan may take long.
        drop(displaced);
    }

    /// The description that this request names, if it still holds.
    pub fn take(&self, coordinator: &Coordinator, request: &StatementRequest) -> Option<Described> {
        let described = self.0.lock().as_mut()?.remove(&request.session.options.described?)?;
        let same = described.sql == request.sql
            && described.parameters == request.parameters
            && described.session.principal == request.session.principal
            && described.session.gateway == request.session.gateway
            && described.session.claims == request.session.claims
            && described.session.options.dialect == request.session.options.dialect
            && described.session.options.for_planning() == request.session.options.for_planning();
        (same && described.prepared.holds(coordinator)).then(|| {
            described.history.continued(described.since);
            described
        })
    }

    /// Forgets all of them, and keeps no more: their plans may hold the coordinator.
    pub fn close(&self) {
        let all = self.0.lock().take();
        drop(all);
    }

    /// Forgets those that nobody has run in time.
    pub fn sweep(&self) {
        let mut kept = self.0.lock();
        let Some(all) = kept.as_mut() else { return };
        let old = all.extract_if(.., |_, described| described.since.elapsed() >= KEPT_MAX).collect::<Vec<_>>();
        drop(kept);
        drop(old);
    }
}

impl Prepared {
    /// Whether policies and the schemas of its sources are those it was made with.
    fn holds(&self, coordinator: &Coordinator) -> bool {
        let view = coordinator.catalog.view();
        let current = view.choose_catalog(&*self.references.statement);
        let state = coordinator.ctx.mesh.state();
        let unchanged = |source: &str| {
            let Ok(source) = SourceName::new(source) else { return true };
            match (self.references.catalog.sources.get(&source), current.sources.get(&source)) {
                (Some(before), Some(now)) => Arc::ptr_eq(before, now) || before == now,
                (before, now) => before.is_none() && now.is_none(),
            }
        };
        // A commit may have come between, and the decision has the version of each written table.
        let is_written = |table: &TableName| {
            state.is_writable(&table.source) && state.find_publication(table).is_none() && !state.is_memory_table(table)
        };
        self.grant.epoch() >= state.governance.decided_since
            && !self.references.tables.iter().any(is_written)
            && self.references.tables.iter().all(|table| unchanged(&table.source))
    }
}
