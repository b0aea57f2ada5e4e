//! The operator for a part of a plan that workers can run. It is cut into stages only when it is executed, so a cached
//! plan uses the workers that are there, and the values of scalar sub-queries above it are known. With too few workers,
//! the coordinator runs it.

use std::{
    collections::{BTreeMap, HashSet},
    fmt,
    sync::{Arc, OnceLock, atomic::AtomicUsize},
};

use datafusion::{
    common::{
        Result, Statistics, internal_err,
        tree_node::{Transformed, TreeNode},
    },
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties,
        ReplaceChildrenOptions,
        coalesce_partitions::CoalescePartitionsExec,
        collect,
        scalar_subquery::ScalarSubqueryExec,
        sorts::sort_preserving_merge::SortPreservingMergeExec,
        statistics::{StatisticsArgs, StatisticsContext},
        stream::RecordBatchStreamAdapter,
    },
};
use datafusion_distributed::{DistributedExec, DistributedExt};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_ports::{
    planner::EdgeDirectory,
    stop::Stop,
    worker::{TaskFigures, Workers},
};
use greylag_protocol::{NodeId, messages::observed::RepeatedTask};
use tokio::sync::{OnceCell, SetOnce};

pub(crate) use super::stages::StageOutline;
use super::{
    Spread, Staging,
    channel::{Channels, Dispatcher},
    codec::encode_operator,
    kept::Collector,
    placement::Placement,
    stages::{Stages, cut_stages, hide_stages, outline_stages},
    task::TaskEncoder,
    tasks::Tasks,
    turns::Turns,
};
use crate::{
    display_as_name,
    error::{external, mesh_error},
    execution::{
        common_tables::{CommonScanExec, await_rows},
        edge_scan::{EdgeScanExec, Run},
        hidden::reveal,
        operators::{equip, is_parallel, list_operators},
        session::Sessions,
    },
    limits::{memory::QueryMemory, stop::stoppable},
    operator::take_only_input,
    operator_methods,
};

/// Operators whose work repays stages.
const WORKING: [&str; 3] = ["Aggregate", "Join", "Window"];

/// Replaces the largest parts of a plan that workers can run.
pub(crate) fn mark_staged(plan: Arc<dyn ExecutionPlan>, spread: &Spread) -> Result<Arc<dyn ExecutionPlan>> {
    let is_local = |node: &Arc<dyn ExecutionPlan>| {
        node.downcast_ref::<EdgeScanExec>().is_some_and(|leaf| spread.local_scans.contains(&leaf.scan().ordinal))
    };
    mark_portable(&plan, spread.staging, is_local)
}

/// Replaces the largest parts of a plan that can be encoded, and that have no operator for which `is_local` holds.
fn mark_portable(
    plan: &Arc<dyn ExecutionPlan>,
    staging: Staging,
    is_local: impl Fn(&Arc<dyn ExecutionPlan>) -> bool,
) -> Result<Arc<dyn ExecutionPlan>> {
    let mut portable = HashSet::new();
    let nodes: Vec<_> = list_operators(plan).collect();
    for node in nodes.into_iter().rev() {
        if !is_local(node)
            && node.children().into_iter().all(|input| portable.contains(&identify(input)))
            && encode_operator(node).inspect_err(|error| tracing::debug!(%error, "an operator is not sent")).is_ok()
        {
            portable.insert(identify(node));
        }
    }
    replace_portable(plan, true, &portable, staging)
}

fn identify(node: &Arc<dyn ExecutionPlan>) -> usize {
    Arc::as_ptr(node).cast::<()>() as usize
}

