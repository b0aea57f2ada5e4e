//! The port behind which the query engine stands. The engine implements [`QueryEngine`]; the planner role calls it and
//! hands the finished plan to the coordinator; the plan calls back through [`SubqueryOpener`] for every scan of a
//! source.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use async_trait::async_trait;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, QueryId, Result, SourceName,
    dialect::{StatementDialect, Translation},
    lineage::QueryLineage,
    messages::{
        control::{Action, RequestedTable, TableName},
        edge::TablePart,
        history::Span,
    },
    principal::Principal,
    schema::SourceSchema,
    state::{StatementCost, ViewQuery, Views},
    statement::{BatchStream, Session, SessionOptions, StageOutput},
    step::{Step, StepTimes},
    text::zone::Zone,
};
use serde::{Deserialize, Serialize};

use crate::worker::{Exchange, TaskSet, WorkerLayout, Workers};
pub use crate::{
    cores::Cores,
    edge_directory::EdgeDirectory,
    grant::{Grant, Reasons},
    stored_views::{StoredView, StoredViews},
};

/// What all sources offer, as one statement sees it from its first step to its last.
#[derive(Debug, Clone, Default)]
pub struct Catalog {
    pub sources: BTreeMap<SourceName, Arc<SourceSchema>>,
    /// Sources that are declared but whose schema could not be had, with the reason.
    pub unavailable: BTreeMap<SourceName, greylag_protocol::MeshError>,
    /// See [`SessionOptions::search_path`].
    pub search_path: Vec<String>,
    /// Sources that a partial result leaves out. Planning fails with GL3001, which names one, if it is needed.
    pub missing: BTreeSet<SourceName>,
    /// The views that the statement reads as tables.
    pub views: NestedViews,
    /// The materialized views that may stand for parts of the statement.
    pub stored: StoredViews,
}

/// The keys are those that [`name_nested_view`] returns.
pub type NestedViews = BTreeMap<String, Arc<NestedView>>;

/// A view that is decided on like a table, because it is shared, or policies name it or hide a column that it may need.
/// Its query is a statement of its own, so no text of a reader can be mistaken for a part of it.
#[derive(Debug)]
#[non_exhaustive]
pub struct NestedView {
    pub described: RequestedTable,
    pub version: u64,
    pub query: References,
    /// The principal whose rights the query has, unless those are the reader's.
    pub owner: Option<Principal>,
    /// Whether the query reads the view's stored table, which has no other rows than the view.
    pub is_stored: bool,
    /// The time zone in which the query is computed, unless that is the session's.
    pub zone: Option<Zone>,
}

impl NestedView {
    pub fn new(described: RequestedTable, version: u64, query: References) -> Self {
        Self { described, version, query, owner: None, is_stored: false, zone: None }
    }
}

/// Returns the short name of a view of the mesh, and the full name of a view in a writable source.
pub fn name_nested_view(name: &TableName) -> String {
    if name.is_view() { name.table.clone() } else { name.to_string() }
}

impl Catalog {
    /// Returns the view of this name, if the statement itself reads it as a table.
    pub fn find_view(&self, name: &TableName) -> Option<&Arc<NestedView>> {
        if self.views.is_empty() {
            return None;
        }
        self.views.get(&name_nested_view(name)).filter(|view| view.described.table == *name)
    }

    /// Lists its views, each followed by those within it.
    pub fn list_nested_views(&self) -> Vec<&NestedView> {
        self.views
            .values()
            .flat_map(|view| std::iter::once(&**view).chain(view.query.catalog.list_nested_views()))
            .collect()
    }
}

