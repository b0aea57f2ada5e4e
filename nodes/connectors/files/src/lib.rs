//! Connector for files and lake tables, on the edge's own disk or in an object store, read by DataFusion. docs/files.md
//! has its options and rules.
//!
//! | module | does |
//! |---|---|
//! | `store` | lists files and reads their bytes |
//! | `format`, `layout` | decide which files form which table |
//! | `source` | finds a version of a table: in a `folder`, or in one of the `lakes` |
//! | `parquet_files`, `text` | describe and scan files of one format |
//! | `conform`, `partitions` | unite the columns of several files, and leave out files |
//! | `session`, `run` | plan and run a sub-query |
//! | `extremes`, `top_bound` | spare a sub-query most of the reading |
//! | `delta_log` | reads the log of a Delta table |
//! | `writing` | writes the Delta tables of materialized views |
//! | `web` | calls a REST API or a catalog |
//! | `rest` | is the connector for REST APIs, whose replies are scanned like JSON files |
//!
//! A sub-query has the memory limit of a query (`limits.query_memory_bytes_max`), and fails (GL5004) if it needs more.
//! A Parquet file is read one row group at a time: each thread holds the requested columns of one row group as they are
//! in the file, and there are only as many threads as fit. Batches of wide rows have fewer rows.
//!
//! INVARIANT: each file of a table is read as it was listed, or the statement fails and names it. The order of a
//! sub-query's rows depends only on the files and the statement.

mod catalog_settings;
mod conform;
mod delta_log;
mod extremes;
mod fault;
mod folder;
mod footprint;
mod format;
mod lakes;
mod layout;
mod long_select;
mod parquet_files;
mod partitions;
mod parts;
mod pieces;
pub mod rest;
mod run;
mod session;
mod settings;
mod source;
mod store;
mod table;
mod text;
mod top_bound;
mod web;
mod writing;

pub use store::{open_history_store, open_node_store, open_node_store_on};

#[cfg(test)]
mod conformance_test;
#[cfg(test)]
mod exact_test;
#[cfg(test)]
mod files_test;
#[cfg(test)]
mod memory_test;
#[cfg(test)]
mod parquet_test;

use std::sync::Arc;

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt};
use greylag_config::Sources;
use greylag_egress::{Route, Server};
use greylag_engine::NodeMemory;
use greylag_macros::outline_futures;
use greylag_ports::edge::{Basis, Connector, ConnectorQuery, EdgeRows, Options, refuse_writing};
use greylag_protocol::{
    MeshError, Result,
    messages::{
        table_step::{TableFacts, TableStep},
        write::{WriteReply, WriteRequest, WriteStep},
    },
    schema::{Dialect, SourceSchema},
    state::SourceSpec,
    statement::BatchStream,
    versions::{FileRow, Pin, PinRequest, WrittenVersion},
};

use self::{
    parquet_files::Footers, session::TableSet, settings::Settings, source::Source, store::Store, table::describe_table,
    writing::MemoryTable,
};

/// Checks the options without touching any file.
pub fn validate(spec: &SourceSpec) -> Result<()> {
    Settings::parse(spec, &spec.options).map(drop)
}

/// What all tables of a source share.
#[derive(Debug)]
pub(crate) struct Context {
    settings: Settings,
    store: Store,
    memory: NodeMemory,
    footers: Footers,
    replayed: writing::ReplayedVersions,
}

/// Connector for the files under one path.
pub struct FilesConnector {
    source: Arc<Source>,
    memories: Option<Arc<MemoryTable>>,
}

impl FilesConnector {
    /// GL3002 if the path does not exist.
    pub async fn open(
        spec: &SourceSpec,
        options: Options,
        memory: NodeMemory,
        permissions: Sources,
    ) -> Result<Arc<dyn Connector>> {
        Self::open_on(Route::default().lead_to(Server::Store), spec, options, memory, permissions).await
    }

    /// Like [`Self::open`], with the route that the node's `[egress]` gives to stores and catalogs.
    pub async fn open_on(
        route: Route,
        spec: &SourceSpec,
        options: Options,
        memory: NodeMemory,
        permissions: Sources,
    ) -> Result<Arc<dyn Connector>> {
        Ok(Arc::new(Self::connect(Source::new(spec, options, memory, permissions, route)?).await?))
    }

    async fn connect(source: Source) -> Result<Self> {
        let has_memories = source.spec.has_memories();
        let mut connector = Self { source: Arc::new(source), memories: None };
        connector.ping().await?;
        if has_memories {
            connector.memories = Some(MemoryTable::open(&connector.source.context).await?);
        }
        Ok(connector)
    }

