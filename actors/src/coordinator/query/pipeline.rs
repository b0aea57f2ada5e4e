//! The life of a statement on one page. `threads.rs` chooses where the steps run.
//!
//! Types hold the order: planning needs a [`Grant`](crate::ports::planner::Grant), which only a policy decision makes,
//! and execution needs a [`Prepared`], which only planning makes. Dropping a future of this file cancels the statement,
//! down to its sources.

use std::sync::Arc;

use greylag_protocol::{ErrorCode, MeshError, Result, step::Step};

use super::{
    admission, audit, cache, cost, decision, dialect, execute, moved, partial, pins,
    planning::{self, Authorized, Planned, Prepared},
    quota::{self, ChargeAccount},
    restart::{Again, Restarts, RunFailure},
    state::Query,
    tables,
    threads::{self, Interrupt, Progress},
};
use crate::ports::planner::References;

/// Runs a statement, from admission to its last row.
pub async fn run(query: Arc<Query>) -> Result<()> {
    let permit = query.step(Step::Admission, admission::enter_in_turn(&query)).await?;
    if let Some(agreed) = query.moved.clone() {
        return threads::run_on_all_cores(&query, permit, moved::run_here(query.clone(), agreed)).await;
    }
    let steps = |query: Arc<Query>, mut progress| async move { (run_steps(&query, &mut progress).await, progress) };
    threads::run_on_fewest_cores(&query, permit, "a statement", steps).await.map_err(explain_rejection)
}

/// Plans a statement without running it: what `GetFlightInfo` and prepared statements ask for.
pub async fn describe(query: Arc<Query>) -> Result<Prepared> {
    let permit = query.step(Step::Admission, admission::enter(&query)).await?;
    let steps = |query: Arc<Query>, mut progress| async move {
        (prepare_plan(&query, &mut progress, Purpose::Describe).await, progress)
    };
    threads::run_on_fewest_cores(&query, permit, "planning", steps).await.map_err(explain_rejection)
}

/// Others reject what this node signs if it has lost its role and has not heard of that. The client may go elsewhere.
fn explain_rejection(error: MeshError) -> MeshError {
    if error.code == ErrorCode::BadSignature { MeshError { code: ErrorCode::NoLeader, ..error } } else { error }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Run,
    Describe,
}

/// How the execution of a plan ends without an error.
enum Executed {
    Complete,
    NeedsNewPlan,
}

/// The steps after admission. They are repeated if execution needs a new plan.
async fn run_steps(query: &Query, progress: &mut Progress) -> Result<(), Interrupt> {
    loop {
        let prepared = prepare_plan(query, progress, Purpose::Run).await?;
        let prepared = progress.require_cores(prepared)?;
        let estimate = query.step(Step::Cost, cost::check(query, &prepared)).await?;
        let account = query.step(Step::Quota, quota::reserve(query, &estimate)).await?;
        partial::note_missing(query, &prepared);
        query.step(Step::Audit, audit::begin(query)).await?;
        if !partial::is_possible(query, &prepared.references) {
            query.announce(&prepared)?;
        }
        if let Executed::Complete = execute_plan(query, &prepared, &account, &mut progress.restarts).await? {
            return Ok(());
        }
    }
}

/// Dialect, tables, decision, snapshot, cache and planning. They are repeated if the tables change meanwhile.
async fn prepare_plan(query: &Query, progress: &mut Progress, purpose: Purpose) -> Result<Prepared, Interrupt> {
    if progress.noted.is_none() {
        progress.noted = Some(audit::under_way(query)?);
    }
    if let Some(prepared) = reuse_plan(query, progress).await? {
        let hit = cache::look_up(query, &prepared.references, &prepared.grant, &progress.restarts).await;
        return Ok(hit.unwrap_or(prepared));
    }
    loop {
        let authorized = match progress.authorized.take() {
            Some(authorized) => authorized,
            None => resolve_and_authorize(query, progress, purpose).await?,
        };
        if purpose == Purpose::Run
            && let Some(hit) = cache::look_up(query, &authorized.0, &authorized.1, &progress.restarts).await
        {
            return Ok(hit);
        }
        match query.step(Step::Planning, planning::plan(query, authorized, &progress.restarts, progress.cores)).await {
            Ok(Planned::Ready(prepared)) => return Ok(prepared),
            Ok(Planned::Later(authorized)) => return Err(progress.postpone_planning(authorized)),
            Err(error) if progress.restarts.replans(&error) => {}
            Err(error) => query.omissions.lock().explain_refusal(error).map_or(Ok(()), Err)?,
        }
    }
}

/// The plan that the statement has already, if it fits the versions to read: a description has not pinned them.
async fn reuse_plan(query: &Query, progress: &mut Progress) -> Result<Option<Prepared>> {
    let Some(prepared) = progress.prepared.take() else { return Ok(None) };
    if !progress.is_pinned {
        let changed = query.step(Step::Snapshot, pins::pin(query, &prepared.references, &progress.restarts)).await?;
        progress.is_pinned = changed.is_none();
    }
    Ok(progress.is_pinned.then_some(prepared))
}

async fn resolve_and_authorize(
    query: &Query,
    progress: &mut Progress,
    purpose: Purpose,
) -> Result<Authorized, Interrupt> {
    if dialect::is_pending(query) && !query.step(Step::Dialect, dialect::translate_on(query, progress.cores)).await? {
        return Err(Interrupt::NEEDS_OWN_THREAD);
    }
    let tables = tables::resolve_on(query, progress.restarts.take_changed(), progress.cores);
    let tables = query.step(Step::Tables, tables).await?.ok_or(Interrupt::NEEDS_OWN_THREAD)?;
    progress.is_pinned = purpose == Purpose::Run || pins::needs_versions(query, &tables);
    Ok(authorize(query, tables, &progress.restarts, progress.is_pinned).await?)
}

/// Gets the decision about a statement, and then, if it `pins`, the versions of its tables. If these have other
/// columns, it is decided on again.
pub async fn authorize(query: &Query, tables: References, restarts: &Restarts, pins: bool) -> Result<Authorized> {
    let grant = query.step(Step::Decision, decision::authorize(query, &tables, restarts)).await?;
    let pinned = if pins { query.step(Step::Snapshot, pins::pin(query, &tables, restarts)).await? } else { None };
    let Some(tables) = pinned else { return Ok((tables, grant)) };
    query.findings.lock().references = Some(tables.clone());
    let grant = query.step(Step::Decision, decision::authorize(query, &tables, restarts)).await?;
    pins::check_past_columns(&tables, &grant)?;
    Ok((tables, grant))
}

/// Execution. It is repeated with the same plan if a run loses rows.
async fn execute_plan(
    query: &Query,
    plan: &Prepared,
    account: &ChargeAccount,
    restarts: &mut Restarts,
) -> Result<Executed> {
    while let Err(failure) = query.step(Step::Execution, execute::run(query, plan, Some(account), restarts)).await {
        if matches!(&failure, RunFailure::Failed(error) if partial::omit_source(query, &plan.references, error)) {
            restarts.abandon_run();
            query.history.restarted();
            return Ok(Executed::NeedsNewPlan);
        }
        let has_lost_version = query.pins.lock().note_failure(&failure)?;
        match execute::again(query, restarts, failure).await? {
            Some(_) if has_lost_version => {
                restarts.forget_snapshot_loss();
                return Ok(Executed::NeedsNewPlan);
            }
            Some(Again::Plan) => return Ok(Executed::NeedsNewPlan),
            Some(Again::Run) => {}
            // The result was complete without the lost rows.
            None => break,
        }
    }
    Ok(Executed::Complete)
}
