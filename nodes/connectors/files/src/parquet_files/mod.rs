//! A DataFusion table over exactly the Parquet files of one version. (DataFusion's own listing tables list the files at
//! each scan, and treat a missing file as an empty folder.)

mod adapter;
mod chained;
mod describe;
mod dictionary;
mod footer;
mod keyed;
mod reader;
mod statistics;
mod thrift;

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema, SchemaRef};
use async_trait::async_trait;
use datafusion::{
    catalog::{Session, TableProvider},
    common::{DFSchema, Statistics, stats::Precision},
    datasource::{listing::PartitionedFile, physical_plan::FileGroup, source::DataSourceExec},
    error::Result,
    execution::memory_pool::MemoryLimit,
    logical_expr::{BinaryExpr, Expr, Operator, TableProviderFilterPushDown, TableType},
    physical_expr::{PhysicalExpr, conjunction, create_physical_expr},
    physical_plan::{ExecutionPlan, empty::EmptyExec},
};
use greylag_engine::session::files::is_join_key;
use greylag_macros::outline_futures;
use greylag_protocol::messages::edge::TablePart;

use self::{
    chained::{ChainedScan, SCAN_FILES_MAX},
    keyed::{KeyedScan, TableCache},
    reader::{ChargedReaders, FileNumber},
};
use crate::{
    Context,
    footprint::{Bytes, Footprint},
    partitions::Partitions,
    parts,
    store::FileFacts,
};

pub(crate) use self::{
    describe::{Summary, build_table, summarise},
    footer::Footers,
    keyed::KeyedScanExec,
    reader::LastRead,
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
    pub schema: SchemaRef,
    files: Arc<[Arc<FileFacts>]>,
    /// The number of rows in each file.
    rows: Vec<Option<u64>>,
    partitions: Partitions,
    pub statistics: Statistics,
    footprint: Footprint,
    pub cache: Arc<TableCache>,
}

impl ParquetTable {
    /// Each file comes with its number of rows.
    pub(crate) fn new(
        context: &Arc<Context>,
        schema: &SchemaRef,
        files: Vec<(Arc<FileFacts>, Option<u64>)>,
        partitions: Partitions,
        statistics: Statistics,
        footprint: Footprint,
    ) -> Self {
        let is_wide =
            footprint.of(schema.fields().iter().map(|field| field.name().as_str())).row > VIEWED_ROW_BYTES_MAX;
        let (files, rows): (Vec<_>, _) = files.into_iter().unzip();
        let schema = if is_wide { schema.clone() } else { as_read(schema) };
        let cache = Arc::new(TableCache::new(context.memory.clone()));
        Self { context: context.clone(), schema, files: files.into(), rows, partitions, statistics, footprint, cache }
    }

    /// Conditions with sub-queries cannot be converted here, and are left to the filter above.
    pub(crate) fn join_conditions(&self, state: &dyn Session, conditions: &[Expr]) -> Result<Arc<dyn PhysicalExpr>> {
        let all = DFSchema::try_from(self.schema.clone())?;
        let physical = |condition| create_physical_expr(condition, &all, state.execution_props(), &Default::default());
        Ok(conjunction(conditions.iter().filter_map(|condition| physical(condition).ok())))
    }

    /// A condition on floating-point numbers is checked only above the scan, where the engine has normalized their NaNs.
    fn drop_float_conditions(&self, conditions: &[Expr]) -> Vec<Expr> {
        let is_float =
            |name: &str| self.schema.field_with_name(name).is_ok_and(|field| field.data_type().is_floating());
        let reads_float = |condition: &Expr| condition.column_refs().iter().any(|column| is_float(&column.name));
        conditions.iter().filter(|condition| !reads_float(condition)).cloned().collect()
    }

