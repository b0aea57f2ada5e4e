//! Finished plans. A [`QueryPlan`] can be run any number of times, each time from the start and with operators of its
//! own; a [`FixedPlan`] has its answer already; an [`UnboundPlan`] only describes itself.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Schema, SchemaRef},
};
use datafusion::{
    common::{DataFusionError, Result as DataFusionResult, tree_node::Transformed},
    execution::{SendableRecordBatchStream, SessionState, TaskContext},
    logical_expr::{LogicalPlan, Union},
    physical_plan::{
        ExecutionPlan, coop::CooperativeExec, execution_plan::reset_plan_states, joins::HashJoinExec,
        sorts::sort::SortExec,
    },
};
use futures::{StreamExt, TryStreamExt, future, stream};
use greylag_ports::{
    planner::{ColumnsRead, Cores, ExecutablePlan, Openings, PlanRequest, SubqueryOpener, SubqueryPlan},
    stop::Stop,
};
use greylag_protocol::{
    Result, SourceName, schema::Dialect, state::StatementCost, statement::BatchStream, step::StepTimes,
    text::zone::Zone,
};
use parking_lot::Mutex;

use super::{
    blocking::blocking,
    common_tables::CommonTablesExec,
    distributed::{
        Spread, Staging,
        choice::{Choice, choose_cut},
        staged::{Dispatch, mark_staged},
    },
    edge_scan::Run,
    largest_source::{largest_source, returns_little},
    merge::merged,
    operators::{equip, is_parallel, list_operators},
    outline::write_outline,
    plan_size::plan_bytes,
    planner, resumable,
    session::{Sessions, StatementState},
    shared_scans::{self, Place},
    snapshots,
    spilling::{
        groups::{keeps_lists, split_groups},
        joins::split_joins,
    },
};
use crate::{
    analyzer::{floats::normalize_nodes, memory, parameters::missing},
    catalog::conform::conform,
    error::mesh_error,
    functions::{
        growth::size::is_long,
        zones::{find_session_zone, relabel_type},
    },
    limits::{
        Roomy,
        memory::{Account, QueryMemory},
        stop::stoppable,
        with_room,
    },
    optimizer::{
        common_tables::nodes::CommonTables,
        join_reorder,
        optimized::Optimized,
        spillable::{has_spillable_form, make_spillable},
        workarounds::{computed_lists::mark_computed_lists, sorts::large_limits_apart},
    },
    pushdown::{
        Cut, estimate_cost,
        scan::{EdgeScan, list_undivided},
    },
    sql::semantics::names::as_written,
    thresholds::SHARED_ROWS_MAX,
};

/// Operators kept for the next runs of one plan.
const IDLE_MAX: usize = 16;
/// Most memory that kept operators hold, such as constants of their functions. Bytes.
const IDLE_BYTES_MAX: usize = 64 << 10;
/// Operators that keep nothing of the rows that have passed them.
const KEEP_NOTHING: [&str; 6] =
    ["CooperativeExec", "EdgeScanExec", "FilterExec", "ProjectionExec", "ViewTextsExec", "WriteTextsExec"];
/// Inputs of one union operator.
const UNION_INPUTS_MAX: usize = 128;

/// A cut plan, ready to run.
pub(crate) struct QueryPlan {
    sessions: Arc<Sessions>,
    state: StatementState,
    plan: LogicalPlan,
    subqueries: Arc<Vec<SubqueryPlan>>,
    /// By ordinal, where leaves find rows that others read too.
    same: BTreeMap<u32, Place>,
    /// The sources whose tables are files.
    pub(crate) file_sources: Vec<SourceName>,
    /// See `Optimized::stored_views`.
    pub(crate) stored_views: Vec<String>,
    schema: SchemaRef,
    parameters: SchemaRef,
    times: Mutex<StepTimes>,
    reads: Vec<ColumnsRead>,
    reusable: bool,
    cores: Cores,
    /// Set if the plan is distributed.
    staging: Option<Staging>,
    is_repeatable: bool,
    largest_source: Option<SourceName>,
    returns_little: bool,
    cost: Option<StatementCost>,
    /// Whether an operator keeps rows that cannot spill, and another plan could do without.
    can_save_memory: bool,
    bytes: usize,
    outline: Arc<str>,
    /// Operators that nobody runs. Those that keep what they have read are run once.
    idle: Mutex<Vec<Operators>>,
}

