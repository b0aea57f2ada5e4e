//! A DataFusion table over exactly the Parquet files of one version, whether a folder, Delta or Iceberg lists them.
//! (DataFusion's own listing tables list the files at each scan, and treat a missing file as an empty folder.)
//!
//! | module | does |
//! |---|---|
//! | `file`, `skipping` | say which files a scan reads |
//! | `describe`, `columns`, `dictionary`, `sample` | find the columns and estimates of a folder's files |
//! | `footer`, `thrift`, `statistics`, `mapping`, `rebuild` | read a footer, repair it, and give its columns the table's names |
//! | `reader`, `adapter`, `defaults`, `julian` | read the columns of a file in the table's types |
//! | `late_columns` | decides whether other columns are decoded only for the rows that meet the conditions |
//! | `selective`, `chained` | scan for keys or around deleted rows, and scan very many files |
//! | `positions` | marks the deleted rows of a row group |

mod adapter;
mod chained;
mod columns;
mod defaults;
mod describe;
mod dictionary;
mod file;
mod footer;
mod julian;
mod late_columns;
mod mapping;
pub(crate) mod positions;
mod reader;
mod rebuild;
mod sample;
mod selective;
mod skipping;
mod statistics;
mod thrift;

use std::sync::Arc;

use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::{DataType, Schema, SchemaRef},
};
use async_trait::async_trait;
use datafusion::{
    catalog::{Session, TableProvider},
    common::{Statistics, stats::Precision},
    datasource::{memory::MemorySourceConfig, physical_plan::FileGroup, source::DataSourceExec},
    error::Result,
    execution::memory_pool::MemoryLimit,
    logical_expr::{Expr, TableProviderFilterPushDown, TableType},
    physical_plan::{ExecutionPlan, empty::EmptyExec},
};
use greylag_macros::outline_futures;
use greylag_protocol::messages::edge::TablePart;

use self::{
    chained::{ChainedScan, SCAN_FILES_MAX},
    late_columns::{Filtering, put_rare_keys_first, should_filter_first},
    reader::ChargedReaders,
    sample::Sample,
    selective::{SelectiveScan, TableCache},
    skipping::{join_conditions, list_keys},
};
use crate::{
    Context,
    fault::external,
    footprint::{Bytes, Footprint, count_batch_rows},
    parts,
};

pub(crate) use self::{
    describe::{Summary, build_table, summarise},
    file::{Batches, ColumnReader, Columns, Deletes, FileList, ListedFiles, ParquetFile, RowGroup},
    footer::Footers,
    late_columns::{TopKeys, find_top_sort},
    mapping::{Fallback, MappedField, Mapping, Shape},
    reader::LastRead,
    sample::is_in_sample,
    selective::SelectiveScanExec,
    skipping::{ColumnBounds, FileFilter, follow_prefix},
};

/// Longest rows whose texts are read as views. A view keeps the whole page in memory, also if few of its rows remain.
const VIEWED_ROW_BYTES_MAX: u64 = 1 << 10;
/// Objects that are read at a time, however few the cores: a reader mostly waits.
const OBJECT_READERS_MIN: usize = 8;

