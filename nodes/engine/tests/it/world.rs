//! A mesh in one process: sources that run sub-queries, a catalog that describes them as edges would, and an opener
//! that records every sub-query.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch, StringArray},
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use async_trait::async_trait;
use datafusion::{
    catalog::MemorySchemaProvider, datasource::MemTable, execution::context::SQLOptions, prelude::SessionContext,
};
use futures::{StreamExt, TryStreamExt};
use greylag_engine::{
    Engine, EngineConfig,
    session::{
        files::{FilesConfig, for_files},
        reference,
    },
};
use greylag_macros::outline_futures;
use greylag_ports::{
    VisibleMetrics,
    planner::{
        Catalog, EdgeDirectory, ExecutablePlan, GenericPlan, Grant, ParsedStatement, PlanRequest, QueryEngine, Reasons,
        References, SubqueryOpener, SubqueryPlan, SystemTables,
    },
};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, NodeId, QueryId, Result, SourceName,
    messages::control::TableName,
    obligation::TableObligation,
    schema::{Dialect, NativeColumn, SourceSchema, TableSchema},
    statement::{BatchStream, SessionOptions},
};

use crate::{
    data::{DECLARED, Table},
    lite::Lite,
    live::Server,
};

/// Something that runs sub-queries.
enum Source {
    Files(SessionContext),
    Lite(Lite),
    Server(Server),
    /// Sub-queries are planned, but cannot run.
    Nobody,
}

pub struct World {
    pub engine: Engine,
    pub catalog: Arc<Catalog>,
    sources: Arc<BTreeMap<SourceName, Source>>,
    reference: SessionContext,
    obligations: Vec<TableObligation>,
    opened: Arc<Mutex<Vec<String>>>,
    /// Number of open streams.
    pub open_streams: Arc<AtomicUsize>,
}

/// The salt of hash masks.
pub const SALT: &[u8] = b"as salty as the sea";

/// Sources by name, each with its dialect and tables.
pub type Split<'a> = &'a [(&'a str, Dialect, &'a [Table])];

impl World {
    pub fn new(split: Split<'_>) -> Self {
        Self::with_config(split, EngineConfig { batch_rows: 1000, ..EngineConfig::default() })
    }

    pub fn with_config(split: Split<'_>, config: EngineConfig) -> Self {
        let (mut catalog, mut sources) = (Catalog::default(), BTreeMap::new());
        let reference = reference().unwrap();
        for (name, dialect, tables) in split {
            let name = SourceName::new(*name).unwrap();
            for table in *tables {
                let memory = MemTable::try_new(table.schema(), vec![table.batches.clone()]).unwrap();
                reference.register_table(format!("\"{}\"", table.name), Arc::new(memory)).unwrap();
            }
            catalog.sources.insert(name.clone(), Arc::new(describe(&name, *dialect, tables)));
            sources.insert(name, run(*dialect, tables));
        }
        Self {
            engine: Engine::new(config).unwrap(),
            catalog: Arc::new(catalog),
            sources: Arc::new(sources),
            reference,
            obligations: Vec::new(),
            opened: Arc::default(),
            open_streams: Arc::default(),
        }
    }

    /// Applies obligations to a table, and replaces it in plain DataFusion with its visible part.
    pub fn govern(&mut self, table: &str, visible: &RecordBatch, obligations: Vec<TableObligation>) {
        let memory = MemTable::try_new(visible.schema(), vec![vec![visible.clone()]]).unwrap();
        let name = format!("\"{table}\"");
        self.reference.deregister_table(name.as_str()).unwrap();
        self.reference.register_table(name.as_str(), Arc::new(memory)).unwrap();
        self.obligations = obligations;
    }

    /// As [`World::new`], with a real server as the source `one`.
    pub fn with_server(split: Split<'_>, server: Server) -> Self {
        let mut world = Self::new(split);
        let sources = Arc::get_mut(&mut world.sources).unwrap();
        sources.insert(SourceName::new("one").unwrap(), Source::Server(server));
        world
    }

    /// The result of plain DataFusion.
    pub async fn expected(&self, sql: &str) -> std::result::Result<Vec<RecordBatch>, String> {
        let frame = self.reference.sql(sql).await.map_err(|e| e.to_string())?;
        frame.collect().await.map_err(|e| e.to_string())
    }

