//! Passes on the partial results of groups with lists batch by batch. DataFusion's `RepartitionExec` collects thousands
//! of rows before it charges them, and here one row may have all values of a large group.

use std::{fmt, sync::Arc};

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::PhysicalExpr,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, aggregates::AggregateExec, metrics::MetricsSet,
        repartition::RepartitionExec,
    },
};
use parking_lot::Mutex;

use crate::{
    display_as_name,
    operator::{replace_inputs, take_only_input},
    operator_methods,
};

/// Stands in for a `RepartitionExec`, and looks like it in a plan.
#[derive(Debug)]
pub(super) struct ListShuffleExec {
    shuffle: Arc<dyn ExecutionPlan>,
    /// The copy of `shuffle` that all partitions run, once the first has started.
    running: Mutex<Option<Arc<dyn ExecutionPlan>>>,
}

impl ListShuffleExec {
    pub(super) fn is_needed_for(node: &Arc<dyn ExecutionPlan>) -> bool {
        node.downcast_ref::<RepartitionExec>().is_some_and(|shuffle| {
            let has_lists = node.schema().fields().iter().any(|field| field.data_type().is_list());
            has_lists && shuffle.input().is::<AggregateExec>() && !shuffle.preserve_order()
        })
    }

    pub(super) fn replace(shuffle: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        Arc::new(Self { shuffle, running: Mutex::default() })
    }

    fn start(&self, context: &Arc<TaskContext>) -> Result<Arc<dyn ExecutionPlan>> {
        let mut running = self.running.lock();
        if let Some(running) = running.as_ref() {
            return Ok(Arc::clone(running));
        }
        let input = OwnContextExec { input: Arc::clone(self.shuffle.children()[0]), context: Arc::clone(context) };
        Ok(Arc::clone(running.insert(replace_inputs(&self.shuffle, vec![Arc::new(input)])?)))
    }
}

impl DisplayAs for ListShuffleExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.shuffle.fmt_as(format, f)
    }
}

impl ExecutionPlan for ListShuffleExec {
    operator_methods!(name("RepartitionExec"), properties_from(shuffle));

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.shuffle.children()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.shuffle.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Self::replace(replace_inputs(&self.shuffle, children)?))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let config = context.session_config().clone().with_batch_size(1);
        let unbuffered = TaskContext::default().with_session_config(config).with_runtime(context.runtime_env());
        self.start(&context)?.execute(partition, Arc::new(unbuffered))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.running.lock().as_ref()?.metrics()
    }
}

/// Runs its input with the statement's size of batches again.
#[derive(Debug)]
struct OwnContextExec {
    input: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
}

display_as_name!(OwnContextExec);

impl ExecutionPlan for OwnContextExec {
    operator_methods!(name("OwnContextExec"), properties_from(input), input(input), no_expressions);

    fn with_new_children(self: Arc<Self>, children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: take_only_input(self.name(), children)?, context: Arc::clone(&self.context) }))
    }

    fn execute(&self, partition: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, Arc::clone(&self.context))
    }
}
