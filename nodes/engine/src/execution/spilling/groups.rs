//! Computes the groups of a statement that has run out of memory in parts, one after the other.
//!
//! This operator divides the partial results, and groups each part alone. It cannot tell whether the groups would have
//! fit, so first plans get it only for groups with lists, whose partial results are as large as the groups.

use std::{fmt, sync::Arc};

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    execution::{
        SendableRecordBatchStream, TaskContext,
        disk_manager::{DiskManager, DiskManagerMode},
        memory_pool::MemoryConsumer,
        runtime_env::RuntimeEnv,
    },
    physical_expr::PhysicalExpr,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputOrderMode,
        aggregates::{AggregateExec, AggregateMode},
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput, SpillMetrics},
        stream::RecordBatchStreamAdapter,
    },
    prelude::SessionConfig,
};
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};

use super::parts::{PART_COUNTS, Part, collect_rows, divide_rows, plan_stream};
use crate::{limits::memory::QueryMemory, operator::replace_inputs, operator_methods};

/// Partial results that take up to `1 / HELD_PART` of the limit are grouped without files.
const HELD_PART: usize = 8;
/// The same in a first plan. The groups copy the lists once more.
const FIRST_HELD_PART: usize = 2;

/// A statement's configuration has this extension if an earlier plan has run out of memory.
#[derive(Debug)]
pub(crate) struct LacksMemory;

pub(crate) fn split_groups(
    plan: Arc<dyn ExecutionPlan>,
    memory: &QueryMemory,
    config: &SessionConfig,
) -> Result<Arc<dyn ExecutionPlan>> {
    let lacks_memory = config.get_extension::<LacksMemory>().is_some();
    let is_last_plan = !config.options().optimizer.prefer_hash_join;
    plan.transform_up(|node| {
        let Some(grouping) = node.downcast_ref::<AggregateExec>().filter(|grouping| keeps_all_groups(grouping)) else {
            return Ok(Transformed::no(node));
        };
        let has_lists = keeps_lists(&node);
        let merges = matches!(grouping.mode(), AggregateMode::Final | AggregateMode::FinalPartitioned);
        if !(has_lists || merges && lacks_memory) {
            return Ok(Transformed::no(node));
        }
        let held_bytes = memory.limit() / if lacks_memory { HELD_PART } else { FIRST_HELD_PART };
        let split = SplitGroupsExec {
            keys: grouping.group_expr().input_exprs(),
            held_bytes_max: merges.then(|| held_bytes / node.output_partitioning().partition_count().max(1)),
            may_sort: !has_lists || is_last_plan,
            grouping: node,
            metrics: ExecutionPlanMetricsSet::new(),
        };
        Ok(Transformed::yes(Arc::new(split) as Arc<dyn ExecutionPlan>))
    })
    .data()
}

/// Whether a grouping may fit only in parts. DataFusion merges what it has spilled in batches of thousands of groups, and
/// those are too large if each group has a list of values.
pub(crate) fn keeps_lists(node: &Arc<dyn ExecutionPlan>) -> bool {
    let Some(grouping) = node.downcast_ref::<AggregateExec>() else { return false };
    let mut states = grouping.aggr_expr().iter().flat_map(|call| call.state_fields().unwrap_or_default());
    keeps_all_groups(grouping) && states.any(|field| field.data_type().is_list())
}

/// Whether an operator finishes its groups in a hash table, and returns them in no particular order.
fn keeps_all_groups(grouping: &AggregateExec) -> bool {
    !matches!(grouping.mode(), AggregateMode::Partial | AggregateMode::PartialReduce)
        && *grouping.input_order_mode() == InputOrderMode::Linear
        && !grouping.group_expr().is_empty()
        && grouping.limit_options().is_none()
}

/// Stands in for an `AggregateExec`, and looks like it in a plan.
#[derive(Debug, Clone)]
struct SplitGroupsExec {
    grouping: Arc<dyn ExecutionPlan>,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    /// The size of the input that one stream holds before it writes files. An input of rows is not divided, since it may
    /// be far larger than its groups.
    held_bytes_max: Option<usize>,
    /// Whether a part that is too large spills as in DataFusion. Otherwise it fails, and the statement gets another plan.
    may_sort: bool,
    metrics: ExecutionPlanMetricsSet,
}

impl SplitGroupsExec {
    /// Reads one stream of the input to its end. No two of the parts that it returns share a key.
    async fn read_parts(
        &self,
        partition: usize,
        context: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<SendableRecordBatchStream>>> {
        let input = self.grouping.children()[0].execute(partition, Arc::clone(context))?;
        let Some(held_bytes_max) = self.held_bytes_max else { return Ok(stream::iter([Ok(input)]).boxed()) };
        let reservation = MemoryConsumer::new(format!("AggregateExec[{partition}]")).register(context.memory_pool());
        let collected = collect_rows(input, reservation, held_bytes_max, 0).await?;
        if collected.is_whole {
            return Ok(stream::iter([Ok(collected.rows)]).boxed());
        }
        let metrics = SpillMetrics::new(&self.metrics, partition);
        let parts = divide_rows(collected.rows, self.keys.clone(), PART_COUNTS[0], metrics, context).await?;
        Ok(stream::iter(parts).map(Part::read).boxed())
    }

    fn group_part(
        &self,
        rows: SendableRecordBatchStream,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let context = if self.may_sort { context } else { remove_disk(&context)? };
        replace_inputs(&self.grouping, vec![plan_stream(rows)?])?.execute(0, context)
    }
}

fn remove_disk(context: &TaskContext) -> Result<Arc<TaskContext>> {
    let disk_manager = Arc::new(DiskManager::builder().with_mode(DiskManagerMode::Disabled).build()?);
    let runtime = RuntimeEnv { disk_manager, ..RuntimeEnv::clone(&context.runtime_env()) };
    let config = context.session_config().clone();
    Ok(Arc::new(TaskContext::default().with_session_config(config).with_runtime(Arc::new(runtime))))
}

impl DisplayAs for SplitGroupsExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.grouping.fmt_as(format, f)
    }
}

impl ExecutionPlan for SplitGroupsExec {
    operator_methods!(name("AggregateExec"), properties_from(grouping));

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.grouping.children()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.grouping.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let grouping = replace_inputs(&self.grouping, children)?;
        Ok(Arc::new(Self { grouping, metrics: ExecutionPlanMetricsSet::new(), ..Self::clone(&self) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let operator = self.clone();
        let groupings = async move {
            let parts = operator.read_parts(partition, &context).await?;
            let groupings = parts.map(move |part| operator.group_part(part?, Arc::clone(&context)));
            Result::<_>::Ok(groupings.try_flatten())
        };
        let metrics = BaselineMetrics::new(&self.metrics, partition);
        let rows = stream::once(groupings).try_flatten().map_ok(move |batch| batch.record_output(&metrics));
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
