//! Counts the processor time that a run takes on its coordinator. Workers report theirs.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use arrow::array::RecordBatch;
use futures::{Stream, StreamExt, stream::BoxStream};
use greylag_cluster::environment::LaneClock;
use greylag_protocol::Result;

use super::state::Query;

/// Adds a run's processor time to the meter of its statement, at the latest when it is dropped.
///
/// In a lane that is the time of all the lane's threads. On shared threads, a plan spawns no tasks, and only the time in
/// which it is polled counts.
pub(super) struct ProcessorWatch<'a> {
    query: &'a Query,
    has_lane: bool,
}

impl<'a> ProcessorWatch<'a> {
    /// The caller is on the threads of the run.
    pub(super) fn start(query: &'a Query) -> Self {
        let lane = LaneClock::start();
        let has_lane = lane.is_some();
        query.runs.meter.follow_lane(lane);
        Self { query, has_lane }
    }

    /// Returns the rows of the run's plan, whose computing is counted.
    pub(super) fn watch(&self, batches: BoxStream<'a, Result<RecordBatch>>) -> BoxStream<'a, Result<RecordBatch>> {
        if self.has_lane { batches } else { Box::pin(Watched { batches, query: self.query }) }
    }

    /// Brings the meter up to date.
    pub(super) fn count(&self) {
        self.query.runs.meter.count_lane();
    }
}

impl Drop for ProcessorWatch<'_> {
    fn drop(&mut self) {
        self.query.runs.meter.follow_lane(None);
    }
}

struct Watched<'a> {
    batches: BoxStream<'a, Result<RecordBatch>>,
    query: &'a Query,
}

impl Stream for Watched<'_> {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let query = self.query;
        let threads = &query.ctx().environment.queries;
        let before = threads.measure_thread();
        let polled = self.batches.poll_next_unpin(cx);
        query.runs.meter.computed(threads.measure_thread().saturating_sub(before));
        polled
    }
}
