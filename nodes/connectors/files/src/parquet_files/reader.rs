//! Reads Parquet files for DataFusion, and charges their memory to the sub-query: the columns of a row group are read
//! whole, and held until its last row is decoded.
//!
//! INVARIANT: nothing is read before its memory has been charged (GL5004).

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use datafusion::{
    datasource::{
        file_format::parquet::ParquetFormat,
        listing::PartitionedFile,
        physical_plan::{FileScanConfigBuilder, ParquetFileReaderFactory, ParquetSource, parquet::ParquetAccessPlan},
        source::DataSource,
        table_schema::TableSchema,
    },
    error::Result,
    execution::{
        TaskContext,
        memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation},
        object_store::ObjectStoreUrl,
    },
    physical_expr::PhysicalExpr,
    physical_plan::metrics::ExecutionPlanMetricsSet,
};
use futures::{FutureExt, StreamExt, future::BoxFuture};
use parking_lot::Mutex;
use parquet::{
    arrow::{arrow_reader::ArrowReaderOptions, async_reader::AsyncFileReader},
    errors::ParquetError,
    file::metadata::ParquetMetaData,
};

use super::{
    adapter::ConformingFactory,
    file::{Batches, ColumnReader, Columns, ParquetFile, RowGroup},
    late_columns::Filtering,
    mapping::{Mapping, is_unmapped},
    sample::Sample,
};
use crate::{
    Context,
    fault::external,
    store::{FileFacts, OpenFile},
};

/// Unit of `INT96` timestamps, as in [`describe`](super::describe). Nanoseconds, DataFusion's default, overflow before
/// 1677 and after 2262.
const INT96_UNIT: &str = "us";

/// The file that each thread of a sub-query has last read from, for the message about a damaged page.
#[derive(Debug, Default)]
pub(crate) struct LastRead(Mutex<BTreeMap<usize, Arc<FileFacts>>>);

impl LastRead {
    pub(crate) fn list_names(&self) -> Vec<String> {
        let names: std::collections::BTreeSet<_> = self.0.lock().values().map(|file| file.name.clone()).collect();
        names.into_iter().collect()
    }
}

/// Creates a reader for each file of a scan.
#[derive(Debug, Clone)]
pub(crate) struct ChargedReaders {
    pub context: Arc<Context>,
    pub mapping: Option<Arc<Mapping>>,
    pub(super) sample: Option<Arc<Sample>>,
    pub memory: Arc<dyn MemoryPool>,
    /// Bytes that decoding takes in addition to those read.
    pub decoding: usize,
    pub batch_rows: usize,
    /// Set if only one file is read, and its footer has been read already. It may be too large to be cached.
    pub footer: Option<Arc<ParquetMetaData>>,
    pub last_read: Arc<LastRead>,
}

impl ChargedReaders {
    /// Configures DataFusion's scan with these readers.
    pub(crate) fn configure_scan(
        self,
        schema: TableSchema,
        filtering: Filtering,
        condition: Option<Arc<dyn PhysicalExpr>>,
    ) -> FileScanConfigBuilder {
        let mut options = ParquetFormat::default().with_force_view_types(false).options().clone();
        options.global.coerce_int96 = Some(INT96_UNIT.to_owned());
        options.global.pushdown_filters = filtering != Filtering::AfterDecoding;
        options.global.reorder_filters = filtering != Filtering::InOrder;
        let adapters = Arc::new(ConformingFactory(self.mapping.clone()));
        let batch_rows = self.batch_rows;
        let mut source = ParquetSource::new(schema)
            .with_table_parquet_options(options)
            .with_parquet_file_reader_factory(Arc::new(self));
        if let Some(condition) = condition {
            source = source.with_predicate(condition);
        }
        // DataFusion wants a store, although these readers use none of its own.
        FileScanConfigBuilder::new(ObjectStoreUrl::local_filesystem(), Arc::new(source))
            .with_expr_adapter(Some(adapters))
            .with_batch_size(Some(batch_rows))
    }
}

/// The readers of a running scan.
pub(super) struct ScanReaders {
    pub readers: ChargedReaders,
    pub task: Arc<TaskContext>,
}

