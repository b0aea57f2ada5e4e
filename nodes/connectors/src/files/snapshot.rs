//! The files of a source at one moment, and a DataFusion session with their tables.

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroUsize,
    sync::Arc,
};

use datafusion::{
    catalog::{MemorySchemaProvider, SchemaProvider, TableProvider},
    common::ScalarValue,
    execution::SessionState,
    logical_expr::LogicalPlan,
};
use greylag_engine::{
    NodeMemory, number,
    session::files::{FilesConfig, for_files},
};
use greylag_protocol::{
    MeshError, Result,
    schema::{NativeColumn, RowGroups, TableSchema, WireSchema},
};
use lru::LruCache;
use parking_lot::Mutex;

use super::{
    Settings,
    describe::{Described, describe},
    fault::fault,
    keyed::TableCache,
    layout::{Format, TableFiles, discover},
    provider::{ParquetTable, TextTable, as_read},
};

/// The only schema of a file source.
pub(super) const SCHEMA: &str = "main";
/// Memory limit of the session itself, for footers of files. Each sub-query has its own limit.
const MEMORY_BYTES_MAX: usize = 64 << 20;
/// Maximum partitions of a plan. Other threads are left to other sub-queries.
const PARTITIONS_MAX: usize = 8;
/// Rows of a batch if a sub-query does not set it.
const BATCH_ROWS: usize = 8192;

/// Longest rows whose texts are read as views. A view keeps the whole page in memory, also if few of its rows remain.
const VIEWED_ROW_BYTES_MAX: u64 = 1 << 10;
/// Plans of sub-queries kept for the next ones with the same text.
const PLANS_MAX: NonZeroUsize = NonZeroUsize::new(256).unwrap();
/// Longest text whose plan is kept. Longer ones contain values that hardly come again.
const PLANNED_BYTES_MAX: usize = 16 << 10;

pub(super) struct Snapshot {
    tables: BTreeMap<String, Arc<Table>>,
    pub(super) session: Arc<SessionState>,
    plans: Mutex<LruCache<String, Arc<Planned>>>,
}

/// The optimised plan of a sub-query.
pub(super) struct Planned {
    pub(super) plan: LogicalPlan,
    /// The tables that it reads.
    pub(super) tables: BTreeSet<String>,
    /// Whether each run has to return its rows in the same order.
    pub(super) keeps_order: bool,
}

struct Table {
    files: TableFiles,
    described: Described,
    provider: Arc<dyn TableProvider>,
}

impl Snapshot {
    /// Lists and describes all files. Reuses the tables of `before` whose files have not changed. Blocks.
    pub(super) fn take(settings: &Settings, memory: &NodeMemory, before: Option<&Snapshot>) -> Result<Self> {
        let session = for_files(&FilesConfig {
            target_partitions: std::thread::available_parallelism().map_or(1, usize::from).min(PARTITIONS_MAX),
            batch_rows: BATCH_ROWS,
            memory_bytes_max: MEMORY_BYTES_MAX,
        })?;
        let schema = Arc::new(MemorySchemaProvider::new());
        let mut tables = BTreeMap::new();
        for (name, files) in discover(settings)? {
            let known = before.and_then(|before| before.tables.get(&name)).filter(|table| table.files == files);
            let table = match known {
                Some(table) => table.clone(),
                None => Arc::new(Table::of(&name, files, settings, memory)?),
            };
            schema.register_table(name.clone(), table.provider.clone()).map_err(fault)?;
            tables.insert(name, table);
        }
        let options = session.state_ref().read().config_options().catalog.default_catalog.clone();
        let catalog = session.catalog(&options).ok_or_else(|| MeshError::internal("a session without a catalog"))?;
        catalog.register_schema(SCHEMA, schema).map_err(fault)?;
        Ok(Self { tables, session: Arc::new(session.state()), plans: Mutex::new(LruCache::new(PLANS_MAX)) })
    }

    /// The plan of a sub-query that was planned before.
    pub(super) fn planned(&self, sql: &str) -> Option<Arc<Planned>> {
        self.plans.lock().get(sql).cloned()
    }

