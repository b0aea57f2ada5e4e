//! Stops the planning and the execution of a cancelled statement, also while DataFusion computes without yielding.
//!
//! A tokio task can be aborted only at an await point, and a join of two large tables whose condition never holds has
//! none: it loops within one poll for as long as it takes. So each operator of a plan is wrapped in a
//! [`StoppableExec`], which checks the stop signal at each batch; joins, which compare many pairs for one batch, also
//! check it in their condition. Planning checks it before each rule, for each node that the rule visits.
//!
//! Code within an operator reads the statement's signal with [`check`], on any task: DataFusion spawns some.

use std::{
    fmt,
    hash::{Hash, Hasher},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use arrow::{
    array::RecordBatch,
    datatypes::{FieldRef, Schema, SchemaRef},
};
use datafusion::{
    common::{
        JoinType,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    error::Result,
    execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext},
    logical_expr::ColumnarValue,
    physical_expr::{PhysicalExpr, expressions::lit},
    physical_plan::{
        ChildrenPropertiesMode, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, ReplaceChildrenOptions,
        joins::{HashJoinExec, NestedLoopJoinExec, NestedLoopJoinExecBuilder, utils::JoinFilter},
        metrics::MetricsSet,
    },
};
use futures::{Stream, StreamExt};
use greylag_ports::stop::{self, Stop};
use greylag_protocol::MeshError;

use super::siblings::make_way;
use crate::error::external;

/// The message for a panic in an operator without inputs. Decoders panic on some damaged files.
pub const SCAN_PANICKED: &str = "a scan panicked";

/// Returns an error if the current statement has to stop.
pub(crate) fn check() -> Result<()> {
    stop::check().map_err(external)
}

/// Wraps a plan so that it fails soon after `stop`. It returns the same rows, in the same order and batches, and prints
/// as the original plan, except that semi-joins and similar ones without a condition show the condition `true`.
pub fn stoppable(plan: Arc<dyn ExecutionPlan>, stop: &Stop) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_up(|node| {
        let inner = with_checked_condition(node)?;
        Ok(Transformed::yes(Arc::new(StoppableExec { inner, stop: stop.clone() }) as Arc<dyn ExecutionPlan>))
    })
    .data()
}

/// Adds the check to a join's condition, because a join may compare for long without producing a batch.
fn with_checked_condition(node: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        let filter = condition(join.filter(), *join.join_type());
        return join.builder().with_filter(filter).build_exec();
    }
    if let Some(join) = node.downcast_ref::<NestedLoopJoinExec>() {
        let filter = condition(join.filter(), *join.join_type());
        return Ok(Arc::new(NestedLoopJoinExecBuilder::from(join).with_filter(filter).build()?));
    }
    Ok(node)
}

fn condition(filter: Option<&JoinFilter>, join: JoinType) -> Option<JoinFilter> {
    let checked = |expression| Arc::new(StoppableExpr(expression));
    // All other joins produce a row for each matching pair.
    let is_quiet = matches!(
        join,
        JoinType::LeftSemi
            | JoinType::RightSemi
            | JoinType::LeftAnti
            | JoinType::RightAnti
            | JoinType::LeftMark
            | JoinType::RightMark
    );
    match filter {
        Some(filter) => {
            let columns = filter.column_indices().to_vec();
            Some(JoinFilter::new(checked(Arc::clone(filter.expression())), columns, Arc::clone(filter.schema())))
        }
        None => is_quiet.then(|| JoinFilter::new(checked(lit(true)), Vec::new(), Arc::new(Schema::empty()))),
    }
}

/// An operator that checks the stop signal at each batch. In the plan it looks like the operator that it wraps.
#[derive(Debug)]
struct StoppableExec {
    inner: Arc<dyn ExecutionPlan>,
    stop: Stop,
}

impl StoppableExec {
    fn with(&self, inner: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { inner, stop: self.stop.clone() })
    }
}

impl DisplayAs for StoppableExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt_as(format, f)
    }
}

impl ExecutionPlan for StoppableExec {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn downcast_delegate(&self) -> Option<&dyn ExecutionPlan> {
        Some(self.inner.as_ref())
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.inner.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.inner.children()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.inner.apply_expressions(f)
    }

    fn replace_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
        options: ReplaceChildrenOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.with(Arc::clone(&self.inner).replace_children(children, options)?))
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        self.replace_children(children, ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
    }

    fn reset_state(self: Arc<Self>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self.with(Arc::clone(&self.inner).reset_state()?))
    }

    fn with_new_state(&self, state: Arc<dyn std::any::Any + Send + Sync>) -> Option<Arc<dyn ExecutionPlan>> {
        self.inner.with_new_state(state).map(|inner| self.with(inner))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.inner.metrics()
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let inner = self.stop.within(|| self.inner.execute(partition, context))?;
        let is_leaf = self.children().is_empty();
        let panicked = if is_leaf { SCAN_PANICKED } else { "an operator panicked" };
        let has_siblings = self.properties().output_partitioning().partition_count() > 1;
        let inner = if is_leaf && has_siblings { make_way(inner) } else { inner };
        Ok(Box::pin(StoppableStream { inner, stop: self.stop.clone(), ended: false, panicked }))
    }
}

struct StoppableStream {
    inner: SendableRecordBatchStream,
    stop: Stop,
    ended: bool,
    /// The message for a panic.
    panicked: &'static str,
}

impl Stream for StoppableStream {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { inner, stop, ended, panicked } = &mut *self;
        if *ended {
            return Poll::Ready(None);
        }
        if let Err(error) = stop.check() {
            *ended = true;
            return Poll::Ready(Some(Err(external(error))));
        }
        // A broadcast between tasks would take a panic of its input for the end of the rows.
        let polled = catch_unwind(AssertUnwindSafe(|| stop.within(|| inner.poll_next_unpin(context))));
        polled.unwrap_or_else(|_| {
            *ended = true;
            Poll::Ready(Some(Err(external(MeshError::internal(*panicked)))))
        })
    }
}

impl RecordBatchStream for StoppableStream {
    fn schema(&self) -> SchemaRef {
        self.inner.schema()
    }
}

/// An expression that checks the stop signal before it is evaluated.
#[derive(Debug, Clone)]
struct StoppableExpr(Arc<dyn PhysicalExpr>);

impl PartialEq for StoppableExpr {
    fn eq(&self, other: &Self) -> bool {
        self.0.eq(&other.0)
    }
}

impl Eq for StoppableExpr {}

impl Hash for StoppableExpr {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl fmt::Display for StoppableExpr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl PhysicalExpr for StoppableExpr {
    fn return_field(&self, schema: &Schema) -> Result<FieldRef> {
        self.0.return_field(schema)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        check()?;
        self.0.evaluate(batch)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        vec![&self.0]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn PhysicalExpr>>) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(Arc::new(Self(children.pop().unwrap_or_else(|| Arc::clone(&self.0)))))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt_sql(f)
    }
}
