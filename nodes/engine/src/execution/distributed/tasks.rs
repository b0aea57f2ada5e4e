//! The tasks of one run on one node, which take from the memory of one query. Tasks that stream their rows live as long
//! as the run. An attempt at a task whose output is kept belongs to whoever has started it.
//!
//! The library's own worker is not used, since it keeps abandoned tasks for minutes and has one memory pool for all
//! statements.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, OnceLock, Weak},
};

use async_trait::async_trait;
use greylag_macros::outline_futures;
use greylag_ports::{
    planner::SubqueryOpener,
    stop::Stop,
    worker::{Exchange, KeptInputs, StartedTask, TaskFigures, TaskId, TaskSet},
};
use greylag_protocol::{MeshError, NodeId, Result, statement::BatchStream};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::{
    channel::Channels,
    kept::InputChannel,
    outputs::{COMMON_STAGE, StreamedOutputs},
    task::{Task, TaskHost},
};
use crate::{
    error::mesh_error,
    execution::{common_tables::Kept, session::Sessions},
    limits::{memory::QueryMemory, with_room},
};

/// Tasks of one run on one node.
const TASKS_MAX: usize = 4096;

pub(crate) struct Tasks {
    own: Weak<Self>,
    host: TaskHost,
    exchange: Arc<dyn Exchange>,
    /// A task's rows may be requested before it has arrived.
    slots: Mutex<BTreeMap<TaskId, Arc<Slot>>>,
    /// The common tables that tasks may fetch, by their numbers. Only the coordinator has any.
    common: Mutex<BTreeMap<u32, Arc<Kept>>>,
}

type Slot = SetOnce<Result<Task>>;

impl Tasks {
    /// Opens an empty set of tasks, which stop with the calling work. The coordinator passes the `memory` of its own
    /// operators, so that its tasks share that limit.
    pub(crate) fn new(
        node: NodeId,
        sessions: Arc<Sessions>,
        memory: Option<QueryMemory>,
        opener: Arc<dyn SubqueryOpener>,
        exchange: Arc<dyn Exchange>,
    ) -> Arc<Self> {
        let memory = Arc::new(memory.map_or_else(OnceLock::new, OnceLock::from));
        Arc::new_cyclic(|own: &Weak<Self>| Self {
            own: own.clone(),
            host: TaskHost { node, sessions, memory, streamed: own.clone(), kept: None, opener, stop: Stop::current() },
            exchange,
            slots: Mutex::default(),
            common: Mutex::default(),
        })
    }

    pub(super) fn get_node(&self) -> NodeId {
        self.host.node
    }

    /// Lets tasks fetch the rows of a common table.
    pub(super) fn offer_common_table(&self, number: usize, rows: Arc<Kept>) {
        self.common.lock().insert(number as u32, rows);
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
}

#[async_trait]
#[outline_futures]
impl StreamedOutputs for Tasks {
    async fn read_streamed(&self, node: NodeId, task: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>> {
        match node == self.host.node {
            true => self.execute_task(task, partitions).await,
            false => Ok(self.exchange.fetch_rows(node, task, partitions)),
        }
    }
}

#[async_trait]
#[outline_futures]
impl TaskSet for Tasks {
    fn add_task(&self, id: TaskId, plan: &[u8]) -> Result<()> {
        let channels = Channels { tasks: self.own.clone(), dispatcher: None };
        let task = with_room(|| Task::decode(id, plan, self.host.clone(), channels)).map_err(mesh_error);
        self.find_slot(id)?.set(task).map_err(|_| MeshError::internal(format!("{id} was sent twice")))
    }

    async fn execute_task(&self, id: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>> {
        if id.stage == COMMON_STAGE {
            let unknown = || MeshError::internal("a task reads a common table that this node does not have");
            let rows = self.common.lock().get(&id.task).cloned().ok_or_else(unknown)?;
            return Ok(partitions.map(|slice| Arc::clone(&rows).read_slice(slice)).collect());
        }
        let slot = self.find_slot(id)?;
        let task = slot.wait().await.as_ref().map_err(Clone::clone)?;
        partitions.map(|partition| task.execute_partition(partition)).collect()
    }

    fn start_task(&self, id: TaskId, plan: &[u8], inputs: Arc<dyn KeptInputs>) -> Result<Box<dyn StartedTask>> {
        let mut host = TaskHost { stop: Stop::current(), kept: Some(Arc::clone(&inputs)), ..self.host.clone() };
        if let Some(opener) = host.opener.open_attempt() {
            host.opener = opener;
        }
        let task = with_room(|| Task::decode(id, plan, host, InputChannel(inputs))).map_err(mesh_error)?;
        Ok(Box::new(task))
    }

    fn measure_tasks(&self) -> Vec<TaskFigures> {
        let slots = self.slots.lock().clone();
        slots.values().filter_map(|slot| slot.get()?.as_ref().ok()).map(Task::measure).collect()
    }
}
