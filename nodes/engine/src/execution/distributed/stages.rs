//! Has the library cut operators into stages for the workers of one run.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use async_trait::async_trait;
use datafusion::{
    catalog::Session,
    common::{
        Result, internal_datafusion_err, internal_err,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    execution::{TaskContext, context::QueryPlanner},
    logical_expr::LogicalPlan,
    physical_plan::ExecutionPlan,
    prelude::SessionConfig,
};
use datafusion_distributed::{
    DesiredTaskCountEvent, DistributedExec, DistributedExt, NetworkBoundaryExt, NetworkCoalesceExec, RouteTasksEvent,
    RouteTasksEventResponse, Stage, WorkerResolver,
};
use greylag_protocol::NodeId;
use url::Url;

use super::{
    broadcasts::replace_costly_broadcasts, build_sides::build_on_selected_sides, channel::write_url, keys::KeyRoutes,
    placement::Placement, selected_groups::shuffle_selected_groups, trial::try_stages,
};
use crate::{
    execution::{hidden::hide, session},
    limits::{memory::Account, with_room},
};

/// A plan in stages.
pub(super) struct Stages {
    /// The operators that stay on the coordinator, with the stages below them.
    pub(super) head: Arc<dyn ExecutionPlan>,
    /// The library finds the workers in it.
    pub(super) config: SessionConfig,
}

/// One stage, for `EXPLAIN`.
pub(crate) struct StageOutline {
    pub(crate) number: usize,
    /// Without the stages below.
    pub(crate) operators: Arc<dyn ExecutionPlan>,
    /// Of each task.
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) keeps_output: bool,
}

/// `None` if the library finds nothing to spread. Stages get the numbers after `numbered`.
pub(super) async fn cut_stages(
    plan: &Arc<dyn ExecutionPlan>,
    placement: &Arc<Placement>,
    context: &TaskContext,
    numbered: &AtomicUsize,
) -> Result<Option<Stages>> {
    let counting = Arc::clone(placement);
    let config = context
        .session_config()
        .clone()
        .with_distributed_worker_resolver(Resolver(Arc::clone(placement)))
        .with_distributed_max_tasks_per_stage(placement.count_tasks_max())?
        .with_distributed_cardinality_effect_task_scale_factor(placement.choose_shrinking())?
        // Its collection waits for ever after a worker's death. Tasks report their figures themselves.
        .with_distributed_metrics_collection(false)?
        .with_distributed_desired_task_count_handler(move |event: DesiredTaskCountEvent<'_>| {
            counting.count_tasks(event.plan).transpose()
        });
    let plan = with_room(|| replace_costly_broadcasts(plan, placement, config.target_partitions()))?;
    let plan = with_room(|| build_on_selected_sides(plan))?;
    let plan = with_room(|| shuffle_selected_groups(plan))?;
    let state = session::for_stages(config, context.runtime_env(), Arc::new(Planned(plan)));
    let root = state.query_planner().create_physical_plan(&LogicalPlan::default(), &state).await?;
    if !root.is::<DistributedExec>() {
        return Ok(None);
    }
    let head = root.children().pop().ok_or_else(|| internal_datafusion_err!("a distributed plan has no head"))?;
    let mut head = Arc::clone(head);
    if placement.keeps_output() {
        // The coordinator's operators become a stage too, so that they can run again if they lose their input.
        head = Arc::new(NetworkCoalesceExec::try_new(head, 1, 1)?);
    }
    with_room(|| try_stages(&head, context, &Account::planning()))?;
    let mut numbers = Vec::new();
    let head = number_stages(head, || {
        let number = numbered.fetch_add(1, Ordering::Relaxed) + 1;
        numbers.push(number);
        number
    })?;
    let routes = with_room(|| KeyRoutes::find(&head, placement))?;
    let config = route_stages(state.config().clone().with_extension(Arc::new(routes)), Arc::clone(placement), numbers);
    Ok(Some(Stages { head, config }))
}

/// Tells the library the workers of each stage. It names no stage when it asks, but asks in the order of their numbers.
fn route_stages(config: SessionConfig, placement: Arc<Placement>, numbers: Vec<usize>) -> SessionConfig {
    let routed = AtomicUsize::new(0);
    config.with_distributed_route_tasks_handler(move |event: RouteTasksEvent<'_>| {
        let Some(&number) = numbers.get(routed.fetch_add(1, Ordering::Relaxed)) else {
            return Some(internal_err!("the library has routed more stages than it has cut"));
        };
        let urls = placement.place_tasks(event.plan, number, event.task_count).into_iter().map(write_url);
        Some(urls.collect::<Result<_>>().map(RouteTasksEventResponse::new))
    })
}

/// The library begins at 1 in each plan, and a run may have several.
fn number_stages(
    head: Arc<dyn ExecutionPlan>,
    mut take_number: impl FnMut() -> usize,
) -> Result<Arc<dyn ExecutionPlan>> {
    head.transform_up(|node| {
        let Some(boundary) = node.as_network_boundary() else { return Ok(Transformed::no(node)) };
        let mut stage = boundary.input_stage().clone();
        if let Stage::Local(local) = &mut stage {
            local.num = take_number();
        }
        Ok(Transformed::yes(boundary.with_input_stage(stage)? as Arc<dyn ExecutionPlan>))
    })
    .data()
}

/// The operators of one stage, with the boundaries to those below as leaves.
pub(super) fn hide_stages(plan: &Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let hide_boundary = |node: Arc<dyn ExecutionPlan>| match node.is_network_boundary() {
        true => Ok(Transformed::new(hide(node), true, TreeNodeRecursion::Jump)),
        false => Ok(Transformed::no(node)),
    };
    Arc::clone(plan).transform_down(hide_boundary).data()
}

pub(super) fn outline_stages(head: &Arc<dyn ExecutionPlan>, placement: &Placement) -> Result<Vec<StageOutline>> {
    let mut outlines = Vec::new();
    head.apply(|node| {
        if let Some(Stage::Local(stage)) = node.as_network_boundary().map(|boundary| boundary.input_stage()) {
            let nodes = placement.place_tasks(&stage.plan, stage.num, stage.tasks);
            let operators = hide_stages(&stage.plan)?;
            outlines.push(StageOutline { number: stage.num, operators, nodes, keeps_output: placement.keeps_output() });
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(outlines)
}

struct Resolver(Arc<Placement>);

impl WorkerResolver for Resolver {
    fn get_urls(&self) -> Result<Vec<Url>> {
        self.0.list_workers().iter().copied().map(write_url).collect()
    }
}

/// The library cuts what another planner returns. This one has its operators already.
#[derive(Debug)]
struct Planned(Arc<dyn ExecutionPlan>);

#[async_trait]
impl QueryPlanner for Planned {
    async fn create_physical_plan(&self, _: &LogicalPlan, _: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::clone(&self.0))
    }
}