    pub fn references(&self, sql: &str) -> Result<References> {
        let statement = self.engine.parse(sql)?;
        let tables = statement.tables(&self.catalog)?;
        Ok(References { statement, catalog: Arc::clone(&self.catalog), tables })
    }

    /// The plan of a statement: where there is one, the generic plan that the same statement with other values has left.
    pub async fn plan(&self, sql: &str) -> Result<Arc<dyn ExecutablePlan>> {
        self.plan_with(sql, None, SessionOptions::default()).await
    }

    pub async fn plan_with(
        &self,
        sql: &str,
        parameters: Option<RecordBatch>,
        options: SessionOptions,
    ) -> Result<Arc<dyn ExecutablePlan>> {
        let request = |sql: &str| -> Result<PlanRequest> {
            let References { statement, tables, .. } = self.references(sql)?;
            let grant = grant_with(tables, &self.obligations);
            Ok(self.request(statement, grant, parameters.clone(), options.clone()))
        };
        let request_of_it = request(sql)?;
        let plan = self.engine.plan(&request_of_it).await?;
        let Some(other) = with_other_values(sql, request_of_it.statement.shape()) else { return Ok(plan) };
        let generic = self.generic(&request(&other)?).await;
        Ok(match generic {
            Some(generic) => generic.plan(&request_of_it).await.unwrap_or(plan),
            None => plan,
        })
    }

    /// The generic plan that a statement leaves when it comes again.
    pub async fn generic(&self, request: &PlanRequest) -> Option<Arc<dyn GenericPlan>> {
        let plan = self.engine.plan(request).await.ok()?;
        self.engine.generic(request, &*plan).await
    }

    pub fn request(
        &self,
        statement: Arc<dyn ParsedStatement>,
        grant: Grant,
        parameters: Option<RecordBatch>,
        options: SessionOptions,
    ) -> PlanRequest {
        PlanRequest {
            grant,
            statement,
            parameters,
            workers: Default::default(),
            fallback: Default::default(),
            catalog: Arc::clone(&self.catalog),
            options,
            system: Arc::new(System(Arc::clone(&self.catalog))),
            edges: Arc::new(Edges),
            steps: Vec::new(),
        }
    }

    pub fn opener(&self) -> Arc<dyn SubqueryOpener> {
        Arc::new(Opener {
            sources: Arc::clone(&self.sources),
            opened: Arc::clone(&self.opened),
            open_streams: Arc::clone(&self.open_streams),
        })
    }

    /// The result of the mesh.
    pub async fn answer(&self, sql: &str) -> Result<Vec<RecordBatch>> {
        self.plan(sql).await?.execute(self.opener())?.try_collect().await
    }

    /// The sub-queries of a statement as `source: sql`, in order.
    pub async fn pushed(&self, sql: &str) -> Vec<String> {
        let plan = self.plan(sql).await.unwrap_or_else(|e| panic!("{e}\n{sql}"));
        plan.subqueries().iter().map(|s| format!("{}: {}", s.source, s.sql)).collect()
    }

    /// Sub-queries opened since the last call.
    pub fn take_opened(&self) -> Vec<String> {
        std::mem::take(&mut self.opened.lock().unwrap())
    }
}

/// The statement with other values where its shape leaves them open. `None` if it leaves none open.
pub fn with_other_values(sql: &str, shape: &str) -> Option<String> {
    if sql.contains('\0') {
        return None;
    }
    let (mut other, mut left) = (String::new(), sql);
    for (at, part) in shape.split('\0').enumerate() {
        if at > 0 {
            // A value ends where the text goes on as in the shape.
            let end = match left.strip_prefix('\'') {
                Some(text) => text.replace("''", "  ").find('\'').unwrap() + 2,
                None => left.find(|c: char| !c.is_ascii_digit() && c != '-').unwrap_or(left.len()),
            };
            let (value, rest) = left.split_at(end);
            other += &value.parse::<i64>().map_or_else(|_| format!("'x{}", &value[1..]), |n| (n / 2 + 1).to_string());
            left = rest;
        }
        left = left.strip_prefix(part).unwrap();
        other += part;
    }
    (other != sql).then_some(other)
}

/// A grant for exactly these tables, as a policy actor would issue it.
pub fn grant(tables: Vec<TableName>) -> Grant {
    grant_with(tables, &[])
}