    /// The values of a partition are given as exact statistics, and DataFusion puts them in the place of their columns.
    /// DataFusion's own partition columns would have to come last, and be missing in all files.
    fn list_files(&self, selected: &[usize]) -> Vec<PartitionedFile> {
        let mut described: Vec<Option<Arc<Statistics>>> = vec![None; self.partitions.constants.len()];
        let files = selected.iter().map(|number| {
            let partition = self.partitions.of_file[*number];
            let statistics = described[partition].get_or_insert_with(|| {
                let mut statistics = Statistics::new_unknown(&self.schema);
                for (column, value) in self.partitions.columns.iter().zip(&self.partitions.constants[partition]) {
                    let value =
                        value.as_ref().and_then(|value| value.cast_to(self.schema.field(*column).data_type()).ok());
                    if let Some(value) = value.filter(|value| !value.is_null()).map(Precision::Exact) {
                        let known = &mut statistics.column_statistics[*column];
                        known.min_value = value.clone();
                        known.max_value = value;
                        known.null_count = Precision::Exact(0);
                    }
                }
                Arc::new(statistics)
            });
            let file = PartitionedFile::new(number.to_string(), self.files[*number].bytes);
            file.with_statistics(statistics.clone()).with_extension(FileNumber(*number))
        });
        files.collect()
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
        let selected = self.partitions.select_files(state, &self.schema, filters);
        let filters = &self.drop_float_conditions(filters);
        let mut files = self.list_files(&selected);
        let mut statistics = self.statistics.clone();
        // DataFusion would take exact numbers for those of the files that remain.
        if selected.len() < self.files.len() {
            let rows = selected.iter().map(|file| self.rows[*file].map(|rows| rows as usize)).sum::<Option<usize>>();
            statistics = statistics.to_inexact().with_num_rows(rows.map_or(Precision::Absent, Precision::Inexact));
        }
        if let Some(part) = state.config().get_extension::<TablePart>() {
            files = parts::part(&files, part.index.into(), part.count.into());
            statistics = statistics.to_inexact();
        }
        let desired = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let held = self.footprint.of(desired.iter().map(|at| self.schema.field(*at).name().as_str()));
        if files.is_empty() {
            return Ok(Arc::new(EmptyExec::new(Arc::new(self.schema.project(&desired)?))));
        }
        let least = if self.context.store.is_remote() { OBJECT_READERS_MIN.min(files.len()) } else { 1 };
        let partitions = partitions(state, held, least);
        let readers = ChargedReaders {
            context: self.context.clone(),
            files: self.files.clone(),
            footer: None,
            last_read: state.config().get_extension().unwrap_or_default(),
            memory: state.runtime_env().memory_pool.clone(),
            decoding: usize::try_from(held.decoding).unwrap_or(usize::MAX),
        };
        if let Some(scan) = KeyedScan::of(state, self, desired.clone(), filters, &readers)? {
            return Ok(Arc::new(KeyedScanExec::new(state, scan, &files, partitions, statistics)));
        }
        let filters_first = filters.iter().any(leaves_few_rows);
        // A count of all rows is answered from the statistics.
        let is_count = desired.is_empty() && matches!(statistics.num_rows, Precision::Exact(_));
        if files.len() > SCAN_FILES_MAX && !is_count {
            let table = self.schema.clone();
            let condition = self.join_conditions(state, filters)?;
            return ChainedScan { readers, table, columns: desired, condition, filters_first }.plan(&files, partitions);
        }
        if state.config().options().execution.enable_file_stream_work_stealing && !is_count {
            files = parts::cut_morsels(files, partitions);
        }
        let config = readers
            .configure_scan(&self.schema, filters_first, None)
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
fn partitions(state: &dyn Session, held: Bytes, least: usize) -> usize {
    let each = held.stored.saturating_add(held.decoding).max(1);
    let fitting = match state.runtime_env().memory_pool.memory_limit() {
        MemoryLimit::Finite(bytes) => usize::try_from(bytes as u64 / 2 / each).unwrap_or(usize::MAX),
        _ => usize::MAX,
    };
    fitting.clamp(1, state.config().target_partitions().max(least))
}
