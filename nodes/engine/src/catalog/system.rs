//! `system.*` as tables. Their rows are requested when the plan runs, once per scan.

use std::{fmt, sync::Arc};

use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::{
    catalog::{Session, TableProvider},
    common::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    logical_expr::{Expr, TableProviderFilterPushDown, TableType},
    physical_expr::EquivalenceProperties,
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        filter_pushdown::{ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt};
use greylag_macros::outline_futures;
use greylag_ports::planner::{ScanConditions, SystemTables};

use super::{conditions::find_conditions, conform::conform};
use crate::{error::external, operator_methods};

/// The system table that `SHOW TABLES` reads.
pub(crate) const SYSTEM_TABLES: &str = "tables";

/// One system table.
pub(crate) struct SystemTable {
    name: String,
    schema: SchemaRef,
    content: Arc<dyn SystemTables>,
}

impl SystemTable {
    /// The table of this name, if there is one.
    pub(crate) fn find(name: &str, content: &Arc<dyn SystemTables>) -> Option<Self> {
        let schema = content.find_schema(name)?;
        Some(Self { name: name.to_owned(), schema, content: Arc::clone(content) })
    }
}

impl fmt::Debug for SystemTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "system.{}", self.name)
    }
}

#[async_trait]
#[outline_futures]
impl TableProvider for SystemTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        let is_used = |filter: &Expr| {
            self.content.uses_conditions(&self.name)
                && find_conditions(std::slice::from_ref(filter)) != ScanConditions::default()
        };
        let judge = |filter: &&Expr| match is_used(filter) {
            true => TableProviderFilterPushDown::Inexact,
            false => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(judge).collect())
    }

    async fn scan(
        &self,
        _session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let schema = match projection {
            Some(columns) => Arc::new(self.schema.project(columns)?),
            None => Arc::clone(&self.schema),
        };
        Ok(Arc::new(SystemScanExec {
            name: self.name.clone(),
            whole: Arc::clone(&self.schema),
            projection: projection.cloned(),
            conditions: find_conditions(filters),
            content: Arc::clone(&self.content),
            properties: Arc::new(PlanProperties::new(
                EquivalenceProperties::new(schema),
                Partitioning::UnknownPartitioning(1),
                EmissionType::Incremental,
                Boundedness::Bounded,
            )),
        }))
    }
}

/// Requests the rows when it is first polled.
struct SystemScanExec {
    name: String,
    whole: SchemaRef,
    projection: Option<Vec<usize>>,
    conditions: ScanConditions,
    content: Arc<dyn SystemTables>,
    properties: Arc<PlanProperties>,
}

impl fmt::Debug for SystemScanExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SystemScanExec: {}", self.name)
    }
}

impl DisplayAs for SystemScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SystemScanExec: table={}", self.name)?;
        let mut columns = self.conditions.texts.keys().chain(self.conditions.times.keys());
        columns.try_for_each(|column| write!(f, ", pruned by {column}"))
    }
}

impl ExecutionPlan for SystemScanExec {
    operator_methods!(name("SystemScanExec"), properties(properties), no_inputs, no_expressions);

    fn execute(&self, _partition: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let name = self.name.clone();
        let whole = Arc::clone(&self.whole);
        let projection = self.projection.clone();
        let (content, conditions) = (Arc::clone(&self.content), self.conditions.clone());
        let batches = futures::stream::once(async move { content.scan(&name, &conditions).await }).try_flatten();
        let rows = batches.map(move |rows| {
            let rows = rows.and_then(|rows| conform(rows, &whole)).map_err(external)?;
            Ok(match &projection {
                Some(columns) => rows.project(columns)?,
                None => rows,
            })
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn handle_child_pushdown_result(
        &self,
        _: FilterPushdownPhase,
        result: ChildPushdownResult,
        _: &datafusion::config::ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        Ok(FilterPushdownPropagation::all_unsupported(result))
    }
}
