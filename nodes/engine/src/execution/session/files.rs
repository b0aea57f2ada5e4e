//! The sessions in which an edge reads files. One belongs to a snapshot of the files, has their tables, and plans the
//! text of sub-queries. Each run of a sub-query has a light one of its own, with its own memory.

use std::{any::Any, collections::HashMap, sync::Arc};

use async_trait::async_trait;
use datafusion::{
    catalog::{CatalogProviderList, Session},
    common::{DFSchema, Result as DataFusionResult},
    config::TableOptions,
    execution::{
        SessionState, SessionStateBuilder, TaskContext,
        context::{ExecutionProps, QueryPlanner},
        disk_manager::{DiskManagerBuilder, DiskManagerMode},
        runtime_env::{RuntimeEnv, RuntimeEnvBuilder},
    },
    logical_expr::{
        AggregateUDF, Expr, HigherOrderUDF, LogicalPlan, ScalarUDF, WindowUDF, registry::ExtensionTypeRegistryRef,
    },
    physical_expr::PhysicalExpr,
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{ExecutionPlan, operator_statistics::StatisticsRegistry},
    physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner},
    prelude::{SessionConfig, SessionContext},
};
use greylag_macros::outline_futures;
use greylag_protocol::{Result, messages::edge::TablePart};

use super::{estimates::REGISTRY, fixed, size_joins};
use crate::{
    analyzer::{
        floats::{normalize_nodes, normalize_scans},
        memory::{self, ChargeConstants},
    },
    error::mesh_error,
    execution::{bounded, dynamic_filter::attach_within_edge, session},
    functions::{
        WithFunctions,
        key_set::{self, is_ours},
    },
    limits::memory::{Account, NodeMemory, QueryMemory},
    optimizer::{rules::with_stoppable_rules, workarounds::computed_lists::mark_computed_lists},
};

/// Part of the memory for reading files that footers of Parquet files are kept in.
const METADATA_PART: usize = 16;

/// What reading files may use on an edge.
#[derive(Debug, Clone)]
pub struct FilesConfig {
    /// Partitions of a plan; 1 or more.
    pub target_partitions: usize,
    /// Rows of a batch.
    pub batch_rows: usize,
    /// Memory of all reads of this session together, bytes.
    pub memory_bytes_max: usize,
}

/// The session of a snapshot: tables and object stores can be registered in it. Its catalog is `datafusion`; whoever
/// registers tables makes the schemas.
pub fn for_files(config: &FilesConfig) -> Result<SessionContext> {
    let memory = NodeMemory::new(config.memory_bytes_max, config.memory_bytes_max).query();
    let runtime = RuntimeEnvBuilder::new()
        .with_memory_pool(Arc::clone(memory.operators()))
        .with_metadata_cache_limit(config.memory_bytes_max / METADATA_PART)
        .with_disk_manager_builder(DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled))
        .build_arc()
        .map_err(mesh_error)?;
    let mut session = fixed(config.target_partitions, config.batch_rows);
    // Which files a partition reads is settled by the plan and not by which thread is faster: rows keep their order.
    session.options_mut().execution.enable_file_stream_work_stealing = false;
    // The text of a sub-query is written from an optimised plan, so one pass of the rules finds that plan again.
    session.options_mut().optimizer.max_passes = 1;
    let mut builder = with_stoppable_rules(SessionStateBuilder::new())
        .with_config(session)
        .with_runtime_env(runtime)
        .with_query_planner(Arc::new(FilesPlanner { memory }))
        .with_analyzer_rule(Arc::new(ChargeConstants))
        .with_functions();
    builder.scalar_functions().get_or_insert_default().push(Arc::new(key_set::function()));
    let mut state = builder.build();
    session::register(&mut state).map_err(mesh_error)?;
    Ok(SessionContext::new_with_state(state))
}

/// Whether a function checks a column against the keys of a join.
pub fn is_join_key(function: &ScalarUDF) -> bool {
    is_ours(function)
}

/// DataFusion's physical planner, with functions that charge what they allocate.
#[derive(Debug)]
struct FilesPlanner {
    memory: QueryMemory,
}

#[async_trait]
#[outline_futures]
impl QueryPlanner for FilesPlanner {
    async fn create_physical_plan(
        &self,
        plan: &LogicalPlan,
        session: &dyn Session,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        let plan = normalize_nodes(normalize_scans(plan.clone())?)?;
        let plan = mark_computed_lists(plan)?;
        let plan = memory::charge(memory::plain(plan)?, &Account::run(&self.memory))?;
        let physical = DefaultPhysicalPlanner::default().create_physical_plan(&plan, session).await?;
        bounded::bounded(attach_within_edge(physical)?, &self.memory)
    }
}

