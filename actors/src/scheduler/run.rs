//! Carries out one claimed run: attempts its job until it succeeds or fails for good, and records its end in the log.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    Backoff, ErrorCode, MeshError, Result,
    state::{Command, ControlState, EndedRun, OpenRun, RunCommand},
};
use tokio::time::sleep;

use super::{
    checks::check_contract,
    core::Job,
    refresh::refresh_view,
    report::{Report, omit_values, shorten_error, shorten_finding},
    run_lineage::RunLineage,
    statements::JobStatements,
    triggers::run_trigger,
};
use crate::{NodeCtx, metrics, task::caught};

/// Most claims of one run. A run whose nodes keep dying may be the cause of their deaths.
const CLAIMS_MAX: u32 = 5;
/// The pauses between the attempts of one node.
const RETRY: Backoff = Backoff { min: Duration::from_millis(500), max: Duration::from_secs(8) };
/// The pause before the end of a run is proposed again.
const PROPOSAL_PAUSE: Duration = Duration::from_millis(500);

/// Returns once the log has accepted the end of the run.
pub(super) async fn carry_out(ctx: Arc<NodeCtx>, subject: String, run: OpenRun) {
    let described = RunLineage::begin(&ctx, &subject, run);
    let mut outcome = repeat_attempts(&ctx, &subject, run).await;
    let error = match &outcome {
        Ok(report) => find_failure(&ctx.mesh.state(), &subject, report),
        Err(error) => Some(omit_values(error.clone())),
    };
    metrics::count_run(error.as_ref().map(|error| error.code));
    if let Some(described) = described {
        described.end(&ctx, outcome.as_mut().ok().and_then(|report| report.output.take()), error.as_ref());
    }
    let Report { findings, published, .. } = outcome.unwrap_or_default();
    let ended = EndedRun {
        id: run.id,
        began_unix_ms: run.began_unix_ms,
        ended_unix_ms: ctx.environment.clock.unix_ms(),
        error: error.map(shorten_error),
        findings: findings.into_iter().map(shorten_finding).collect(),
    };
    let command = RunCommand::End { claims: run.claims, run: Box::new(ended), published: published.map(Box::new) };
    let end = Command::Run { subject, command };
    while ctx.mesh.propose(end.clone()).await.is_err() {
        sleep(PROPOSAL_PAUSE).await;
    }
}

/// Returns the error of a run that has come to its end, but counts as failed because of its findings.
fn find_failure(state: &ControlState, subject: &str, report: &Report) -> Option<MeshError> {
    if Job::find(state, subject)?.fails_on_breach() { report.find_breach() } else { None }
}

/// Attempts the job, each time as it is declared at that moment.
async fn repeat_attempts(ctx: &Arc<NodeCtx>, subject: &str, run: OpenRun) -> Result<Report> {
    if run.claims > CLAIMS_MAX {
        return Err(MeshError::new(ErrorCode::NodesLost, format!("{CLAIMS_MAX} nodes were lost during this run")));
    }
    let mut attempts = 0;
    loop {
        let state = ctx.mesh.state();
        let Some(job) = Job::find(&state, subject) else { return Ok(Report::default()) };
        let name_in_panics = match job {
            Job::Refresh { .. } | Job::Check { .. } => "a run",
            Job::Trigger { .. } => "a trigger",
        };
        attempts += 1;
        match caught(name_in_panics, Box::pin(attempt_job(ctx, &state, job, run))).await {
            Err(error) if job.tries_again(attempts, &error) => sleep(RETRY.delay(attempts)).await,
            outcome => return outcome,
        }
    }
}

async fn attempt_job(ctx: &Arc<NodeCtx>, state: &ControlState, job: Job<'_>, run: OpenRun) -> Result<Report> {
    let time_limit = job.choose_time_limit(Duration::from_millis(ctx.timing.statement_timeout_ms));
    let mut statements = JobStatements::new(ctx, job.choose_principal(state), time_limit);
    statements.session.options.time_zone = job.choose_zone();
    match job {
        Job::Refresh { view, contract } => refresh_view(&statements, state, view, contract, run).await,
        Job::Check { contract } => {
            let checked = check_contract(&statements, contract).await?;
            Ok(Report { findings: checked.findings, ..Report::default() })
        }
        Job::Trigger { trigger, outbox } => {
            run_trigger(&statements, trigger, outbox, run).await?;
            Ok(Report::default())
        }
    }
}