    pub(super) fn keep(&self, sql: &str, planned: Planned) -> Arc<Planned> {
        let planned = Arc::new(planned);
        if sql.len() <= PLANNED_BYTES_MAX {
            let replaced = self.plans.lock().push(sql.to_owned(), planned.clone());
            drop(replaced);
        }
        planned
    }

    /// Whether the files of these tables are unchanged; GL3002 if one no longer exists. Blocks.
    pub(super) fn is_current(&self, tables: &BTreeSet<String>) -> Result<bool> {
        for file in tables.iter().filter_map(|name| self.tables.get(name)).flat_map(|table| &table.files.files) {
            if !file.is_unchanged()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// `None` unless it is a table of Parquet files.
    pub(super) fn row_groups(&self, table: &str) -> Option<RowGroups> {
        self.tables.get(table)?.described.row_groups
    }

    pub(super) fn has(&self, table: &str) -> bool {
        self.tables.contains_key(table)
    }

    /// Estimated bytes of a row of this table with these columns.
    pub(super) fn row_bytes<'a>(&self, table: &str, columns: impl Iterator<Item = &'a str>) -> u64 {
        let Some(table) = self.tables.get(table) else { return 0 };
        match table.files.format {
            Format::Parquet => table.described.footprint.of(columns).row,
            // The mean size of whole rows: the size of each column is not known.
            _ => table.files.bytes() / table.described.rows.value().max(1),
        }
    }

    pub(super) fn table_schemas(&self) -> Vec<TableSchema> {
        self.tables.iter().map(|(name, table)| table.schema(name)).collect()
    }
}

impl Table {
    fn of(name: &str, files: TableFiles, settings: &Settings, memory: &NodeMemory) -> Result<Self> {
        let described = describe(name, &files, settings)?;
        let provider: Arc<dyn TableProvider> = match files.format {
            Format::Parquet => {
                let columns = described.schema.fields().iter().map(|field| field.name().as_str());
                let is_wide = described.footprint.of(columns).row > VIEWED_ROW_BYTES_MAX;
                let statistics = described.statistics.iter().cloned().map(Arc::new);
                Arc::new(ParquetTable {
                    schema: if is_wide { described.schema.clone() } else { as_read(&described.schema) },
                    files: files.files.iter().cloned().zip(statistics).collect(),
                    footprint: described.footprint.clone(),
                    cache: Arc::new(TableCache::new(memory.clone())),
                })
            }
            format => Arc::new(TextTable {
                schema: described.schema.clone(),
                sampled: described.sampled.clone(),
                is_complete: described.unsupported.is_empty(),
                format,
                csv: settings.csv.clone(),
                files: files.files.clone(),
            }),
        };
        Ok(Self { files, described, provider })
    }

    fn schema(&self, name: &str) -> TableSchema {
        let known = self.described.merged_statistics();
        let native = |(at, field): (usize, &arrow::datatypes::FieldRef)| {
            let column = known.column_statistics.get(at);
            let bound = |value: Option<&ScalarValue>| value.and_then(number);
            let least = bound(column.and_then(|column| column.min_value.get_value()));
            let greatest = bound(column.and_then(|column| column.max_value.get_value()));
            NativeColumn {
                type_name: field.data_type().to_string(),
                // The edge itself compares with DataFusion.
                order_is_binary: true,
                distinct: self.described.distinct.get(at).copied().flatten(),
                range: least.zip(greatest),
                nulls: column.and_then(|column| column.null_count.get_value()).map(|nulls| *nulls as u64),
                ..NativeColumn::default()
            }
        };
        TableSchema {
            schema: SCHEMA.to_owned(),
            name: name.to_owned(),
            columns: WireSchema(self.described.schema.clone()),
            native: self.described.schema.fields().iter().enumerate().map(native).collect(),
            primary_key: Vec::new(),
            unique: Vec::new(),
            rows: Some(self.described.rows.value()),
            bytes: Some(self.files.bytes()),
            row_groups: self.described.row_groups,
            definition: String::new(),
            unsupported: self.described.unsupported.clone(),
            comment: None,
        }
    }
}
