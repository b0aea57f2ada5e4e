//! Reads Parquet files for DataFusion, and charges their memory to the sub-query: the columns of a row group are read
//! whole, and held until its last row is decoded. Footers are returned without [`statistics`] that hide rows.
//!
//! INVARIANT: nothing is read before its memory has been charged (GL5004).

use std::{ops::Range, sync::Arc};

use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::{
    datasource::{
        file_format::parquet::ParquetFormat,
        listing::PartitionedFile,
        physical_plan::{
            ParquetFileReaderFactory, ParquetSource,
            parquet::{CachedParquetFileReaderFactory, CachedParquetMetaData},
        },
        table_schema::TableSchema,
    },
    error::Result,
    execution::{
        cache::cache_manager::{CachedFileMetadataEntry, FileMetadataCache},
        memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation},
    },
    physical_plan::metrics::ExecutionPlanMetricsSet,
};
use futures::{FutureExt, future::BoxFuture};
use object_store::ObjectMeta;
use parquet::{
    arrow::{arrow_reader::ArrowReaderOptions, async_reader::AsyncFileReader},
    errors::ParquetError,
    file::metadata::ParquetMetaData,
};

use super::statistics;

/// Unit of `INT96` timestamps, as in [`describe`](super::describe). Nanoseconds, DataFusion's default, overflow before
/// 1677 and after 2262.
const INT96_UNIT: &str = "us";

/// Creates a reader for each file of a scan.
#[derive(Debug, Clone)]
pub(super) struct ChargedReaders {
    pub(super) files: Arc<CachedParquetFileReaderFactory>,
    /// The footer cache of `files`. It belongs to the snapshot: a longer-lived cache would confuse a file with another
    /// of the same size and time.
    pub(super) footers: Arc<FileMetadataCache>,
    pub(super) memory: Arc<dyn MemoryPool>,
    /// Bytes that decoding takes in addition to those read.
    pub(super) decoding: usize,
    /// Set if only one file is read, and its footer has been read already. It may be too large for `footers`.
    pub(super) footer: Option<Arc<ParquetMetaData>>,
}

impl ChargedReaders {
    /// DataFusion's scan with these readers. With `filters_first`, other columns are read only for rows that match.
    pub(super) fn source(self, schema: &SchemaRef, filters_first: bool) -> ParquetSource {
        let mut options = ParquetFormat::default().with_force_view_types(false).options().clone();
        options.global.coerce_int96 = Some(INT96_UNIT.to_owned());
        options.global.pushdown_filters = filters_first;
        options.global.reorder_filters = true;
        ParquetSource::new(TableSchema::from(schema.clone()))
            .with_table_parquet_options(options)
            .with_parquet_file_reader_factory(Arc::new(self))
    }
}

impl ParquetFileReaderFactory for ChargedReaders {
    fn create_reader(
        &self,
        partition: usize,
        file: PartitionedFile,
        metadata_size_hint: Option<usize>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> Result<Box<dyn AsyncFileReader + Send>> {
        let decoding = MemoryConsumer::new("decoding of Parquet").register(&self.memory);
        decoding.try_grow(self.decoding)?;
        let facts = file.object_meta.clone();
        let file = self.files.create_reader(partition, file, metadata_size_hint, metrics)?;
        let (footers, memory) = (self.footers.clone(), self.memory.clone());
        Ok(Box::new(ChargedReader { file, facts, footer: self.footer.clone(), footers, memory, _decoding: decoding }))
    }
}

struct ChargedReader {
    file: Box<dyn AsyncFileReader + Send>,
    facts: ObjectMeta,
    footer: Option<Arc<ParquetMetaData>>,
    footers: Arc<FileMetadataCache>,
    memory: Arc<dyn MemoryPool>,
    _decoding: MemoryReservation,
}

impl ChargedReader {
    fn charge(&self, ranges: &[Range<u64>]) -> parquet::errors::Result<Arc<MemoryReservation>> {
        let bytes = ranges.iter().map(|range| range.end.saturating_sub(range.start)).fold(0, u64::saturating_add);
        let reservation = MemoryConsumer::new("row group of a Parquet file").register(&self.memory);
        let charged = reservation.try_grow(usize::try_from(bytes).unwrap_or(usize::MAX));
        charged.map_err(|error| ParquetError::External(Box::new(error)))?;
        Ok(Arc::new(reservation))
    }
}

impl AsyncFileReader for ChargedReader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, parquet::errors::Result<Bytes>> {
        async move {
            let charged = self.charge(std::slice::from_ref(&range))?;
            Ok(held(self.file.get_bytes(range).await?, &charged))
        }
        .boxed()
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, parquet::errors::Result<Vec<Bytes>>> {
        async move {
            let charged = self.charge(&ranges)?;
            let read = self.file.get_byte_ranges(ranges).await?;
            Ok(read.into_iter().map(|bytes| held(bytes, &charged)).collect())
        }
        .boxed()
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, parquet::errors::Result<Arc<ParquetMetaData>>> {
        async move {
            if let Some(footer) = &self.footer {
                return Ok(footer.clone());
            }
            let footer = self.file.get_metadata(options).await?;
            let trusted = statistics::without_misleading(footer.clone())?;
            if !Arc::ptr_eq(&footer, &trusted) {
                let kept = Arc::new(CachedParquetMetaData::new(trusted.clone()));
                self.footers.put(&self.facts.location, CachedFileMetadataEntry::new(self.facts.clone(), kept));
            }
            Ok(trusted)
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
