//! The operators of common tables that are computed once. Their rows stay in memory until the run ends.
//!
//! INVARIANT: all are read before the first row leaves, so that a statement can be planned again if one of them fails.

use std::{
    fmt,
    sync::{Arc, OnceLock, Weak},
};

use arrow::array::RecordBatch;
use datafusion::{
    common::{
        DataFusionError, Result, Statistics, internal_datafusion_err, internal_err, runtime::SpawnedTask,
        stats::Precision,
    },
    execution::{
        SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    physical_expr::{EquivalenceProperties, Partitioning},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, execute_stream,
        execution_plan::{Boundedness, EmissionType},
        statistics::StatisticsArgs,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{
    FutureExt, TryStreamExt,
    future::{BoxFuture, Shared, try_join_all},
    stream,
};
use greylag_protocol::row_bytes::batch_bytes;

use crate::{
    catalog::conform::conform, error::external, operator_methods, optimizer::common_tables::nodes::CommonScan,
    pushdown::estimate_row_bytes, thresholds::SHARED_ROWS_MAX,
};

/// The root of a plan with common tables: its inputs are their definitions, and last the operators that use them.
#[derive(Debug)]
pub(super) struct CommonTablesExec {
    main: Arc<dyn ExecutionPlan>,
    tables: Arc<Tables>,
}

/// By their numbers. Uses find them among the extensions of their configuration.
#[derive(Debug)]
struct Tables(Vec<Table>);

#[derive(Debug)]
struct Table {
    definition: Arc<dyn ExecutionPlan>,
    rows: OnceLock<Reading>,
}

type Reading = Shared<BoxFuture<'static, Result<Arc<Kept>, Arc<DataFusionError>>>>;

#[derive(Debug)]
struct Kept {
    batches: Vec<RecordBatch>,
    _memory: MemoryReservation,
}

impl CommonTablesExec {
    pub(super) fn over(
        main: Arc<dyn ExecutionPlan>,
        definitions: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Arc<dyn ExecutionPlan> {
        let tables = definitions.into_iter().map(|definition| Table { definition, rows: OnceLock::new() });
        Arc::new(Self { main, tables: Arc::new(Tables(tables.collect())) })
    }
}

/// A table that is being read has the configuration too, so that must not keep it alive.
struct TablesOfRun(Weak<Tables>);

impl Table {
    /// It goes on without this use being polled: another one may wait for the rows before the plan continues here.
    fn read_rows(&self, context: Arc<TaskContext>) -> Reading {
        let start = || {
            let task = SpawnedTask::spawn(keep_rows(Arc::clone(&self.definition), context));
            let stopped = |_| Err(internal_datafusion_err!("reading a common table has stopped"));
            async move { task.join().await.unwrap_or_else(stopped).map_err(Arc::new) }.boxed().shared()
        };
        self.rows.get_or_init(start).clone()
    }
}

async fn keep_rows(definition: Arc<dyn ExecutionPlan>, context: Arc<TaskContext>) -> Result<Arc<Kept>> {
    let memory = MemoryConsumer::new("rows of a common table").register(context.memory_pool());
    let (mut rows, mut batches) = (execute_stream(definition, context)?, Vec::new());
    while let Some(batch) = rows.try_next().await? {
        memory.try_grow(batch_bytes(&batch) as usize)?;
        batches.push(batch);
    }
    Ok(Arc::new(Kept { batches, _memory: memory }))
}

impl DisplayAs for CommonTablesExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CommonTablesExec: tables={}", self.tables.0.len())
    }
}

impl ExecutionPlan for CommonTablesExec {
    operator_methods!(name("CommonTablesExec"), properties_from(main), no_expressions);

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.tables.0.iter().map(|table| &table.definition).chain([&self.main]).collect()
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        match children.pop() {
            Some(main) => Ok(Self::over(main, children)),
            None => internal_err!("{} has no input", self.name()),
        }
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let config =
            context.session_config().clone().with_extension(Arc::new(TablesOfRun(Arc::downgrade(&self.tables))));
        let context = Arc::new(TaskContext::default().with_session_config(config).with_runtime(context.runtime_env()));
        let (rows, tables) = (self.main.execute(partition, Arc::clone(&context))?, Arc::clone(&self.tables));
        let rows = stream::once(async move {
            let readings: Vec<Reading> = tables.0.iter().map(|table| table.read_rows(Arc::clone(&context))).collect();
            try_join_all(readings).await.map_err(DataFusionError::Shared)?;
            Ok::<_, DataFusionError>(rows.inspect_ok(move |_| {
                let _alive = &tables;
            }))
        })
        .try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

/// One use. Its partitions take the batches in turn.
#[derive(Debug)]
pub(super) struct CommonScanExec {
    scan: CommonScan,
    properties: Arc<PlanProperties>,
}

impl CommonScanExec {
    pub(super) fn new(scan: &CommonScan, partitions: usize) -> Self {
        let is_small = scan.size.as_ref().is_some_and(|size| size.rows <= SHARED_ROWS_MAX as f64);
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(scan.schema.inner())),
            Partitioning::UnknownPartitioning(if is_small { 1 } else { partitions }),
            EmissionType::Final,
            Boundedness::Bounded,
        );
        Self { scan: scan.clone(), properties: Arc::new(properties) }
    }
}

impl DisplayAs for CommonScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CommonScanExec: table={}", self.scan.number + 1)
    }
}

impl ExecutionPlan for CommonScanExec {
    operator_methods!(name("CommonScanExec"), properties(properties), no_inputs, no_expressions);

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (number, columns, schema) = (self.scan.number, self.scan.columns.clone(), self.schema());
        let partitions = self.properties.partitioning.partition_count();
        let rows = stream::once(async move {
            let tables = context.session_config().get_extension::<TablesOfRun>().and_then(|run| run.0.upgrade());
            let reading = tables.and_then(|tables| Some(tables.0.get(number)?.read_rows(context)));
            let unknown = || internal_datafusion_err!("a plan reads an unknown common table");
            let kept = reading.ok_or_else(unknown)?.await.map_err(DataFusionError::Shared)?;
            let own = (partition..kept.batches.len()).step_by(partitions);
            let select = move |at: usize| conform(kept.batches[at].project(&columns)?, &schema).map_err(external);
            Ok::<_, DataFusionError>(stream::iter(own.map(select)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        if let Some(rows) = self.scan.size.as_ref().map(|size| size.rows as usize) {
            let row_bytes = estimate_row_bytes(self.schema().fields());
            statistics.num_rows = Precision::Inexact(rows);
            statistics.total_byte_size = Precision::Inexact(rows.saturating_mul(row_bytes));
        }
        Ok(Arc::new(statistics))
    }
}
