//! The library's transport for stages whose output is kept. The library cuts the tasks and reads their inputs as always,
//! but it neither sends nor places them: the coordinator collects them all, and has the actors run them.

use std::sync::Arc;

use arrow::array::RecordBatch;
use async_trait::async_trait;
use datafusion::{
    common::{Result, internal_err},
    execution::TaskContext,
    physical_plan::{
        ExecutionPlanProperties, Partitioning, metrics::ExecutionPlanMetricsSet, repartition::RepartitionExec,
    },
};
use datafusion_distributed::{
    BroadcastExec, ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest,
    GetWorkerInfoResponse, NetworkBoundaryExt, ProducerHead, SetPlanRequest, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use greylag_macros::outline_futures;
use greylag_ports::worker::{KeptInputs, KeptTask};
use http::HeaderMap;
use parking_lot::Mutex;
use url::Url;

use super::{
    BUILD,
    free_join::find_free_join,
    keys::KeyRoutes,
    placement::Placement,
    repeatable::is_repeatable,
    task::{TaskEncoder, get_operators, name_task},
};
use crate::{
    error::external,
    execution::operators::{list_operators, list_scans},
    limits::with_room,
};

/// Collects the tasks that the library sends. It returns no rows, so the library's run ends once all are collected.
#[derive(Clone)]
pub(super) struct Collector {
    encoder: TaskEncoder,
    placement: Arc<Placement>,
    tasks: Arc<Mutex<Vec<KeptTask>>>,
}

impl Collector {
    pub(super) fn new(encoder: TaskEncoder, placement: Arc<Placement>) -> Self {
        Self { encoder, placement, tasks: Arc::default() }
    }

    pub(super) fn take_tasks(&self) -> Vec<KeptTask> {
        std::mem::take(&mut self.tasks.lock())
    }

    fn describe_task(&self, request: &SetPlanRequest, context: &TaskContext) -> Result<KeptTask> {
        let root = get_operators(request)?;
        // All readers of a broadcast read the same kept rows, so the task makes no copies for them.
        let plan = root.downcast_ref::<BroadcastExec>().map_or(root, BroadcastExec::input);
        let bytes = self.encoder.encode(request, plan, context.session_config())?;
        let boundaries = list_operators(plan).filter_map(|node| node.as_network_boundary());
        let mut task = KeptTask::new(name_task(request.task_key), bytes);
        task.inputs = boundaries.map(|boundary| boundary.input_stage().num() as u32).collect();
        if let Some(routes) = context.session_config().get_extension::<KeyRoutes>() {
            let sources = list_scans(plan).flat_map(|scan| routes.get_sources(scan.ordinal));
            task.inputs.extend(sources.map(|source| source.stage));
            task.inputs.sort_unstable();
            task.inputs.dedup();
        }
        task.join = find_free_join(plan)?;
        if let Some(join) = &mut task.join {
            join.is_forced = self.placement.is_forced();
        }
        task.near = self.placement.list_near_stage(plan);
        task.needs_trust = self.placement.needs_trust(plan);
        task.is_repeatable = is_repeatable(plan)?;
        task.sources = list_scans(plan).map(|scan| scan.source.clone()).collect();
        task.is_shuffled = root.is::<RepartitionExec>() && matches!(root.output_partitioning(), Partitioning::Hash(..));
        Ok(task)
    }
}

#[async_trait]
#[outline_futures]
impl ChannelResolver for Collector {
    async fn get_worker_client_for_url(&self, _: &Url) -> Result<Box<dyn WorkerChannel>> {
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
#[outline_futures]
impl WorkerChannel for Collector {
    async fn coordinator_channel(
        &mut self,
        _: HeaderMap,
        request: SetPlanRequest,
        _: BoxStream<'static, CoordinatorToWorkerMsg>,
        _: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        let task = with_room(|| self.describe_task(&request, context))?;
        self.tasks.lock().push(task);
        Ok(stream::empty().boxed())
    }

    async fn execute_task(
        &mut self,
        _: HeaderMap,
        request: ExecuteTaskRequest,
        _: ExecutionPlanMetricsSet,
        _: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        let partitions = request.target_partition_start..request.target_partition_end;
        Ok(partitions.map(|_| stream::empty().boxed()).collect())
    }

    async fn get_worker_info(&mut self, _: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        Ok(GetWorkerInfoResponse { version: BUILD.to_owned() })
    }
}

/// How the operators of one attempt read kept output. They get it from wherever it is now, whatever URL they name.
#[derive(Clone)]
pub(super) struct InputChannel(pub(super) Arc<dyn KeptInputs>);

#[async_trait]
#[outline_futures]
impl ChannelResolver for InputChannel {
    async fn get_worker_client_for_url(&self, _: &Url) -> Result<Box<dyn WorkerChannel>> {
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
#[outline_futures]
impl WorkerChannel for InputChannel {
    async fn coordinator_channel(
        &mut self,
        _: HeaderMap,
        _: SetPlanRequest,
        _: BoxStream<'static, CoordinatorToWorkerMsg>,
        _: ExecutionPlanMetricsSet,
        _: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        internal_err!("a task has tried to start another")
    }

    async fn execute_task(
        &mut self,
        _: HeaderMap,
        request: ExecuteTaskRequest,
        _: ExecutionPlanMetricsSet,
        _: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        let start = request.target_partition_start as u32;
        let end = request.target_partition_end as u32;
        let partitions = match request.producer_head {
            // The reader asks for its own copy of the partitions, but only one copy is kept.
            ProducerHead::BroadcastExec { .. } => 0..end - start,
            ProducerHead::None | ProducerHead::RepartitionExec { .. } => start..end,
        };
        let streams = self.0.read_rows(name_task(request.task_key), partitions).map_err(external)?;
        Ok(streams.into_iter().map(|batches| batches.map_err(external).boxed()).collect())
    }

    async fn get_worker_info(&mut self, _: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        Ok(GetWorkerInfoResponse { version: BUILD.to_owned() })
    }
}