/// Operators, and the memory that they and their functions take from.
pub(crate) struct Operators {
    pub(crate) root: Arc<dyn ExecutionPlan>,
    memory: QueryMemory,
}

/// One run of a plan.
pub(crate) struct Started {
    /// What runs, with its metrics.
    pub(crate) root: Arc<dyn ExecutionPlan>,
    pub(crate) rows: SendableRecordBatchStream,
    pub(crate) dispatch: Option<Arc<Dispatch>>,
}

impl QueryPlan {
    /// Cuts out of an optimised plan what its sources do, and plans the rest.
    pub(crate) async fn of(
        sessions: &Arc<Sessions>,
        mut state: StatementState,
        optimized: Optimized,
        request: &PlanRequest,
        parameters: SchemaRef,
        times: StepTimes,
    ) -> Result<Self> {
        let Optimized { plan, reads, reusable, stored_views } = optimized;
        let can_spill = sessions.can_spill() && state.config().options().optimizer.prefer_hash_join;
        let cost = request.workers.needs_cost.then(|| estimate_cost(&plan)).transpose().map_err(mesh_error)?;
        let plan = join_reorder::reorder_joins(plan).map_err(mesh_error)?;
        let Choice { cut, staging, is_repeatable } =
            choose_cut(plan, request, sessions.count_cores()).map_err(mesh_error)?;
        let mut same = shared_scans::places(&cut.scans)?;
        if let Some(staging) = staging {
            // Workers read the others again, so that those need not meet on one node.
            same.retain(|_, place| cut.scans[place.scan].query.may_vary());
            state.distribute(Spread { staging, local_scans: same.keys().copied().collect() }, is_repeatable);
        }
        let operators = Operators::plan(sessions, &state, &cut.plan).await.map_err(mesh_error)?;
        let blocking = blocking(&operators.root);
        let cores = cores(&cut, &operators.root);
        // A resumable statement joins sorted rows only in its parallel parts.
        let can_sort_joins = cores == Cores::All || !state.is_resumable();
        let has_hash_join = can_sort_joins && list_operators(&operators.root).any(|node| node.is::<HashJoinExec>());
        let has_lists = list_operators(&operators.root).any(keeps_lists);
        let hashes = can_spill && (has_hash_join || has_lists || has_spillable_form(&cut.plan).map_err(mesh_error)?);
        // Stages that lack memory run on one node first, where they have more.
        let may_shrink_batches = request.fallback.joins_spill && !request.fallback.small_batches && staging.is_none();
        let can_save_memory = hashes || (may_shrink_batches && list_operators(&operators.root).any(sorts_wide_rows));
        let mut shared = snapshots::shared(&cut.scans, &operators.root);
        if staging.is_some_and(|staging| staging.keeps_output) {
            // A task may run again long after its sub-queries have ended, and needs their snapshot then.
            shared.iter_mut().flatten().for_each(|openings| *openings = Openings::Repeated);
        }
        let scans = cut.scans.iter().zip(shared).zip(list_undivided(&cut.scans)?);
        let subqueries = scans
            .map(|((scan, shared), undivided)| scan.subquery(blocking.contains(&scan.ordinal), shared, undivided))
            .collect();
        let returns_little = returns_little(&cut.plan).map_err(mesh_error)?;
        Ok(Self {
            sessions: Arc::clone(sessions),
            schema: present_schema(cut.plan.schema().as_arrow(), &state),
            state,
            bytes: plan_bytes(&cut.plan).map_err(mesh_error)?,
            largest_source: if returns_little && staging.is_none() { largest_source(&cut) } else { None },
            returns_little,
            cost,
            plan: cut.plan,
            subqueries: Arc::new(subqueries),
            same,
            file_sources: cut
                .scans
                .iter()
                .filter(|scan| scan.dialect == Dialect::DataFusion)
                .map(|scan| scan.source.clone())
                .collect(),
            parameters,
            times: Mutex::new(times),
            reads,
            reusable,
            stored_views,
            cores,
            staging,
            is_repeatable,
            can_save_memory,
            outline: write_outline(&operators.root),
            idle: Mutex::new(vec![operators]),
        })
    }

