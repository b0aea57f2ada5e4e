//! What a running plan holds of its run: the means to open sub-queries, and to enlist workers.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_protocol::{Result, SourceName, statement::BatchStream};

use super::{crew::Crew, run::Run};
use crate::ports::{
    planner::{AttemptFigures, MergeOrder, SubqueryOpener, SubqueryPlan},
    worker::Workers,
};

pub(super) struct Opener {
    pub run: Arc<Run>,
    /// The crew ends with the execution, which sub-queries may outlive.
    crew: Weak<Crew>,
}

impl Opener {
    /// Makes the opener of a plan that runs on this node alone.
    pub(super) fn new(run: Arc<Run>) -> Self {
        Self { run, crew: Weak::new() }
    }

    /// Makes the opener of a plan that may use workers for as long as the crew is kept.
    pub(super) fn with_crew(run: Arc<Run>, crew: &Arc<Crew>) -> Self {
        Self { run, crew: Arc::downgrade(crew) }
    }
}

#[async_trait]
#[outline_futures]
impl SubqueryOpener for Opener {
    async fn open(&self, plan: &SubqueryPlan) -> Result<BatchStream> {
        self.run.open_subquery(plan).await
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
}
