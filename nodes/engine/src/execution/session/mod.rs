//! The sessions in which statements are planned and run, and the plain one that answers are compared with. `files` has
//! those that read files on an edge.
//!
//! Nothing is left to the machine: partitions, planning concurrency and batch sizes are what the caller says, so the
//! same statement is planned alike everywhere, also in simulation.

mod estimates;
pub mod files;
mod spill;

use std::{
    ops::Deref,
    path::PathBuf,
    sync::{Arc, atomic::AtomicUsize},
};

use datafusion::{
    config::ExecutionOptions,
    execution::{
        SessionState, SessionStateBuilder, TaskContext,
        context::QueryPlanner,
        disk_manager::{DiskManagerBuilder, DiskManagerMode},
        runtime_env::{RuntimeEnv, RuntimeEnvBuilder},
    },
    logical_expr::registry::FunctionRegistry,
    prelude::{SessionConfig, SessionContext},
};
use datafusion_distributed::SessionStateBuilderExt;
use greylag_ports::planner::{Fallback, PlanRequest};
use greylag_protocol::{MeshError, Result, state::PoolMemory};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{distributed::Spread, planner::EdgePlanner, session, spilling::groups::LacksMemory};
use crate::{
    analyzer::memory::ChargeConstants,
    error::mesh_error,
    functions::{WithFunctions, overloads::add_overloads, sum_avg},
    limits::memory::{NodeMemory, QueryMemory},
    optimizer::rules::with_stoppable_rules,
    thresholds::{
        BROADCAST_BYTES_MAX, BROADCAST_ROWS_MAX, INDEXED_KEY_RANGE_MAX, KEYS_BYTES_MAX, KEYS_MAX,
        PARTIAL_GROUPS_PART_MAX,
    },
};

/// Most bytes that all queries of a node spill to disk at a time.
pub const SPILL_BYTES_MAX: u64 = 64 << 30;

/// Most rows of a batch where joins sort their inputs. Each of these sorts needs memory for several batches, and a
/// statement with five joins has twenty sorts.
const SORTED_BATCH_ROWS_MAX: usize = 1024;

/// Most rows of a batch after such sorts have lacked memory. A sort cannot spill a part of a batch, and a join repeats
/// one wide row for each of its matches.
const SMALL_BATCH_ROWS_MAX: usize = 64;

/// The side of a join that is broadcast is estimated to take at most this part of a query's memory.
const BROADCAST_PART: usize = 32;

/// The range of the keys that a join indexes by an array is at most this part of the bytes of a query. A key takes four.
const INDEXED_PART: usize = 1024;

/// Copies of the session state kept for the next statements.
const IDLE_MAX: usize = 32;

/// What an engine may use.
#[derive(Debug, Clone)]
pub struct EngineConfig {
    /// Partitions of a plan; 1 or more.
    pub target_partitions: usize,
    /// Memory of one query before it spills or fails, bytes.
    pub query_memory_bytes_max: u64,
    /// Memory of all queries together, bytes.
    pub node_memory_bytes_max: u64,
    /// Where to spill; without it nothing is spilled and a query over its memory fails.
    pub spill_dir: Option<PathBuf>,
    /// Rows of a batch inside a plan, where a statement does not say otherwise.
    pub batch_rows: usize,
}

impl Default for EngineConfig {
    fn default() -> Self {
        Self {
            target_partitions: 2,
            query_memory_bytes_max: 1 << 30,
            node_memory_bytes_max: 4 << 30,
            spill_dir: None,
            batch_rows: 8192,
        }
    }
}

/// The session state that all statements of an engine start from.
pub(crate) struct Sessions {
    state: SessionState,
    /// Copies of it that no statement uses: a copy holds every function by its name.
    idle: Mutex<Vec<SessionState>>,
    runtime: Arc<RuntimeEnv>,
    memory: NodeMemory,
    can_spill: bool,
    turns: Arc<AtomicUsize>,
}

/// The state of one statement.
pub(crate) struct StatementState {
    /// `None` only while being dropped.
    state: Option<SessionState>,
    sessions: Arc<Sessions>,
    resumable: bool,
}

