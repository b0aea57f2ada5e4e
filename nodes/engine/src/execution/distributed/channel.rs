//! The library's transport for stages that stream their rows, over the ports of the actors. Its URLs only name nodes.

use std::sync::{Arc, Weak};

use arrow::array::RecordBatch;
use async_trait::async_trait;
use datafusion::{
    common::{Result, internal_datafusion_err, internal_err},
    execution::TaskContext,
    physical_plan::metrics::ExecutionPlanMetricsSet,
};
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, ExecuteTaskRequest, GetWorkerInfoRequest, GetWorkerInfoResponse,
    SetPlanRequest, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use greylag_macros::outline_futures;
use greylag_ports::worker::{TaskSet, Workers};
use greylag_protocol::{ErrorCode, MeshError, NodeId};
use http::HeaderMap;
use tokio::sync::SetOnce;
use url::Url;

use super::{
    BUILD,
    outputs::StreamedOutputs,
    task::{TaskEncoder, get_operators, name_task},
    tasks::Tasks,
};
use crate::{
    error::{external, mesh_error},
    limits::with_room,
};

pub(super) fn write_url(node: NodeId) -> Result<Url> {
    Url::parse(&format!("node:{}", node.0)).map_err(|error| internal_datafusion_err!("{node} has no URL: {error}"))
}

/// How the operators of one node reach the tasks of their run.
#[derive(Clone)]
pub(super) struct Channels {
    /// Those of this node. They own operators that have this.
    pub(super) tasks: Weak<Tasks>,
    /// Set at the coordinator.
    pub(super) dispatcher: Option<Arc<Dispatcher>>,
}

/// Sends tasks to their workers.
pub(super) struct Dispatcher {
    pub(super) workers: Arc<dyn Workers>,
    pub(super) encoder: TaskEncoder,
    /// Why a task could not be sent. The library would tell only after the last row, which waits for that task.
    pub(super) failure: SetOnce<MeshError>,
}

#[async_trait]
#[outline_futures]
impl ChannelResolver for Channels {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        let node = url.path().parse().map(NodeId).map_err(|_| internal_datafusion_err!("`{url}` names no node"))?;
        let ended = || external(MeshError::new(ErrorCode::Cancelled, "the run has ended"));
        let tasks = self.tasks.upgrade().ok_or_else(ended)?;
        Ok(Box::new(Channel { node, tasks, dispatcher: self.dispatcher.clone() }))
    }
}

struct Channel {
    node: NodeId,
    tasks: Arc<Tasks>,
    dispatcher: Option<Arc<Dispatcher>>,
}

impl Channel {
    fn dispatch_task(&self, dispatcher: &Dispatcher, request: &SetPlanRequest, context: &TaskContext) -> Result<()> {
        let bytes = dispatcher.encoder.encode(request, get_operators(request)?, context.session_config())?;
        let id = name_task(request.task_key);
        match self.node == self.tasks.get_node() {
            true => self.tasks.add_task(id, &bytes).map_err(external),
            false => dispatcher.workers.assign_task(self.node, id, &bytes).map_err(external),
        }
    }
}

#[async_trait]
#[outline_futures]
impl WorkerChannel for Channel {
    /// A task lives as long as its run, so the channel ends at once.
    async fn coordinator_channel(
        &mut self,
        _: HeaderMap,
        request: SetPlanRequest,
        _: BoxStream<'static, CoordinatorToWorkerMsg>,
        _: ExecutionPlanMetricsSet,
        context: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        let Some(dispatcher) = &self.dispatcher else { return internal_err!("a task has tried to start another") };
        if let Err(error) = with_room(|| self.dispatch_task(dispatcher, &request, context)) {
            let _ = dispatcher.failure.set(mesh_error(error));
        }
        Ok(stream::empty().boxed())
    }

    /// The request's head is not sent: the task's plan has it already.
    async fn execute_task(
        &mut self,
        _: HeaderMap,
        request: ExecuteTaskRequest,
        _: ExecutionPlanMetricsSet,
        _: &Arc<TaskContext>,
    ) -> Result<Vec<BoxStream<'static, Result<RecordBatch>>>> {
        let id = name_task(request.task_key);
        let partitions = request.target_partition_start as u32..request.target_partition_end as u32;
        let streams = self.tasks.read_streamed(self.node, id, partitions).await.map_err(external)?;
        Ok(streams.into_iter().map(|batches| batches.map_err(external).boxed()).collect())
    }

    async fn get_worker_info(&mut self, _: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        Ok(GetWorkerInfoResponse { version: BUILD.to_owned() })
    }
}
