//! Opens the sub-queries of tasks that this node's worker runs for another coordinator. They restart like those of this
//! coordinator's own statements; what they use and lose is reported to the other one.

use std::sync::Arc;

use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_protocol::{Result, SourceName, state::Role, statement::BatchStream};

use super::{findings::sources_read, opener::Opener, run::Run};
use crate::{
    coordinator::Coordinator,
    ports::{
        coordinator::{HostedRun, Loss, Reading, RunBrief, SubqueryHost},
        planner::{AttemptFigures, SubqueryOpener, SubqueryPlan},
        worker::RunId,
    },
    roles::drain::Busy,
    trace::{Span, SpanKind},
};

struct Hosted {
    opener: Opener,
    /// Edges would reject the sub-queries of a node that has handed the role over.
    _busy: Busy,
    _span: Span,
}

impl SubqueryHost for Coordinator {
    fn host_run(&self, run: RunId, brief: RunBrief) -> Result<Arc<dyn HostedRun>> {
        let busy = self.ctx.work.begin(Role::Coordinator)?;
        let span = self.ctx.tracer.begin("stages", SpanKind::Server, brief.span);
        let brief = RunBrief { span: span.get_context(), ..brief };
        Ok(Arc::new(Hosted { opener: Opener::new(Run::from_brief(self, run, brief)), _busy: busy, _span: span }))
    }
}

#[async_trait]
#[outline_futures]
impl SubqueryOpener for Hosted {
    async fn open(&self, subquery: &SubqueryPlan) -> Result<BatchStream> {
        Ok(self.opener.run.hold_errors_if_lost(self.opener.open(subquery).await?))
    }

    fn open_attempt(&self) -> Option<Arc<dyn SubqueryOpener>> {
        self.opener.open_attempt()
    }

    fn accepts_join_keys(&self, source: &SourceName) -> bool {
        self.opener.accepts_join_keys(source)
    }

    fn has_spare_connections(&self, source: &SourceName) -> bool {
        self.opener.has_spare_connections(source)
    }

    fn list_attempts(&self) -> Vec<AttemptFigures> {
        self.opener.list_attempts()
    }
}

#[async_trait]
#[outline_futures]
impl HostedRun for Hosted {
    async fn await_loss(&self) -> Loss {
        self.opener.run.lost().await
    }

    fn measure_reading(&self) -> Reading {
        let run = &self.opener.run;
        let sources = sources_read(&run.facts.history, run.facts.query, &[]);
        let meter = &run.facts.meter;
        Reading { usage: meter.usage(), sources, ended: run.list_ended(), scanned: meter.list_furthest() }
    }
}
