//! The tasks of one run on one node. They live as long as the run, and take from the memory of one query.
//!
//! The library's own worker is not used, since it keeps abandoned tasks for minutes and has one memory pool for all
//! statements.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use datafusion::{
    common::{Result as DataFusionResult, internal_datafusion_err},
    execution::TaskContext,
    physical_plan::{ExecutionPlan, ExecutionPlanProperties, metrics::MetricsSet},
    prelude::SessionConfig,
};
use datafusion_distributed::{DistributedExt, DistributedTaskContext};
use futures::TryStreamExt;
use greylag_macros::outline_futures;
use greylag_ports::{
    planner::{Openings, SubqueryOpener, SubqueryPlan, Undivided},
    stop::Stop,
    worker::{Exchange, TaskFigures, TaskId, TaskSet},
};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, row_bytes::batch_bytes, statement::BatchStream};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::SetOnce;

use super::{
    channel::Channels,
    codec::{Operator, decode_plan, encode_plan, order_empty_inputs},
};
use crate::{
    error::mesh_error,
    execution::{
        edge_scan::{EdgeScanExec, Run},
        explain::analyze::draw_measured,
        operators::{equip, list_operators},
        session::{Sessions, TaskSettings},
    },
    limits::{
        Roomy,
        memory::{Account, QueryMemory},
        stop::stoppable,
        with_room,
    },
    portable::{read_json, write_json},
};

/// Tasks of one run on one node.
const TASKS_MAX: usize = 4096;

/// All that a worker gets of a task.
#[derive(Serialize, Deserialize)]
pub(super) struct EncodedTask {
    settings: TaskSettings,
    /// Of its stage.
    task_count: usize,
    is_analyzed: bool,
    operators: Vec<Operator>,
    /// By ordinal, what only the whole plan tells about its sub-queries.
    leaves: BTreeMap<u32, Leaf>,
}

#[derive(Serialize, Deserialize)]
struct Leaf {
    blocks_consumer: bool,
    in_snapshot: Option<Openings>,
    undivided: Undivided,
}

impl EncodedTask {
    pub(super) fn encode(
        plan: &Arc<dyn ExecutionPlan>,
        task_count: usize,
        config: &SessionConfig,
        subqueries: &[SubqueryPlan],
        is_analyzed: bool,
    ) -> DataFusionResult<Vec<u8>> {
        let scans = list_operators(plan).filter_map(|node| node.downcast_ref::<EdgeScanExec>());
        let leaves = scans.filter_map(|leaf| subqueries.get(leaf.scan().ordinal as usize)).map(|subquery| {
            let SubqueryPlan { ordinal, blocks_consumer, in_snapshot, .. } = *subquery;
            (ordinal, Leaf { blocks_consumer, in_snapshot, undivided: subquery.undivided.clone() })
        });
        let (settings, operators) = (TaskSettings::of(config), encode_plan(&order_empty_inputs(Arc::clone(plan))?)?);
        write_json(&Self { settings, task_count, is_analyzed, operators, leaves: leaves.collect() })
    }

    /// In the order of their ordinals.
    fn list_subqueries(&self, plan: &Arc<dyn ExecutionPlan>) -> DataFusionResult<Vec<SubqueryPlan>> {
        let mut subqueries = Vec::new();
        for scan in list_operators(plan).filter_map(|node| node.downcast_ref::<EdgeScanExec>()).map(EdgeScanExec::scan)
        {
            let unknown = || internal_datafusion_err!("a task does not describe one of its sub-queries");
            let leaf = self.leaves.get(&scan.ordinal).ok_or_else(unknown)?;
            subqueries.push(scan.subquery(leaf.blocks_consumer, leaf.in_snapshot, leaf.undivided.clone()));
        }
        subqueries.sort_by_key(|subquery| subquery.ordinal);
        Ok(subqueries)
    }
}

pub(crate) struct Tasks {
    own: Weak<Self>,
    node: NodeId,
    sessions: Arc<Sessions>,
    memory: QueryMemory,
    opener: Arc<dyn SubqueryOpener>,
    exchange: Arc<dyn Exchange>,
    stop: Stop,
    /// A task's rows may be requested before it has arrived.
    slots: Mutex<BTreeMap<TaskId, Arc<Slot>>>,
}

type Slot = SetOnce<Result<Task>>;

struct Task {
    root: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
    is_analyzed: bool,
    /// Rows and bytes.
    output: Arc<[AtomicU64; 2]>,
}

impl Tasks {
    /// They stop with the work that calls this.
    pub(crate) fn new(
        node: NodeId,
        sessions: Arc<Sessions>,
        memory: QueryMemory,
        opener: Arc<dyn SubqueryOpener>,
        exchange: Arc<dyn Exchange>,
    ) -> Arc<Self> {
        let (stop, slots) = (Stop::current(), Mutex::default());
        Arc::new_cyclic(|own| Self { own: own.clone(), node, sessions, memory, opener, exchange, stop, slots })
    }