/// A statement that the engine has parsed, once for all steps.
pub trait ParsedStatement: Any + std::fmt::Debug + Send + Sync {
    /// As it was parsed.
    fn text(&self) -> &str;
    fn action(&self) -> Action;
    /// The text with a `?` in place of each literal, for the audit.
    fn redacted(&self) -> &str;
    /// The text without the values that it only compares with columns: equal for statements that one generic plan may
    /// serve. See [`GenericPlan`].
    fn shape(&self) -> &str {
        self.text()
    }
    /// Whether it is an `EXPLAIN`, which describes the steps that are not the engine's too.
    fn is_explain(&self) -> bool;
    /// Whether it contains a `UNION`, without which its result cannot be partial.
    fn has_union(&self) -> bool {
        false
    }
    /// Whether it casts to the type of a row. Only such a statement gets a catalog with the sources' composite types.
    fn names_row_type(&self) -> bool {
        false
    }
    /// Tables that it names, resolved against the catalog (see the engine for how one-part and two-part names resolve):
    /// sorted, each once. `system` tables have the source `greylag` and the schema `system`. Errors: GL1002, GL1009,
    /// GL3001.
    fn tables(&self, catalog: &Catalog) -> Result<Vec<TableName>>;
    /// The names that it gives in the schema of views. Views that were replaced by their queries are not among them.
    fn list_view_names(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// The past versions of tables that it names, by their own names (`AsOf::name_table`): sorted, each once.
    fn past_tables(&self, _catalog: &Catalog) -> Vec<TableName> {
        Vec::new()
    }
    /// Every table of the catalog that one of its names could stand for if the others did not exist.
    fn candidates(&self, catalog: &Catalog) -> Vec<TableName>;
}

/// A statement and the tables that it reads, resolved against one catalog.
#[derive(Debug, Clone)]
pub struct References {
    pub statement: Arc<dyn ParsedStatement>,
    pub catalog: Arc<Catalog>,
    /// See [`ParsedStatement::tables`]. Those of nested views are included.
    pub tables: Vec<TableName>,
}

/// A statement to plan.
#[derive(Clone)]
pub struct PlanRequest {
    pub grant: Grant,
    pub statement: Arc<dyn ParsedStatement>,
    /// One row, one column for each placeholder.
    pub parameters: Option<RecordBatch>,
    pub fallback: Fallback,
    pub workers: WorkerLayout,
    pub catalog: Arc<Catalog>,
    pub options: SessionOptions,
    /// Content of `system.*`, read when the plan runs.
    pub system: Arc<dyn SystemTables>,
    /// Names a live edge for `EXPLAIN`.
    pub edges: Arc<dyn EdgeDirectory>,
    /// What `EXPLAIN` says of the steps that are not the engine's; empty for other statements.
    pub steps: Vec<(Step, String)>,
}

/// How a plan differs from the usual one, which has failed: it needed too much memory, or its parts did not fit
/// together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Fallback {
    /// Edges that compute send rows as they are, and neither sort, join nor group them.
    pub edges_only_read: bool,
    /// Joins sort their inputs, and aggregates group their distinct values. Both can then go to disk.
    pub joins_spill: bool,
    /// Batches have few rows, so that a sort can take one of wide rows.
    pub small_batches: bool,
    /// No table is read in parts.
    pub whole_tables: bool,
    /// A resumable statement returns the same rows in each run, even if that keeps it from the workers.
    pub repeats_rows: bool,
    /// Each use of a CTE computes only what it needs of it.
    pub copies_common_tables: bool,
    /// No stages run on workers.
    pub one_node: bool,
    /// Unless it is `Auto`, this replaces the session's option.
    pub stage_output: StageOutput,
}

/// What a sub-query will probably send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Estimate {
    pub rows: u64,
    pub bytes: u64,
}

/// One sub-query of a finished plan, for `EXPLAIN` and for the coordinator.
#[derive(Debug, Clone)]
pub struct SubqueryPlan {
    /// Position in plan order, from 0.
    pub ordinal: u32,
    pub source: SourceName,
    /// In the source's dialect.
    pub sql: String,
    pub schema: SchemaRef,
    /// Whether the consumer needs the whole output before it can use any of it (join build side, scalar sub-query):
    /// then holding it back to the trailer costs nothing.
    pub blocks_consumer: bool,
    /// If it is one table in the order of a key: how it can go on after a key's value.
    pub keyset: Option<KeysetPlan>,
    /// `None`: nothing is known.
    pub estimate: Option<Estimate>,
    /// Set if the plan reads the source more than once, and the source can show all of it one snapshot.
    pub in_snapshot: Option<Openings>,
    /// `TableSchema::definition` of each table that it reads.
    pub definitions: Vec<String>,
    /// What `system.subqueries` shows, if `sql` has values of other sources in it.
    pub shown: Option<String>,
    /// Set if it reads only a part of its table.
    pub part: Option<TablePart>,
    pub undivided: Undivided,
}

