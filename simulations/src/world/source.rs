//! A simulated source: generated tables, their changes, and its faults. All its edges share it. DataFusion computes its
//! sub-queries.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use arrow::{
    array::RecordBatch,
    compute::{cast, concat_batches},
    datatypes::SchemaRef,
};
use datafusion::{
    catalog::{CatalogProvider, MemoryCatalogProvider, MemorySchemaProvider},
    datasource::MemTable,
};
use greylag_engine::session::files::{FilesConfig, for_files};
use greylag_protocol::{
    MeshError, Result, SourceName,
    schema::{Dialect, NativeColumn, SourceSchema, TableSchema},
    state::SourceSpec,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{stored::StoredTable, written::WrittenTables};
use crate::topology::{Table, Topology};

/// Results that are kept, because planning them again would take most of a run's time.
const RESULTS_MAX: usize = 256;
const SESSION: FilesConfig = FilesConfig { target_partitions: 1, batch_rows: 8192, memory_bytes_max: 2 << 30 };

pub type Sources = BTreeMap<SourceName, Arc<SimSource>>;

/// The number of changes that a source has had.
pub type Version = usize;

pub struct SimSource {
    pub spec: SourceSpec,
    pub tables: Vec<Table>,
    pub health: watch::Sender<Health>,
    /// Each running sub-query and each held snapshot has a clone.
    pub(super) connection: Arc<()>,
    /// The machines that have read for each query, by its id.
    pub readers: Mutex<BTreeMap<String, BTreeSet<usize>>>,
    /// By their names, which are numbers. They last while they are held and the source does not die.
    pub(super) snapshots: Mutex<Vec<Weak<Version>>>,
    pub stored: Mutex<StoredTable>,
    pub written: Mutex<WrittenTables>,
    changes: Mutex<Vec<Change>>,
    results: Mutex<BTreeMap<(Version, String), RecordBatch>>,
}

/// Counts of faults, because they overlap.
#[derive(Debug, Clone, Copy, Default)]
pub struct Health {
    pub stalls: u32,
    pub outages: u32,
    /// Outages so far. Each ends all connections.
    pub deaths: u32,
}

struct Change {
    table: usize,
    redefines: bool,
}

pub fn create_sources(topology: &Topology) -> Sources {
    let create = |spec: &SourceSpec| {
        let mut tables: Vec<Table> =
            topology.tables.iter().filter(|table| table.name.source == spec.name.as_str()).cloned().collect();
        tables.sort_by(|a, b| a.name.cmp(&b.name));
        let (health, connection, readers, snapshots, stored, written, changes, results) = Default::default();
        SimSource {
            spec: spec.clone(),
            tables,
            health,
            connection,
            readers,
            snapshots,
            stored,
            written,
            changes,
            results,
        }
    };
    topology.list_sources().map(|spec| (spec.name.clone(), Arc::new(create(spec)))).collect()
}

impl SimSource {
    pub fn get_version(&self) -> Version {
        self.changes.lock().len()
    }

    /// Returns whether it is neither stalled nor dead.
    pub fn is_working(&self) -> bool {
        let health = self.health.borrow();
        health.stalls == 0 && health.outages == 0
    }

    pub fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.connection) > 1
    }

    pub fn change_table(&self, table: usize, redefines: bool) {
        self.changes.lock().push(Change { table, redefines });
    }

    pub fn begin_outage(&self) {
        self.snapshots.lock().fill(Weak::new());
        self.health.send_modify(|health| (health.outages, health.deaths) = (health.outages + 1, health.deaths + 1));
    }

    pub fn name_definition(&self, table: usize) -> String {
        format!("{table}.{}", self.changes.lock().iter().filter(|c| c.table == table && c.redefines).count())
    }

    pub fn describe(&self, dialect: Dialect) -> SourceSchema {
        let describe_table = |(at, table): (usize, &Table)| {
            let native = table.columns.0.fields().iter().map(|field| NativeColumn {
                type_name: field.data_type().to_string(),
                order_is_binary: true,
                ..NativeColumn::default()
            });
            TableSchema {
                schema: table.name.schema.clone(),
                name: table.name.table.clone(),
                columns: table.columns.clone(),
                native: native.collect(),
                primary_key: table.key.iter().cloned().collect(),
                rows: Some(table.rows as u64),
                definition: self.name_definition(at),
                unique: Vec::new(),
                foreign_keys: Vec::new(),
                unsupported: Vec::new(),
                bytes: None,
                row_groups: None,
                comment: None,
            }
        };
        let schemas = || self.tables.iter().map(|table| table.name.schema.as_str());
        let usual = schemas().find(|schema| ["public", "main"].contains(schema));
        SourceSchema {
            source: self.spec.name.clone(),
            kind: self.spec.kind.clone(),
            dialect,
            version: "simulated".into(),
            default_schema: usual.or(schemas().next()).unwrap_or("main").into(),
            tables: self.tables.iter().enumerate().map(describe_table).collect(),
        }
    }

    /// All rows of a sub-query, at once and whatever the faults.
    pub async fn compute_rows(&self, sql: &str, schema: &SchemaRef, version: Version) -> Result<RecordBatch> {
        let key = (version, sql.to_owned());
        if let Some(rows) = self.results.lock().get(&key).filter(|rows| rows.schema_ref() == schema) {
            return Ok(rows.clone());
        }
        let rows = self
            .execute_sql(sql, schema, version)
            .await
            .map_err(|error| MeshError::source_refused(format!("the simulated source cannot run `{sql}`: {error}")))?;
        let mut results = self.results.lock();
        if results.len() >= RESULTS_MAX {
            results.pop_first();
        }
        results.insert(key, rows.clone());
        Ok(rows)
    }

    async fn execute_sql(&self, sql: &str, schema: &SchemaRef, version: Version) -> anyhow::Result<RecordBatch> {
        let (session, catalog) = (for_files(&SESSION)?, Arc::new(MemoryCatalogProvider::new()));
        // An exported source may have thousands of tables that no statement reads.
        let may_be_named = |table: &Table| sql.contains(&table.name.table.replace('"', "\"\""));
        for (at, table) in self.tables.iter().enumerate().filter(|(_, table)| may_be_named(table)) {
            let changes = self.changes.lock()[..version].iter().filter(|change| change.table == at).count();
            let rows = MemTable::try_new(table.columns.0.clone(), vec![vec![table.generate_rows(changes)?]])?;
            let tables = catalog.schema(&table.name.schema).unwrap_or_else(|| Arc::new(MemorySchemaProvider::new()));
            tables.register_table(table.name.table.clone(), Arc::new(rows))?;
            catalog.register_schema(&table.name.schema, tables)?;
        }
        session.register_catalog("datafusion", catalog);
        let mut batches = Vec::new();
        for batch in session.sql(sql).await?.collect().await? {
            let columns = batch.columns().iter().zip(schema.fields()).map(|(column, to)| cast(column, to.data_type()));
            batches.push(RecordBatch::try_new(schema.clone(), columns.collect::<Result<_, _>>()?)?);
        }
        Ok(concat_batches(schema, &batches)?)
    }
}