/// As [`grant`], with obligations for those tables.
fn grant_with(tables: Vec<TableName>, obligations: &[TableObligation]) -> Grant {
    let query = QueryId(uuid::Uuid::from_u128(1));
    let mut obligations: Vec<_> = obligations.iter().filter(|o| tables.contains(&o.table)).cloned().collect();
    obligations.sort_by(|a, b| a.table.cmp(&b.table));
    let hides_data = obligations.iter().any(|o| o.filter.is_some() || !o.masks.is_empty());
    let visible_metrics = if hides_data { VisibleMetrics::Returned } else { VisibleMetrics::All };
    let reasons = Reasons { decided_by: vec![NodeId(1)], ..Reasons::default() };
    Grant::new(query, Epoch(1), tables)
        .with_obligations(obligations, Arc::from(SALT))
        .with_reasons(reasons)
        .with_visible_metrics(visible_metrics)
}

fn describe(name: &SourceName, dialect: Dialect, tables: &[Table]) -> SourceSchema {
    let mut tables: Vec<TableSchema> = tables
        .iter()
        .map(|table| TableSchema {
            schema: schema_of(dialect).into(),
            name: table.name.clone(),
            columns: plain(&table.schema()).into(),
            native: table.schema().fields().iter().map(|field| native(dialect, field)).collect(),
            primary_key: if dialect == Dialect::DataFusion { vec![] } else { table.key.clone() },
            unique: vec![],
            foreign_keys: Vec::new(),
            rows: Some(table.batches.iter().map(|batch| batch.num_rows() as u64).sum()),
            bytes: None,
            row_groups: None,
            definition: String::new(),
            unsupported: table.mysterious.then(|| ("mystery".into(), "tsvector".into())).into_iter().collect(),
            comment: None,
        })
        .collect();
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    SourceSchema {
        source: name.clone(),
        kind: format!("{dialect:?}").to_lowercase(),
        dialect,
        version: "1".into(),
        default_schema: schema_of(dialect).into(),
        tables,
    }
}

/// The schema that contains a source's tables. In MySQL this is the database, and the tests have one.
pub fn schema_of(dialect: Dialect) -> &'static str {
    if dialect == Dialect::MySql { "greylag_test" } else { "main" }
}

/// The schema without metadata.
fn plain(schema: &Schema) -> Schema {
    let fields = schema.fields().iter().map(|field| field.as_ref().clone().with_metadata(HashMap::new()));
    Schema::new(fields.collect::<Vec<_>>())
}

/// Describes a column as the connectors do, SQLite's after verifying the stored values. If the field declares a type of
/// its own, its order is binary unless that type is `character`.
fn native(dialect: Dialect, field: &Field) -> NativeColumn {
    let data_type = field.data_type();
    if let Some(declared) = field.metadata().get(DECLARED) {
        let order_is_binary = !declared.starts_with("character");
        return NativeColumn { type_name: declared.clone(), order_is_binary, ..NativeColumn::default() };
    }
    let type_name = match (dialect, data_type) {
        (Dialect::Postgres, DataType::Utf8) => "character varying(25)".into(),
        (Dialect::MySql, DataType::Utf8) => "varchar(25)".into(),
        (_, other) => other.to_string(),
    };
    let order_is_binary = match (dialect, data_type) {
        (Dialect::DataFusion, _) => true,
        (Dialect::Postgres, DataType::Float64 | DataType::Utf8) | (Dialect::MySql, DataType::Utf8) => false,
        (Dialect::Sqlite, DataType::Timestamp(..)) => false,
        _ => true,
    };
    NativeColumn { type_name, order_is_binary, ..NativeColumn::default() }
}

fn run(dialect: Dialect, tables: &[Table]) -> Source {
    match dialect {
        Dialect::Sqlite => Source::Lite(Lite::load(tables)),
        Dialect::DataFusion => {
            let config = FilesConfig { target_partitions: 2, batch_rows: 700, memory_bytes_max: 1 << 30 };
            let session = for_files(&config).unwrap();
            let catalog = session.catalog("datafusion").unwrap();
            catalog.register_schema("main", Arc::new(MemorySchemaProvider::new())).unwrap();
            for table in tables {
                let memory = MemTable::try_new(table.schema(), vec![table.batches.clone()]).unwrap();
                session.register_table(format!("main.\"{}\"", table.name), Arc::new(memory)).unwrap();
            }
            Source::Files(session)
        }
        Dialect::Postgres | Dialect::MySql | Dialect::Standard => Source::Nobody,
    }
}