/// How a sub-query appears to a principal who may not know how large the tables are, and so into how many parts they
/// were divided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Undivided {
    /// With the ordinal that it would have if no table had parts, and for a first part with the SQL of the whole table.
    Shown {
        ordinal: u32,
        sql: Option<String>,
    },
    Hidden,
}

impl SubqueryPlan {
    /// The sub-query's SQL for people to read.
    pub fn text(&self) -> String {
        let sql = self.shown.as_ref().unwrap_or(&self.sql);
        match self.part {
            Some(TablePart { index, count, .. }) => format!("{sql} /* part {} of {count} */", index + 1),
            None => sql.clone(),
        }
    }
}

/// How often a run opens a sub-query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Openings {
    Once,
    /// The sub-query is part of a recursion, or of a task that may run again.
    Repeated,
}

/// The rows of one table, in ascending order of an integer column that is unique and never NULL (R2).
#[derive(Debug, Clone)]
pub struct KeysetPlan {
    /// The key's position in the sub-query's schema.
    pub column: usize,
    /// As the source's schema names them.
    pub schema: String,
    pub table: String,
    pub rest: Arc<dyn RestAfter>,
}

/// Writes the sub-query for the rows after a key.
pub trait RestAfter: Send + Sync + std::fmt::Debug {
    /// In the source's dialect.
    fn sql(&self, key: i64) -> Result<String>;
}

/// The partition of the plan that each batch of a result came from. A run that has to reproduce rows takes its batches
/// in this order, and adds to it.
pub type MergeOrder = Arc<parking_lot::Mutex<Vec<u16>>>;

/// Opens sub-queries for a running plan. Given by the coordinator; restarts happen behind it.
#[async_trait]
pub trait SubqueryOpener: Send + Sync {
    /// Batches of the sub-query, each row exactly once, or an error after which the query cannot go on.
    async fn open(&self, subquery: &SubqueryPlan) -> Result<BatchStream>;
    /// Whether keys of a join may be added to a source's sub-queries.
    fn accepts_join_keys(&self, _source: &SourceName) -> bool {
        true
    }
    /// Whether a source has enough connections for sub-queries whose rows the plan does not need yet.
    fn has_spare_connections(&self, _source: &SourceName) -> bool {
        true
    }
    /// What earlier runs of the statement have left.
    fn merge_order(&self) -> MergeOrder {
        MergeOrder::default()
    }
    /// The attempts of the statement's sub-queries so far.
    fn list_attempts(&self) -> Vec<AttemptFigures> {
        Vec::new()
    }

    /// Returns an opener for one attempt at a task whose output is kept. Rows that its sub-queries lose
    /// fail only that attempt, with GL3004. `None` means that this opener serves attempts too.
    fn open_attempt(&self) -> Option<Arc<dyn SubqueryOpener>> {
        None
    }

    /// The workers that have agreed to take part in this run. They are asked at the first call.
    async fn enlist_workers(&self) -> Result<Option<Arc<dyn Workers>>> {
        Ok(None)
    }
}

/// What one attempt of a sub-query has received.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptFigures {
    pub source: String,
    pub ordinal: u32,
    pub rows: u64,
    pub bytes: u64,
    pub elapsed: Duration,
}

/// Content of `system.*`.
#[async_trait]
pub trait SystemTables: Send + Sync {
    /// Names and schemas of the system tables.
    fn schemas(&self) -> Vec<(&'static str, SchemaRef)>;
    /// Returns the schema that [`Self::schemas`] lists for this name.
    fn find_schema(&self, table: &str) -> Option<SchemaRef> {
        let (_, schema) = self.schemas().into_iter().find(|(name, _)| *name == table)?;
        Some(schema)
    }
    /// Whose view of the tables this is.
    fn get_session(&self) -> Option<&Session> {
        None
    }
    async fn rows(&self, table: &str) -> Result<RecordBatch>;
    /// Whether [`Self::scan`] reads less of this table if it knows the statement's conditions.
    fn uses_conditions(&self, _table: &str) -> bool {
        false
    }
    /// At least the rows that meet the conditions.
    async fn scan(&self, table: &str, _conditions: &ScanConditions) -> Result<BatchStream> {
        Ok(Box::pin(futures::stream::iter([self.rows(table).await])))
    }
}

/// What all rows that a statement uses of a system table have in common, by column.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScanConditions {
    pub texts: BTreeMap<String, String>,
    pub times: BTreeMap<String, Span>,
}

