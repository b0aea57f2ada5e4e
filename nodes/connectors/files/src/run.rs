//! Plans one sub-query over the versions of its tables, and streams its rows.
//!
//! Partitions are read in parallel and returned in turn, a batch from each, so the order of rows depends only on the
//! files and the plan, and not on which thread was faster.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use arrow::{
    array::{Array, ArrayRef, RecordBatch, RecordBatchOptions},
    compute::{BatchCoalescer, CastOptions, cast_with_options},
    datatypes::{DataType, Field, SchemaRef},
};
use datafusion::{
    catalog::Session,
    common::tree_node::{TreeNode, TreeNodeRecursion},
    execution::SendableRecordBatchStream,
    logical_expr::LogicalPlan,
    physical_plan::{ExecutionPlan, ExecutionPlanProperties},
};
use futures::{Stream, StreamExt};
use greylag_engine::{
    QueryMemory, compact_type, compact_views,
    session::files::SubquerySession,
    stop::{SCAN_PANICKED, stoppable},
};
use greylag_ports::{
    edge::{Basis, ConnectorQuery},
    stop::Stop,
};
use greylag_protocol::{ErrorCode, MeshError, Result, statement::BatchStream};
use tokio::{sync::mpsc, task::JoinSet, time::Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    fault::{DAMAGED_PAGE, fault},
    footprint::count_batch_rows,
    parquet_files::{LastRead, SelectiveScanExec, TopKeys},
    session::{Sessions, TableSession, TableSet, plan_subquery},
    top_bound::add_top_bound,
};

/// Batches buffered between the task of a partition and the reader.
const CHANNEL_BATCHES: usize = 2;

/// Starts a sub-query.
pub(crate) async fn run(source: Arc<dyn TableSet>, query: ConnectorQuery, basis: Basis) -> Result<BatchStream> {
    let unwanted = query.cancel.child_token();
    let stop = Stop::new(unwanted.clone(), Some(Instant::now() + query.timeout));
    tokio::select! {
        biased;
        over = stop.requested() => Err(over),
        started = start(source, query, basis, stop.clone(), unwanted) => started,
    }
}

async fn start(
    source: Arc<dyn TableSet>,
    query: ConnectorQuery,
    basis: Basis,
    stop: Stop,
    unwanted: CancellationToken,
) -> Result<BatchStream> {
    let (tables, planned) = plan_subquery(&*source, &query.sql, &basis).await?;
    let last_read = Arc::new(LastRead::default());
    let memory = source.get_sessions().memory.within_pool(&basis.pool).query();
    let keeps_order = planned.keeps_order && !basis.is_direct;
    let batch_rows = batch_rows(&planned.plan, &tables, &memory).map_err(fault)?.min(query.batch_rows);
    let batch_rows = source.get_sessions().limit_batch(batch_rows);
    let mut session = SubquerySession::new(tables.state.clone(), memory.clone(), batch_rows, keeps_order)
        .for_part(basis.part)
        .with_extension(last_read.clone());
    if let Some(keys) = TopKeys::find(&planned.plan) {
        session = session.with_extension(Arc::new(keys));
    }
    let bounded = add_top_bound(&planned.plan, &tables, &session, &stop).await.map_err(fault)?;
    let plan = session.operators(bounded.as_ref().unwrap_or(&planned.plan)).await.map_err(fault)?;
    let casts = casts(&plan, &query.schema)?;
    let is_uneven = keeps_order && plan.exists(|node| Ok(node.is::<SelectiveScanExec>())).map_err(fault)?;
    let plan = stoppable(plan, &stop).map_err(fault)?;
    let context = session.task_ctx();
    let mut tasks = JoinSet::new();
    let mut partitions = Vec::new();
    for at in 0..plan.output_partitioning().partition_count() {
        let plan = plan.clone();
        let context = context.clone();
        let stop = stop.clone();
        let memory = memory.clone();
        let (batches, receiver) = mpsc::channel(CHANNEL_BATCHES);
        partitions.push(receiver);
        let running = Running::new(source.get_sessions());
        tasks.spawn(async move {
            let _running = running;
            tokio::select! {
                biased;
                _ = stop.requested() => false,
                () = read(plan, at, context, is_uneven, memory, batches) => true,
            }
        });
    }
    let reader = Reader {
        source,
        last_read,
        is_pinned: basis.snapshot.is_some(),
        schema: query.schema,
        casts,
        batch_rows: query.batch_rows.max(1),
        partitions,
        turn: 0,
        rest: None,
        tasks,
        _unwanted: unwanted.drop_guard(),
        stop,
    };
    Ok(Box::pin(futures::stream::unfold(Some(reader), |reader| async {
        let mut reader = reader?;
        match reader.next().await {
            Ok(Some(batch)) => Some((Ok(batch), Some(reader))),
            Ok(None) => None,
            Err(error) => Some((Err(error), None)),
        }
    })))
}