/// Stages end in one partition. `may_merge`: the operators above work with any number.
fn replace_portable(
    node: &Arc<dyn ExecutionPlan>,
    may_merge: bool,
    portable: &HashSet<usize>,
    staging: Staging,
) -> Result<Arc<dyn ExecutionPlan>> {
    let may_merge = may_merge || node.output_partitioning().partition_count() == 1;
    if may_merge && portable.contains(&identify(node)) {
        let works = list_operators(node).any(|node| WORKING.iter().any(|work| node.name().contains(work)));
        let is_worth = is_parallel(node) && (works || staging.is_forced);
        return Ok(if is_worth { StagedExec::over(node, staging) } else { Arc::clone(node) });
    }
    let inputs = node.children();
    // Each step of a recursion runs its operators again.
    if inputs.is_empty() || node.name() == "RecursiveQueryExec" {
        return Ok(Arc::clone(node));
    }
    let may_merge =
        |at| if node.is::<ScalarSubqueryExec>() { at > 0 || may_merge } else { inputs.len() == 1 && may_merge };
    let replace =
        |(at, input): (usize, &&Arc<dyn ExecutionPlan>)| replace_portable(input, may_merge(at), portable, staging);
    let replaced = inputs.iter().enumerate().map(replace).collect::<Result<Vec<_>>>()?;
    if inputs.iter().zip(&replaced).all(|(input, replaced)| Arc::ptr_eq(input, replaced)) {
        return Ok(Arc::clone(node));
    }
    Arc::clone(node).replace_children(replaced, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
}

/// What the staged operators of one run share.
pub(crate) struct Dispatch {
    sessions: Arc<Sessions>,
    memory: QueryMemory,
    is_analyzed: bool,
    /// Stages so far.
    numbered: AtomicUsize,
    enlisted: OnceCell<Option<(Arc<Dispatcher>, Arc<Tasks>)>>,
}

impl Dispatch {
    pub(crate) fn new(sessions: Arc<Sessions>, memory: QueryMemory, is_analyzed: bool) -> Self {
        Self { sessions, memory, is_analyzed, numbered: AtomicUsize::new(0), enlisted: OnceCell::new() }
    }

    async fn enlist_workers(&self, run: &Run) -> Result<Option<&(Arc<Dispatcher>, Arc<Tasks>)>> {
        let connect = |workers: Arc<dyn Workers>| {
            let coordinator = workers.get_node();
            let sessions = Arc::clone(&self.sessions);
            let memory = Some(self.memory.clone());
            let tasks = Tasks::new(coordinator, sessions, memory, Arc::clone(&run.opener), workers.get_exchange());
            workers.offer_tasks(Arc::<Tasks>::clone(&tasks));
            let encoder =
                TaskEncoder { subqueries: Arc::clone(&run.subqueries), is_analyzed: self.is_analyzed, coordinator };
            (Arc::new(Dispatcher { workers, encoder, failure: SetOnce::new() }), tasks)
        };
        let enlisting = || async { run.opener.enlist_workers().await.map(|workers| workers.map(connect)) };
        Ok(self.enlisted.get_or_try_init(enlisting).await.map_err(external)?.as_ref())
    }

    fn continue_turns(&self, coordinator: NodeId) -> Turns {
        Turns { taken: Arc::clone(self.sessions.get_turns()), coordinator: Some(coordinator) }
    }

    fn find_workers(&self) -> Option<&dyn Workers> {
        let (dispatcher, _) = self.enlisted.get()?.as_ref()?;
        Some(dispatcher.workers.as_ref())
    }

    /// Ends all tasks, and returns their figures.
    pub(crate) async fn dismiss_workers(&self) -> greylag_protocol::Result<Vec<TaskFigures>> {
        match self.find_workers() {
            Some(workers) => workers.dismiss().await,
            None => Ok(Vec::new()),
        }
    }

    pub(crate) fn list_repeated_tasks(&self) -> Vec<RepeatedTask> {
        self.find_workers().map(Workers::list_repeated_tasks).unwrap_or_default()
    }

    pub(crate) fn list_adapted_stages(&self) -> Vec<(u32, String)> {
        self.find_workers().map(Workers::list_adapted_stages).unwrap_or_default()
    }
}

/// It is a leaf until it is cut, so that rules for the plan above leave its operators alone.
#[derive(Debug, Clone)]
pub(crate) struct StagedExec {
    plan: Arc<dyn ExecutionPlan>,
    staging: Staging,
    outcome: Arc<Outcome>,
}

/// What has become of it, for `EXPLAIN`.
#[derive(Debug, Default)]
struct Outcome {
    /// The operators that the coordinator runs.
    head: OnceLock<Arc<dyn ExecutionPlan>>,
    /// Why these are all.
    obstacle: OnceLock<String>,
}

impl StagedExec {
    fn over(plan: &Arc<dyn ExecutionPlan>, staging: Staging) -> Arc<dyn ExecutionPlan> {
        let plan: Arc<dyn ExecutionPlan> = match (plan.output_partitioning().partition_count(), plan.output_ordering())
        {
            (1, _) => Arc::clone(plan),
            (_, Some(order)) => Arc::new(SortPreservingMergeExec::new(order.clone(), Arc::clone(plan))),
            (_, None) => Arc::new(CoalescePartitionsExec::new(Arc::clone(plan))),
        };
        Arc::new(Self { plan, staging, outcome: Arc::default() })
    }

    /// Its operators as they would run on one node.
    pub(crate) fn get_plan(&self) -> &Arc<dyn ExecutionPlan> {
        &self.plan
    }

    /// The stages that a run would have now. Afterwards it only shows its head, and is not executed.
    pub(crate) async fn outline(
        &self,
        edges: Arc<dyn EdgeDirectory>,
        context: &TaskContext,
        numbered: &AtomicUsize,
    ) -> Result<Vec<StageOutline>> {
        let Some((stages, placement)) = self.cut(edges, context, numbered, Turns::default()).await? else {
            let _ = self.outcome.head.set(Arc::clone(&self.plan));
            return Ok(Vec::new());
        };
        let _ = self.outcome.head.set(hide_stages(&stages.head)?);
        outline_stages(&stages.head, &placement)
    }

    async fn cut(
        &self,
        edges: Arc<dyn EdgeDirectory>,
        context: &TaskContext,
        numbered: &AtomicUsize,
        turns: Turns,
    ) -> Result<Option<(Stages, Arc<Placement>)>> {
        let obstacle = match Placement::new(edges, self.staging, turns).map(Arc::new) {
            Some(placement) => match cut_stages(&self.plan, &placement, context, numbered).await {
                Ok(Some(stages)) => return Ok(Some((stages, placement))),
                Ok(None) => "no stage would have several tasks".to_owned(),
                Err(error) => mesh_error(error).message,
            },
            None => "too few workers are available".to_owned(),
        };
        tracing::debug!(obstacle, "a plan runs on its coordinator");
        let _ = self.outcome.obstacle.set(obstacle);
        Ok(None)
    }

    async fn start(mut self, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let run = context.session_config().get_extension::<Run>();
        let Some((run, dispatch)) = run.as_ref().and_then(|run| Some((run, run.dispatch.as_ref()?))) else {
            return internal_err!("a plan with stages was run without a dispatch");
        };
        let outcome = Arc::clone(&self.outcome);
        let prepare = |plan| -> Result<Arc<dyn ExecutionPlan>> {
            let input = reveal(stoppable(equip(plan, &dispatch.memory)?, &Stop::current())?)?;
            Ok(Arc::new(HeadExec { input, outcome: Arc::clone(&outcome) }))
        };
        let enlisted = dispatch.enlist_workers(run).await?;
        if let Some((dispatcher, tasks)) = enlisted
            && !self.offer_common_tables(dispatcher.workers.as_ref(), tasks, &context).await?
        {
            let below = mark_portable(&self.plan, self.staging, |node| node.is::<CommonScanExec>())?;
            return prepare(below)?.execute(0, Arc::clone(&context));
        }
        if let Some((dispatcher, tasks)) = enlisted
            && let workers = Arc::clone(&dispatcher.workers)
            && let turns = dispatch.continue_turns(workers.get_node())
            && let Some((stages, placement)) = self.cut(workers, &context, &dispatch.numbered, turns).await?
        {
            if self.staging.keeps_output {
                return self.run_kept_stages(stages, placement, dispatch, dispatcher).await;
            }
            let Stages { head, config } = stages;
            let channels = Channels { tasks: Arc::downgrade(tasks), dispatcher: Some(Arc::clone(dispatcher)) };
            let context =
                dispatch.sessions.make_context(config.with_distributed_channel_resolver(channels), &dispatch.memory);
            let batches = DistributedExec::new(prepare(hide_stages(&head)?)?).execute(0, context)?;
            return Ok(fail_with_dispatcher(batches, Arc::clone(dispatcher)));
        }
        prepare(Arc::clone(&self.plan))?.execute(0, Arc::clone(&context))
    }

    /// Lets the workers fetch the common tables that the plan uses, and corrects its estimates of these. Returns false if
    /// the workers could not fetch them: only a coordinator that is one of them serves rows.
    async fn offer_common_tables(
        &mut self,
        workers: &dyn Workers,
        tasks: &Tasks,
        context: &Arc<TaskContext>,
    ) -> Result<bool> {
        let uses = list_operators(&self.plan).filter_map(|node| node.downcast_ref::<CommonScanExec>());
        let mut counts: BTreeMap<usize, usize> = uses.map(|leaf| (leaf.get_use().number, 0)).collect();
        if counts.is_empty() {
            return Ok(true);
        }
        for (number, count) in &mut counts {
            let rows = await_rows(*number, Arc::clone(context)).await?;
            if !rows.can_be_sent() || !workers.list_workers().contains(&workers.get_node()) {
                return Ok(false);
            }
            *count = rows.count_rows();
            tasks.offer_common_table(*number, rows);
        }
        let correct = |node: Arc<dyn ExecutionPlan>| {
            let Some(leaf) = node.downcast_ref::<CommonScanExec>() else { return Ok(Transformed::no(node)) };
            Ok(Transformed::yes(Arc::new(leaf.with_rows(counts[&leaf.get_use().number])) as _))
        };
        self.plan = Arc::clone(&self.plan).transform_up(correct)?.data;
        Ok(true)
    }

    /// Has the library make the tasks of all stages, and the actors run them.
    async fn run_kept_stages(
        &self,
        Stages { head, config }: Stages,
        placement: Arc<Placement>,
        dispatch: &Dispatch,
        dispatcher: &Dispatcher,
    ) -> Result<SendableRecordBatchStream> {
        let _ = self.outcome.head.set(hide_stages(&head)?);
        let collector = Collector::new(dispatcher.encoder.clone(), placement);
        let config = config.with_distributed_channel_resolver(collector.clone());
        let context = dispatch.sessions.make_context(config, &dispatch.memory);
        collect(Arc::new(DistributedExec::new(head)), context).await?;
        let batches = dispatcher.workers.run_kept_tasks(collector.take_tasks()).await.map_err(external)?;
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.map_err(external))))
    }
}

