//! Finished plans. A [`QueryPlan`] can be run any number of times, each time from the start and with operators of its
//! own; a [`FixedPlan`] has its answer already; an [`UnboundPlan`] only describes itself.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Schema, SchemaRef},
};
use datafusion::{
    common::{DataFusionError, Result as DataFusionResult, tree_node::Transformed},
    execution::{SendableRecordBatchStream, SessionState},
    logical_expr::{LogicalPlan, Union},
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties, coop::CooperativeExec, execution_plan::reset_plan_states,
        joins::HashJoinExec,
    },
};
use futures::{StreamExt, TryStreamExt, future, stream};
use greylag_actors::{
    disclosure::is_kept_back,
    ports::planner::{ColumnsRead, Cores, ExecutablePlan, PlanRequest, SubqueryOpener, SubqueryPlan},
    stop::Stop,
};
use greylag_protocol::{
    Result, SourceName, schema::Dialect, statement::BatchStream, step::StepTimes, text::zone::Zone,
};
use parking_lot::Mutex;

use super::{
    blocking::blocking,
    bounded, dynamic_filter,
    edge_scan::Run,
    largest_source::largest_source,
    merge::merged,
    plan_size::plan_bytes,
    planner, resumable,
    session::{Sessions, StatementState},
    shared_scans::{self, Place},
    snapshots,
};
use crate::{
    analyzer::{memory, parameters::missing},
    catalog::conform::conform,
    error::mesh_error,
    functions::zones::{find_session_zone, relabel_type},
    limits::{
        Roomy,
        memory::{Account, QueryMemory},
        stop::stoppable,
        with_room,
    },
    optimizer::{join_reorder, optimized::Optimized, workarounds::sorts::large_limits_apart},
    pushdown::{self, Cut, EdgeWork, infinity::protect_cut, scan::EdgeScan},
    sql::semantics::names::as_written,
    thresholds::{PARTS_MAX, SHARED_ROWS_MAX},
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
    schema: SchemaRef,
    parameters: SchemaRef,
    times: Mutex<StepTimes>,
    reads: Vec<ColumnsRead>,
    reusable: bool,
    cores: Cores,
    largest_source: Option<SourceName>,
    /// Whether a join keeps one of its sides in memory, and could do without.
    hashes: bool,
    bytes: usize,
    /// Operators that nobody runs. Those that keep what they have read are run once.
    idle: Mutex<Vec<Operators>>,
}

/// Operators, and the memory that they and their functions take from.
pub(crate) struct Operators {
    pub(crate) root: Arc<dyn ExecutionPlan>,
    memory: QueryMemory,
}

impl QueryPlan {
    /// Cuts out of an optimised plan what its sources do, and plans the rest.
    pub(crate) async fn of(
        sessions: &Arc<Sessions>,
        state: StatementState,
        optimized: Optimized,
        request: &PlanRequest,
        parameters: SchemaRef,
        times: StepTimes,
    ) -> Result<Self> {
        let Optimized { plan, reads, reusable } = optimized;
        let can_spill = sessions.can_spill() && state.config().options().optimizer.prefer_hash_join;
        // Parts and the choice of a coordinator show in `system.subqueries`, and follow from statistics about all rows.
        let hides_sizes = is_kept_back(request.grant.obligations());
        let is_whole = hides_sizes || request.fallback.whole_tables;
        let parts_max = if is_whole { 1 } else { state.config().target_partitions().min(PARTS_MAX) };
        let plan = join_reorder::reorder_joins(plan).map_err(mesh_error)?;
        let cut = pushdown::cut(plan, EdgeWork::of(request), parts_max).and_then(protect_cut).map_err(mesh_error)?;
        let operators = Operators::plan(sessions, &state, &cut.plan).await.map_err(mesh_error)?;
        let blocking = blocking(&operators.root);
        let cores = cores(&cut, &operators.root);
        // A resumable statement joins sorted rows only in its parallel parts.
        let can_spill = can_spill && (cores == Cores::All || !state.is_resumable());
        let shared = snapshots::shared(&cut.scans, &operators.root);
        let scans = cut.scans.iter().zip(shared);
        let subqueries = scans.map(|(scan, shared)| scan.subquery(blocking.contains(&scan.ordinal), shared)).collect();
        Ok(Self {
            sessions: Arc::clone(sessions),
            schema: present_schema(cut.plan.schema().as_arrow(), &state),
            state,
            bytes: plan_bytes(&cut.plan).map_err(mesh_error)?,
            largest_source: if hides_sizes { None } else { largest_source(&cut).map_err(mesh_error)? },
            plan: cut.plan,
            subqueries: Arc::new(subqueries),
            same: shared_scans::places(&cut.scans)?,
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
            cores,
            hashes: can_spill && has_hash_join(&operators.root),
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

    /// Starts operators, which end with the work that asks for them. Returns what runs, with its metrics, and its rows.
    pub(crate) fn start(
        &self,
        operators: &Operators,
        opener: Arc<dyn SubqueryOpener>,
    ) -> DataFusionResult<(Arc<dyn ExecutionPlan>, SendableRecordBatchStream)> {
        let root = stoppable(Arc::clone(&operators.root), &Stop::current())?;
        let order = opener.merge_order();
        let run = Run { opener, subqueries: Arc::clone(&self.subqueries), same: shared_scans::of_run(&self.same) };
        let task = self.sessions.task(&self.state, &operators.memory, Arc::new(run));
        let rows = merged(&root, &task, order)?;
        Ok((root, rows))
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
            let (_, rows) = self.start(&operators, opener)?;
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
        let memory = sessions.memory().query();
        let root = match state.is_resumable() {
            true => resumable::operators(sessions, state, &memory, plan).await?,
            false => operators(state, &memory, plan).await?,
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

/// What a plan can use. One that passes few rows of a single sub-query on computes next to nothing.
fn cores(cut: &Cut, operators: &Arc<dyn ExecutionPlan>) -> Cores {
    let is_small = |scan: &Arc<EdgeScan>| scan.rows.is_some_and(|rows| rows <= SHARED_ROWS_MAX);
    match is_parallel(operators) {
        true => Cores::All,
        false if planner::leaf(&cut.plan).is_some() && cut.scans.iter().all(is_small) => Cores::Shared,
        false => Cores::One,
    }
}

/// Whether any part of a plan has several partitions.
fn is_parallel(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.output_partitioning().partition_count() > 1 || plan.children().into_iter().any(is_parallel)
}

/// Whether a join keeps one side in memory.
fn has_hash_join(plan: &Arc<dyn ExecutionPlan>) -> bool {
    plan.is::<HashJoinExec>() || plan.children().into_iter().any(has_hash_join)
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
    let plan = memory::charge(grouped(plan.clone())?, &Account::run(memory))?;
    let physical = state.query_planner().create_physical_plan(&plan, state).await?;
    bounded::bounded(dynamic_filter::attach(large_limits_apart(physical)?)?, memory)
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

    fn can_save_memory(&self) -> bool {
        self.0.hashes
    }

    fn execute(&self, opener: Arc<dyn SubqueryOpener>) -> Result<BatchStream> {
        Ok(Arc::clone(&self.0).batches(opener))
    }
}

/// An answer that needs no running.
pub(crate) struct FixedPlan {
    pub(crate) answer: RecordBatch,
    pub(crate) parameters: SchemaRef,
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
