//! The operators of common tables that are computed once. Their rows stay in the coordinator's memory until the run ends,
//! and tasks that use them fetch them from there.
//!
//! INVARIANT: all are read before the first row leaves, so that a statement can be planned again if one of them fails.

use std::{
    fmt,
    ops::Range,
    sync::{Arc, OnceLock, Weak},
};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use async_trait::async_trait;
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
use datafusion_distributed::DistributedTaskContext;
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    future::{BoxFuture, Shared, try_join_all},
    stream,
};
use greylag_protocol::{ipc::encode_schema, row_bytes::batch_bytes, statement::BatchStream};
use serde::{Deserialize, Serialize};

use crate::{
    catalog::conform::conform, error::external, operator_methods, optimizer::common_tables::nodes::CommonScan,
    pushdown::estimate_row_bytes, thresholds::SHARED_ROWS_MAX,
};

/// Tasks fetch a table in so many slices, which they divide among them.
const SLICES: usize = 64;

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
pub(super) struct Kept {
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

/// Brings a task the rows of the coordinator's common tables.
#[async_trait]
pub(super) trait RemoteRows: Send + Sync {
    /// Returns a stream for each of these slices: see [`Kept::read_slice`].
    async fn read_slices(&self, table: usize, slices: Range<u32>) -> greylag_protocol::Result<Vec<BatchStream>>;
}

/// The extension of a task's configuration through which its scans of CTEs reach the coordinator's rows.
pub(super) struct RemoteTables(pub(super) Arc<dyn RemoteRows>);

impl Kept {
    /// Returns one of the [`SLICES`] into which the batches are dealt.
    pub(super) fn read_slice(self: Arc<Self>, slice: u32) -> BatchStream {
        let own = (slice as usize..self.batches.len()).step_by(SLICES);
        stream::iter(own).map(move |at| Ok(self.batches[at].clone())).boxed()
    }

    pub(super) fn count_rows(&self) -> usize {
        self.batches.iter().map(RecordBatch::num_rows).sum()
    }

    /// Returns whether the rows have types that can be sent to other nodes.
    pub(super) fn can_be_sent(&self) -> bool {
        self.batches.first().is_none_or(|batch| encode_schema(&batch.schema()).is_ok())
    }
}

/// Returns the rows of a common table of the plan that has this context, once they are complete.
pub(super) async fn await_rows(number: usize, context: Arc<TaskContext>) -> Result<Arc<Kept>> {
    let tables = context.session_config().get_extension::<TablesOfRun>().and_then(|run| run.0.upgrade());
    let reading = tables.and_then(|tables| Some(tables.0.get(number)?.read_rows(context)));
    let unknown = || internal_datafusion_err!("a plan reads an unknown common table");
    reading.ok_or_else(unknown)?.await.map_err(DataFusionError::Shared)
}

/// One use. Its partitions take the batches in turn, and in a stage those of all its tasks do.
#[derive(Debug)]
pub(super) struct CommonScanExec {
    used: CommonUse,
    properties: Arc<PlanProperties>,
}

/// All that a task has to know of a use, except its schema.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct CommonUse {
    pub(super) number: usize,
    columns: Vec<usize>,
    /// The estimated rows.
    rows: Option<usize>,
    partitions: usize,
}

impl CommonScanExec {
    pub(super) fn new(scan: &CommonScan, partitions: usize) -> Self {
        let rows = scan.size.as_ref().map(|size| size.rows as usize);
        let partitions = if rows.is_some_and(|rows| rows <= SHARED_ROWS_MAX) { 1 } else { partitions };
        let used = CommonUse { number: scan.number, columns: scan.columns.clone(), rows, partitions };
        Self::from_use(used, Arc::clone(scan.schema.inner()))
    }

    pub(super) fn from_use(used: CommonUse, schema: SchemaRef) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(used.partitions),
            EmissionType::Final,
            Boundedness::Bounded,
        );
        Self { used, properties: Arc::new(properties) }
    }

    /// Returns the same use with the number of rows that the table has turned out to have.
    pub(super) fn with_rows(&self, rows: usize) -> Self {
        Self { used: CommonUse { rows: Some(rows), ..self.used.clone() }, properties: Arc::clone(&self.properties) }
    }

    pub(super) fn get_use(&self) -> &CommonUse {
        &self.used
    }
}

impl CommonUse {
    async fn read_partition(self, partition: usize, context: Arc<TaskContext>) -> Result<BatchStream> {
        let Some(remote) = context.session_config().get_extension::<RemoteTables>() else {
            let kept = await_rows(self.number, context).await?;
            let own = (partition..kept.batches.len()).step_by(self.partitions);
            return Ok(stream::iter(own).map(move |at| Ok(kept.batches[at].clone())).boxed());
        };
        let task = DistributedTaskContext::from_ctx(&context);
        let readers = task.task_count * self.partitions;
        let reader = task.task_index * self.partitions + partition;
        let begin = |reader: usize| (reader * SLICES / readers) as u32;
        let slices = remote.0.read_slices(self.number, begin(reader)..begin(reader + 1)).await.map_err(external)?;
        Ok(stream::select_all(slices).boxed())
    }
}

impl DisplayAs for CommonScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CommonScanExec: table={}", self.used.number + 1)
    }
}

impl ExecutionPlan for CommonScanExec {
    operator_methods!(name("CommonScanExec"), properties(properties), no_inputs, no_expressions);

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let columns = self.used.columns.clone();
        let schema = self.schema();
        let select = move |batch: Result<RecordBatch>| conform(batch?.project(&columns)?, &schema).map_err(external);
        let reading = stream::once(self.used.clone().read_partition(partition, context));
        let rows = reading.map_ok(|batches| batches.map_err(external)).try_flatten().map(select);
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.schema());
        if let Some(rows) = self.used.rows {
            let row_bytes = estimate_row_bytes(self.schema().fields());
            statistics.num_rows = Precision::Inexact(rows);
            statistics.total_byte_size = Precision::Inexact(rows.saturating_mul(row_bytes));
        }
        Ok(Arc::new(statistics))
    }
}
