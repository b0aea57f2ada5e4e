//! Execution: pulls the plan's rows and pushes them to the output, as one run; and repeats a run that has lost rows.
//!
//! A lost worker repeats a run whose stages stream their rows. If they keep their output, the crew repeats single tasks,
//! and the run notices nothing.

use std::{sync::Arc, time::Duration};

use arrow::array::RecordBatch;
use futures::{StreamExt, TryFutureExt, future::try_join};
use greylag_protocol::{ErrorCode, MeshError, Result, partial::find_start, resume::Replay, statement::BatchStream};
use rand::{Rng, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep};

use super::{
    account::ChargeAccount,
    crew::{Crew, blame_worker},
    moved,
    opener::Opener,
    partial,
    processor::ProcessorWatch,
    restart::{Again, Next, Restarts, RunFailure},
    run::{Run, RunInputs},
    state::Query,
};
use crate::{
    coordinator::replay_buffer::{
        ReplayBuffer,
        check::Verified,
        core::{BufferedBatch, Buffering, Refusal},
    },
    rebatch::Rebatcher,
    result_cache::{Miss, Recorder},
};

/// A run that loses a worker after so long has been underestimated, and the next one keeps the output of its stages.
const LONG_RUN_MIN: Duration = Duration::from_secs(5);

/// Runs the plan once. `Ok` once the output has the end. What was used is charged whatever the outcome, unless
/// another coordinator has the account.
pub(super) async fn run(
    inputs: RunInputs<'_>,
    account: Option<&ChargeAccount>,
    miss: Option<&mut Miss>,
) -> Result<(), RunFailure> {
    let query = inputs.query;
    let run = inputs.restarts.run();
    query.output.fence(run);
    query.output.resume(run);
    query.runs.meter.read_again();
    let output = Output { inputs, account, run, processor: ProcessorWatch::start(query) };
    let outcome = match moved::run_elsewhere(inputs).await {
        Some(Ok(batches)) => output.push_all(batches, miss).await.map_err(RunFailure::Failed),
        Some(Err(error)) => Err(RunFailure::Failed(error)),
        None => run_plan(&output, miss).await,
    };
    if outcome.is_err() {
        // The statement has its error already.
        let _ = output.pay().await;
    }
    outcome
}

async fn run_plan(output: &Output<'_>, miss: Option<&mut Miss>) -> Result<(), RunFailure> {
    let RunInputs { query, prepared, restarts, .. } = output.inputs;
    let run = Run::new(output.inputs);
    let began = Instant::now();
    let executing = async {
        if prepared.plan.is_distributed() || partial::is_possible(query, &prepared.references) {
            return push_held_back(output, &run, miss).await;
        }
        let batches = prepared.plan.execute(Arc::new(Opener::new(run.clone())))?;
        Ok(output.push_all(batches, miss).await?)
    };
    let outcome = tokio::select! {
        biased;
        lost = run.lost() => Err(lost.into()),
        pushed = executing => pushed,
    };
    match outcome {
        Err(RunFailure::Failed(cause) | RunFailure::Lost { cause, .. }) if cause.code == ErrorCode::WorkerLost => {
            Err(judge_lost_worker(output.inputs, cause, began.elapsed()).await)
        }
        Err(RunFailure::Failed(error)) => {
            let (is_own, cause) = run.cause().map_or((true, error), |cause| (false, cause));
            let is_dispensable = |node| prepared.plan.is_distributed() && !restarts.excluded().contains(&node);
            Err(match cause.code {
                code if is_about_rows(code) && prepared.plan.keeps_common_tables() => RunFailure::CommonTables(cause),
                ErrorCode::Memory if is_own && prepared.plan.can_save_memory() => RunFailure::OutOfMemory(cause),
                ErrorCode::Memory if is_own && prepared.plan.is_distributed() => RunFailure::StagesOutOfMemory(cause),
                ErrorCode::DiskFull if is_own && prepared.plan.keeps_stage_output() => RunFailure::NoRoomToKeep(cause),
                ErrorCode::DiskFull if is_own && cause.node.is_some_and(is_dispensable) => RunFailure::NoDisk(cause),
                _ => RunFailure::Failed(cause),
            })
        }
        other => other,
    }
}

/// Whether fewer rows, or other ones, might not cause this.
fn is_about_rows(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::Memory | ErrorCode::Execution | ErrorCode::SourceRefused | ErrorCode::ValueOutOfRange)
}