/// Columns of one table that a plan reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnsRead {
    pub table: TableName,
    /// In the table's order, those of row filters and masks among them; none where rows are only counted.
    pub columns: Vec<String>,
}

/// A plan that can be executed any number of times, each time from the start.
pub trait ExecutablePlan: Any + Send + Sync {
    fn schema(&self) -> SchemaRef;
    fn parameters(&self) -> SchemaRef;
    fn subqueries(&self) -> Vec<SubqueryPlan>;
    /// About how much memory it takes with its operators, bytes.
    fn bytes(&self) -> usize;
    /// The plan's operators, as `plan` of `system.queries` shows them. It contains no value of the statement.
    fn get_outline(&self) -> Option<Arc<str>> {
        None
    }
    /// Time that row filters and masks took to put into it, once: the next statement that runs it has not taken it.
    fn times(&self) -> StepTimes {
        StepTimes::default()
    }
    /// Each table that it reads, once. `None` if that is not known.
    fn reads(&self) -> Option<&[ColumnsRead]> {
        None
    }
    /// Whether the next statement with the same text, tables and obligations may run this plan too. Not if it has
    /// folded the time into it, or reads tables of the mesh as one principal sees them.
    fn is_reusable(&self) -> bool {
        false
    }
    /// What it can use to compute.
    fn cores(&self) -> Cores {
        Cores::All
    }
    /// Whether the same statement has a plan that needs less memory: one with [`Fallback::joins_spill`], or after that
    /// one with [`Fallback::small_batches`].
    fn can_save_memory(&self) -> bool {
        false
    }
    /// The source that it reads most from, if it is worth running at a node of that source: it reads much and returns
    /// little.
    fn largest_source(&self) -> Option<&SourceName> {
        None
    }

    /// Whether it ends with groups or a small limit, so that another node can run it for the client's coordinator.
    fn returns_little(&self) -> bool {
        false
    }

    /// What it will probably read from its tables, wherever the rows are then joined and grouped. Only a plan that was
    /// made with [`WorkerLayout::needs_cost`] knows. The plan of an `EXPLAIN` has the cost of its query.
    fn get_cost(&self) -> Option<StatementCost> {
        None
    }

    /// Whether it has its rows already, so that running it computes nothing.
    fn has_answer(&self) -> bool {
        false
    }

    /// Whether the plan computes CTEs once for all their uses. That takes memory, and may compute a column for rows
    /// that only another use needs, and fail on them: see [`Fallback::copies_common_tables`].
    fn keeps_common_tables(&self) -> bool {
        false
    }

    /// Whether it has stages for workers. They return their rows in another order each time.
    fn is_distributed(&self) -> bool {
        false
    }

    /// Whether its stages keep their output, so that single tasks can run again.
    fn keeps_stage_output(&self) -> bool {
        false
    }

    /// False for the plan of a resumable statement whose runs may differ, as sums of floating-point numbers from
    /// several workers do. Its result may leave only if it is one batch; otherwise see [`Fallback::repeats_rows`].
    fn is_repeatable(&self) -> bool {
        true
    }

    /// Starts it. Work is done only as the stream is polled (and on tasks that end when it is dropped).
    fn execute(&self, opener: Arc<dyn SubqueryOpener>) -> Result<BatchStream>;
}

/// One plan for all statements that differ only in the values that they compare columns with.
#[async_trait]
pub trait GenericPlan: Send + Sync {
    /// The plan with the values of this statement, which has the same shape, obligations and schemas as the one that
    /// this was made for. `None` if a value does not fit: such a statement needs a plan of its own.
    async fn plan(&self, request: &PlanRequest) -> Option<Arc<dyn ExecutablePlan>>;
    /// What such plans can use to compute. Making one takes long unless it is [`Cores::Shared`].
    fn cores(&self) -> Cores;
}

/// How the rows of a query follow the column by which a materialized view is incremental.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Growth {
    /// Sets of columns, by position, each of which has different values in all rows.
    pub keys: Vec<Vec<usize>>,
    /// Whether new input moves rows to greater values of the column, so that only a key can find their former copies.
    pub needs_key: bool,
    /// Whether a row depends on the rows before it, which is why none of them may be replaced later.
    pub has_window: bool,
    /// The one column of a table with which the column rises, if the query reads that table in no other place.
    pub origin: Option<(TableName, String)>,
}