    pub(crate) fn logical(&self) -> &LogicalPlan {
        &self.plan
    }

    pub(crate) fn reads(&self) -> &[ColumnsRead] {
        &self.reads
    }

    pub(crate) fn cores(&self) -> Cores {
        self.cores
    }

    pub(crate) fn largest_source(&self) -> Option<&SourceName> {
        self.largest_source.as_ref()
    }

    pub(crate) fn get_cost(&self) -> Option<StatementCost> {
        self.cost
    }

    pub(crate) fn same_rows(&self) -> &BTreeMap<u32, Place> {
        &self.same
    }

    /// Operators that nobody runs.
    pub(crate) async fn operators(&self) -> DataFusionResult<Operators> {
        let idle = self.idle.lock().pop();
        match idle {
            Some(operators) => Ok(operators),
            None => Operators::plan(&self.sessions, &self.state, &self.plan).await,
        }
    }

    /// What operators run with, apart from their run.
    pub(crate) fn make_context(&self, operators: &Operators) -> Arc<TaskContext> {
        self.sessions.make_context(self.state.config().clone(), &operators.memory)
    }

    /// Starts operators, which end with the work that asks for them.
    pub(crate) fn start(
        &self,
        operators: &Operators,
        opener: Arc<dyn SubqueryOpener>,
        is_analyzed: bool,
    ) -> DataFusionResult<Started> {
        let mut root = stoppable(Arc::clone(&operators.root), &Stop::current())?;
        if self.sessions.can_spill() && self.cores != Cores::Shared {
            root = split_joins(split_groups(root, &operators.memory, self.state.config())?)?;
        }
        let order = opener.merge_order();
        let dispatch = || Arc::new(Dispatch::new(Arc::clone(&self.sessions), operators.memory.clone(), is_analyzed));
        let dispatch = self.staging.is_some().then(dispatch);
        let (subqueries, same) = (Arc::clone(&self.subqueries), shared_scans::of_run(&self.same));
        let run = Arc::new(Run { opener, subqueries, same, dispatch: dispatch.clone(), remote_keys: None });
        let context = self.sessions.make_context(self.state.config().clone().with_extension(run), &operators.memory);
        Ok(Started { rows: merged(&root, &context, order)?, root, dispatch })
    }

    /// Takes operators back that have run to their end, if they can run again.
    fn take_back(&self, operators: Operators) {
        if let Some(operators) = operators.again() {
            let mut idle = self.idle.lock();
            if idle.len() < IDLE_MAX {
                idle.push(operators);
            }
        }
    }

    /// Batches of one run, as clients get them. Nothing happens before the first poll.
    fn batches(self: Arc<Self>, opener: Arc<dyn SubqueryOpener>) -> BatchStream {
        let schema = Arc::clone(&self.schema);
        let started = stream::once(async move {
            let operators = self.operators().await?;
            let Started { rows, .. } = self.start(&operators, opener, false)?;
            let ending = stream::once(async move {
                self.take_back(operators);
                Ok(None)
            });
            Ok::<_, DataFusionError>(rows.map_ok(Some).chain(ending).try_filter_map(future::ok))
        });
        let batches = started
            .try_flatten()
            .try_filter(|batch| future::ready(batch.num_rows() > 0))
            .map(move |batch| batch.map_err(mesh_error).and_then(|batch| conform(batch, &schema)));
        Box::pin(Roomy::new(batches))
    }
}

impl Drop for QueryPlan {
    fn drop(&mut self) {
        let logical = std::mem::take(&mut self.plan);
        let idle = std::mem::take(self.idle.get_mut());
        with_room(|| drop((logical, idle)));
    }
}

