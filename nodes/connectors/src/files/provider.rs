//! DataFusion tables over exactly the files of a snapshot. (DataFusion's own listing tables list the files at each
//! scan, and treat a missing file as an empty folder.)

use std::{fmt, sync::Arc};

use arrow::datatypes::{DataType, Schema, SchemaRef};
use async_trait::async_trait;
use datafusion::{
    catalog::{Session, TableProvider},
    common::Statistics,
    datasource::{
        listing::PartitionedFile,
        physical_plan::{FileGroup, FileScanConfigBuilder, parquet::CachedParquetFileReaderFactory},
        source::DataSourceExec,
    },
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext, memory_pool::MemoryLimit, object_store::ObjectStoreUrl},
    logical_expr::{BinaryExpr, Expr, Operator, TableProviderFilterPushDown, TableType},
    physical_plan::{
        ExecutionPlan,
        empty::EmptyExec,
        stream::RecordBatchReceiverStream,
        streaming::{PartitionStream, StreamingTableExec},
    },
};
use greylag_engine::session::files::is_join_key;
use greylag_protocol::messages::edge::TablePart;
use object_store::{ObjectMeta, path::Path as ObjectPath};

use super::{
    csv::{CsvOptions, CsvRows},
    footprint::{Bytes, Footprint},
    keyed::{FileNumber, KeyedScan, KeyedScanExec, TableCache},
    layout::{FileFacts, Format},
    ndjson::JsonRows,
    parquet_reader::ChargedReaders,
    parts,
    rows::{Batches, Rows},
};

/// Batches buffered between the thread that reads a text file and the consumer.
const CHANNEL_BATCHES: usize = 2;

/// The types in which Parquet files are read: texts as views of their pages, which need not be copied before it is known
/// which rows remain.
pub(super) fn as_read(schema: &SchemaRef) -> SchemaRef {
    let fields = schema.fields().iter().map(|field| match field.data_type() {
        DataType::Utf8 => Arc::new(field.as_ref().clone().with_data_type(DataType::Utf8View)),
        DataType::Binary => Arc::new(field.as_ref().clone().with_data_type(DataType::BinaryView)),
        _ => field.clone(),
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}

/// A table of Parquet files.
#[derive(Debug)]
pub(super) struct ParquetTable {
    pub(super) schema: SchemaRef,
    /// Each with what is known of its rows.
    pub(super) files: Vec<(FileFacts, Arc<Statistics>)>,
    pub(super) footprint: Footprint,
    pub(super) cache: Arc<TableCache>,
}

impl ParquetTable {
    fn partitioned(&self) -> Result<Vec<PartitionedFile>> {
        let partitioned =
            |(number, (file, statistics)): (usize, &(FileFacts, Arc<Statistics>))| -> Result<PartitionedFile> {
                let location = ObjectPath::from_absolute_path(&file.path)
                    .map_err(|error| DataFusionError::External(Box::new(error)))?;
                let meta = ObjectMeta {
                    location,
                    last_modified: file.modified.into(),
                    size: file.bytes,
                    e_tag: None,
                    version: None,
                };
                Ok(PartitionedFile::from(meta).with_statistics(statistics.clone()).with_extension(FileNumber(number)))
            };
        self.files.iter().enumerate().map(partitioned).collect()
    }
}

#[async_trait]
impl TableProvider for ParquetTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        // They only skip row groups and pages; DataFusion filters the remaining rows.
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let statistics = Statistics::try_merge_iter(self.files.iter().map(|(_, known)| known.as_ref()), &self.schema)?;
        let (files, statistics) = match state.config().get_extension::<TablePart>() {
            // DataFusion would take exact numbers for those of the part.
            Some(part) => {
                (parts::part(&self.partitioned()?, part.index.into(), part.count.into()), statistics.to_inexact())
            }
            None => (self.partitioned()?, statistics),
        };
        let desired = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let held = self.footprint.of(desired.iter().map(|at| self.schema.field(*at).name().as_str()));
        let environment = state.runtime_env();
        let partitions = partitions(state, held);
        let url = ObjectStoreUrl::local_filesystem();
        let footers = environment.cache_manager.get_file_metadata_cache();
        let readers = ChargedReaders {
            files: Arc::new(CachedParquetFileReaderFactory::new(environment.object_store(&url)?, footers.clone())),
            footer: None,
            footers,
            memory: environment.memory_pool.clone(),
            decoding: usize::try_from(held.decoding).unwrap_or(usize::MAX),
        };
        if let Some(scan) = KeyedScan::of(state, self, desired, filters, &readers)? {
            return Ok(Arc::new(KeyedScanExec::new(state, scan, &files, partitions, statistics)));
        }
        let source = readers.source(&self.schema, filters.iter().any(leaves_few_rows));
        let config = FileScanConfigBuilder::new(url, Arc::new(source))
            .with_file_groups(FileGroup::new(files).split_files(partitions))
            .with_statistics(statistics)
            .with_projection_indices(projection.cloned())?
            .with_limit(limit)
            .build();
        Ok(DataSourceExec::from_data_source(config))
    }
}