/// The session of one run. It shares everything with the snapshot's but memory and batch size.
pub struct SubquerySession {
    snapshot: Arc<SessionState>,
    config: SessionConfig,
    runtime: Arc<RuntimeEnv>,
    tables: TableOptions,
    planner: Arc<FilesPlanner>,
}

impl SubquerySession {
    /// With `keeps_order`, each run of a plan without joins and groups returns its rows in the same order.
    pub fn new(snapshot: Arc<SessionState>, memory: QueryMemory, batch_rows: usize, keeps_order: bool) -> Self {
        let memory_pool = Arc::clone(memory.operators());
        let runtime = RuntimeEnv { memory_pool, ..RuntimeEnv::clone(snapshot.runtime_env()) };
        let mut config = snapshot.config().clone().with_batch_size(batch_rows);
        config.options_mut().execution.enable_file_stream_work_stealing = !keeps_order;
        config.options_mut().optimizer.use_statistics_registry = true;
        size_joins(&mut config, memory.limit());
        Self {
            config,
            runtime: Arc::new(runtime),
            tables: snapshot.table_options().clone(),
            planner: Arc::new(FilesPlanner { memory }),
            snapshot,
        }
    }

    /// The session of a run that reads a part of its table, with that part of the cores. The table finds the part among
    /// the extensions of the configuration.
    pub fn for_part(mut self, part: Option<TablePart>) -> Self {
        if let Some(part) = part {
            let partitions = self.config.target_partitions().div_ceil(part.count.max(1) as usize);
            self.config = self.config.with_target_partitions(partitions).with_extension(Arc::new(part));
        }
        self
    }

    /// Tables find it among the extensions of the configuration.
    pub fn with_extension<T: Send + Sync + 'static>(mut self, extension: Arc<T>) -> Self {
        self.config.set_extension(extension);
        self
    }

    /// Creates the operators for an optimised plan.
    pub async fn operators(&self, plan: &LogicalPlan) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        self.planner.create_physical_plan(plan, self).await
    }
}

#[async_trait]
#[outline_futures]
impl Session for SubquerySession {
    fn session_id(&self) -> &str {
        self.snapshot.session_id()
    }

    fn config(&self) -> &SessionConfig {
        &self.config
    }

    fn catalog_list(&self) -> Arc<dyn CatalogProviderList> {
        Arc::clone(self.snapshot.catalog_list())
    }

    fn query_planner(&self) -> Arc<dyn QueryPlanner + Send + Sync> {
        Arc::<FilesPlanner>::clone(&self.planner)
    }

    fn optimize(&self, plan: &LogicalPlan) -> DataFusionResult<LogicalPlan> {
        self.snapshot.optimize(plan)
    }

    fn physical_optimizers(&self) -> &[Arc<dyn PhysicalOptimizerRule + Send + Sync>] {
        self.snapshot.physical_optimizers()
    }

    fn statistics_registry(&self) -> Option<&StatisticsRegistry> {
        Some(&REGISTRY)
    }

    async fn create_physical_plan(&self, plan: &LogicalPlan) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        self.operators(&self.optimize(plan)?).await
    }

    fn create_physical_expr(&self, expr: Expr, schema: &DFSchema) -> DataFusionResult<Arc<dyn PhysicalExpr>> {
        self.snapshot.create_physical_expr(expr, schema)
    }

    fn scalar_functions(&self) -> &HashMap<String, Arc<ScalarUDF>> {
        self.snapshot.scalar_functions()
    }

    fn higher_order_functions(&self) -> &HashMap<String, Arc<HigherOrderUDF>> {
        self.snapshot.higher_order_functions()
    }

    fn aggregate_functions(&self) -> &HashMap<String, Arc<AggregateUDF>> {
        self.snapshot.aggregate_functions()
    }

    fn window_functions(&self) -> &HashMap<String, Arc<WindowUDF>> {
        self.snapshot.window_functions()
    }

    fn extension_type_registry(&self) -> &ExtensionTypeRegistryRef {
        Session::extension_type_registry(self.snapshot.as_ref())
    }

    fn runtime_env(&self) -> &Arc<RuntimeEnv> {
        &self.runtime
    }

    fn execution_props(&self) -> &ExecutionProps {
        self.snapshot.execution_props()
    }

    fn as_any(&self) -> &dyn Any {
        self
    }

    fn table_options(&self) -> &TableOptions {
        &self.tables
    }

    fn table_options_mut(&mut self) -> &mut TableOptions {
        &mut self.tables
    }

    fn task_ctx(&self) -> Arc<TaskContext> {
        // Operators have their functions already, so none is found by name.
        let (scalar, higher, aggregate, window) = Default::default();
        let (config, runtime) = (self.config.clone(), Arc::clone(&self.runtime));
        Arc::new(TaskContext::new(None, String::new(), config, scalar, higher, aggregate, window, runtime))
    }
}
