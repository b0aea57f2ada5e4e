//! Pool: chooses the pool of a statement, and takes a place in it.
//!
//! A plan depends on the pool's workers and memory, and the pool may depend on the plan's cost. So a statement is planned
//! for the pool that it would have if it cost nothing, and once more if its cost sends it to another.
//!
//! INVARIANT: a statement that waits in its pool holds no permit of its coordinator, no thread and no decision. So it
//! holds up no other pool, and runs under the policies of the moment at which it is admitted.

use std::sync::Arc;

use greylag_protocol::{
    Result,
    state::{PoolTerms, StatementCost, choose_pool},
};

use super::{
    admission,
    prepared::{Authorized, Prepared},
    state::Query,
};
use crate::{
    pools::{Claim, Place},
    system_catalog,
};

/// What is known of a statement's pool.
pub(super) struct PoolChoice {
    pub terms: Option<Arc<PoolTerms>>,
    /// Whether the statement's cost has been considered.
    is_final: bool,
}

impl PoolChoice {
    /// A statement that has waited in a pool, or that another coordinator has moved here, stays in its pool.
    pub(super) fn begin(query: &Query) -> Self {
        let pools = &query.ctx().mesh.state().pools;
        let known = query.find_pool().or_else(|| query.moved.as_ref()?.pool.clone());
        let is_final = known.is_some() || query.moved.is_some();
        let name = match is_final {
            true => known.as_deref(),
            false => choose_pool(pools, &query.session.principal, StatementCost::default()),
        };
        Self { terms: name.and_then(|name| PoolTerms::find(pools, name)).map(Arc::new), is_final }
    }

    /// Administrators read system tables outside of any pool, so that they can see why a pool is full.
    pub(super) fn exempt_inspection(&mut self, query: &Query, authorized: &Authorized) {
        let tables = authorized.grant.tables();
        let is_inspection = query.session.principal.is_admin()
            && !tables.is_empty()
            && tables.iter().all(|table| system_catalog::schema_of(table).is_some());
        if is_inspection {
            *self = Self { terms: None, is_final: true };
        }
    }

    /// Chooses by the cost of the first plan. Returns whether the statement has to be planned for another pool.
    pub(super) fn reconsider(&mut self, query: &Query, prepared: &Prepared) -> bool {
        if self.is_final {
            return false;
        }
        self.is_final = true;
        let Some(cost) = prepared.plan.get_cost() else { return false };
        let pools = &query.ctx().mesh.state().pools;
        let name = choose_pool(pools, &query.session.principal, cost);
        if name == self.get_name() {
            return false;
        }
        self.terms = name.and_then(|name| PoolTerms::find(pools, name)).map(Arc::new);
        true
    }

    pub(super) fn get_name(&self) -> Option<&str> {
        self.terms.as_ref().map(|terms| terms.name.as_str())
    }
}

/// Takes a place in the statement's pool, unless it has one or needs none. Returns the place if it is one in the queue.
/// GL5013 if the queue is full.
pub(super) async fn enter(query: &Query, choice: &PoolChoice, prepared: &Prepared) -> Result<Option<Place>> {
    let Some(terms) = &choice.terms else { return Ok(None) };
    if prepared.plan.has_answer() || query.find_pool().is_some() {
        return Ok(None);
    }
    query.history.note_pool(&terms.name);
    let request = admission::request(&query.session.principal, &query.ctx().mesh.state().governance.settings.value);
    let claim = Claim {
        pool: terms.name.clone(),
        priority: request.priority,
        organisation: request.tenant,
        weight: request.weight,
        principal: request.principal.unwrap_or_default(),
    };
    let connection = query.session.options.connection.upgrade().map(|connection| connection.get_process_id());
    let place = query.ctx().pools.take_place(claim, terms.counted_pool.as_deref(), connection).await?;
    if !place.is_admitted() {
        return Ok(Some(place));
    }
    occupy(query, place);
    Ok(None)
}

/// Waits until the statement may run in its pool.
pub(super) async fn await_turn(query: &Query, mut place: Place) -> Result<()> {
    place.await_admission().await?;
    occupy(query, place);
    Ok(())
}

fn occupy(query: &Query, mut place: Place) {
    let meter = query.runs.meter.clone();
    place.watch_cpu(move || meter.measure_own_compute());
    query.hold_place(place);
}