/// Whether a condition is one that most rows of a table do not meet: a number, a day or the key of a join.
fn leaves_few_rows(condition: &Expr) -> bool {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => match (left.as_ref(), right.as_ref()) {
            // A text is often one of a few.
            (Expr::Column(_), Expr::Literal(value, _)) => {
                value.data_type().is_numeric() || value.data_type().is_temporal()
            }
            _ => false,
        },
        Expr::ScalarFunction(call) => is_join_key(&call.func),
        _ => false,
    }
}

/// Number of partitions that can each hold a row group within half of the memory. The other half is for processing
/// rows.
fn partitions(state: &dyn Session, held: Bytes) -> usize {
    let each = held.stored.saturating_add(held.decoding).max(1);
    let fitting = match state.runtime_env().memory_pool.memory_limit() {
        MemoryLimit::Finite(bytes) => usize::try_from(bytes as u64 / 2 / each).unwrap_or(usize::MAX),
        _ => usize::MAX,
    };
    fitting.clamp(1, state.config().target_partitions().max(1))
}

/// A table of files whose rows are written as text.
#[derive(Debug)]
pub(super) struct TextTable {
    pub(super) schema: SchemaRef,
    /// For each column, whether its type was inferred from a sample.
    pub(super) sampled: Vec<bool>,
    /// Whether every key in the files is a column.
    pub(super) is_complete: bool,
    pub(super) format: Format,
    pub(super) csv: CsvOptions,
    pub(super) files: Vec<FileFacts>,
}

#[async_trait]
impl TableProvider for TextTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let desired = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let schema = Arc::new(self.schema.project(&desired)?);
        if self.files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let names = Arc::new(self.schema.fields().iter().map(|field| field.name().clone()).collect::<Vec<_>>());
        let sampled: Vec<bool> = desired.iter().map(|at| self.sampled[*at]).collect();
        // `SELECT *` must not omit a key that the sample lacks.
        let only_wanted = self.is_complete && desired.len() == names.len();
        let each = self.files.len().div_ceil(state.config().target_partitions());
        let partitions = self.files.chunks(each).map(|files| -> Arc<dyn PartitionStream> {
            Arc::new(TextPartition {
                schema: schema.clone(),
                format: self.format,
                csv: self.csv.clone(),
                files: files.to_vec(),
                names: names.clone(),
                desired: desired.clone(),
                sampled: sampled.clone(),
                only_wanted,
            })
        });
        let scan = StreamingTableExec::try_new(schema.clone(), partitions.collect(), None, [], false, limit)?;
        Ok(Arc::new(scan))
    }
}

/// Reads some of a table's files, one after the other.
#[derive(Clone)]
struct TextPartition {
    /// Schema of the requested columns.
    schema: SchemaRef,
    format: Format,
    csv: CsvOptions,
    files: Vec<FileFacts>,
    /// All columns of the table.
    names: Arc<Vec<String>>,
    /// Positions of the requested columns.
    desired: Vec<usize>,
    /// For each requested column, whether its type was inferred from a sample.
    sampled: Vec<bool>,
    /// Whether an NDJSON key that is not requested is an error.
    only_wanted: bool,
}

impl fmt::Debug for TextPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TextPartition").field("format", &self.format).field("files", &self.files.len()).finish()
    }
}

impl PartitionStream for TextPartition {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let mut builder = RecordBatchReceiverStream::builder(self.schema.clone(), CHANNEL_BATCHES);
        let batches = builder.tx();
        let batch_rows = context.session_config().batch_size();
        let work = self.clone();
        builder.spawn_blocking(move || {
            for file in &work.files {
                let sent = match work.format {
                    Format::Ndjson => work.ndjson(file).and_then(|rows| work.send(rows, batch_rows, &batches)),
                    _ => work.csv(file).and_then(|rows| work.send(rows, batch_rows, &batches)),
                };
                match sent {
                    Ok(true) => {}
                    // The consumer is gone.
                    Ok(false) => return Ok(()),
                    Err(error) => return Err(DataFusionError::External(Box::new(error))),
                }
            }
            Ok(())
        });
        builder.build()
    }
}

type Sender = tokio::sync::mpsc::Sender<Result<arrow::array::RecordBatch>>;

impl TextPartition {
    fn csv(&self, file: &FileFacts) -> greylag_protocol::Result<CsvRows> {
        CsvRows::open(file, &self.csv, &self.names, self.desired.clone())
    }

    fn ndjson(&self, file: &FileFacts) -> greylag_protocol::Result<JsonRows> {
        // If no column is requested, any one serves to count the rows.
        let desired = if self.desired.is_empty() { &[0][..] } else { &self.desired[..] };
        let names: Vec<String> = desired.iter().map(|at| self.names[*at].clone()).collect();
        JsonRows::open(file, &names, self.only_wanted)
    }

    /// False if the consumer is gone.
    fn send(&self, rows: impl Rows, batch_rows: usize, to: &Sender) -> greylag_protocol::Result<bool> {
        let mut batches = Batches::new(rows, self.schema.clone(), self.sampled.clone(), batch_rows)?;
        while let Some(batch) = batches.next()? {
            if to.blocking_send(Ok(batch)).is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