    pub(super) fn get_node(&self) -> NodeId {
        self.node
    }

    pub(super) fn get_exchange(&self) -> &dyn Exchange {
        self.exchange.as_ref()
    }

    fn find_slot(&self, id: TaskId) -> Result<Arc<Slot>> {
        let mut slots = self.slots.lock();
        if slots.len() >= TASKS_MAX && !slots.contains_key(&id) {
            let message =
                format!("a statement may have {TASKS_MAX} tasks on one worker: `SET greylag.distribution = never`");
            return Err(MeshError::unsupported(message));
        }
        Ok(Arc::clone(slots.entry(id).or_default()))
    }

    fn decode_task(&self, id: TaskId, bytes: &[u8]) -> DataFusionResult<Task> {
        let encoded: EncodedTask = read_json(bytes)?;
        let config = self.sessions.configure_task(&encoded.settings);
        let decoding = self.sessions.make_context(config.clone(), &self.memory);
        let plan = decode_plan(&encoded.operators, &decoding, &Account::run(&self.memory))?;
        let subqueries = Arc::new(encoded.list_subqueries(&plan)?);
        let run = Run { opener: Arc::clone(&self.opener), subqueries, same: BTreeMap::new(), dispatch: None };
        let position = DistributedTaskContext { task_index: id.task as usize, task_count: encoded.task_count };
        let config = config
            .with_extension(Arc::new(run))
            .with_extension(Arc::new(position))
            .with_distributed_channel_resolver(Channels { tasks: self.own.clone(), dispatcher: None });
        Ok(Task {
            root: stoppable(equip(plan, &self.memory)?, &self.stop)?,
            context: self.sessions.make_context(config, &self.memory),
            is_analyzed: encoded.is_analyzed,
            output: Arc::default(),
        })
    }

    fn map_tasks<T>(&self, measure: impl Fn(TaskId, &Task) -> T) -> Vec<T> {
        let slots = self.slots.lock().clone();
        slots.iter().filter_map(|(id, slot)| Some(measure(*id, slot.get()?.as_ref().ok()?))).collect()
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        let slots = std::mem::take(self.slots.get_mut());
        with_room(|| drop(slots));
    }
}

impl Task {
    fn execute_partition(&self, partition: u32, node: NodeId) -> Result<BatchStream> {
        if partition as usize >= self.root.output_partitioning().partition_count() {
            return Err(MeshError::internal(format!("a task has no partition {partition}")));
        }
        let batches = with_room(|| self.root.execute(partition as usize, Arc::clone(&self.context)));
        let output = Arc::clone(&self.output);
        // The next run does without this node.
        let locate =
            move |error: MeshError| if error.code == ErrorCode::DiskFull { error.at_node(node) } else { error };
        let counted = batches.map_err(mesh_error)?.map_err(mesh_error).map_err(locate).inspect_ok(move |batch| {
            output[0].fetch_add(batch.num_rows() as u64, Ordering::Relaxed);
            output[1].fetch_add(batch_bytes(batch), Ordering::Relaxed);
        });
        Ok(Box::pin(Roomy::new(counted)))
    }

    fn sum_metric(&self, metric: fn(&MetricsSet) -> Option<usize>) -> u64 {
        list_operators(&self.root).filter_map(|node| metric(&node.metrics()?)).sum::<usize>() as u64
    }

    fn measure_compute(&self) -> Duration {
        Duration::from_nanos(self.sum_metric(MetricsSet::elapsed_compute))
    }
}

#[async_trait]
#[outline_futures]
impl TaskSet for Tasks {
    fn add_task(&self, id: TaskId, plan: &[u8]) -> Result<()> {
        let task = with_room(|| self.decode_task(id, plan)).map_err(mesh_error);
        self.find_slot(id)?.set(task).map_err(|_| MeshError::internal(format!("{id} was sent twice")))
    }

    async fn execute_task(&self, id: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>> {
        let slot = self.find_slot(id)?;
        let task = slot.wait().await.as_ref().map_err(Clone::clone)?;
        partitions.map(|partition| task.execute_partition(partition, self.node)).collect()
    }

    fn measure_compute(&self) -> Duration {
        self.map_tasks(|_, task| task.measure_compute()).into_iter().sum()
    }

    fn measure_tasks(&self) -> Vec<TaskFigures> {
        self.map_tasks(|id, task| TaskFigures {
            id,
            node: self.node,
            rows: task.output[0].load(Ordering::Relaxed),
            bytes: task.output[1].load(Ordering::Relaxed),
            compute: task.measure_compute(),
            spilled_bytes: task.sum_metric(MetricsSet::spilled_bytes),
            operators: task.is_analyzed.then(|| draw_measured(task.root.as_ref(), &self.opener.list_attempts())),
        })
    }
}