fn fail_with_dispatcher(batches: SendableRecordBatchStream, dispatcher: Arc<Dispatcher>) -> SendableRecordBatchStream {
    let schema = batches.schema();
    let watched = stream::unfold((batches, dispatcher), |(mut batches, dispatcher)| async move {
        let item = tokio::select! {
            biased;
            error = dispatcher.failure.wait() => Err(external(error.clone())),
            batch = batches.next() => batch?,
        };
        Some((item, (batches, dispatcher)))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, watched.fuse()))
}

impl DisplayAs for StagedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.outcome.obstacle.get() {
            Some(obstacle) => write!(f, "StagedExec: runs on the coordinator: {obstacle}"),
            None => f.write_str("StagedExec"),
        }
    }
}

impl ExecutionPlan for StagedExec {
    operator_methods!(name("StagedExec"), properties_from(plan), no_expressions);

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.outcome.head.get().into_iter().collect()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let batches = stream::once(self.clone().start(context)).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        StatisticsContext::new().compute(self.plan.as_ref(), args)
    }
}

/// Notes which operators run: the library makes new ones, and only these have figures.
#[derive(Debug)]
struct HeadExec {
    input: Arc<dyn ExecutionPlan>,
    outcome: Arc<Outcome>,
}

display_as_name!(HeadExec);

impl ExecutionPlan for HeadExec {
    operator_methods!(name("HeadExec"), properties_from(input), input(input), no_expressions);

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = take_only_input(self.name(), children)?;
        Ok(Arc::new(Self { input, outcome: Arc::clone(&self.outcome) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let _ = self.outcome.head.set(Arc::clone(&self.input));
        self.input.execute(partition, context)
    }
}
