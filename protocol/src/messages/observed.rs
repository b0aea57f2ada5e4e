//! Rows of the `system.*` tables that nodes exchange: statements, actors, limits, circuits, usage and audit records.
//! They are sent in replies of [`control`](super::control).

use serde::{Deserialize, Serialize};

use crate::{
    ids::{Epoch, NodeId, QueryId},
    principal::Priority,
    step::StepTimes,
};

/// A row of `system.queries`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryRow {
    pub query: QueryId,
    pub coordinator: NodeId,
    pub principal: String,
    pub organisation: Option<String>,
    pub agent: Option<String>,
    pub priority: Priority,
    pub gateway: String,
    /// `queued`, `deciding`, `planning`, `running`, `done`, `failed`, `cancelled`.
    pub state: String,
    /// Statement text, cut to 1,000 characters. Literals are removed for everybody but its owner.
    pub sql: String,
    pub started_unix_ms: u64,
    /// Number of statements ahead of it, while it is queued.
    pub queue_position: Option<u32>,
    /// Epoch of its policy decision.
    pub epoch: Option<Epoch>,
    /// `None`, here and below: hidden from this reader.
    pub times: Option<StepTimes>,
    pub rows: Option<u64>,
    pub bytes: Option<u64>,
    /// Micro-credits charged so far.
    pub cost: Option<u64>,
    pub restarts: u32,
    pub error: Option<String>,
    /// The statement belongs to the reader.
    pub own: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_unix_ms: Option<u64>,
    /// Its operators without their expressions, one on each line, indented by two blanks for each level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// Those of its latest run; empty if it has no stages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub workers: Vec<WorkerProgress>,
    /// Sources that a partial result leaves out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_sources: Vec<String>,
    /// The tier that had its result, `miss`, or `None` if the result cannot be cached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache_age_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeated_tasks: Vec<RepeatedTask>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
}

/// One node's part of a row of `system.pools`. It includes the pools within this one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PoolRow {
    pub pool: String,
    /// The node's statements that have been admitted, and have not ended.
    pub running: u64,
    pub queued: u64,
    /// This and the next two fields count from the start of the node.
    pub admitted: u64,
    pub rejected: u64,
    pub cpu_ms: u64,
    pub memory_bytes: u64,
    /// The processor time that counts against the pool's limit now. Only the node that enforces the limit knows it.
    pub recent_cpu_ms: u64,
}

/// A task of a statement that has been started again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RepeatedTask {
    pub stage: u32,
    pub task: u32,
    /// The worker that got the task this time.
    pub node: NodeId,
    /// The reason, as a word such as `worker_lost`. It is text, so that older nodes can show newer reasons.
    pub cause: String,
    /// The worker that had the task before.
    #[serde(default)]
    pub former_node: Option<NodeId>,
}

impl RepeatedTask {
    pub fn new(stage: u32, task: u32, node: NodeId, cause: &str) -> Self {
        Self { stage, task, node, cause: cause.to_owned(), former_node: None }
    }
}

/// What one worker has done for a statement so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerProgress {
    pub node: NodeId,
    pub tasks: u32,
    pub cpu_ms: u64,
}

/// A row of `system.subqueries`: one attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubqueryRow {
    pub query: QueryId,
    pub ordinal: u32,
    pub attempt: u32,
    pub source: String,
    pub edge: NodeId,
    /// Retry rule that started this attempt (`first`, `R0`, `R1`, `R2`, `R3`, `R4`, `R5`).
    pub rule: String,
    /// `running`, `done`, `failed`, `cancelled`.
    pub state: String,
    /// SQL sent, cut to 1,000 characters. Literals are removed for everybody but the statement's owner.
    pub sql: String,
    /// `None`, here and below: hidden from this reader.
    pub rows: Option<u64>,
    pub bytes: Option<u64>,
    pub elapsed_us: Option<u64>,
    pub error: Option<String>,
    /// The statement belongs to the reader.
    pub own: bool,
    /// The node that receives the rows: the coordinator, or a worker. Older releases leave out this and the rest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_unix_ms: Option<u64>,
    /// The plan's estimate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_expected: Option<u64>,
}

/// A row of `system.actors`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActorRow {
    pub node: NodeId,
    /// Name within the node, such as `edge/orders` or `query/…`.
    pub name: String,
    pub supervisor: String,
    /// `starting`, `running`, `backing off`, `stopped`.
    pub state: String,
    pub restarts: u32,
    pub last_failure: Option<String>,
}

/// A row of `system.bounds`: a limit and its current use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundRow {
    pub node: NodeId,
    /// Configuration key of the limit.
    pub name: String,
    /// The object to which the limit applies, if there are several; otherwise empty.
    pub of: String,
    pub max: u64,
    pub used: u64,
    /// Highest use so far.
    pub peak: u64,
    /// How often the limit was reached.
    pub refused: u64,
}

/// A row of `system.circuits`: a source that has failed at an edge and has not responded since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CircuitRow {
    pub coordinator: NodeId,
    pub source: String,
    pub edge: NodeId,
    /// `closed` (requests are sent as usual), `open` (requests are paused for `next_try_ms`).
    pub state: String,
    /// Consecutive failures.
    pub failures: u32,
    /// Time since the first of them.
    pub failing_ms: u64,
    pub next_try_ms: u64,
    pub error: String,
}

