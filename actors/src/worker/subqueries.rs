//! Who opens the sub-queries of a worker's tasks: the coordinator of its node, or nobody if the node only computes.

use std::sync::Arc;

use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_protocol::{ErrorCode, MeshError, Result, state::Role, statement::BatchStream};

use crate::{
    NodeCtx,
    ports::{
        coordinator::{HostedRun, Loss, Reading, RunBrief, SubqueryHost},
        planner::{SubqueryOpener, SubqueryPlan},
        worker::RunId,
    },
};

/// A restricted worker gets no `brief`.
pub fn host_subqueries(ctx: &NodeCtx, run: RunId, brief: Option<RunBrief>) -> Result<Arc<dyn HostedRun>> {
    let Some(brief) = brief else { return Ok(Arc::new(NoSubqueries)) };
    let none = || MeshError::new(ErrorCode::ShuttingDown, "no coordinator runs beside this worker");
    let host = ctx.directory.handle::<dyn SubqueryHost>(&Role::Coordinator).ok_or_else(none)?;
    host.host_run(run, brief)
}

struct NoSubqueries;

#[async_trait]
#[outline_futures]
impl SubqueryOpener for NoSubqueries {
    async fn open(&self, _: &SubqueryPlan) -> Result<BatchStream> {
        Err(MeshError::internal("a worker that only computes was given a task that reads a source"))
    }
}

#[async_trait]
#[outline_futures]
impl HostedRun for NoSubqueries {
    async fn await_loss(&self) -> Loss {
        std::future::pending().await
    }

    fn measure_reading(&self) -> Reading {
        Reading::default()
    }
}