impl StatementState {
    /// Whether each run has to return the same rows in the same order.
    pub(crate) fn is_resumable(&self) -> bool {
        self.resumable
    }

    /// Has the statement planned for workers. Unless it `is_repeatable`, all of it gets several partitions.
    pub(crate) fn distribute(&mut self, spread: Spread, is_repeatable: bool) {
        self.resumable &= is_repeatable;
        let Some(state) = &mut self.state else { return };
        let config = state.config_mut();
        config.set_extension(Arc::new(spread));
        let partitions = if self.resumable { 1 } else { self.sessions.count_partitions(config) };
        let memory = self.sessions.find_memory(config);
        let options = config.options_mut();
        options.execution.target_partitions = partitions;
        // A broadcast must leave room for the rest of the query.
        let bytes_max = BROADCAST_BYTES_MAX.min(memory.limit_tasks().limit() / BROADCAST_PART);
        options.optimizer.hash_join_single_partition_threshold = bytes_max;
        options.optimizer.hash_join_single_partition_threshold_rows = BROADCAST_ROWS_MAX;
    }
}

/// What the operators of a task read from the configuration of their statement.
#[derive(Serialize, Deserialize)]
pub(crate) struct TaskSettings {
    batch_rows: usize,
    partitions: usize,
    time_zone: Option<String>,
    pool: PoolMemory,
}

impl TaskSettings {
    pub(crate) fn of(config: &SessionConfig) -> Self {
        let time_zone = config.options().execution.time_zone.clone();
        let pool = config.get_extension::<PoolMemory>().as_deref().cloned().unwrap_or_default();
        Self { batch_rows: config.batch_size(), partitions: config.target_partitions(), time_zone, pool }
    }
}

impl Deref for StatementState {
    type Target = SessionState;

    fn deref(&self) -> &SessionState {
        self.state.as_ref().unwrap_or(&self.sessions.state)
    }
}

impl Drop for StatementState {
    fn drop(&mut self) {
        let mut idle = self.sessions.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.extend(self.state.take());
        }
    }
}

impl Sessions {
    pub(crate) fn new(config: &EngineConfig) -> Result<Self> {
        let disk = match &config.spill_dir {
            Some(dir) => DiskManagerMode::Custom(Arc::new(
                spill::EncryptedFiles::open(dir, SPILL_BYTES_MAX).map_err(mesh_error)?,
            )),
            None => DiskManagerMode::Disabled,
        };
        let runtime = RuntimeEnvBuilder::new()
            .with_disk_manager_builder(DiskManagerBuilder::default().with_mode(disk))
            .build_arc()
            .map_err(mesh_error)?;
        let query_bytes_max = to_usize(config.query_memory_bytes_max)?;
        let mut config_of_statements = fixed(config.target_partitions, config.batch_rows);
        size_joins(&mut config_of_statements, query_bytes_max);
        let optimizer = &mut config_of_statements.options_mut().optimizer;
        optimizer.hash_join_inlist_pushdown_max_distinct_values = KEYS_MAX;
        optimizer.hash_join_inlist_pushdown_max_size = KEYS_BYTES_MAX;
        let mut state = with_stoppable_rules(SessionStateBuilder::new())
            .with_config(config_of_statements.with_create_default_catalog_and_schema(false))
            .with_runtime_env(Arc::clone(&runtime))
            .with_query_planner(Arc::new(EdgePlanner))
            .with_analyzer_rule(Arc::new(ChargeConstants))
            .with_functions()
            .build();
        session::register(&mut state).map_err(mesh_error)?;
        let memory = NodeMemory::new(to_usize(config.node_memory_bytes_max)?, query_bytes_max);
        Ok(Self {
            state,
            idle: Mutex::default(),
            runtime,
            memory,
            can_spill: config.spill_dir.is_some(),
            turns: Arc::default(),
        })
    }

    /// What the states of all statements begin as.
    pub(crate) fn get_template(&self) -> &SessionState {
        &self.state
    }

