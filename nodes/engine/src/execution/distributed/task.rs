//! One task: what the coordinator sends of it, and its operators on the node that runs it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use datafusion::{
    common::{Result as DataFusionResult, internal_datafusion_err, internal_err},
    execution::TaskContext,
    physical_plan::{ExecutionPlan, ExecutionPlanProperties, empty::EmptyExec, metrics::MetricsSet},
    prelude::SessionConfig,
};
use datafusion_distributed::{
    ChannelResolver, DistributedExt, DistributedTaskContext, MaybeEncoded, SetPlanRequest, TaskKey,
};
use futures::TryStreamExt;
use greylag_ports::{
    planner::{Openings, SubqueryOpener, SubqueryPlan, Undivided},
    stop::Stop,
    worker::{KeptInputs, StartedTask, TaskFigures, TaskId},
};
use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, row_bytes::batch_bytes, statement::BatchStream};
use serde::{Deserialize, Serialize};

use super::{
    codec::{Operator, decode_plan, encode_plan, order_empty_inputs},
    keys::{KeyFetcher, KeyOffer, KeyRoutes, KeySource, OfferedKeys, offer_keys},
    outputs::{Outputs, StreamedOutputs},
};
use crate::{
    error::mesh_error,
    execution::{
        common_tables::RemoteTables,
        edge_scan::Run,
        explain::analyze::draw_measured,
        operators::{equip, list_operators, list_scans},
        session::{Sessions, TaskSettings},
        spilling::joins::split_joins,
    },
    limits::{
        Roomy,
        memory::{Account, QueryMemory},
        stop::stoppable,
        with_room,
    },
    portable::{read_json, write_json},
};

pub(super) fn name_task(key: TaskKey) -> TaskId {
    TaskId { stage: key.stage_id as u32, task: key.task_number as u32 }
}

/// Returns the operators of the task that the library wants to send.
pub(super) fn get_operators(request: &SetPlanRequest) -> DataFusionResult<&Arc<dyn ExecutionPlan>> {
    match &request.plan {
        MaybeEncoded::Decoded(plan) => Ok(plan),
        MaybeEncoded::Encoded(_) => internal_err!("a task is encoded already"),
    }
}

/// Encodes the tasks of one run at its coordinator.
#[derive(Clone)]
pub(super) struct TaskEncoder {
    /// The sub-queries of the whole plan, by ordinal.
    pub(super) subqueries: Arc<Vec<SubqueryPlan>>,
    pub(super) is_analyzed: bool,
    pub(super) coordinator: NodeId,
}

impl TaskEncoder {
    /// Encodes the task that the library wants to send, with these operators.
    pub(super) fn encode(
        &self,
        request: &SetPlanRequest,
        plan: &Arc<dyn ExecutionPlan>,
        config: &SessionConfig,
    ) -> DataFusionResult<Vec<u8>> {
        let routes = config.get_extension::<KeyRoutes>().unwrap_or_default();
        let subqueries = list_scans(plan).filter_map(|scan| self.subqueries.get(scan.ordinal as usize));
        let leaves = subqueries.map(|subquery| {
            let SubqueryPlan { ordinal, blocks_consumer, in_snapshot, .. } = *subquery;
            let keys = routes.get_sources(ordinal).to_vec();
            (ordinal, Leaf { blocks_consumer, in_snapshot, undivided: subquery.undivided.clone(), keys })
        });
        write_json(&EncodedTask {
            settings: TaskSettings::of(config),
            task_count: request.task_count,
            is_analyzed: self.is_analyzed,
            coordinator: self.coordinator,
            offers: routes.get_offers(name_task(request.task_key).stage).to_vec(),
            operators: encode_plan(&order_empty_inputs(Arc::clone(plan))?)?,
            leaves: leaves.collect(),
        })
    }
}

/// All that a worker gets of a task.
#[derive(Serialize, Deserialize)]
struct EncodedTask {
    settings: TaskSettings,
    /// The number of tasks in its stage.
    task_count: usize,
    is_analyzed: bool,
    coordinator: NodeId,
    /// The keys that follow the partitions of its output.
    offers: Vec<KeyOffer>,
    operators: Vec<Operator>,
    /// By ordinal, what only the whole plan tells about its sub-queries.
    leaves: BTreeMap<u32, Leaf>,
}

#[derive(Serialize, Deserialize)]
struct Leaf {
    blocks_consumer: bool,
    in_snapshot: Option<Openings>,
    undivided: Undivided,
    keys: Vec<KeySource>,
}

impl EncodedTask {
    /// Lists the task's sub-queries in the order of their ordinals.
    fn list_subqueries(&self, plan: &Arc<dyn ExecutionPlan>) -> DataFusionResult<Vec<SubqueryPlan>> {
        let mut subqueries = Vec::new();
        for scan in list_scans(plan) {
            let unknown = || internal_datafusion_err!("a task does not describe one of its sub-queries");
            let leaf = self.leaves.get(&scan.ordinal).ok_or_else(unknown)?;
            subqueries.push(scan.subquery(leaf.blocks_consumer, leaf.in_snapshot, leaf.undivided.clone()));
        }
        subqueries.sort_by_key(|subquery| subquery.ordinal);
        Ok(subqueries)
    }
}