/// The types in which Parquet files are read: texts as views of their pages, which need not be copied before it is known
/// which rows remain.
fn as_read(schema: &SchemaRef) -> SchemaRef {
    let fields = schema.fields().iter().map(|field| match field.data_type() {
        DataType::Utf8 => Arc::new(field.as_ref().clone().with_data_type(DataType::Utf8View)),
        DataType::Binary => Arc::new(field.as_ref().clone().with_data_type(DataType::BinaryView)),
        _ => field.clone(),
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}

#[derive(Debug)]
pub(crate) struct ParquetTable {
    context: Arc<Context>,
    schema: SchemaRef,
    files: Arc<dyn FileList>,
    mapping: Option<Arc<Mapping>>,
    /// This is set if the columns come from only some of the files.
    sample: Option<Arc<Sample>>,
    statistics: Statistics,
    /// The footprint is `None` if no footers have been read in advance.
    footprint: Option<Footprint>,
    cache: Arc<TableCache>,
}

impl ParquetTable {
    /// Makes the table of a lake, whose log describes the files. Without a `mapping`, columns are found by name.
    pub(crate) fn of_lake(
        context: &Arc<Context>,
        schema: &SchemaRef,
        files: Arc<dyn FileList>,
        mapping: Option<Mapping>,
    ) -> Self {
        Self {
            context: context.clone(),
            schema: as_read(schema),
            files,
            mapping: mapping.map(Arc::new),
            sample: None,
            statistics: Statistics::new_unknown(schema),
            footprint: None,
            cache: Arc::new(TableCache::new(context.memory.clone())),
        }
    }

    /// Makes the table of a folder, whose footers describe the files.
    fn of_folder(
        context: &Arc<Context>,
        schema: &SchemaRef,
        files: ListedFiles,
        statistics: Statistics,
        footprint: Footprint,
    ) -> Self {
        let row_bytes = footprint.of(schema.fields().iter().map(|field| field.name().as_str())).row;
        let mut table = Self::of_lake(context, schema, Arc::new(files), None);
        if row_bytes > VIEWED_ROW_BYTES_MAX {
            table.schema = schema.clone();
        }
        Self { statistics, footprint: Some(footprint), ..table }
    }

    /// A condition on floating-point numbers is checked only above the scan, where the engine has normalized their NaNs.
    fn drop_float_conditions(&self, conditions: &[Expr]) -> Vec<Expr> {
        let is_float =
            |name: &str| self.schema.field_with_name(name).is_ok_and(|field| field.data_type().is_floating());
        let reads_float = |condition: &Expr| condition.column_refs().iter().any(|column| is_float(&column.name));
        conditions.iter().filter(|condition| !reads_float(condition)).cloned().collect()
    }

    /// Estimates the memory that reading these columns takes. The largest file stands for the others of a lake.
    async fn estimate_memory(&self, files: &[ParquetFile], columns: &Schema) -> greylag_protocol::Result<Bytes> {
        let names = columns.fields().iter().map(|field| field.name().as_str());
        if let Some(footprint) = &self.footprint {
            return Ok(footprint.of(names));
        }
        let mut footprint = Footprint::default();
        if let Some(largest) = files.iter().max_by_key(|file| file.facts.bytes) {
            let file = self.context.store.open(&largest.facts)?;
            footprint.add(&*self.context.footers.fetch(&file, self.mapping.as_deref()).await?);
        }
        Ok(footprint.of(names))
    }

    /// The numbers are only estimates: DataFusion would take exact ones for the result.
    fn estimate_rows(&self, files: &[ParquetFile]) -> Statistics {
        let rows = files.iter().map(|file| file.rows.map(|rows| rows as usize)).sum::<Option<usize>>();
        self.statistics.clone().to_inexact().with_num_rows(rows.map_or(Precision::Absent, Precision::Inexact))
    }
}

#[async_trait]
#[outline_futures]
impl TableProvider for ParquetTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        // The filters only skip files, row groups and pages; DataFusion filters the remaining rows.
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let columns = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let output = Arc::new(self.schema.project(&columns)?);
        let part = state.config().get_extension::<TablePart>();
        let is_count = columns.is_empty() && filters.is_empty() && part.is_none();
        if is_count && let Some(rows) = self.files.count_rows().await.map_err(external)? {
            return plan_empty_rows(output, rows);
        }
        let selected = self.files.select_files(state, &self.schema, filters).await.map_err(external)?;
        let statistics = self.estimate_rows(&selected);
        let held = self.estimate_memory(&selected, &output).await.map_err(external)?;
        let has_deletes = selected.iter().any(|file| file.deletes.is_some());
        let mut files: Vec<_> = selected.into_iter().map(ParquetFile::wrap).collect();
        if let Some(part) = part {
            files = parts::part(&files, part.index.into(), part.count.into());
        }
        if files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(output)));
        }
        let memory = state.runtime_env().memory_pool.clone();
        let memory_max = if let MemoryLimit::Finite(bytes) = memory.memory_limit() { Some(bytes) } else { None };
        let least = if self.context.store.is_remote() { OBJECT_READERS_MIN.min(files.len()) } else { 1 };
        let partitions = count_partitions(held, memory_max).min(state.config().target_partitions().max(least));
        let batch_rows = count_batch_rows(held.row, memory_max, state.config().target_partitions());
        let readers = ChargedReaders {
            context: self.context.clone(),
            mapping: self.mapping.clone(),
            sample: self.sample.clone(),
            footer: None,
            last_read: state.config().get_extension().unwrap_or_default(),
            memory,
            decoding: usize::try_from(held.decoding).unwrap_or(usize::MAX),
            batch_rows: batch_rows.min(state.config().batch_size()),
        };
        let filters = &mut self.drop_float_conditions(filters);
        let filtering = if put_rare_keys_first(filters, &self.schema, &statistics) {
            Filtering::InOrder
        } else if should_filter_first(state, &output, filters, self.footprint.as_ref()) {
            Filtering::CheapestFirst
        } else {
            Filtering::AfterDecoding
        };
        let keys = list_keys(&output, filters);
        let table = self.schema.clone();
        if has_deletes || !keys.is_empty() {
            let scan = SelectiveScan {
                caches_columns: !keys.is_empty() && self.cache.has_room(&output, &statistics),
                schema: output,
                columns,
                condition: join_conditions(state, &table, filters)?,
                table,
                keys,
                filtering,
                readers,
                cache: self.cache.clone(),
            };
            return Ok(Arc::new(SelectiveScanExec::new(state, scan, &files, partitions, statistics)));
        }
        if files.len() > SCAN_FILES_MAX {
            let condition = join_conditions(state, &table, filters)?;
            return ChainedScan { readers, table, columns, condition, filtering }.plan(&files, partitions);
        }
        if state.config().options().execution.enable_file_stream_work_stealing {
            files = parts::cut_morsels(files, partitions);
        }
        let config = readers
            .configure_scan(table.into(), filtering, None)
            .with_file_groups(FileGroup::new(files).split_files(partitions))
            .with_statistics(statistics)
            .with_projection_indices(projection.cloned())?
            .with_limit(limit)
            .build();
        Ok(DataSourceExec::from_data_source(config))
    }
}

/// Plans so many rows without columns. The plan states their number, from which DataFusion answers `count(*)`.
fn plan_empty_rows(schema: SchemaRef, rows: u64) -> Result<Arc<dyn ExecutionPlan>> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows as usize));
    let batch = RecordBatch::try_new_with_options(schema.clone(), Vec::new(), &options)?;
    Ok(MemorySourceConfig::try_new_exec(&[vec![batch]], schema, None)?)
}

/// Number of partitions that can each hold a row group within half of the memory. The other half is for processing
/// rows.
fn count_partitions(held: Bytes, memory_max: Option<usize>) -> usize {
    let each = held.stored.saturating_add(held.decoding).max(1);
    memory_max.map_or(usize::MAX, |bytes| (bytes as u64 / 2 / each) as usize).max(1)
}