impl CircuitRow {
    pub const OPEN: &str = "open";

    /// Whether requests to the source at this edge are paused.
    pub fn is_open(&self) -> bool {
        self.state == Self::OPEN
    }
}

/// A row of `system.events`, as one node has seen it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRow {
    pub at_unix_ms: u64,
    /// `node lost`, `role moved`, `attempt failed` and others.
    pub event: String,
    /// The node, role or source that it is about.
    pub subject: String,
    pub detail: String,
    pub seen_by: NodeId,
}

/// A row of `system.usage`: usage by one organisation and agent at one coordinator since a point in time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRow {
    pub coordinator: NodeId,
    pub since_unix_ms: u64,
    /// Empty for principals without one. `None`: the total of everybody beyond the limit on rows, of any organisation.
    pub organisation: Option<String>,
    pub agent: Option<String>,
    pub statements: u64,
    /// Statements refused or stopped because a quota was used up.
    pub refused: u64,
    pub rows_returned: u64,
    pub bytes_returned: u64,
    pub rows_scanned: u64,
    pub bytes_scanned: u64,
    pub source_ms: u64,
    pub cpu_ms: u64,
    /// Price of all usage.
    pub microcredits: u64,
}

impl UsageRow {
    /// Statements, rows and bytes returned, rows and bytes scanned, times of sources and CPU, refusals, and the price.
    pub fn get_sums(&self) -> [u64; 9] {
        self.clone().list_sums().map(|sum| *sum)
    }

    /// The sum covers the time of both.
    pub fn add(&mut self, other: &Self) {
        self.since_unix_ms = self.since_unix_ms.min(other.since_unix_ms);
        self.list_sums().into_iter().zip(other.get_sums()).for_each(|(sum, more)| *sum = sum.saturating_add(more));
    }

    pub fn subtract(&mut self, other: &Self) {
        self.list_sums().into_iter().zip(other.get_sums()).for_each(|(sum, less)| *sum = sum.saturating_sub(less));
    }

    fn list_sums(&mut self) -> [&mut u64; 9] {
        [
            &mut self.statements,
            &mut self.rows_returned,
            &mut self.bytes_returned,
            &mut self.rows_scanned,
            &mut self.bytes_scanned,
            &mut self.source_ms,
            &mut self.cpu_ms,
            &mut self.refused,
            &mut self.microcredits,
        ]
    }
}

/// A row of `system.load_history`: a node at one moment, and what it has done since the row before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadRow {
    pub node: NodeId,
    pub at_unix_ms: u64,
    pub interval_ms: u64,
    /// `None`, here and below: the system does not tell.
    pub cpu_ms: Option<u64>,
    pub memory_bytes: Option<u64>,
    pub spill_bytes: u64,
    pub running: u64,
    pub queued: u64,
    /// Running at its edges.
    pub subqueries: u64,
    /// Ended in the interval.
    pub statements: u64,
    pub failed: u64,
}

/// A row of `system.audit`: a record of a statement or of an administrator's call.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRow {
    pub node: NodeId,
    pub sequence: u64,
    pub at_unix_ms: u64,
    /// `statement`, `began`, `change`.
    pub kind: String,
    pub query: Option<QueryId>,
    pub principal: String,
    pub organisation: Option<String>,
    pub acts_for: Option<String>,
    pub agent: Option<String>,
    pub credential: Option<String>,
    pub gateway: String,
    /// The caller's address, as seen by the gateway.
    pub client: Option<String>,
    /// `select`, `explain`, `describe`; for a change, the name of the call.
    pub action: String,
    /// Statement text without literals; for a change, its subject.
    pub statement: String,
    pub tables: Vec<String>,
    /// Columns that the plan reads, as `source.schema.table.column`; `.*` if they are not known.
    pub columns: Vec<String>,
    pub decision: Option<DecisionRow>,
    /// Epochs before and after a change.
    pub epochs: Option<(u64, Option<u64>)>,
    pub rows: u64,
    pub bytes: u64,
    pub attempts: u32,
    /// Micro-credits.
    pub cost: u64,
    pub duration_us: u64,
    /// `done`, `failed`, `denied`, `cancelled`; none for a statement that has only begun.
    pub outcome: Option<String>,
    pub code: Option<String>,
    /// The caller's claims, as `name=value`.
    pub claimed: Vec<String>,
    /// Set if a model has written the statement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written_by: Option<String>,
    /// Sources that a partial result leaves out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_sources: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impersonated_by: Option<String>,
}

/// The part of a decision that `system.audit` and `system.decisions` show.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecisionRow {
    pub permitted: bool,
    pub reason: Option<String>,
    pub policies: Vec<String>,
    pub epoch: u64,
    pub decided_by: NodeId,
    /// Tables whose rows were filtered.
    pub row_filters: Vec<String>,
    /// `table.column: mask`.
    pub masks: Vec<String>,
    /// `table.column`.
    pub hidden: Vec<String>,
    /// What policies that are not enforced would have changed.
    pub notices: Vec<String>,
}