/// What a node gives to the tasks of one run.
#[derive(Clone)]
pub(super) struct TaskHost {
    pub(super) node: NodeId,
    pub(super) sessions: Arc<Sessions>,
    /// On a worker, the first task brings the limits of the statement's pool.
    pub(super) memory: Arc<OnceLock<QueryMemory>>,
    pub(super) streamed: Weak<dyn StreamedOutputs>,
    /// Set for an attempt at a task whose output is kept.
    pub(super) kept: Option<Arc<dyn KeptInputs>>,
    pub(super) opener: Arc<dyn SubqueryOpener>,
    pub(super) stop: Stop,
}

pub(super) struct Task {
    id: TaskId,
    node: NodeId,
    root: Arc<dyn ExecutionPlan>,
    offered: Vec<Arc<OfferedKeys>>,
    context: Arc<TaskContext>,
    opener: Arc<dyn SubqueryOpener>,
    is_analyzed: bool,
    returned: Arc<Returned>,
}

/// What a task has returned so far.
#[derive(Default)]
struct Returned {
    rows: AtomicU64,
    bytes: AtomicU64,
}

impl Task {
    /// Decodes a task, which gets the rows of other stages through `channels`.
    pub(super) fn decode(
        id: TaskId,
        bytes: &[u8],
        host: TaskHost,
        channels: impl ChannelResolver + Send + Sync + 'static,
    ) -> DataFusionResult<Self> {
        let TaskHost { node, sessions, memory, streamed, kept, opener, stop } = host;
        let encoded: EncodedTask = read_json(bytes)?;
        let config = sessions.configure_task(&encoded.settings);
        let memory = memory.get_or_init(|| sessions.find_memory(&config).limit_tasks()).clone();
        let decoding = sessions.make_context(config.clone(), &memory);
        let plan = decode_plan(&encoded.operators, &decoding, &Account::run(&memory))?;
        let subqueries = Arc::new(encoded.list_subqueries(&plan)?);
        let (plan, offered) = offer_keys(plan, &encoded.offers, &memory)?;
        let outputs = Outputs { streamed, kept, coordinator: encoded.coordinator };
        let sources = encoded.leaves.into_iter().map(|(ordinal, leaf)| (ordinal, leaf.keys)).collect();
        let run = Run {
            opener: Arc::clone(&opener),
            subqueries,
            same: BTreeMap::new(),
            dispatch: None,
            remote_keys: Some(Arc::new(KeyFetcher::new(outputs.clone(), sources))),
        };
        let position = DistributedTaskContext { task_index: id.task as usize, task_count: encoded.task_count };
        let config = config
            .with_extension(Arc::new(run))
            .with_extension(Arc::new(position))
            .with_extension(Arc::new(RemoteTables(Arc::new(outputs))))
            .with_distributed_channel_resolver(channels);
        let mut root = stoppable(equip(plan, &memory)?, &stop)?;
        if sessions.can_spill() {
            root = split_joins(root)?;
        }
        Ok(Self {
            id,
            node,
            root,
            offered,
            context: sessions.make_context(config, &memory),
            opener,
            is_analyzed: encoded.is_analyzed,
            returned: Arc::default(),
        })
    }

    pub(super) fn execute_partition(&self, partition: u32) -> Result<BatchStream> {
        if let Some(offer) = partition.checked_sub(self.count_partitions()) {
            let unknown = || MeshError::internal(format!("a task has no partition {partition}"));
            return Ok(Arc::clone(self.offered.get(offer as usize).ok_or_else(unknown)?).read_keys());
        }
        let batches = with_room(|| self.root.execute(partition as usize, Arc::clone(&self.context)));
        let returned = Arc::clone(&self.returned);
        let node = self.node;
        // The statement goes on without a node whose disk is full.
        let locate =
            move |error: MeshError| if error.code == ErrorCode::DiskFull { error.at_node(node) } else { error };
        let counted = batches.map_err(mesh_error)?.map_err(mesh_error).map_err(locate).inspect_ok(move |batch| {
            returned.rows.fetch_add(batch.num_rows() as u64, Ordering::Relaxed);
            returned.bytes.fetch_add(batch_bytes(batch), Ordering::Relaxed);
        });
        Ok(Box::pin(Roomy::new(counted)))
    }

    fn count_partitions(&self) -> u32 {
        self.root.output_partitioning().partition_count() as u32
    }

    fn sum_metric(&self, metric: fn(&MetricsSet) -> Option<usize>) -> u64 {
        list_operators(&self.root).filter_map(|node| metric(&node.metrics()?)).sum::<usize>() as u64
    }
}

impl StartedTask for Task {
    fn execute_partitions(&self) -> Result<Vec<BatchStream>> {
        (0..self.count_partitions() + self.offered.len() as u32)
            .map(|partition| self.execute_partition(partition))
            .collect()
    }

    fn measure(&self) -> TaskFigures {
        TaskFigures {
            id: self.id,
            node: self.node,
            rows: self.returned.rows.load(Ordering::Relaxed),
            bytes: self.returned.bytes.load(Ordering::Relaxed),
            compute: Duration::from_nanos(self.sum_metric(MetricsSet::elapsed_compute)),
            spilled_bytes: self.sum_metric(MetricsSet::spilled_bytes),
            operators: self.is_analyzed.then(|| draw_measured(self.root.as_ref(), &self.opener.list_attempts())),
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        // Dropping the operators recurses as deep as the plan is.
        let nothing = Arc::new(EmptyExec::new(self.root.schema()));
        let root = std::mem::replace(&mut self.root, nothing);
        with_room(|| drop(root));
    }
}