/// Runs a plan on workers, and holds its result back until it is complete or there is no room for it. Another run would
/// return the rows in another order, and a slow client does not keep the workers.
///
/// A result that may become partial is held back too, wherever it runs, and fails if there is no room.
async fn push_held_back(output: &Output<'_>, run: &Arc<Run>, miss: Option<&mut Miss>) -> Result<(), RunFailure> {
    let RunInputs { query, prepared, .. } = output.inputs;
    let awaits_label = partial::is_possible(query, &prepared.references);
    let buffering = if awaits_label { Buffering::Spool } else { Buffering::Build };
    let (buffer, released) = ReplayBuffer::new(buffering, &query.runs.room, None, |_| ());
    buffer.fence(output.run);
    let holding = async {
        let crew = Arc::new(Crew::new(run.clone(), query.runs.read_elsewhere.clone()));
        let batches = prepared.plan.execute(Arc::new(Opener::with_crew(run.clone(), &crew)))?;
        let mut batches = output.processor.watch(batches);
        let mut rows = 0;
        while let Some(batch) = crew.until_over_budget(batches.next()).await?.transpose()? {
            rows += batch.num_rows() as u64;
            if rows > u64::from(query.batch_rows()) && !prepared.plan.is_repeatable() {
                return Err(RunFailure::Unrepeatable);
            }
            if awaits_label {
                output.pay().await?;
            }
            buffer
                .push(output.run, BufferedBatch::new(batch, &query.runs.digests))
                .await
                .map_err(Refusal::into_error)?;
        }
        drop(batches);
        crew.dismiss().await?;
        if awaits_label {
            query.announce(prepared)?;
        }
        Ok(buffer.complete(Verified::in_process(output.run, rows)).map_err(Refusal::into_error)?)
    };
    let pushing = output.push_all(Box::pin(released), miss).map_err(RunFailure::Failed);
    try_join(holding, pushing).await.map(drop)
}

/// The run is repeated without the worker, unless the statement may be what ends nodes.
async fn judge_lost_worker(inputs: RunInputs<'_>, cause: MeshError, ran_for: Duration) -> RunFailure {
    let RunInputs { query, prepared, .. } = inputs;
    let cause = blame_worker(query.ctx(), &query.runs.lost, cause).await;
    let may_keep = query.session.options.stage_output.is_auto() && !prepared.plan.keeps_stage_output();
    match cause.code {
        ErrorCode::WorkerLost if may_keep && ran_for >= LONG_RUN_MIN => RunFailure::LongRunLost(cause),
        ErrorCode::WorkerLost => RunFailure::Lost { edge: cause.node, cause },
        _ => RunFailure::Failed(cause),
    }
}

/// Waits until a failed run may be repeated. `None` if its result was complete all the same; the statement's error if
/// it may not be repeated.
pub async fn again(query: &Query, restarts: &mut Restarts, failure: RunFailure) -> Result<Option<Again>> {
    let found = query.output.fence(restarts.run() + 1);
    let seed = query.ctx().environment.seed ^ query.id.0.as_u128() as u64 ^ u64::from(restarts.run());
    let jitter = StdRng::seed_from_u64(seed).random();
    match restarts.failed(failure, found, jitter) {
        Next::Again { else_fails, .. } if !query.runs.restarts.spend() => Err(else_fails),
        Next::Again { again, pause_ms, .. } => {
            query.history.restarted();
            sleep(Duration::from_millis(pause_ms)).await;
            Ok(Some(again))
        }
        Next::End => Ok(None),
        Next::Fail(error) => Err(error),
    }
}

/// Where the rows of a run go.
struct Output<'a> {
    inputs: RunInputs<'a>,
    account: Option<&'a ChargeAccount>,
    run: u32,
    processor: ProcessorWatch<'a>,
}

impl Output<'_> {
    async fn push_all(&self, batches: BatchStream, miss: Option<&mut Miss>) -> Result<()> {
        let RunInputs { query, prepared, restarts, .. } = self.inputs;
        let mut rebatcher = Rebatcher::new(prepared.plan.schema(), query.batch_rows() as usize);
        let mut replay = Replay::start_at(find_start(&prepared.label_schema()), restarts.resume());
        let mut batches = self.processor.watch(batches);
        let mut recorder = Recorder::begin(miss, &*prepared.plan);
        let mut rows = 0;
        while let Some(batch) = batches.next().await.transpose()? {
            let mut ready = rebatcher.push(batch)?;
            while let Some(batch) = ready.take().or_else(|| rebatcher.next()) {
                rows += recorder.record_batch(batch, |batch| self.push(&mut replay, batch)).await?;
            }
        }
        while let Some(batch) = rebatcher.next() {
            rows += recorder.record_batch(batch, |batch| self.push(&mut replay, batch)).await?;
        }
        if let Some(last) = rebatcher.finish()? {
            rows += recorder.record_batch(last, |batch| self.push(&mut replay, batch)).await?;
        }
        recorder.finish();
        replay.finish()?;
        self.pay().await?;
        // A client that has the end may send its next statement at once, which must not find this one in the pool.
        query.release_place();
        query.output.complete(Verified::in_process(self.run, rows)).map_err(Refusal::into_error)
    }

    async fn pay(&self) -> Result<()> {
        self.processor.count();
        match self.account {
            Some(account) => account.pay(&self.inputs.query.runs.meter.usage()).await,
            None => Ok(()),
        }
    }

    /// Pushes a batch, unless the reader has it. Returns the rows pushed.
    async fn push(&self, replay: &mut Replay, batch: RecordBatch) -> Result<u64> {
        let Some(batch) = replay.pass(batch)? else { return Ok(0) };
        let query = self.inputs.query;
        let rows = batch.num_rows() as u64;
        let batch = BufferedBatch::new(batch, &query.runs.digests);
        let bytes = batch.bytes;
        query.runs.meter.returned(rows, bytes);
        self.pay().await?;
        query.output.push(self.run, batch).await.map_err(Refusal::into_error)?;
        query.history.rows(rows, bytes);
        Ok(rows)
    }
}
