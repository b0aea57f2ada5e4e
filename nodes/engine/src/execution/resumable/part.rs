//! A parallel part while the plan above it is created: there it is a table, so that the rules which plan the rest for
//! one partition leave it alone. [`joined`] then puts its operators in its place.

use std::{collections::BTreeSet, fmt, sync::Arc};

use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::{
    catalog::{Session, TableProvider},
    common::{
        Result, Statistics, TableReference,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    config::ConfigOptions,
    datasource::provider_as_source,
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::{Expr, LogicalPlan, TableScan, TableType},
    physical_expr::PhysicalExpr,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        filter_pushdown::{ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation},
        statistics::{StatisticsArgs, StatisticsContext},
    },
};

use crate::{
    execution::{plan::operators, session::StatementState},
    limits::memory::QueryMemory,
};

pub(super) struct Part {
    plan: LogicalPlan,
    state: Arc<StatementState>,
    memory: QueryMemory,
}

impl Part {
    pub(super) fn new(plan: LogicalPlan, state: Arc<StatementState>, memory: QueryMemory) -> Self {
        Self { plan, state, memory }
    }

    /// The part as a leaf of the plan above it. Each part of a plan needs a `number` of its own: DataFusion compares
    /// tables by name, and runs only one of two equal sub-queries.
    pub(super) fn scan(self, number: usize) -> LogicalPlan {
        LogicalPlan::TableScan(TableScan {
            table_name: TableReference::bare(format!("part {number}")),
            projected_schema: Arc::clone(self.plan.schema()),
            source: provider_as_source(Arc::new(self)),
            projection: None,
            filters: Vec::new(),
            fetch: None,
            statistics_requests: BTreeSet::new(),
        })
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Part").field("plan", &self.plan).finish_non_exhaustive()
    }
}

#[async_trait]
impl TableProvider for Part {
    fn schema(&self) -> SchemaRef {
        Arc::clone(self.plan.schema().inner())
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    async fn scan(
        &self,
        _: &dyn Session,
        _: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(PartExec { root: operators(&self.state, &self.memory, &self.plan).await? }))
    }
}

/// Puts the operators of the parts into the plan above them.
pub(super) fn joined(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    plan.transform_down(|node| match node.downcast_ref::<PartExec>() {
        Some(part) => Ok(Transformed::new(Arc::clone(&part.root), true, TreeNodeRecursion::Jump)),
        None => Ok(Transformed::no(node)),
    })
    .data()
}

/// Hides the operators of a part from the optimizer.
#[derive(Debug)]
struct PartExec {
    root: Arc<dyn ExecutionPlan>,
}

impl DisplayAs for PartExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PartExec")
    }
}

impl ExecutionPlan for PartExec {
    fn name(&self) -> &str {
        "PartExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.root.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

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
