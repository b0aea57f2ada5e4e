//! The workers of one run, from its coordinator's side: asks them to take part, sends them their tasks, and counts what
//! they report as the statement's own.
//!
//! | file | what it does |
//! |---|---|
//! | `enlisted` | asks the workers, and is what the engine sees of them |
//! | `remote` | talks to the worker of one other node |
//! | `ledger` | counts what workers report, and passes their news on |
//! | `core` | decides when and where tasks that keep their output run, and which of them run again; pure |
//! | `deal` | divides the inputs of a join among its tasks by their measured sizes; pure |
//! | `driver` | carries these decisions out |
//!
//! INVARIANT: dropping the [`Crew`] ends the run on every worker.

mod core;
#[cfg(test)]
mod core_test;
mod deal;
mod driver;
mod enlisted;
mod ledger;
mod remote;

use std::sync::Arc;

use greylag_protocol::{
    Result, SourceName,
    messages::control::TableName,
    principal::Principal,
    state::{PoolTerms, Role, is_pool_chosen_by_cost},
};
use tokio::sync::OnceCell;
use tokio_util::sync::DropGuard;

pub(super) use self::driver::blame_worker;
use self::{enlisted::Enlisted, ledger::Ledger};
use super::{cost::budget_of, findings::ReadElsewhere, run::Run};
use crate::{
    NodeCtx,
    coordinator::edges::select_pool_workers,
    ports::{
        planner::AttemptFigures,
        worker::{WorkerLayout, Workers},
    },
};

/// Who holds the role, and who of them has an edge of the sources of these tables.
pub fn count_workers(ctx: &NodeCtx, principal: &Principal, tables: &[TableName]) -> WorkerLayout {
    lay_out_workers(ctx, principal, tables, None)
}

/// Counts the workers of a pool and their edges of these tables, and adds the pool's limits on memory.
pub(super) fn lay_out_workers(
    ctx: &NodeCtx,
    principal: &Principal,
    tables: &[TableName],
    pool: Option<&PoolTerms>,
) -> WorkerLayout {
    let state = ctx.mesh.state();
    let holders = state.held.get(&Role::Worker).into_iter().flatten().copied().collect();
    let workers = select_pool_workers(ctx, holders, pool);
    let count_edges = |table: &TableName| {
        let source = SourceName::new(table.source.clone()).ok()?;
        let edges = state.held.get(&Role::Edge(source.clone()))?;
        Some((source, workers.iter().filter(|worker| edges.contains(worker)).count()))
    };
    let budget = budget_of(&state.governance.settings.value.budgets, principal);
    WorkerLayout {
        count: workers.len(),
        edges: tables.iter().filter_map(count_edges).collect(),
        has_budget: budget.is_some_and(|budget| budget.rows_max.or(budget.bytes_max).is_some()),
        memory: pool.map(|pool| pool.memory.clone()).unwrap_or_default(),
        needs_cost: is_pool_chosen_by_cost(&state.pools, principal),
    }
}

pub struct Crew {
    ledger: Arc<Ledger>,
    enlisted: OnceCell<Arc<Enlisted>>,
    _end: DropGuard,
}

impl Crew {
    /// The caller is on the threads of the run.
    pub fn new(run: Arc<Run>, read_elsewhere: ReadElsewhere) -> Self {
        let ledger = Arc::new(Ledger::new(run, read_elsewhere));
        Self { _end: ledger.ended.clone().drop_guard(), ledger, enlisted: OnceCell::new() }
    }

    pub async fn enlist(&self) -> Result<Arc<dyn Workers>> {
        let enlisted = self.enlisted.get_or_try_init(|| Enlisted::ask_workers(&self.ledger)).await?;
        Ok(enlisted.clone())
    }

    /// GL2010 if the workers exceed the principal's budget before `work` is done.
    pub async fn until_over_budget<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            error = self.ledger.over_budget.wait() => Err(error.clone()),
            done = work => Ok(done),
        }
    }

    /// See [`Workers::dismiss`].
    pub async fn dismiss(&self) -> Result<()> {
        match self.enlisted.get() {
            Some(enlisted) => enlisted.dismiss().await.map(drop),
            None => Ok(()),
        }
    }

    /// Lists the attempts of the sub-queries of the workers that have been dismissed.
    pub fn list_attempts(&self) -> Vec<AttemptFigures> {
        self.enlisted.get().map(|enlisted| enlisted.list_attempts()).unwrap_or_default()
    }
}
