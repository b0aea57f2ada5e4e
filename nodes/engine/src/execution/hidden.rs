//! Hides operators from the rules that rewrite the plan above them: there they are a leaf.

use std::{fmt, sync::Arc};

use datafusion::{
    common::{
        Result, Statistics,
        config::ConfigOptions,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    execution::{SendableRecordBatchStream, TaskContext},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan,
        filter_pushdown::{ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation},
        statistics::{StatisticsArgs, StatisticsContext},
    },
};

use crate::operator_methods;

#[derive(Debug)]
pub(super) struct HiddenExec {
    root: Arc<dyn ExecutionPlan>,
}

pub(super) fn hide(root: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    Arc::new(HiddenExec { root })
}

/// Puts the hidden operators back.
pub(super) fn reveal(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_down(|node| match node.downcast_ref::<HiddenExec>() {
        Some(hidden) => Ok(Transformed::new(Arc::clone(&hidden.root), true, TreeNodeRecursion::Jump)),
        None => Ok(Transformed::no(node)),
    })
    .data()
}

impl DisplayAs for HiddenExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.fmt_as(format, f)
    }
}

impl ExecutionPlan for HiddenExec {
    operator_methods!(name("HiddenExec"), properties_from(root), no_inputs, no_expressions);

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.root.execute(partition, context)
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        StatisticsContext::new().compute(self.root.as_ref(), args)
    }

    fn handle_child_pushdown_result(
        &self,
        _: FilterPushdownPhase,
        result: ChildPushdownResult,
        _: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        Ok(FilterPushdownPropagation::all_unsupported(result))
    }
}
