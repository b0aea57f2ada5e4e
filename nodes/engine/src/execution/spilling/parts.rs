//! Holds the rows of a stream while they fit into memory, and divides them among files if they do not.

use std::{fmt, sync::Arc};

use arrow::{compute::concat_batches, datatypes::SchemaRef};
use datafusion::{
    common::{Result, internal_err, utils::memory::RecordBatchMemoryCounter},
    execution::{SendableRecordBatchStream, TaskContext, memory_pool::MemoryReservation, spill_file::SpillFile},
    physical_expr::PhysicalExpr,
    physical_plan::{
        EmptyRecordBatchStream, ExecutionPlan, Partitioning, SpillManager,
        metrics::{SpillMetrics, Time},
        repartition::BatchPartitioner,
        stream::RecordBatchStreamAdapter,
        streaming::{PartitionStream, StreamingTableExec},
    },
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

/// The numbers of parts of a first division, and of those of a part that is still too large. They are prime, because the
/// same hash has already divided the rows among the cores.
pub(super) const PART_COUNTS: [usize; 2] = [17, 19];
/// Batches are divided and written as soon as they take this many bytes together.
const CHUNK_BYTES_MAX: usize = 4 << 20;

/// A stream whose first batches, or all of them, have been read into memory.
pub(super) struct Collected {
    pub(super) is_whole: bool,
    /// This stream begins with the batches in memory, and releases each that it returns.
    pub(super) rows: SendableRecordBatchStream,
}

/// Reads until the batches exceed a size, or the memory that is left. Each row needs `row_bytes` besides its values.
pub(super) async fn collect_rows(
    mut rows: SendableRecordBatchStream,
    reservation: MemoryReservation,
    bytes_max: usize,
    row_bytes: usize,
) -> Result<Collected> {
    let schema = rows.schema();
    // A batch may be a small slice of large buffers, which it keeps alive.
    let mut buffers = RecordBatchMemoryCounter::new();
    let mut held = Vec::new();
    let mut is_whole = true;
    while is_whole && let Some(batch) = rows.try_next().await? {
        let bytes = buffers.count_batch(&batch) + batch.num_rows() * row_bytes;
        is_whole = reservation.size() + bytes <= bytes_max && reservation.try_grow(bytes).is_ok();
        held.push((batch, if is_whole { bytes } else { 0 }));
    }
    let held = stream::iter(held).map(move |(batch, bytes)| {
        reservation.shrink(bytes);
        Ok(batch)
    });
    let rows = if is_whole { held.boxed() } else { held.chain(rows).boxed() };
    Ok(Collected { is_whole, rows: Box::pin(RecordBatchStreamAdapter::new(schema, rows)) })
}

/// All rows of some keys.
pub(super) struct Part {
    disk: SpillManager,
    /// A part without rows has no file.
    file: Option<Arc<dyn SpillFile>>,
}

impl Part {
    pub(super) fn read(self) -> Result<SendableRecordBatchStream> {
        match self.file {
            Some(file) => self.disk.read_spill_as_stream(file, None),
            None => Ok(Box::pin(EmptyRecordBatchStream::new(Arc::clone(self.disk.schema())))),
        }
    }
}

/// Writes a stream to `count` parts. Rows with equal keys get the part of the same number, in whichever stream they are.
pub(super) async fn divide_rows(
    mut rows: SendableRecordBatchStream,
    keys: Vec<Arc<dyn PhysicalExpr>>,
    count: usize,
    metrics: SpillMetrics,
    context: &TaskContext,
) -> Result<Vec<Part>> {
    let disk = SpillManager::new(context.runtime_env(), metrics, rows.schema())
        .with_compression_type(context.session_config().spill_compression());
    let mut files = (0..count).map(|_| disk.create_in_progress_file("a part")).collect::<Result<Vec<_>>>()?;
    let mut partitioner = BatchPartitioner::new_hash_partitioner(keys, count, Time::new())?;
    let mut has_ended = false;
    while !has_ended {
        // As many pieces as there are parts have about the size of a batch.
        let mut pieces = vec![Vec::new(); count];
        let mut buffers = RecordBatchMemoryCounter::new();
        for _ in 0..count {
            let Some(batch) = rows.try_next().await? else {
                has_ended = true;
                break;
            };
            buffers.count_batch(&batch);
            partitioner.partition(batch, |part, piece| {
                pieces[part].push(piece);
                Ok(())
            })?;
            if buffers.memory_usage() >= CHUNK_BYTES_MAX {
                break;
            }
        }
        for (file, pieces) in files.iter_mut().zip(pieces).filter(|(_, pieces)| !pieces.is_empty()) {
            file.append_batch(&concat_batches(disk.schema(), &pieces)?)?;
        }
    }
    files.iter_mut().map(|file| Ok(Part { disk: disk.clone(), file: file.finish()? })).collect()
}

/// Makes a leaf that returns these rows. It can run once.
pub(super) fn plan_stream(rows: SendableRecordBatchStream) -> Result<Arc<dyn ExecutionPlan>> {
    plan_partitions(vec![rows], Partitioning::UnknownPartitioning(1))
}

/// Makes the same with one partition for each of these streams, which have one schema.
pub(super) fn plan_partitions(
    streams: Vec<SendableRecordBatchStream>,
    partitioning: Partitioning,
) -> Result<Arc<dyn ExecutionPlan>> {
    let Some(schema) = streams.first().map(|rows| rows.schema()) else { return internal_err!("a leaf needs a stream") };
    let partitions = streams.into_iter().map(|rows| {
        let partition = OpenStream { schema: rows.schema(), rows: Mutex::new(Some(rows)) };
        Arc::new(partition) as Arc<dyn PartitionStream>
    });
    let leaf = StreamingTableExec::try_new(schema, partitions.collect(), None, [], false, None)?;
    Ok(Arc::new(leaf.with_output_partitioning(partitioning)?))
}

struct OpenStream {
    schema: SchemaRef,
    rows: Mutex<Option<SendableRecordBatchStream>>,
}

impl fmt::Debug for OpenStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenStream")
    }
}

impl PartitionStream for OpenStream {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        self.rows.lock().take().unwrap_or_else(|| {
            let failure = stream::iter([internal_err!("a stream is read twice")]);
            Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), failure))
        })
    }
}
