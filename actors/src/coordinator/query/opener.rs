//! What a running plan holds of its run: the means to open sub-queries, and to enlist workers.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_protocol::{Result, SourceName, statement::BatchStream};

use super::{attempt::AttemptRun, crew::Crew, run::Run};
use crate::ports::{
    planner::{AttemptFigures, MergeOrder, SubqueryOpener, SubqueryPlan},
    worker::Workers,
};

/// Fewest connections of a source with which sub-queries are read ahead. With fewer, those could take the connection
/// that the plan waits for: a snapshot holds another one.
const AMPLE_CONNECTIONS_MIN: u32 = 4;

pub(super) struct Opener {
    pub run: Arc<Run>,
    /// The crew ends with the execution, which sub-queries may outlive.
    crew: Weak<Crew>,
    /// Set if it opens the sub-queries of one attempt at a task.
    attempt: Option<Arc<AttemptRun>>,
}

impl Opener {
    /// Makes the opener of a plan that runs on this node alone.
    pub(super) fn new(run: Arc<Run>) -> Self {
        Self { run, crew: Weak::new(), attempt: None }
    }

    /// Makes the opener of a plan that may use workers for as long as the crew is kept.
    pub(super) fn with_crew(run: Arc<Run>, crew: &Arc<Crew>) -> Self {
        Self { run, crew: Arc::downgrade(crew), attempt: None }
    }
}

#[async_trait]
#[outline_futures]
impl SubqueryOpener for Opener {
    async fn open(&self, plan: &SubqueryPlan) -> Result<BatchStream> {
        match &self.attempt {
            Some(attempt) => attempt.open_subquery(plan).await,
            None => self.run.open_subquery_for(self.run.clone(), plan).await,
        }
    }

    fn open_attempt(&self) -> Option<Arc<dyn SubqueryOpener>> {
        let attempt = Arc::new(AttemptRun::new(self.run.clone()));
        Some(Arc::new(Self { attempt: Some(attempt), ..Self::new(self.run.clone()) }))
    }

    fn merge_order(&self) -> MergeOrder {
        self.run.merge_order()
    }

    fn list_attempts(&self) -> Vec<AttemptFigures> {
        let mut attempts = self.run.facts.history.measure_attempts(self.run.facts.query);
        attempts.extend(self.crew.upgrade().iter().flat_map(|crew| crew.list_attempts()));
        attempts
    }

    async fn enlist_workers(&self) -> Result<Option<Arc<dyn Workers>>> {
        match self.crew.upgrade() {
            Some(crew) => crew.enlist().await.map(Some),
            None => Ok(None),
        }
    }

    fn accepts_join_keys(&self, source: &SourceName) -> bool {
        self.run.facts.ctx.mesh.state().sources.get(source).is_none_or(|source| source.spec.accepts_join_keys())
    }

    fn has_spare_connections(&self, source: &SourceName) -> bool {
        let state = self.run.facts.ctx.mesh.state();
        let option = state.sources.get(source).and_then(|source| source.spec.options.get("connections_max"));
        option.is_none_or(|connections| is_ample(connections))
    }
}

/// Returns whether so many connections leave room to read ahead. A value that only an edge can read, such as `env:NAME`,
/// may be small.
fn is_ample(connections: &str) -> bool {
    connections.parse().is_ok_and(|connections: u32| connections >= AMPLE_CONNECTIONS_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_or_unknown_connections_are_not_ample() {
        assert_eq!(["1", "3", "env:POOL", "4", "256"].map(is_ample), [false, false, false, true, true]);
    }
}