impl Operators {
    async fn plan(sessions: &Arc<Sessions>, state: &StatementState, plan: &LogicalPlan) -> DataFusionResult<Self> {
        // The coordinator's own tasks take from the same memory.
        let has_tasks = state.config().get_extension::<Spread>().is_some();
        let shared = sessions.find_memory(state.config());
        let memory = if has_tasks { shared.limit_tasks() } else { shared.query() };
        let plan_part = async |plan: &LogicalPlan| match state.is_resumable() {
            true => resumable::operators(sessions, state, &memory, plan).await,
            false => operators(state, &memory, plan).await,
        };
        // Each is planned alone: DataFusion keeps the order of a result only below operators that it knows.
        let root = match CommonTables::find(plan) {
            Some(CommonTables { main, definitions }) => {
                let mut tables = Vec::new();
                for definition in definitions {
                    tables.push(plan_part(definition).await?);
                }
                CommonTablesExec::over(plan_part(main).await?, tables)
            }
            None => plan_part(plan).await?,
        };
        Ok(Self { root, memory })
    }

    /// The same for another run, if none of them keeps anything of this one.
    fn again(self) -> Option<Self> {
        if self.memory.reserved() > IDLE_BYTES_MAX {
            return None;
        }
        let mut open = vec![&self.root];
        while let Some(node) = open.pop() {
            if !KEEP_NOTHING.contains(&node.name()) {
                return None;
            }
            open.extend(node.children());
        }
        // Metrics begin anew.
        let root = reset_plan_states(self.root).ok()?;
        Some(Self { root, memory: self.memory })
    }
}

/// Returns whether an operator sorts rows that may be of any size.
fn sorts_wide_rows(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.is::<SortExec>() && node.schema().fields().iter().any(|field| is_long(field.data_type()))
}

/// What a plan can use. One that passes few rows of a single sub-query on computes next to nothing.
fn cores(cut: &Cut, operators: &Arc<dyn ExecutionPlan>) -> Cores {
    let is_small = |scan: &Arc<EdgeScan>| scan.rows.is_some_and(|rows| rows <= SHARED_ROWS_MAX);
    match is_parallel(operators) {
        true => Cores::All,
        false if planner::leaf(&cut.plan).is_some() && cut.scans.iter().all(is_small) => Cores::Shared,
        false => Cores::One,
    }
}

/// Creates the operators for a plan, or for a part of one.
pub(crate) async fn operators(
    state: &SessionState,
    memory: &QueryMemory,
    plan: &LogicalPlan,
) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
    if let Some(leaf) = planner::leaf(plan) {
        // What one source does alone needs no planner.
        return Ok(Arc::new(CooperativeExec::new(leaf)));
    }
    let mut plan = grouped(plan.clone())?;
    if !state.config_options().optimizer.prefer_hash_join {
        plan = make_spillable(plan)?;
    }
    let plan = normalize_nodes(plan)?;
    let plan = mark_computed_lists(plan)?;
    let plan = memory::charge(plan, &Account::run(memory))?;
    let physical = state.query_planner().create_physical_plan(&plan, state).await?;
    let physical = large_limits_apart(physical)?;
    match state.config().get_extension::<Spread>() {
        Some(spread) => equip(mark_staged(physical, &spread)?, memory),
        None => equip(physical, memory),
    }
}

/// Puts unions of thousands together in groups: DataFusion compares each input of a union with all others.
fn grouped(plan: LogicalPlan) -> DataFusionResult<LogicalPlan> {
    let grouped = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Union(Union { inputs, schema }) if inputs.len() > UNION_INPUTS_MAX => {
            let union = |inputs| LogicalPlan::Union(Union { inputs, schema: Arc::clone(&schema) });
            let groups = inputs.chunks(UNION_INPUTS_MAX).map(|group| Arc::new(union(group.to_vec())));
            Ok(Transformed::yes(union(groups.collect())))
        }
        node => Ok(Transformed::no(node)),
    });
    Ok(grouped?.data)
}

/// A [`QueryPlan`] behind the planner's port.
pub(crate) struct Executable(pub(crate) Arc<QueryPlan>);