    /// A state of a statement's own, with the time that `now()` is. A resumable statement gets one partition: where
    /// several meet again, rows come in the order in which threads are ready.
    pub(crate) fn statement(self: &Arc<Self>, request: &PlanRequest) -> StatementState {
        let PlanRequest { options, fallback, workers, .. } = request;
        let mut state = self.copy();
        let batch_rows = usize::try_from(options.batch_rows).unwrap_or(usize::MAX).max(1);
        let batch_rows = match fallback {
            Fallback { small_batches: true, .. } => batch_rows.min(SMALL_BATCH_ROWS_MAX),
            Fallback { joins_spill: true, .. } => batch_rows.min(SORTED_BATCH_ROWS_MAX),
            _ => batch_rows,
        };
        let partitions = match self.state.config().target_partitions() {
            _ if options.resumable => 1,
            // DataFusion joins sorted rows only in several partitions.
            partitions if fallback.joins_spill => partitions.max(2),
            partitions => partitions,
        };
        let mut config = self.state.config().clone().with_batch_size(batch_rows).with_target_partitions(partitions);
        config.options_mut().optimizer.prefer_hash_join = !fallback.joins_spill;
        if self.can_spill && (fallback.edges_only_read || fallback.joins_spill) {
            config.set_extension(Arc::new(LacksMemory));
        }
        config.options_mut().execution.time_zone.clone_from(&options.time_zone);
        self.enter_pool(&mut config, &workers.memory);
        *state.config_mut() = config;
        state.mark_start_execution();
        StatementState { state: Some(state), sessions: Arc::clone(self), resumable: options.resumable }
    }

    /// The state for the parts of a resumable statement that may run in parallel.
    pub(crate) fn parallel(self: &Arc<Self>, statement: &StatementState) -> StatementState {
        let mut state = self.copy();
        let partitions = self.count_partitions(statement.config());
        *state.config_mut() = statement.config().clone().with_target_partitions(partitions);
        *state.execution_props_mut() = statement.execution_props().clone();
        StatementState { state: Some(state), sessions: Arc::clone(self), resumable: true }
    }

    pub(crate) fn count_cores(&self) -> usize {
        self.state.config().target_partitions()
    }

    /// DataFusion divides rows by their hashes only among several partitions, and only there does a plan get stages.
    fn count_partitions(&self, config: &SessionConfig) -> usize {
        self.count_cores().max(if config.get_extension::<Spread>().is_some() { 2 } else { 1 })
    }

    pub(crate) fn configure_task(&self, settings: &TaskSettings) -> SessionConfig {
        let config = self.state.config().clone().with_batch_size(settings.batch_rows.max(1));
        let mut config = config.with_target_partitions(settings.partitions);
        self.enter_pool(&mut config, &settings.pool);
        let execution = &mut config.options_mut().execution;
        execution.time_zone.clone_from(&settings.time_zone);
        // Rows that a task does not group cross the network, so it gives up later than a single node.
        execution.skip_partial_aggregation_probe_ratio_threshold =
            ExecutionOptions::default().skip_partial_aggregation_probe_ratio_threshold;
        config
    }

    fn enter_pool(&self, config: &mut SessionConfig, pool: &PoolMemory) {
        if !pool.is_empty() {
            config.set_extension(Arc::new(pool.clone()));
            size_joins(config, self.memory.within_pool(pool).get_query_limit());
        }
    }

    /// Returns the memory that a statement or task with this configuration takes from.
    pub(crate) fn find_memory(&self, config: &SessionConfig) -> NodeMemory {
        config.get_extension::<PoolMemory>().map_or_else(|| self.memory.clone(), |pool| self.memory.within_pool(&pool))
    }

    fn copy(&self) -> SessionState {
        let idle = self.idle.lock().pop();
        idle.unwrap_or_else(|| self.state.clone())
    }

    /// Whether operators may write to disk.
    pub(crate) fn can_spill(&self) -> bool {
        self.can_spill
    }

    /// Returns the counter by which the workers take turns with the stages of this node's statements.
    pub(crate) fn get_turns(&self) -> &Arc<AtomicUsize> {
        &self.turns
    }

    pub(crate) fn memory(&self) -> &NodeMemory {
        &self.memory
    }

