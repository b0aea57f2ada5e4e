//! The life of a statement on one page. Each step returns what it finds, and this file passes that to the later steps
//! and notes it for the audit record. `threads.rs` chooses where the steps run.
//!
//! Types hold the order: planning needs a [`Grant`](crate::ports::planner::Grant), which only a policy decision makes,
//! and execution needs a [`Prepared`], which only planning makes. Dropping a future of this file cancels the statement,
//! down to its sources.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{ErrorCode, MeshError, Result, step::Step};

use super::{
    account::ChargeAccount,
    admission,
    agreed::Agreed,
    audit,
    cache::{self, CacheUse},
    cost, decision, dialect, execute, explain, partial, pins,
    planning::{self, Planned},
    pool,
    prepared::{Authorized, Prepared},
    progress::{Postponed, Progress},
    quota,
    restart::{Again, Restarts, RunFailure, reject_unrepeatable},
    run::RunInputs,
    state::Query,
    stored,
    tables::{self, Resolved},
    threads::{self, Interrupt},
};
use crate::{
    policy::port::Decided,
    pools::Place,
    ports::planner::{ExecutablePlan, References},
};

/// Runs a statement, from admission to its last row.
pub async fn run(query: Arc<Query>) -> Result<()> {
    let mut permit = query.step(Step::Admission, admission::enter_in_turn(&query)).await?;
    if let Some(agreed) = query.moved.clone() {
        return threads::run_on_all_cores(&query, permit, run_here(query.clone(), agreed)).await;
    }
    let steps = |query: Arc<Query>, mut progress: Box<Progress>| async move {
        let outcome = run_steps(&query, &mut progress).await;
        (outcome, progress)
    };
    // A statement waits in its pool at most once, and then begins again.
    while let Ran::Queued(place) =
        threads::run_on_fewest_cores(&query, permit, "a statement", steps).await.map_err(explain_rejection)?
    {
        query.begin_waiting(place.get_pool());
        query.step(Step::Admission, pool::await_turn(&query, place)).await?;
        permit = query.step(Step::Admission, admission::enter(&query)).await?;
    }
    Ok(())
}