impl ExecutablePlan for Executable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.0.schema)
    }

    fn parameters(&self) -> SchemaRef {
        Arc::clone(&self.0.parameters)
    }

    fn subqueries(&self) -> Vec<SubqueryPlan> {
        self.0.subqueries.to_vec()
    }

    fn bytes(&self) -> usize {
        self.0.bytes
    }

    fn get_outline(&self) -> Option<Arc<str>> {
        Some(Arc::clone(&self.0.outline))
    }

    fn times(&self) -> StepTimes {
        std::mem::take(&mut self.0.times.lock())
    }

    fn is_reusable(&self) -> bool {
        self.0.reusable
    }

    fn cores(&self) -> Cores {
        self.0.cores
    }

    fn reads(&self) -> Option<&[ColumnsRead]> {
        Some(self.0.reads())
    }

    fn largest_source(&self) -> Option<&SourceName> {
        self.0.largest_source()
    }

    fn returns_little(&self) -> bool {
        self.0.returns_little
    }

    fn get_cost(&self) -> Option<StatementCost> {
        self.0.cost
    }

    fn can_save_memory(&self) -> bool {
        self.0.can_save_memory
    }

    fn keeps_common_tables(&self) -> bool {
        CommonTables::find(&self.0.plan).is_some()
    }

    fn is_distributed(&self) -> bool {
        self.0.staging.is_some()
    }

    fn keeps_stage_output(&self) -> bool {
        self.0.staging.is_some_and(|staging| staging.keeps_output)
    }

    fn is_repeatable(&self) -> bool {
        self.0.is_repeatable
    }

    fn execute(&self, opener: Arc<dyn SubqueryOpener>) -> Result<BatchStream> {
        Ok(Arc::clone(&self.0).batches(opener))
    }
}

/// An answer that needs no running.
pub(crate) struct FixedPlan {
    pub(crate) answer: RecordBatch,
    pub(crate) parameters: SchemaRef,
    /// The cost of the query that the answer explains.
    pub(crate) cost: Option<StatementCost>,
}

impl ExecutablePlan for FixedPlan {
    fn schema(&self) -> SchemaRef {
        self.answer.schema()
    }

    fn parameters(&self) -> SchemaRef {
        Arc::clone(&self.parameters)
    }

    fn subqueries(&self) -> Vec<SubqueryPlan> {
        Vec::new()
    }

    fn bytes(&self) -> usize {
        self.answer.get_array_memory_size()
    }

    fn get_cost(&self) -> Option<StatementCost> {
        self.cost
    }

    fn has_answer(&self) -> bool {
        true
    }

    fn execute(&self, _: Arc<dyn SubqueryOpener>) -> Result<BatchStream> {
        let answer = self.answer.clone();
        Ok(Box::pin(stream::iter((answer.num_rows() > 0).then_some(Ok(answer)))))
    }
}

/// A statement whose placeholders have no values yet.
pub(crate) struct UnboundPlan {
    schema: SchemaRef,
    parameters: SchemaRef,
}

impl UnboundPlan {
    pub(crate) fn new(schema: SchemaRef, parameters: SchemaRef) -> Self {
        Self { schema, parameters }
    }
}

impl ExecutablePlan for UnboundPlan {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn parameters(&self) -> SchemaRef {
        Arc::clone(&self.parameters)
    }

    fn subqueries(&self) -> Vec<SubqueryPlan> {
        Vec::new()
    }

    fn bytes(&self) -> usize {
        self.schema.fields.size()
    }

    fn execute(&self, _: Arc<dyn SubqueryOpener>) -> Result<BatchStream> {
        Err(missing(self.parameters.fields().len()))
    }
}

/// The schema as clients get it: text and bytes in their plain layout, which every client reads and which is smaller on
/// the wire than views are, and instants in the session's time zone.
pub(crate) fn present_schema(schema: &Schema, state: &SessionState) -> SchemaRef {
    let label = find_session_zone(state.config_options()).map(Zone::write_label);
    let fields = schema.fields().iter().map(|field| {
        let data_type = match field.data_type() {
            DataType::Utf8View => DataType::Utf8,
            DataType::BinaryView => DataType::Binary,
            other => label.as_ref().map_or_else(|| other.clone(), |label| relabel_type(other, label)),
        };
        as_written(field).with_data_type(data_type)
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}
