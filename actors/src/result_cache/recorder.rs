//! Records the rows of a statement that has missed the cache, as they leave for its client.
//!
//! INVARIANT: a slow client holds up the statements that wait for its result for at most [`STALL_MAX`].

use std::{pin::pin, sync::Arc, time::Duration};

use arrow::array::RecordBatch;
use tokio::time::{Instant, timeout};

use super::{
    Key,
    entry::Recording,
    single_flight::{Leader, Outcome},
    tiers::ResultCache,
};
use crate::ports::planner::ExecutablePlan;

/// The longest time for which a statement's client may hold up the statements that wait for its result.
const STALL_MAX: Duration = Duration::from_millis(250);

/// A statement whose result is to be kept. It lasts over all runs of the statement.
pub(crate) struct Miss {
    pub cache: Arc<ResultCache>,
    pub key: Key,
    /// The time before the statement read anything. The result's age counts from it.
    pub began_unix_ms: u64,
    /// Set while equal statements wait for this one.
    pub leader: Option<Leader>,
}

/// Records the rows of one run. Without a miss it only passes them on.
pub(crate) struct Recorder<'a> {
    miss: Option<&'a mut Miss>,
    /// `None` as soon as the result cannot be kept.
    recording: Option<Box<Recording>>,
    /// What is left of [`STALL_MAX`].
    patience: Duration,
}

impl<'a> Recorder<'a> {
    pub(crate) fn begin(miss: Option<&'a mut Miss>, plan: &dyn ExecutablePlan) -> Self {
        let recording = match &miss {
            Some(miss) if plan.is_reusable() => miss.cache.begin_recording(plan, miss.began_unix_ms),
            _ => None,
        };
        Self { miss, recording: recording.map(Box::new), patience: STALL_MAX }
    }

    /// Records a batch, and waits until `push` has handed it to the reader.
    pub(crate) async fn record_batch<F: Future>(
        &mut self,
        batch: RecordBatch,
        push: impl FnOnce(RecordBatch) -> F,
    ) -> F::Output {
        if let Some(recording) = self.recording.take() {
            self.recording = recording.add_batch(&batch).map(Box::new);
        }
        let mut pushing = pin!(push(batch));
        if self.recording.is_none() {
            self.release_followers(Outcome::Uncacheable);
            return pushing.await;
        }
        let began = Instant::now();
        if let Ok(pushed) = timeout(self.patience, &mut pushing).await {
            self.patience = self.patience.saturating_sub(began.elapsed());
            return pushed;
        }
        self.release_followers(Outcome::Abandoned);
        pushing.await
    }

    /// Keeps the result. This is called after the last row.
    pub(crate) fn finish(mut self) {
        let Some(miss) = &self.miss else { return };
        let Some(result) = self.recording.take().and_then(|recording| recording.finish()) else {
            self.release_followers(Outcome::Uncacheable);
            return;
        };
        let result = Arc::new(result);
        miss.cache.keep(miss.key, &result);
        self.release_followers(Outcome::Complete(result));
    }

    /// Only the first call has an effect.
    fn release_followers(&mut self, outcome: Outcome) {
        if let Some(miss) = &mut self.miss
            && let Some(leader) = miss.leader.take()
        {
            leader.finish(outcome);
        }
    }
}