    /// What operators run with: this configuration, and their query's memory.
    pub(crate) fn make_context(&self, config: SessionConfig, memory: &QueryMemory) -> Arc<TaskContext> {
        let runtime = RuntimeEnv { memory_pool: Arc::clone(memory.operators()), ..RuntimeEnv::clone(&self.runtime) };
        // Operators have their functions already, so none is found by name.
        let (scalar, higher, aggregate, window) = Default::default();
        let context =
            TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, Arc::new(runtime));
        Arc::new(context)
    }
}

/// The session in which `datafusion-distributed` cuts what `planner` returns. It has no functions and no rules.
pub(crate) fn for_stages(
    config: SessionConfig,
    runtime: Arc<RuntimeEnv>,
    planner: Arc<dyn QueryPlanner + Send + Sync>,
) -> SessionState {
    // In this order: the library wraps the planner that it finds.
    let builder = SessionStateBuilder::new().with_config(config).with_runtime_env(runtime).with_query_planner(planner);
    builder.with_distributed_planner().build()
}

/// DataFusion as it comes: the yardstick of benchmarks.
pub fn plain() -> SessionContext {
    SessionContext::new_with_config(SessionConfig::new().with_target_partitions(2))
}

/// DataFusion in one process with our corrections, and without sources or push-down: what the mesh's answers are
/// compared with. Whether the corrections are right is compared with PostgreSQL (`tests/sql`).
pub fn reference() -> Result<SessionContext> {
    let mut state = with_stoppable_rules(SessionStateBuilder::new())
        .with_config(fixed(2, 8192).with_create_default_catalog_and_schema(true))
        .with_functions()
        .build();
    session::register(&mut state).map_err(mesh_error)?;
    Ok(SessionContext::new_with_state(state))
}

/// The [`reference()`] with the forms of functions that only statements get, to be timed beside [`plain`].
pub fn with_statement_functions() -> Result<SessionContext> {
    let session = reference()?;
    let functions: Vec<_> = session.state().scalar_functions().values().cloned().collect();
    for function in functions {
        session.state_ref().write().register_udf(add_overloads(function)).map_err(mesh_error)?;
    }
    Ok(session)
}

fn fixed(target_partitions: usize, batch_rows: usize) -> SessionConfig {
    let partitions = target_partitions.max(1);
    let mut config = SessionConfig::new()
        // Sorts have memory for this beside their rows: see `limits::memory`.
        .with_sort_spill_reservation_bytes(0)
        .with_target_partitions(partitions)
        .with_batch_size(batch_rows.max(1))
        .with_information_schema(false);
    config.options_mut().execution.planning_concurrency = partitions;
    // DataFusion compares what it says itself about NULLs before and after a step, and says two things of `IS NOT
    // TRUE`.
    config.options_mut().execution.skip_physical_aggregate_schema_check = true;
    // This filter skips rows by the extremes so far of some calls of `min` and `max`, although the other calls need them.
    config.options_mut().optimizer.enable_aggregate_dynamic_filter_pushdown = false;
    // `8.05` is an exact number.
    config.options_mut().sql_parser.parse_float_as_decimal = true;
    config.options_mut().execution.skip_partial_aggregation_probe_ratio_threshold = PARTIAL_GROUPS_PART_MAX;
    config
}

/// Chooses the tables of joins by the memory of a query.
fn size_joins(config: &mut SessionConfig, query_bytes_max: usize) {
    let options = config.options_mut();
    options.optimizer.hash_join_single_partition_threshold = BROADCAST_BYTES_MAX.min(query_bytes_max / BROADCAST_PART);
    options.execution.perfect_hash_join_small_build_threshold =
        INDEXED_KEY_RANGE_MAX.min(query_bytes_max / INDEXED_PART);
}

fn to_usize(bytes: u64) -> Result<usize> {
    usize::try_from(bytes).map_err(|_| MeshError::internal("a memory limit does not fit this machine"))
}

/// Registers the functions that replace DataFusion's.
pub(crate) fn register(state: &mut SessionState) -> datafusion::common::Result<()> {
    for function in sum_avg::functions() {
        state.register_udaf(function)?;
    }
    Ok(())
}