struct Opener {
    sources: Arc<BTreeMap<SourceName, Source>>,
    opened: Arc<Mutex<Vec<String>>>,
    open_streams: Arc<AtomicUsize>,
}

/// Counts a stream until it is dropped.
pub struct Counted(Arc<AtomicUsize>);

impl Counted {
    pub fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(count))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[async_trait]
#[outline_futures]
impl SubqueryOpener for Opener {
    async fn open(&self, subquery: &SubqueryPlan) -> Result<BatchStream> {
        self.opened.lock().unwrap().push(subquery.sql.clone());
        let counted = Counted::new(&self.open_streams);
        let failed = |e: String| MeshError::new(ErrorCode::SourceRefused, format!("{e} in {}", subquery.sql));
        let batches = match &self.sources[&subquery.source] {
            Source::Nobody => return Err(failed("this source runs nothing".into())),
            Source::Server(server) => server.query(&subquery.sql, &subquery.schema).await.map_err(failed)?,
            Source::Lite(lite) => lite.query(&subquery.sql, &subquery.schema).map_err(failed)?,
            Source::Files(session) => {
                let only_queries =
                    SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
                let frame =
                    session.sql_with_options(&subquery.sql, only_queries).await.map_err(|e| failed(e.to_string()))?;
                frame.collect().await.map_err(|e| failed(e.to_string()))?
            }
        };
        let schema = Arc::clone(&subquery.schema);
        let batches = batches.into_iter().map(move |batch| Ok(as_asked(&batch, &schema)));
        Ok(futures::stream::iter(batches.collect::<Vec<_>>())
            .inspect(move |_| {
                let _held = &counted;
            })
            .boxed())
    }
}

/// Converts a batch like an edge does: to exactly the requested types, or panics.
fn as_asked(batch: &RecordBatch, schema: &SchemaRef) -> RecordBatch {
    assert_eq!(batch.num_columns(), schema.fields().len());
    let strict = CastOptions { safe: false, ..Default::default() };
    let columns: Vec<ArrayRef> = batch
        .columns()
        .iter()
        .zip(schema.fields())
        .map(|(column, field)| cast_with_options(column, field.data_type(), &strict).unwrap())
        .collect();
    RecordBatch::try_new(Arc::clone(schema), columns).unwrap()
}

/// The system tables, based on the statement's catalog.
pub struct System(Arc<Catalog>);

impl System {
    fn nodes() -> RecordBatch {
        let names = [Some("a"), None, Some("c")].into_iter().collect::<StringArray>();
        RecordBatch::try_from_iter_with_nullable([
            ("node", Arc::new(Int64Array::from(vec![1, 2, 3])) as ArrayRef, false),
            ("name", Arc::new(names), true),
        ])
        .unwrap()
    }

    fn tables(&self) -> RecordBatch {
        let mut rows = vec![["greylag", "system", "nodes"]];
        for source in self.0.sources.values() {
            rows.extend(source.tables.iter().map(|t| [source.source.as_str(), t.schema.as_str(), t.name.as_str()]));
        }
        let column =
            |part: usize| Arc::new(rows.iter().map(|row| Some(row[part])).collect::<StringArray>()) as ArrayRef;
        RecordBatch::try_from_iter(["source", "schema", "name"].into_iter().enumerate().map(|(at, n)| (n, column(at))))
            .unwrap()
    }
}

#[async_trait]
#[outline_futures]
impl SystemTables for System {
    fn schemas(&self) -> Vec<(&'static str, SchemaRef)> {
        vec![("nodes", Self::nodes().schema()), ("tables", self.tables().schema())]
    }

    async fn rows(&self, table: &str) -> Result<RecordBatch> {
        match table {
            "nodes" => Ok(Self::nodes()),
            "tables" => Ok(self.tables()),
            other => panic!("no such table: {other}"),
        }
    }
}

struct Edges;

impl EdgeDirectory for Edges {
    fn edges(&self, source: &SourceName) -> Vec<NodeId> {
        if source.as_str() == "lonely" { vec![] } else { vec![NodeId(2), NodeId(3)] }
    }
}
