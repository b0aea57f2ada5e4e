//! The port between a plan in stages and the nodes that run them. The engine cuts a plan into stages, encodes their
//! tasks and runs them ([`TaskSet`]); the actors choose the workers, and carry tasks and rows between them ([`Workers`],
//! [`Exchange`]).
//!
//! Tasks either all run at once and stream their rows, or keep their output. In the second case the engine hands all
//! tasks over ([`KeptTask`]), and the actors decide when and where each one runs, and how often.

use std::{collections::BTreeMap, fmt, ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use greylag_protocol::{
    MeshError, NodeId, QueryId, Result, SourceName, messages::observed::RepeatedTask, state::PoolMemory,
    statement::BatchStream,
};
use serde::{Deserialize, Serialize};

use crate::edge_directory::EdgeDirectory;

/// The workers and the memory that a plan may count on. Workers that are down count too, so that a loss changes no plan:
/// another coordinator may have to reproduce its rows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WorkerLayout {
    pub count: usize,
    /// How many workers have an edge of each of the statement's sources.
    pub edges: BTreeMap<SourceName, usize>,
    /// Whether the principal may read only so much from edges. Work that an edge can do then stays there.
    pub has_budget: bool,
    /// The limits that the statement has in its pool.
    pub memory: PoolMemory,
    /// Whether the cost of the statement may send it to another pool.
    pub needs_cost: bool,
}

/// One run of a statement's plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RunId {
    pub query: QueryId,
    pub run: u32,
}

/// One of the copies of a stage, each with a share of its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskId {
    /// Stages are numbered from 1. The rows that the coordinator keeps for them belong to stage 0.
    pub stage: u32,
    /// The tasks of a stage are numbered from 0.
    pub task: u32,
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stage {} task {}", self.stage, self.task)
    }
}

/// What a task has done so far.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskFigures {
    pub id: TaskId,
    pub node: NodeId,
    /// Rows that the task has returned.
    pub rows: u64,
    pub bytes: u64,
    pub compute: Duration,
    pub spilled_bytes: u64,
    /// The task's operators with their metrics, for `EXPLAIN ANALYZE`.
    pub operators: Option<String>,
}

/// A task whose output is kept. It runs once the stages that it reads are complete, and again if its output is lost.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct KeptTask {
    pub id: TaskId,
    pub plan: Vec<u8>,
    /// The stages that it reads. They have lower numbers than its own.
    pub inputs: Vec<u32>,
    /// The workers that have an edge of its largest source. If there are none, any worker is as good as another.
    pub near: Vec<NodeId>,
    /// Whether each attempt returns the same rows, provided that its inputs and the versions of its `sources` stay.
    pub is_repeatable: bool,
    pub sources: Vec<SourceName>,
    /// Whether a row's partition decides which task reads it.
    pub is_shuffled: bool,
    /// Whether restricted workers must not get it; see [`EdgeDirectory::is_restricted`].
    pub needs_trust: bool,
    /// Set if its stage is a join whose tasks may divide the probe side among them in any way.
    pub join: Option<FreeJoin>,
}

/// A stage that joins shuffled inputs, and then needs no rows with equal keys in one task. A row of its probe side may go
/// to any task that also gets the partitions of the build sides for that row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FreeJoin {
    /// The stage that the probe side comes from.
    pub probe: u32,
    /// The stages that the build sides come from.
    pub builds: Vec<u32>,
    /// How many partitions of each of these stages were planned for one task.
    pub partitions: u32,
    /// Whether the rows are divided anew however few they are, which is for tests.
    pub is_forced: bool,
}

impl KeptTask {
    pub fn new(id: TaskId, plan: Vec<u8>) -> Self {
        Self {
            id,
            plan,
            inputs: Vec::new(),
            near: Vec::new(),
            is_repeatable: false,
            sources: Vec::new(),
            is_shuffled: false,
            needs_trust: false,
            join: None,
        }
    }
}

/// The kept output of the stages that one attempt at a task reads.
pub trait KeptInputs: Send + Sync {
    /// Returns a stream for each partition. They fail with GL4019 if the node that has the rows is lost.
    fn read_rows(&self, task: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>>;
}

/// One attempt at a [`KeptTask`], on the node that makes it.
pub trait StartedTask: Send + Sync {
    /// Returns the rows of each partition. The caller has to read all of them at the same time.
    fn execute_partitions(&self) -> Result<Vec<BatchStream>>;

    fn measure(&self) -> TaskFigures;
}

/// The tasks of one run on one node. They share the memory of one query.
#[async_trait]
pub trait TaskSet: Send + Sync {
    /// If the plan is not accepted, whoever asks for the task's rows gets the reason.
    fn add_task(&self, id: TaskId, plan: &[u8]) -> Result<()>;

    /// The rows of these partitions of a task, once it has been added. Each can be requested once.
    async fn execute_task(&self, id: TaskId, partitions: Range<u32>) -> Result<Vec<BatchStream>>;

    /// Begins an attempt at a [`KeptTask`]. It stops with the work that calls this.
    fn start_task(&self, _id: TaskId, _plan: &[u8], _inputs: Arc<dyn KeptInputs>) -> Result<Box<dyn StartedTask>> {
        Err(reject_kept_tasks())
    }

    /// Returns the time that passed while operators computed.
    #[deprecated(note = "nodes ask the operating system for processor time; see `TaskFigures::compute` for this sum")]
    fn measure_compute(&self) -> Duration {
        self.measure_tasks().iter().map(|task| task.compute).sum()
    }

    /// Returns the figures of the tasks that have been added.
    fn measure_tasks(&self) -> Vec<TaskFigures>;
}

/// Brings rows from the tasks of other nodes.
pub trait Exchange: Send + Sync {
    /// A stream for each partition. They do not wait for each other, and fail with GL4019 if the node is lost.
    fn fetch_rows(&self, node: NodeId, task: TaskId, partitions: Range<u32>) -> Vec<BatchStream>;
}

/// The workers of one run, as its coordinator sees them.
#[async_trait]
pub trait Workers: EdgeDirectory {
    /// The coordinator's node.
    fn get_node(&self) -> NodeId;

    fn get_exchange(&self) -> Arc<dyn Exchange>;

    /// Lets the others fetch rows from the tasks of this node.
    fn offer_tasks(&self, tasks: Arc<dyn TaskSet>);

    /// Sends a task to another node.
    fn assign_task(&self, node: NodeId, id: TaskId, plan: &[u8]) -> Result<()>;

    /// Runs the tasks of one plan, and returns the rows of the last stage. That stage has one task with one partition.
    async fn run_kept_tasks(&self, _tasks: Vec<KeptTask>) -> Result<BatchStream> {
        Err(reject_kept_tasks())
    }

    /// Lists the kept tasks that have been started again.
    fn list_repeated_tasks(&self) -> Vec<RepeatedTask> {
        Vec::new()
    }

    /// Lists the stages whose inputs were divided anew after these had been measured, each with a sentence about that.
    fn list_adapted_stages(&self) -> Vec<(u32, String)> {
        Vec::new()
    }

    /// Ends all tasks, and returns their figures. GL2010 if they have read more than the principal's budget.
    async fn dismiss(&self) -> Result<Vec<TaskFigures>>;
}

fn reject_kept_tasks() -> MeshError {
    MeshError::unsupported("the output of stages cannot be kept here: `SET greylag.stage_output = streamed`")
}