/// The query engine.
#[async_trait]
pub trait QueryEngine: Send + Sync + 'static {
    /// A statement of another dialect in the engine's SQL. It may compute for long. Errors: GL1001, GL1005.
    fn translate(&self, _dialect: StatementDialect, _text: &str) -> Result<Translation> {
        Err(MeshError::new(ErrorCode::Unsupported, "this engine has no other dialects"))
    }
    /// Parses a text and refuses what is not a query. Errors: GL1001, GL1005, GL1006.
    fn parse(&self, sql: &str) -> Result<Arc<dyn ParsedStatement>>;
    /// The same on shared threads: `None` as soon as it turns out to take more than a few milliseconds.
    fn parse_briefly(&self, _sql: &str) -> Result<Option<Arc<dyn ParsedStatement>>> {
        Ok(None)
    }
    /// The statement with the queries of the views that it names in their place. `None` if it names none.
    fn expand(&self, _sql: &str, _views: &Views) -> Result<Option<String>> {
        Ok(None)
    }
    /// What the query of a view reads, without its columns. GL6002 if it is not a query or if too many views use each
    /// other.
    fn view(&self, _sql: &str, _catalog: &Catalog, _views: &Views) -> Result<ViewQuery> {
        Err(MeshError::new(ErrorCode::Unsupported, "this engine has no views"))
    }
    /// A digest of the query that a statement runs or explains, whatever its whitespace and comments. `None` if its rows
    /// depend on more than its tables: on the clock, chance or the connection.
    fn digest_query(&self, _statement: &dyn ParsedStatement) -> Option<[u8; 32]> {
        None
    }
    /// For each column of a query's result that has a logical type, its position and its `LOGICAL_TYPE_MARK`. Results
    /// themselves do not have these. It may compute for long.
    fn list_logical_types(&self, _request: &PlanRequest) -> Result<Vec<(usize, String)>> {
        Ok(Vec::new())
    }
    /// Finds out how a query's rows follow the column at this position. Fails with GL6002 if new rows of its tables
    /// can change rows that have smaller values in that column. It may compute for long.
    fn trace_growth(&self, _request: &PlanRequest, _column: usize) -> Result<Growth> {
        Ok(Growth::default())
    }
    /// Finds out which columns of tables go into those of a query. It may compute for long.
    fn trace_lineage(&self, _request: &PlanRequest) -> Result<QueryLineage> {
        Ok(QueryLineage::default())
    }
    /// Plans a statement that [`Self::parse`] has returned.
    async fn plan(&self, request: &PlanRequest) -> Result<Arc<dyn ExecutablePlan>>;
    /// Equal for engines that read each other's stages and compute the same hashes. `None` if it runs no stages.
    fn get_build(&self) -> Option<&str> {
        None
    }

    /// Returns the bytes that the statements of each pool hold on this node, with those of the pools within it.
    fn measure_pools(&self) -> BTreeMap<String, u64> {
        BTreeMap::new()
    }

    /// An empty set for the tasks of another node's run. They end with the work that calls this.
    fn open_tasks(
        &self,
        _node: NodeId,
        _opener: Arc<dyn SubqueryOpener>,
        _exchange: Arc<dyn Exchange>,
    ) -> Result<Arc<dyn TaskSet>> {
        Err(MeshError::new(ErrorCode::Unsupported, "this engine runs no stages"))
    }

    /// The generic plan of a statement that comes again with other values. `plan` is what [`Self::plan`] has returned
    /// for it. `None` if its values decide how it is planned.
    async fn generic(&self, _request: &PlanRequest, _plan: &dyn ExecutablePlan) -> Option<Arc<dyn GenericPlan>> {
        None
    }
}

/// The planner role on this node, found in the registry as a handle of `Role::Planner`.
#[async_trait]
pub trait Planner: Send + Sync + 'static {
    /// Plans a statement, or returns the plan of an equal one. GL2005 unless the grant is this query's and covers every
    /// table that the statement names. `cores` are those that it is called on: `None` if it would hold up other work
    /// there.
    async fn plan(&self, query: QueryId, request: PlanRequest, cores: Cores)
    -> Result<Option<Arc<dyn ExecutablePlan>>>;
}
