//! Remembers what each database role may read at its source. The database checks every sub-query itself, so an outdated
//! answer reveals no row there.
//!
//! INVARIANT: an answer is used only for the role and the declaration that it was read for.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_ports::ByteLru;
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result, ids::SourceName, source_role::Privileges, state::Source,
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::{
    Coordinator,
    circuits::Circuits,
    edges::{list_privileges, nearest},
    health::{Route, SourceHealth},
    query::asking::Asker,
};
use crate::{context::NodeCtx, policy::port::RolePrivileges};

/// The age at which an answer is read again, unless `timing.schema_ttl_ms` is shorter.
const AGE_MAX: Duration = Duration::from_secs(10);
/// One edge may take this long to list the privileges of a role.
const READ_MAX: Duration = Duration::from_secs(10);
const BYTES_MAX: usize = 32 << 20;
/// A role, a table or a column takes about this much memory.
const ENTRY_BYTES: usize = 200;

pub(super) struct PrivilegeCache {
    ctx: Arc<NodeCtx>,
    health: Arc<SourceHealth>,
    circuits: Arc<Circuits>,
    slots: Mutex<ByteLru<(SourceName, String), Slot>>,
}

/// The lock is held during a read, so that concurrent statements of a role share it.
type Slot = Arc<tokio::sync::Mutex<Option<Answer>>>;

struct Answer {
    source: Source,
    valid_until: Instant,
    outcome: Result<Arc<Privileges>>,
}

impl PrivilegeCache {
    pub(super) fn new(Coordinator { ctx, health, circuits, .. }: &Coordinator) -> Self {
        Self { ctx: ctx.clone(), health: health.clone(), circuits: circuits.clone(), slots: Mutex::default() }
    }

    fn find_slot(&self, key: &(SourceName, String)) -> Slot {
        let mut slots = self.slots.lock();
        if let Some(slot) = slots.get(key) {
            return slot.clone();
        }
        let slot = Slot::default();
        slots.shrink_to(BYTES_MAX);
        slots.put(key.clone(), slot.clone(), ENTRY_BYTES);
        slot
    }

    fn resize_slot(&self, key: (SourceName, String), slot: Slot, bytes: usize) {
        let mut slots = self.slots.lock();
        slots.put(key, slot, bytes);
        slots.shrink_to(BYTES_MAX);
    }

    /// Asks each edge once. Edges whose source is silent are left out, so that it delays no listing of other sources.
    async fn ask_edges(&self, declared: &Source, role: &str) -> Result<Arc<Privileges>> {
        let source = &declared.spec.name;
        let mut failure = MeshError::new(ErrorCode::NoEdge, format!("no edge reaches `{source}`"));
        for edge in nearest(&self.ctx, source) {
            let ping = self.health.get_outcome(&Route { source: source.clone(), version: declared.version, edge });
            if matches!(ping, Some(Err(error)) if error.code == ErrorCode::SourceUnreachable) {
                continue;
            }
            match list_privileges(&self.ctx, source, edge, role, READ_MAX).await {
                Err(error) if error.code != ErrorCode::Denied => failure = error,
                outcome => return outcome.map(Arc::new),
            }
        }
        Err(failure.of_source(source.clone()))
    }
}

#[async_trait]
impl RolePrivileges for PrivilegeCache {
    async fn await_privileges(&self, source: &Source, role: &str, query: QueryId) -> Result<Arc<Privileges>> {
        match self.find_privileges(source, role).await {
            Err(error) if error.is_retryable() => {}
            outcome => return outcome,
        }
        let name = &source.spec.name;
        let asker = Asker { ctx: &self.ctx, circuits: &self.circuits, query, excluded: &[], spread: 0 };
        let (_, privileges) =
            asker.ask_edges(name, |edge| list_privileges(&self.ctx, name, edge, role, READ_MAX)).await?;
        Ok(Arc::new(privileges))
    }

    async fn find_privileges(&self, source: &Source, role: &str) -> Result<Arc<Privileges>> {
        let arrived = Instant::now();
        let key = (source.spec.name.clone(), role.to_owned());
        let slot = self.find_slot(&key);
        let mut answer = slot.lock().await;
        let known = answer.as_ref().filter(|known| known.source == *source);
        if let Some(known) = known.filter(|known| arrived < known.valid_until) {
            return known.outcome.clone();
        }
        let mut lifetime = AGE_MAX.min(Duration::from_millis(self.ctx.timing.schema_ttl_ms));
        let mut outcome = self.ask_edges(source, role).await;
        if outcome.as_ref().is_err_and(|error| error.code != ErrorCode::Denied) {
            // The former answer lets a statement wait for the source, or leave it out, as any other would.
            if let Some(Answer { outcome: Ok(former), .. }) = known {
                outcome = Ok(former.clone());
            }
            // A source that is slow to fail is asked less often.
            lifetime = lifetime.min(arrived.elapsed());
        }
        let entries = 1 + source.spec.options.len() + outcome.as_deref().map_or(0, count_entries);
        self.resize_slot(key, slot.clone(), entries * ENTRY_BYTES);
        *answer =
            Some(Answer { source: source.clone(), valid_until: Instant::now() + lifetime, outcome: outcome.clone() });
        outcome
    }
}

fn count_entries(privileges: &Privileges) -> usize {
    let tables = privileges.values().flat_map(|tables| tables.values());
    tables.map(|table| 1 + table.columns.iter().flatten().count()).sum()
}
