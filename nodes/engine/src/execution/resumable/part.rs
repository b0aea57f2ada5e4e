//! A parallel part while the plan above it is created: there it is a table, so that the rules which plan the rest for
//! one partition leave it alone. Its operators are hidden from them too.

use std::{collections::BTreeSet, fmt, sync::Arc};

use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::{
    catalog::{Session, TableProvider},
    common::{Result, TableReference},
    datasource::provider_as_source,
    logical_expr::{Expr, LogicalPlan, TableScan, TableType},
    physical_plan::ExecutionPlan,
};
use greylag_macros::outline_futures;

use crate::{
    execution::{hidden::hide, plan::operators, session::StatementState},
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
#[outline_futures]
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
        Ok(hide(operators(&self.state, &self.memory, &self.plan).await?))
    }
}