/// Plans a statement without running it: what `GetFlightInfo` and prepared statements ask for.
pub async fn describe(query: Arc<Query>) -> Result<Prepared> {
    let permit = query.step(Step::Admission, admission::enter(&query)).await?;
    let steps = |query: Arc<Query>, mut progress: Box<Progress>| async move {
        let outcome = prepare_plan(&query, &mut progress, Purpose::Describe).await;
        (outcome, progress)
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

/// How the steps after admission end without an error.
enum Ran {
    Complete,
    /// The statement has to wait in its pool.
    Queued(Place),
}

/// How the execution of a plan ends without an error.
enum Executed {
    Complete,
    NeedsNewPlan,
}

/// Runs the steps after admission. They are repeated if execution needs a new plan.
async fn run_steps(query: &Query, progress: &mut Progress) -> Result<Ran, Interrupt> {
    loop {
        let prepared = prepare_plan(query, progress, Purpose::Run).await?;
        if progress.pool.reconsider(query, &prepared) {
            continue;
        }
        let cores = prepared.plan.cores();
        if cores > progress.cores {
            progress.postponed = Some(Postponed::Execution(prepared));
            return Err(Interrupt::NeedsCores(cores));
        }
        let estimate = query.step(Step::Cost, cost::check(query, &prepared)).await?;
        if let Some(place) = Box::pin(pool::enter(query, &progress.pool, &prepared)).await? {
            return Ok(Ran::Queued(place));
        }
        // A statement that is planned again keeps its account.
        let account = match query.find_account() {
            Some(account) => account,
            None => query.step(Step::Quota, quota::reserve(query, &estimate)).await?,
        };
        if query.session.options.partial_results {
            query.history.note_missing(prepared.list_missing());
            query.findings.lock().missing = prepared.list_missing();
        }
        query.step(Step::Audit, audit::begin(query)).await?;
        if !partial::is_possible(query, &prepared.references) {
            query.announce(&prepared)?;
        }
        if let Executed::Complete = execute_plan(query, &prepared, &account, progress).await? {
            return Ok(Ran::Complete);
        }
    }
}

/// Runs the steps up to the plan. They are repeated if the tables change meanwhile.
async fn prepare_plan(query: &Query, progress: &mut Progress, purpose: Purpose) -> Result<Prepared, Interrupt> {
    if progress.under_way.is_none() {
        let under_way = audit::under_way(query)?;
        query.noted(under_way.clone());
        progress.under_way = Some(under_way);
    }
    loop {
        let authorized = match progress.postponed.take() {
            Some(Postponed::Execution(prepared)) => return Ok(prepared),
            Some(Postponed::Planning(authorized)) => authorized,
            None => {
                let (mut authorized, mut described_plan) = authorize_versions(query, progress, purpose).await?;
                if purpose == Purpose::Run && stored::offer_views(query, &mut authorized, progress).await {
                    described_plan = None;
                }
                progress.pool.exempt_inspection(query, &authorized);
                let hit = match purpose {
                    Purpose::Run => consult_cache(query, &authorized, progress).await,
                    Purpose::Describe => None,
                };
                match hit.or(described_plan) {
                    Some(plan) => return Ok(note_plan(query, authorized.with_plan(plan))),
                    None => authorized,
                }
            }
        };
        match query.step(Step::Planning, plan(query, authorized, progress)).await {
            Ok(Planned::Ready(prepared)) => return Ok(note_plan(query, prepared)),
            Ok(Planned::Later((references, grant))) => {
                progress.postponed = Some(Postponed::Planning(Authorized { references, grant }));
                return Err(Interrupt::NEEDS_OWN_THREAD);
            }
            Err(error) if progress.restarts.replans(&error) => {}
            Err(error) => progress.omissions.take_back(error)?,
        }
    }
}

/// Runs the steps dialect, tables, decision and snapshot. A statement that has been described needs only the last of
/// them, and its plan is returned too if that fits the versions.
async fn authorize_versions(
    query: &Query,
    progress: &mut Progress,
    purpose: Purpose,
) -> Result<(Authorized, Option<Arc<dyn ExecutablePlan>>), Interrupt> {
    if let Some(Prepared { references, grant, plan }) = progress.described.take() {
        let authorized = Authorized { references, grant };
        if pin(query, &authorized, progress).await?.is_none() {
            return Ok((authorized, Some(plan)));
        }
    }
    if !query.session.options.dialect.is_native() && progress.translation.is_none() {
        let translation = query.step(Step::Dialect, dialect::translate(query, progress.cores)).await?;
        progress.translation = Some(translation.ok_or(Interrupt::NEEDS_OWN_THREAD)?);
    }
    let references = query.step(Step::Tables, resolve_tables(query, progress)).await?;
    let references = references.ok_or(Interrupt::NEEDS_OWN_THREAD)?;
    let needs_versions = purpose == Purpose::Run || pins::needs_versions(query, &references);
    let mut authorized = authorize(query, references, &progress.restarts).await?;
    if needs_versions {
        authorized = pin_and_authorize_changes(query, authorized, progress).await?;
    }
    Ok((authorized, None))
}

/// Returns `None` if parsing would hold up other work on the statement's cores.
async fn resolve_tables(query: &Query, progress: &mut Progress) -> Result<Option<References>> {
    if let Some(source) = progress.restarts.take_changed() {
        query.coordinator.catalog.renew(source).await;
    }
    // Which views are replaced by their queries depends on the policies.
    if progress.statement.is_none() || progress.restarts.was_outdated() {
        let sql = progress.translation.as_ref().map_or(&query.sql, |translation| &translation.sql);
        progress.statement = tables::parse(query, sql, progress.cores).await?;
    }
    let Some(statement) = progress.statement.clone() else { return Ok(None) };
    match tables::resolve(query, statement).await? {
        Resolved::Tables(references) => {
            query.findings.lock().references = Some(references.clone());
            Ok(Some(references))
        }
        Resolved::Hidden { error, references, denial } => {
            let mut findings = query.findings.lock();
            findings.references = Some(references);
            findings.denial = Some(denial);
            Err(error)
        }
    }
}

/// GL2003 if a policy denies the statement.
async fn authorize(query: &Query, references: References, restarts: &Restarts) -> Result<Authorized> {
    match query.step(Step::Decision, decision::ask(query, &references, restarts)).await? {
        Decided::Permitted(grant) => {
            query.findings.lock().granted(grant.clone());
            Ok(Authorized { references, grant })
        }
        Decided::Denied(denial, error) => {
            query.findings.lock().denial = Some(denial);
            Err(error)
        }
    }
}

/// Returns the statement's tables anew if their versions do not fit its decision.
async fn pin(query: &Query, authorized: &Authorized, progress: &mut Progress) -> Result<Option<References>> {
    let pinning = progress.pins.pin(query, authorized, &mut progress.omissions, &progress.restarts);
    query.step(Step::Snapshot, pinning).await
}

/// Pins the versions of the statement's tables. If these have other columns, the statement is decided on again.
async fn pin_and_authorize_changes(
    query: &Query,
    authorized: Authorized,
    progress: &mut Progress,
) -> Result<Authorized> {
    let Some(references) = pin(query, &authorized, progress).await? else { return Ok(authorized) };
    query.findings.lock().references = Some(references.clone());
    let authorized = authorize(query, references, &progress.restarts).await?;
    pins::check_past_columns(&authorized.references, &authorized.grant)?;
    Ok(authorized)
}

/// Returns the plan of a hit.
async fn consult_cache(
    query: &Query,
    authorized: &Authorized,
    progress: &mut Progress,
) -> Option<Arc<dyn ExecutablePlan>> {
    let earlier = progress.miss.take();
    match cache::look_up(query, authorized, &progress.pins, &progress.restarts, earlier).await {
        CacheUse::Hit(hit) => return Some(hit.result),
        CacheUse::Miss(miss) => progress.miss = Some(miss),
        CacheUse::Unused => {}
    }
    None
}

async fn plan(query: &Query, authorized: Authorized, progress: &Progress) -> Result<Planned> {
    let explained = explain::describe_steps(query, &authorized, progress).await;
    planning::plan(query, authorized, explained, progress).await
}

fn note_plan(query: &Query, prepared: Prepared) -> Prepared {
    query.findings.lock().planned(&prepared);
    prepared
}

/// Runs the step execution. It is repeated with the same plan if a run loses rows.
async fn execute_plan(
    query: &Query,
    prepared: &Prepared,
    account: &ChargeAccount,
    progress: &mut Progress,
) -> Result<Executed> {
    let Progress { pins, pool, omissions, miss, restarts, .. } = progress;
    let pool = pool.terms.as_ref();
    loop {
        let step = query.begin_step(Step::Execution);
        let inputs = RunInputs { query, prepared, pins, pool, restarts, span: step.trace_parent() };
        let Err(failure) = step.run(execute::run(inputs, Some(account), miss.as_mut())).await else {
            return Ok(Executed::Complete);
        };
        if let RunFailure::Failed(error) = &failure
            && omissions.omit_source(query, &prepared.references, error)
        {
            restarts.abandon_run();
            query.history.restarted();
            return Ok(Executed::NeedsNewPlan);
        }
        let has_lost_version = pins.note_failure(&failure)?;
        match execute::again(query, restarts, failure).await? {
            Some(_) if has_lost_version => {
                restarts.forget_snapshot_loss();
                return Ok(Executed::NeedsNewPlan);
            }
            Some(Again::Plan) => return Ok(Executed::NeedsNewPlan),
            Some(Again::Run) => {}
            // The result was complete without the lost rows.
            None => return Ok(Executed::Complete),
        }
    }
}

/// Runs the steps of an admitted statement of another coordinator. It runs once: that coordinator repeats it if need
/// be, and also charges and records it.
pub async fn run_here(query: Arc<Query>, agreed: Agreed) -> Result<()> {
    let declined = || MeshError::new(ErrorCode::StaleDecision, "this coordinator knows other policies or tables");
    let mut progress = Progress::new(&query, Cores::All, None);
    progress.restarts = Restarts::after(Default::default());
    progress.pins.adopt_versions(agreed.versions.clone());

    let references = resolve_tables(&query, &mut progress).await?.ok_or_else(declined)?;
    let mut authorized = authorize(&query, references, &progress.restarts).await?;
    if !agreed.versions.is_empty() {
        authorized = pin_and_authorize_changes(&query, authorized, &mut progress).await?;
    }
    stored::offer_views(&query, &mut authorized, &mut progress).await;
    let Planned::Ready(prepared) = plan(&query, authorized, &progress).await? else { return Err(declined()) };
    let prepared = note_plan(&query, prepared);
    if prepared.plan.is_distributed()
        || Agreed::new(&prepared, progress.pins.list_versions(), progress.pool.get_name()) != agreed
    {
        return Err(declined());
    }
    cost::check(&query, &prepared).await?;
    query.announce(&prepared)?;

    let Progress { pins, pool, restarts, .. } = &progress;
    let pool = pool.terms.as_ref();
    let meter = query.runs.meter.clone();
    let _cpu = pool.map(|pool| query.ctx().pools.watch_cpu(&pool.name, move || meter.measure_own_compute()));
    let inputs = RunInputs { query: &query, prepared: &prepared, pins, pool, restarts, span: query.trace_parent() };
    execute::run(inputs, None, None).await.map_err(|failure| match failure {
        // The client's coordinator repeats the statement after these.
        RunFailure::Lost { cause, .. } | RunFailure::CommonTables(cause) => {
            MeshError { code: ErrorCode::SubqueryLost, ..cause }
        }
        RunFailure::NoSnapshot(error)
        | RunFailure::OutOfMemory(error)
        | RunFailure::StagesOutOfMemory(error)
        | RunFailure::LongRunLost(error)
        | RunFailure::NoRoomToKeep(error)
        | RunFailure::NoDisk(error)
        | RunFailure::Failed(error) => error,
        RunFailure::Unrepeatable => reject_unrepeatable(),
    })
}