/// Rows per batch inside the plan: fewer if the tables have wide rows, or if there is little memory.
fn batch_rows(plan: &LogicalPlan, tables: &TableSession, memory: &QueryMemory) -> datafusion::error::Result<usize> {
    let mut row_bytes = 0_u64;
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let columns = scan.projected_schema.fields().iter().map(|field| field.name().as_str());
            row_bytes = row_bytes.saturating_add(
                tables.find_table(&scan.table_name).map_or(0, |table| table.estimate_row_bytes(columns)),
            );
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(count_batch_rows(row_bytes, memory.operators_limit(), tables.state.config().target_partitions()))
}

/// Reads one partition. `is_uneven` if the sizes of its batches may differ from run to run.
async fn read(
    plan: Arc<dyn ExecutionPlan>,
    partition: usize,
    context: Arc<datafusion::execution::TaskContext>,
    is_uneven: bool,
    memory: QueryMemory,
    to: mpsc::Sender<Result<RecordBatch>>,
) {
    let batch_rows = context.session_config().batch_size();
    let mut stream = match plan.execute(partition, context) {
        Ok(stream) if is_uneven => even(stream, batch_rows).boxed(),
        Ok(stream) => stream.boxed(),
        Err(error) => {
            let _ = to.send(Err(fault(error))).await;
            return;
        }
    };
    while let Some(batch) = stream.next().await {
        let batch = batch.and_then(|batch| Ok(compact_views(batch)?)).map_err(fault);
        let batch = batch.and_then(|batch| memory.hold(batch));
        let failed = batch.is_err();
        if to.send(batch).await.is_err() || failed {
            return;
        }
    }
}

/// The same rows in batches of one size. Partitions take turns by batch, so their sizes decide the order of the result.
fn even(batches: SendableRecordBatchStream, rows: usize) -> impl Stream<Item = datafusion::error::Result<RecordBatch>> {
    let collected = BatchCoalescer::new(batches.schema(), rows);
    futures::stream::try_unfold((batches.fuse(), collected), |(mut batches, mut collected)| async {
        while !collected.has_completed_batch() && !batches.is_done() {
            match batches.next().await {
                Some(batch) => collected.push_batch(batch?)?,
                None => collected.finish_buffered_batch()?,
            }
        }
        Ok(collected.next_completed_batch().map(|batch| (batch, (batches, collected))))
    })
}

/// Whether each column needs a cast. GL3003 if the number of columns differs, GL3006 if there is no exact cast.
fn casts(plan: &Arc<dyn ExecutionPlan>, desired: &SchemaRef) -> Result<Vec<bool>> {
    let given = plan.schema();
    if given.fields().len() != desired.fields().len() {
        let have = given.fields().len();
        let want = desired.fields().len();
        return Err(MeshError::source_refused(format!("the sub-query gives {have} columns where {want} are expected")));
    }
    let pairs = given.fields().iter().zip(desired.fields());
    pairs
        .map(|(given, desired)| match (compact_type(given.data_type()), desired.data_type()) {
            (from, to) if from == to => Ok(false),
            (from, to) if is_exact(from, to) => Ok(true),
            (from, to) => {
                let message = format!("column `{}` is `{from}` and cannot be converted to `{to}`", desired.name());
                Err(MeshError::new(ErrorCode::UnsupportedType, message))
            }
        })
        .collect()
}

/// Whether Arrow's cast either preserves the value or fails.
fn is_exact(from: &DataType, to: &DataType) -> bool {
    let text = |t: &DataType| matches!(t, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View);
    let bytes = |t: &DataType| matches!(t, DataType::Binary | DataType::LargeBinary | DataType::BinaryView);
    match (from, to) {
        (DataType::Dictionary(_, value), to) => value.as_ref() == to || is_exact(value, to),
        (DataType::Null, _) => !to.is_nested(),
        _ => (from.is_integer() && to.is_integer()) || (text(from) && text(to)) || (bytes(from) && bytes(to)),
    }
}