    async fn take_table_step(&self, folder: &str, step: TableStep, rows: BatchStream) -> Result<WriteReply> {
        let wanted = match &step {
            TableStep::Create { .. } => Some(WrittenVersion::new(folder, 0, "")),
            TableStep::Describe { run, name } => Some(WrittenVersion::new(folder, *run, name)),
            _ => None,
        };
        let reply = writing::take_table_step(&self.source.context, folder, step, rows).await?;
        let Some(wanted) = wanted else { return Ok(reply) };
        let found = self.source.find_written(&wanted, None).await?;
        let name = WrittenVersion::parse(&found.name).map(|version| version.name).unwrap_or_default();
        let mut facts = TableFacts::new(name, found.table.rows.unwrap_or_default(), 0);
        facts.described = Some(describe_table(&Default::default(), Some(&found.table)));
        Ok(WriteReply::Table(Box::new(facts)))
    }

    fn about(&self, error: MeshError) -> MeshError {
        error.of_source(self.source.spec.name.clone())
    }
}

#[async_trait]
#[outline_futures]
impl Connector for FilesConnector {
    async fn schema(&self) -> Result<SourceSchema> {
        let tables = self.source.describe_tables().await.map_err(|error| self.about(error))?;
        let first = if self.source.context.settings.catalog.is_some() { tables.first() } else { None };
        Ok(SourceSchema {
            source: self.source.spec.name.clone(),
            kind: self.source.spec.kind.clone(),
            dialect: Dialect::DataFusion,
            version: format!("DataFusion {}", datafusion::DATAFUSION_VERSION),
            // With several namespaces, `source.table` would change its meaning when one is added.
            default_schema: first
                .filter(|first| tables.iter().all(|table| table.schema == first.schema))
                .map_or(layout::SCHEMA, |first| &first.schema)
                .to_owned(),
            tables,
        })
    }

    async fn ping(&self) -> Result<()> {
        self.source.ping().await.map_err(|error| self.about(error))
    }

    async fn pin(&self, tables: Vec<PinRequest>) -> Result<Vec<Pin>> {
        let pins = tables.into_iter().map(|PinRequest { schema, table, definition, version }| async move {
            let key = (schema, table);
            let found = self.source.find_version(&key, version).await.map_err(|error| self.about(error))?;
            let described = (found.table.definition != definition).then(|| describe_table(&key, Some(&found.table)));
            Ok(found.into_pin(described))
        });
        futures::future::try_join_all(pins).await
    }

    async fn list_files(&self) -> Result<Vec<FileRow>> {
        self.source.list_files().await.map_err(|error| self.about(error))
    }

    async fn write(&self, request: WriteRequest, rows: BatchStream) -> Result<WriteReply> {
        if let WriteStep::Reassign(reassignment) = &request.step {
            let moved = self.memories.as_ref().ok_or_else(refuse_writing)?.reassign(reassignment).await;
            return Ok(WriteReply::Reassigned { memories: moved.map_err(|error| self.about(error))? });
        }
        if let WriteStep::EraseMemories(erasure) = &request.step {
            let deleted = self.memories.as_ref().ok_or_else(refuse_writing)?.erase(erasure).await;
            return Ok(WriteReply::Changed { deleted: deleted.map_err(|error| self.about(error))? });
        }
        if let WriteStep::Table(step) = request.step {
            return self.take_table_step(&request.table, step, rows).await.map_err(|error| self.about(error));
        }
        if let WriteStep::Change(change) = request.step {
            let deleted = self.memories.as_ref().ok_or_else(refuse_writing)?.apply_change(change).await;
            return Ok(WriteReply::Changed { deleted: deleted.map_err(|error| self.about(error))? });
        }
        writing::take_step(&self.source.context, request, rows).await.map_err(|error| self.about(error))
    }

    fn computes(&self) -> bool {
        true
    }

    async fn query(&self, query: ConnectorQuery) -> Result<BatchStream> {
        Ok(self.query_on(query, Basis::default()).await?.rows)
    }

    async fn query_on(&self, query: ConnectorQuery, basis: Basis) -> Result<EdgeRows> {
        let name = self.source.spec.name.clone();
        let rows = run::run(self.source.clone(), query, basis).await.map_err(|error| self.about(error))?;
        Ok(EdgeRows::plain(rows.map_err(move |error| error.of_source(name.clone())).boxed()))
    }
}
