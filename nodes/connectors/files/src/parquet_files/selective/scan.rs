//! Reads the live rows with certain keys from one file: each row group that may have some from the cache or from the
//! file.

use std::sync::Arc;

use arrow::{
    array::RecordBatch,
    buffer::BooleanBuffer,
    datatypes::{DataType, Field, SchemaRef},
};
use datafusion::{
    datasource::{
        listing::PartitionedFile,
        physical_plan::{
            ParquetFileReaderFactory,
            parquet::{ParquetAccessPlan, RowGroupAccess, RowGroupAccessPlanFilter},
        },
        source::DataSource,
        table_schema::TableSchema,
    },
    error::Result,
    execution::{
        TaskContext,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    physical_expr::PhysicalExpr,
    physical_plan::metrics::ExecutionPlanMetricsSet,
};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_engine::{SearchedKeys, thresholds::CACHED_PAGES_PART_MIN};
use parquet::{
    arrow::{RowNumber, arrow_reader::statistics::StatisticsConverter},
    basic::Type,
    file::metadata::ParquetMetaData,
};

use super::{
    cache::{Blocks, TableCache},
    live_rows::{LiveRows, list_row_groups},
    packed::Block,
    pruning::prune,
};
use crate::parquet_files::{
    file::{Batches, ParquetFile},
    late_columns::Filtering,
    reader::{ChargedReaders, ScanReaders},
};

/// Rows of each block but the last of a row group. Smaller row groups are not cached.
const BLOCK_ROWS: usize = 8192;
/// The name of the column in which the reader returns the positions of rows. No column of a table has it.
const POSITION: &str = "\0position";

/// What is read of each file.
#[derive(Debug)]
pub(crate) struct SelectiveScan {
    /// The schema of the rows that the scan returns.
    pub schema: SchemaRef,
    /// The returned columns, by position in `table`.
    pub columns: Vec<usize>,
    pub table: SchemaRef,
    /// The keys that rows must have, by position in `schema`.
    pub keys: Vec<(usize, Arc<SearchedKeys>)>,
    /// All conditions, over the columns of `table`.
    pub condition: Arc<dyn PhysicalExpr>,
    pub filtering: Filtering,
    pub readers: ChargedReaders,
    pub cache: Arc<TableCache>,
    pub caches_columns: bool,
}

impl SelectiveScan {
    /// The rows of a file, or of its range.
    pub(super) async fn read(self: Arc<Self>, file: PartitionedFile, context: Arc<TaskContext>) -> Result<Batches> {
        let mut reader = self.readers.create_reader(0, file.clone(), None, &ExecutionPlanMetricsSet::new())?;
        let footer = reader.get_metadata(None).await?;
        let mut within = RowGroupAccessPlanFilter::new(ParquetAccessPlan::new_all(footer.num_row_groups()));
        file.range.iter().for_each(|range| within.prune_by_range(footer.row_groups(), range));
        let mut access = within.build();
        let leaves = footer.file_metadata().schema_descr();
        for (at, keys) in &self.keys {
            // Files of one table may have their columns in any order.
            let field = self.schema.field(*at);
            let Some(leaf) = leaves.columns().iter().position(|leaf| leaf.path().parts() == [field.name().as_str()])
            else {
                continue;
            };
            // The values of a narrower type would be compared with bounds of another type.
            if leaves.column(leaf).physical_type() == Type::INT32 && field.data_type().primitive_width() == Some(8) {
                continue;
            }
            let column = StatisticsConverter::from_column_index(leaf, field, leaves)?;
            prune(&mut access, &footer, &column, keys, reader.as_mut()).await?;
        }
        let ParquetFile { number, deletes, .. } = ParquetFile::find_in(&file)?.clone();
        let live_rows = deletes.map(|deletes| {
            let reader = ScanReaders { readers: self.readers.clone(), task: context.clone() };
            let groups = list_row_groups(&footer);
            Arc::new(LiveRows { deletes, file: number, groups, cache: self.cache.clone(), reader })
        });
        let file = Arc::new(OpenFile { scan: self, file, number, footer, access, live_rows, context });
        Ok(stream::iter(file.steps()).then(move |step| file.clone().rows(step)).try_flatten().boxed())
    }

    /// Returns the rows of one block that have the keys. `live` has the live rows of the whole row group.
    fn matching(&self, columns: &[Blocks], block: usize, live: Option<&BooleanBuffer>) -> Option<Result<RecordBatch>> {
        let found = self.keys.iter().map(|(at, keys)| columns[*at][block].find(keys));
        let found = found.reduce(|one, other| Some(&one? & &other?))??;
        let is_live = |row: &usize| live.is_none_or(|live| live.value(block * BLOCK_ROWS + row));
        let rows: Vec<usize> = found.set_indices().filter(is_live).collect();
        let values = columns.iter().zip(self.schema.fields());
        let values = values.map(|(blocks, field)| blocks[block].take(&rows, field.data_type()));
        (!rows.is_empty()).then(|| Ok(RecordBatch::try_new(self.schema.clone(), values.collect::<Result<_, _>>()?)?))
    }
}

/// Row groups that are read at a time.
enum Step {
    File(Vec<usize>),
    Cache(usize),
}

struct OpenFile {
    scan: Arc<SelectiveScan>,
    file: PartitionedFile,
    number: usize,
    footer: Arc<ParquetMetaData>,
    /// The row groups and pages that may have keys.
    access: ParquetAccessPlan,
    /// This is `None` if the file has no deleted rows.
    live_rows: Option<Arc<LiveRows>>,
    context: Arc<TaskContext>,
}

impl OpenFile {
    fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for group in self.access.row_group_index_iter() {
            match steps.last_mut() {
                _ if self.uses_cache(group) => steps.push(Step::Cache(group)),
                Some(Step::File(groups)) => groups.push(group),
                _ => steps.push(Step::File(vec![group])),
            }
        }
        steps
    }

    /// Whether a row group is cached, or is worth it.
    fn uses_cache(&self, group: usize) -> bool {
        let SelectiveScan { caches_columns: true, cache, columns, .. } = self.scan.as_ref() else { return false };
        let rows = self.footer.row_group(group).num_rows() as usize;
        match &self.access.inner()[group] {
            RowGroupAccess::Selection(pages) if (pages.row_count() as f64) < rows as f64 * CACHED_PAGES_PART_MIN => {
                columns.iter().all(|column| cache.get((self.number, group), *column).is_some())
            }
            _ => rows >= BLOCK_ROWS && cache.note((self.number, group), columns),
        }
    }

    async fn rows(self: Arc<Self>, step: Step) -> Result<Batches> {
        let groups = match step {
            Step::File(groups) => groups,
            Step::Cache(group) => match self.packed(group).await {
                Some((columns, charged)) => {
                    let mask = match &self.live_rows {
                        Some(live_rows) => Some(live_rows.fetch_mask(group).await?),
                        None => None,
                    };
                    let blocks = 0..columns.first().map_or(0, |blocks| blocks.len());
                    let batches = blocks.filter_map(move |block| {
                        let _charged = &charged;
                        self.scan.matching(&columns, block, mask.as_ref().map(|mask| &mask.bits))
                    });
                    return Ok(stream::iter(batches).boxed());
                }
                None => vec![group],
            },
        };
        let mut access = ParquetAccessPlan::new_none(self.access.len());
        groups.into_iter().for_each(|group| access.set(group, self.access.inner()[group].clone()));
        let SelectiveScan { table, columns, condition, readers, .. } = self.scan.as_ref();
        let mut schema = TableSchema::builder(table.clone());
        let mut columns = columns.clone();
        if self.live_rows.is_some() {
            let position = Field::new(POSITION, DataType::Int64, false).with_extension_type(RowNumber);
            schema = schema.with_virtual_columns(vec![position]);
            columns.push(table.fields().len());
        }
        let batches = self.decode(access, schema.build(), columns, Some(condition.clone()), readers.batch_rows)?;
        Ok(match &self.live_rows {
            Some(live_rows) => live_rows.clone().filter_batches(batches),
            None => batches,
        })
    }

    /// The columns of a row group from the cache, into which missing ones are read. They are charged to the sub-query,
    /// since the cache may drop them meanwhile. `None` if that fails: reading only the matching rows may succeed, or else
    /// reports the error.
    async fn packed(&self, group: usize) -> Option<(Vec<Blocks>, MemoryReservation)> {
        let cache = &self.scan.cache;
        let charged = MemoryConsumer::new("cached columns of a Parquet file").register(&self.scan.readers.memory);
        let mut columns = Vec::new();
        for column in self.scan.columns.iter().copied() {
            let blocks = match cache.get((self.number, group), column) {
                Some(blocks) => blocks,
                None => {
                    let blocks = self.pack(group, column, charged.new_empty()).await?;
                    cache.put((self.number, group), column, blocks.clone());
                    blocks
                }
            };
            charged.try_grow(blocks.iter().map(Block::bytes).sum()).ok()?;
            columns.push(blocks);
        }
        Some((columns, charged))
    }

    async fn pack(&self, group: usize, column: usize, charged: MemoryReservation) -> Option<Blocks> {
        let mut access = ParquetAccessPlan::new_none(self.access.len());
        access.scan(group);
        let mut batches = self.decode(access, self.scan.table.clone().into(), vec![column], None, BLOCK_ROWS).ok()?;
        let mut blocks = Vec::new();
        let mut left = self.footer.row_group(group).num_rows() as usize;
        while let Some(batch) = batches.try_next().await.ok()? {
            // The blocks of all columns must have the same rows.
            if batch.num_rows() != left.min(BLOCK_ROWS) {
                return None;
            }
            let block = Block::of(batch.column(0))?;
            charged.try_grow(block.bytes()).ok()?;
            blocks.push(block);
            left -= batch.num_rows();
        }
        (left == 0).then(|| Arc::new(blocks))
    }

    /// Has DataFusion read from the file.
    fn decode(
        &self,
        access: ParquetAccessPlan,
        schema: TableSchema,
        columns: Vec<usize>,
        condition: Option<Arc<dyn PhysicalExpr>>,
        batch_rows: usize,
    ) -> Result<Batches> {
        let readers = ChargedReaders { footer: Some(self.footer.clone()), batch_rows, ..self.scan.readers.clone() };
        let config = readers
            .configure_scan(schema, self.scan.filtering, condition)
            .with_file(self.file.clone().with_extension(access))
            .with_projection_indices(Some(columns))?
            .build();
        Ok(config.open(0, self.context.clone())?.boxed())
    }
}