#[async_trait]
impl ColumnReader for ScanReaders {
    fn reserve(&self, purpose: &str) -> MemoryReservation {
        MemoryConsumer::new(purpose).register(&self.readers.memory)
    }

    fn read(&self, file: ParquetFile, columns: &Columns, group: Option<&RowGroup>) -> Result<Batches> {
        let mut file = file.wrap();
        if let Some(group) = group {
            let mut access = ParquetAccessPlan::new_none(group.count);
            access.scan(group.index);
            file = file.with_extension(access);
        }
        let readers = ChargedReaders { mapping: Some(columns.mapping.clone()), ..self.readers.clone() };
        let scan = readers.configure_scan(columns.schema.clone().into(), Filtering::AfterDecoding, None);
        Ok(scan.with_file(file).build().open(0, self.task.clone())?.boxed())
    }

    async fn count_leaves(&self, file: &ParquetFile, columns: &Columns) -> Result<usize> {
        let context = &self.readers.context;
        let file = context.store.open(&file.facts).map_err(external)?;
        let footer = context.footers.fetch(&file, Some(&columns.mapping)).await.map_err(external)?;
        let leaves = footer.file_metadata().schema_descr().columns().iter();
        Ok(leaves.filter(|leaf| !leaf.path().parts().iter().any(|name| is_unmapped(name))).count())
    }
}

impl ParquetFileReaderFactory for ChargedReaders {
    fn create_reader(
        &self,
        partition: usize,
        file: PartitionedFile,
        _: Option<usize>,
        _: &ExecutionPlanMetricsSet,
    ) -> Result<Box<dyn AsyncFileReader + Send>> {
        let decoding = MemoryConsumer::new("decoding of Parquet").register(&self.memory);
        decoding.try_grow(self.decoding)?;
        let file = self.context.store.open(&ParquetFile::find_in(&file)?.facts).map_err(external)?;
        Ok(Box::new(ChargedReader { file, partition, shared: self.clone(), _decoding: decoding }))
    }
}

struct ChargedReader {
    file: OpenFile,
    partition: usize,
    shared: ChargedReaders,
    _decoding: MemoryReservation,
}

fn wrap(error: impl std::error::Error + Send + Sync + 'static) -> ParquetError {
    ParquetError::External(Box::new(error))
}

impl ChargedReader {
    fn charge(&self, ranges: &[Range<u64>]) -> parquet::errors::Result<Arc<MemoryReservation>> {
        let bytes = ranges.iter().map(|range| range.end.saturating_sub(range.start)).fold(0, u64::saturating_add);
        let reservation = MemoryConsumer::new("row group of a Parquet file").register(&self.shared.memory);
        let charged = reservation.try_grow(usize::try_from(bytes).unwrap_or(usize::MAX));
        charged.map_err(wrap)?;
        Ok(Arc::new(reservation))
    }
}

impl AsyncFileReader for ChargedReader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, parquet::errors::Result<Bytes>> {
        async move { Ok(self.get_byte_ranges(Vec::from([range])).await?.pop().unwrap_or_default()) }.boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, parquet::errors::Result<Vec<Bytes>>> {
        async move {
            let charged = self.charge(&ranges)?;
            let read = self.file.read_ranges(ranges).await.map_err(wrap)?;
            self.shared.last_read.0.lock().insert(self.partition, self.file.facts.clone());
            Ok(read.into_iter().map(|bytes| held(bytes, &charged)).collect())
        }
        .boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        _: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, parquet::errors::Result<Arc<ParquetMetaData>>> {
        async move {
            let ChargedReaders { context, mapping, sample, footer, .. } = &self.shared;
            if let Some(footer) = footer {
                return Ok(footer.clone());
            }
            if let Some(sample) = sample {
                sample.check_file(context, &self.file).await.map_err(wrap)?;
            }
            context.footers.fetch(&self.file, mapping.as_deref()).await.map_err(wrap)
        }
        .boxed()
    }
}

/// Bytes that stay charged until they are dropped.
struct Held {
    bytes: Bytes,
    _charged: Arc<MemoryReservation>,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn held(bytes: Bytes, charged: &Arc<MemoryReservation>) -> Bytes {
    Bytes::from_owner(Held { bytes, _charged: charged.clone() })
}