/// Merges the partitions into the result.
struct Reader {
    source: Arc<dyn TableSet>,
    last_read: Arc<LastRead>,
    is_pinned: bool,
    schema: SchemaRef,
    casts: Vec<bool>,
    batch_rows: usize,
    /// Partitions that have not ended, in order.
    partitions: Vec<mpsc::Receiver<Result<RecordBatch>>>,
    turn: usize,
    /// The remaining rows of a batch that was too large.
    rest: Option<RecordBatch>,
    /// Each task returns whether it reached its end.
    tasks: JoinSet<bool>,
    stop: Stop,
    /// Stops the tasks when the stream is dropped.
    _unwanted: DropGuard,
}

impl Reader {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let batch = match self.rest.take() {
            Some(batch) => batch,
            None => match self.receive().await? {
                Some(batch) => self.delivered(batch)?,
                None => return self.end().await,
            },
        };
        if batch.num_rows() <= self.batch_rows {
            return Ok(Some(batch));
        }
        self.rest = Some(batch.slice(self.batch_rows, batch.num_rows() - self.batch_rows));
        Ok(Some(batch.slice(0, self.batch_rows)))
    }

    /// The next batch that is not empty, from each partition in turn.
    async fn receive(&mut self) -> Result<Option<RecordBatch>> {
        while !self.partitions.is_empty() {
            self.turn %= self.partitions.len();
            let received = tokio::select! {
                biased;
                over = self.stop.requested() => return Err(over),
                received = self.partitions[self.turn].recv() => received,
            };
            match received {
                Some(batch) => {
                    let batch = match batch {
                        Ok(batch) => batch,
                        Err(error) => return Err(self.explain(error)),
                    };
                    self.turn += 1;
                    if batch.num_rows() > 0 {
                        return Ok(Some(batch));
                    }
                }
                None => drop(self.partitions.remove(self.turn)),
            }
        }
        Ok(None)
    }

    fn explain(&self, error: MeshError) -> MeshError {
        let files = self.last_read.list_names();
        let decoder_panicked = error.message == SCAN_PANICKED && !files.is_empty();
        if error.message == DAMAGED_PAGE || decoder_panicked {
            return MeshError::source_refused(format!("{DAMAGED_PAGE}: `{}`", files.join("` or `")));
        }
        if error.code != ErrorCode::SnapshotLost {
            return error;
        }
        self.source.forget_versions();
        // Without a version to keep to, another attempt reads the files as they are then.
        if self.is_pinned { error } else { MeshError { code: ErrorCode::SourceUnreachable, ..error } }
    }

    fn delivered(&self, batch: RecordBatch) -> Result<RecordBatch> {
        let rows = batch.num_rows();
        let mut columns = Vec::with_capacity(batch.num_columns());
        for ((column, cast), field) in batch.columns().iter().zip(&self.casts).zip(self.schema.fields()) {
            let column = if *cast { exactly(column, field)? } else { column.clone() };
            if !field.is_nullable() && column.logical_null_count() > 0 {
                let message = format!("column `{}` holds NULL, although it is NOT NULL", field.name());
                return Err(MeshError::new(ErrorCode::ValueOutOfRange, message));
            }
            columns.push(column);
        }
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)
            .map_err(|error| MeshError::internal(format!("cannot build a batch of a sub-query over files: {error}")))
    }

    /// Called after the last row. The result is valid only if every task ended well.
    async fn end(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(ended) = self.tasks.join_next().await {
            if !ended.map_err(|_| MeshError::internal("a task reading files failed unexpectedly"))? {
                return Err(self.stop.requested().await);
            }
        }
        Ok(None)
    }
}

fn exactly(column: &ArrayRef, field: &Field) -> Result<ArrayRef> {
    let options = CastOptions { safe: false, ..CastOptions::default() };
    cast_with_options(column, field.data_type(), &options).map_err(|_| {
        let message =
            format!("column `{}` holds a value that does not fit its type `{}`", field.name(), field.data_type());
        MeshError::new(ErrorCode::ValueOutOfRange, message)
    })
}

/// Counts a running task of a source until dropped.
struct Running(Arc<AtomicUsize>);

impl Running {
    fn new(sessions: &Sessions) -> Self {
        sessions.running.fetch_add(1, Ordering::Relaxed);
        Self(sessions.running.clone())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
