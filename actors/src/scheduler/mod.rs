//! Scheduled runs: refreshes of materialized views, and checks of contracts and triggers. Each coordinator claims those
//! that `core` gives it through the log, runs them, and ends them there.
//!
//! | module | does |
//! |---|---|
//! | `core` | decides which run is due, and whose it is |
//! | `refresh`, `inputs`, `table` | write a view's rows exactly once, and note what they were made of |
//! | `checks` | compare a table with its contract |
//! | `triggers` | check a condition, and deliver its webhooks |
//! | `statements` | run the statements of all these |

mod checks;
pub(super) mod core;
mod inputs;
mod refresh;
mod statements;
mod table;
mod triggers;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    state::{Command, EndedRun, Finding, OpenRun, Publication, RunCommand},
};
use tokio::time::{sleep, timeout};

use self::statements::{OwnStatements, name_scheduler};
pub(super) use self::{
    checks::{INTERVAL_MS_MIN, validate_contract},
    inputs::find_growing,
    table::erase_table,
    triggers::validate_trigger,
};
use crate::{
    NodeCtx, metrics,
    task::{TaskGuard, caught},
};

const TICK: Duration = Duration::from_millis(250);
/// Runs of one node at a time. Triggers are counted apart, so that they do not wait for refreshes.
const RUNS_MAX: usize = 2;
const TRIGGER_RUNS_MAX: usize = 8;
/// A run whose nodes keep dying may be the cause.
const CLAIMS_MAX: u32 = 5;
/// Of one node, for errors that may pass. The pause doubles.
const ATTEMPTS_MAX: u32 = 6;
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// Of an error or a finding in the log.
const MESSAGE_CHARS_MAX: usize = 400;

/// What a run has come to, if it has not failed.
struct Report {
    findings: Vec<Finding>,
    published: Option<Publication>,
}

/// Runs until the mesh has closed. Dropping it stops this node's runs, which are then claimed anew.
pub(super) async fn keep_schedules(ctx: Arc<NodeCtx>) {
    let (mut states, mut own) = (ctx.mesh.watch(), BTreeMap::<String, (OpenRun, TaskGuard)>::new());
    loop {
        let (state, now_unix_ms) = (states.borrow_and_update().clone(), ctx.environment.clock.unix_ms());
        own.retain(|subject, (run, _)| {
            state.schedules.get(subject).is_some_and(|schedule| schedule.open == Some(*run))
        });
        let triggers = own.keys().filter(|subject| state.outboxes.contains_key(*subject)).count();
        let has_room = |subject: &str| match state.outboxes.contains_key(subject) {
            true => triggers < TRIGGER_RUNS_MAX,
            false => own.len() - triggers < RUNS_MAX,
        };
        let due = core::list_claims(&state, ctx.node, now_unix_ms)
            .into_iter()
            .find(|(subject, _)| !own.contains_key(subject) && has_room(subject));
        if let Some((subject, command)) = due
            && let Some(run) = claim_run(&ctx, &subject, command).await
        {
            own.insert(
                subject.clone(),
                (run, TaskGuard::query(&ctx.environment, carry_out(ctx.clone(), subject, run))),
            );
            continue;
        }
        let changed =
            if state.schedules.is_empty() { Ok(states.changed().await) } else { timeout(TICK, states.changed()).await };
        if matches!(changed, Ok(Err(_))) {
            return;
        }
    }
}

async fn claim_run(ctx: &NodeCtx, subject: &str, command: RunCommand) -> Option<OpenRun> {
    ctx.mesh.propose(Command::Run { subject: subject.to_owned(), command }).await.ok()?;
    ctx.mesh.catch_up().await.ok()?;
    ctx.mesh.state().schedules.get(subject)?.open.filter(|run| run.node == ctx.node)
}

async fn carry_out(ctx: Arc<NodeCtx>, subject: String, run: OpenRun) {
    let (Report { mut findings, published }, error) = match repeat_attempts(&ctx, &subject, run).await {
        Ok(report) => {
            let breach = report.findings.iter().find(|finding| finding.blocks_publishing());
            let error =
                breach.filter(|_| ctx.mesh.state().find_materialized(&subject).is_some()).map(checks::report_breach);
            (report, error)
        }
        Err(error) => (Report { findings: Vec::new(), published: None }, Some(omit_values(error))),
    };
    let shorten = |text: &str| text.chars().take(MESSAGE_CHARS_MAX).collect();
    findings.iter_mut().for_each(|finding| finding.detail = finding.detail.as_deref().map(shorten));
    let error = error.map(|error| MeshError { message: shorten(&error.message), ..error });
    metrics::count_run(error.as_ref().map(|error| error.code));
    let ended = EndedRun {
        id: run.id,
        began_unix_ms: run.began_unix_ms,
        ended_unix_ms: ctx.environment.clock.unix_ms(),
        error,
        findings,
    };
    let command = RunCommand::End { claims: run.claims, run: Box::new(ended), published: published.map(Box::new) };
    while ctx.mesh.propose(Command::Run { subject: subject.clone(), command: command.clone() }).await.is_err() {
        sleep(FIRST_PAUSE).await;
    }
}

async fn repeat_attempts(ctx: &Arc<NodeCtx>, subject: &str, run: OpenRun) -> Result<Report> {
    if run.claims > CLAIMS_MAX {
        return Err(MeshError::new(ErrorCode::NodesLost, format!("{CLAIMS_MAX} nodes were lost during this run")));
    }
    if ctx.mesh.state().find_trigger(subject).is_some() {
        caught("a trigger", Box::pin(triggers::run_trigger(ctx, subject, run))).await?;
        return Ok(Report { findings: Vec::new(), published: None });
    }
    let mut attempts = 0;
    loop {
        let state = ctx.mesh.state();
        let statements = OwnStatements::new(ctx, name_scheduler(state.find_organisation(subject)));
        let contract = state.contracts.get(subject).map(|contract| contract.value.clone()).unwrap_or_default();
        let attempt = async {
            match state.find_materialized(subject) {
                Some(view) => refresh::refresh_view(&statements, &state, view, &contract, run).await,
                None => Ok(Report {
                    findings: checks::check_contract(&statements, &contract, None).await?.0,
                    published: None,
                }),
            }
        };
        attempts += 1;
        match caught("a run", Box::pin(attempt)).await {
            Err(error) if is_passing(&error) && attempts < ATTEMPTS_MAX => {
                sleep(FIRST_PAUSE * (1 << (attempts - 1))).await
            }
            outcome => return outcome,
        }
    }
}

/// The log and its backups contain no rows.
fn omit_values(error: MeshError) -> MeshError {
    let message = "a value could not be computed; run the query itself to see which".to_owned();
    if error.code == ErrorCode::Execution { MeshError { message, ..error } } else { error }
}

/// A lack of room would have the sources read again in vain.
fn is_passing(error: &MeshError) -> bool {
    error.is_retryable() && !matches!(error.code, ErrorCode::Memory | ErrorCode::DiskFull)
}
