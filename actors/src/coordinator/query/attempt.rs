//! The sub-queries of one attempt at a task whose output is kept. Rows that they lose fail only the attempt, which the
//! coordinator then repeats. What makes the plan itself wrong still ends the whole run.

use std::sync::Arc;

use futures::{StreamExt, stream};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, statement::BatchStream};
use tokio::sync::SetOnce;

use super::run::Run;
use crate::{
    coordinator::subquery::{ParentRun, RunFacts, core::is_outdated},
    ports::planner::SubqueryPlan,
};

pub(super) struct AttemptRun {
    run: Arc<Run>,
    lost: SetOnce<MeshError>,
}

impl AttemptRun {
    pub(super) fn new(run: Arc<Run>) -> Self {
        Self { run, lost: SetOnce::new() }
    }

    /// The rows end with GL3004 once any sub-query of the attempt has lost some.
    pub(super) async fn open_subquery(self: &Arc<Self>, plan: &SubqueryPlan) -> Result<BatchStream> {
        let batches = self.run.open_subquery_for(self.clone(), plan).await?;
        let read_next = |(mut batches, attempt): (BatchStream, Arc<Self>)| async move {
            let batch = tokio::select! {
                biased;
                loss = attempt.lost.wait() => Err(loss.clone()),
                batch = batches.next() => batch.transpose(),
            };
            // The sub-query's own error may have arrived together with its loss.
            let batch = batch.map_err(|error| attempt.lost.get().cloned().unwrap_or(error))?;
            Ok(batch.map(|batch| (batch, (batches, attempt))))
        };
        Ok(self.run.hold_errors_if_lost(stream::try_unfold((batches, self.clone()), read_next).boxed()))
    }
}

impl ParentRun for AttemptRun {
    fn facts(&self) -> &Arc<RunFacts> {
        &self.run.facts
    }

    fn counts_rows_once(&self) -> bool {
        true
    }

    /// The attempt reports the error, and the run may not need this attempt.
    fn subquery_failed(&self, _: &MeshError) {}

    fn subquery_lost(&self, cause: MeshError, edge: Option<NodeId>) {
        if is_outdated(&cause) || cause.code == ErrorCode::Memory {
            return self.run.subquery_lost(cause, edge);
        }
        let message = format!("a task has lost rows of a sub-query: {} {}", cause.code, cause.message);
        let _ = self.lost.set(MeshError { code: ErrorCode::SubqueryLost, message, ..cause });
    }

    fn subquery_ended(&self, ordinal: u32) {
        self.run.subquery_ended(ordinal);
    }
}
