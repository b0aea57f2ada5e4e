//! Plans sub-queries, in a DataFusion session that has exactly the versions of the tables that they read. Sessions and
//! their plans are kept while these versions are asked for.

use std::{
    collections::BTreeMap,
    num::NonZeroUsize,
    sync::{Arc, atomic::AtomicUsize},
};

use async_trait::async_trait;
use datafusion::{
    catalog::MemorySchemaProvider,
    common::{TableReference, tree_node::TreeNodeRecursion},
    execution::{SessionState, context::SQLOptions},
    logical_expr::{LogicalPlan, TableScan},
};
use greylag_engine::{
    LiftedKeys, NodeMemory,
    session::files::{FilesConfig, for_files},
};
use greylag_ports::edge::Basis;
use greylag_protocol::{ErrorCode, MeshError, Result, versions::parse_snapshot};
use lru::LruCache;
use parking_lot::Mutex;

use crate::{
    extremes::use_extremes,
    fault::fault,
    layout::{SCHEMA, TableKey},
    long_select::plan_text,
    table::{Table, Version},
};

/// Memory limit of a session itself. Each sub-query has its own limit.
const MEMORY_BYTES_MAX: usize = 64 << 20;
/// Maximum partitions of a plan. Other threads are left to other sub-queries.
const PARTITIONS_MAX: usize = 8;
/// Rows of a batch if a sub-query does not set it.
const BATCH_ROWS: usize = 8192;
const PAGED_BATCH_ROWS: usize = 256;
const SESSIONS_MAX: NonZeroUsize = NonZeroUsize::new(32).unwrap();
/// Plans that a session keeps for the next sub-queries with the same text.
const PLANS_MAX: NonZeroUsize = NonZeroUsize::new(128).unwrap();
/// Longest text whose plan is kept. Longer ones contain values that hardly come again.
const PLANNED_BYTES_MAX: usize = 16 << 10;

type Tables = BTreeMap<TableKey, Arc<Table>>;

/// The tables of a source whose sub-queries the edge's own DataFusion runs.
#[async_trait]
pub(crate) trait TableSet: Send + Sync {
    /// `key` may name a past version. GL1002 if there is no such table, GL3014 if `version` is gone with it.
    async fn find_version(&self, key: &TableKey, version: Option<String>) -> Result<Version>;

    /// Called when a sub-query has not found what its version consists of.
    fn forget_versions(&self) {}

    fn get_sessions(&self) -> &Sessions;
}

/// What the sub-queries of one source share.
pub(crate) struct Sessions {
    /// By the names of their tables: a newer version replaces the session of the older one.
    known: Mutex<LruCache<Vec<TableKey>, Arc<TableSession>>>,
    pub memory: NodeMemory,
    /// Number of running sub-query tasks.
    pub running: Arc<AtomicUsize>,
    is_paged: bool,
}

impl Sessions {
    pub(crate) fn new(memory: NodeMemory) -> Self {
        Self { known: Mutex::new(LruCache::new(SESSIONS_MAX)), memory, running: Arc::default(), is_paged: false }
    }

    /// Sessions for rows of unknown width that cost requests: operators gather few of them, and none reads ahead of a
    /// `LIMIT`.
    pub(crate) fn for_pages(memory: NodeMemory) -> Self {
        Self { is_paged: true, ..Self::new(memory) }
    }

    pub(crate) fn limit_batch(&self, rows: usize) -> usize {
        rows.clamp(1, if self.is_paged { PAGED_BATCH_ROWS } else { usize::MAX })
    }

    fn find_or_create(&self, tables: Tables) -> Result<Arc<TableSession>> {
        let names: Vec<TableKey> = tables.keys().cloned().collect();
        let is_current =
            |known: &Arc<TableSession>| known.tables.values().zip(tables.values()).all(|(a, b)| a.id == b.id);
        if let Some(known) = self.known.lock().get(&names).cloned().filter(is_current) {
            return Ok(known);
        }
        let session = Arc::new(TableSession::new(tables, self.is_paged)?);
        let replaced = self.known.lock().push(names, session.clone());
        drop(replaced);
        Ok(session)
    }
}

pub(crate) struct TableSession {
    tables: Tables,
    pub state: Arc<SessionState>,
    plans: Mutex<LruCache<String, Arc<Planned>>>,
}

/// The optimised plan of a sub-query.
pub(crate) struct Planned {
    pub plan: LogicalPlan,
    /// Whether each run has to return its rows in the same order.
    pub keeps_order: bool,
}

fn name_table(reference: &TableReference) -> TableKey {
    (reference.schema().unwrap_or(SCHEMA).to_owned(), reference.table().to_owned())
}

impl TableSession {
    fn new(tables: Tables, is_paged: bool) -> Result<Self> {
        let session = for_files(&FilesConfig {
            target_partitions: std::thread::available_parallelism().map_or(1, usize::from).min(PARTITIONS_MAX),
            batch_rows: BATCH_ROWS,
            memory_bytes_max: MEMORY_BYTES_MAX,
        })?;
        session.state_ref().write().config_mut().options_mut().optimizer.enable_round_robin_repartition &= !is_paged;
        let name = session.state_ref().read().config_options().catalog.default_catalog.clone();
        let catalog = session.catalog(&name).ok_or_else(|| MeshError::internal("a session without a catalog"))?;
        for ((schema, name), table) in &tables {
            let provider = catalog.schema(schema).unwrap_or_else(|| Arc::new(MemorySchemaProvider::new()));
            provider.register_table(name.clone(), table.provider.clone()).map_err(fault)?;
            catalog.register_schema(schema, provider).map_err(fault)?;
        }
        Ok(Self { tables, state: Arc::new(session.state()), plans: Mutex::new(LruCache::new(PLANS_MAX)) })
    }

    pub(crate) fn find_table(&self, reference: &TableReference) -> Option<&Arc<Table>> {
        self.tables.get(&name_table(reference))
    }

    async fn plan(&self, sql: &str) -> Result<Arc<Planned>> {
        if let Some(planned) = self.plans.lock().get(sql) {
            return Ok(planned.clone());
        }
        let plan = match self.plan_with_lifted_keys(sql).await {
            Some(plan) => plan,
            None => plan_text(&self.state, sql).await.map_err(fault)?,
        };
        self.check_reads(&plan)?;
        let plan = self.state.optimize(&plan).map_err(fault)?;
        let find_extremes =
            |scan: &TableScan, column: &str| self.find_table(&scan.table_name)?.extremes.get(column).cloned();
        let plan = use_extremes(plan, find_extremes).map_err(fault)?;
        let planned = Arc::new(Planned { keeps_order: keeps_order(&plan).map_err(fault)?, plan });
        if sql.len() <= PLANNED_BYTES_MAX {
            let replaced = self.plans.lock().push(sql.to_owned(), planned.clone());
            drop(replaced);
        }
        Ok(planned)
    }

    /// Returns `None` if the text has no join keys, or if it has to be planned as it is.
    async fn plan_with_lifted_keys(&self, sql: &str) -> Option<LogicalPlan> {
        let lifted = LiftedKeys::lift(sql)?;
        lifted.restore(plan_text(&self.state, lifted.get_sql()).await.ok()?)
    }

    /// Refuses all but a query over the session's tables.
    fn check_reads(&self, plan: &LogicalPlan) -> Result<()> {
        let read_only = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
        let reported =
            matches!(plan, LogicalPlan::Explain(_) | LogicalPlan::Analyze(_) | LogicalPlan::DescribeTable(_));
        if reported || read_only.verify_plan(plan).is_err() {
            return Err(MeshError::new(ErrorCode::ReadOnly, "a sub-query must be one `SELECT`"));
        }
        let mut unknown = None;
        plan.apply_with_subqueries(|node| {
            if let LogicalPlan::TableScan(scan) = node
                && self.find_table(&scan.table_name).is_none()
            {
                unknown = Some(MeshError::source_refused(format!("table `{}` is not known", scan.table_name.table())));
            }
            Ok(TreeNodeRecursion::Continue)
        })
        .map_err(fault)?;
        unknown.map_or(Ok(()), Err)
    }
}

/// The plan over the versions that the sub-query's snapshot names, or else over the latest.
pub(crate) async fn plan_subquery(
    source: &dyn TableSet,
    sql: &str,
    basis: &Basis,
) -> Result<(Arc<TableSession>, Arc<Planned>)> {
    let mut tables = Tables::new();
    match &basis.snapshot {
        Some(snapshot) => {
            for [schema, name, version] in parse_snapshot(snapshot)? {
                let key = (schema, name);
                tables.insert(key.clone(), source.find_version(&key, Some(version)).await?.table);
            }
        }
        None => tables = find_latest(source, sql, basis).await?,
    }
    let session = source.get_sessions().find_or_create(tables)?;
    Ok((session.clone(), session.plan(sql).await?))
}

/// Finds the latest versions of the tables, for coordinators that have pinned nothing. GL3015 if the tables are not
/// those that the plan was made for.
async fn find_latest(source: &dyn TableSet, sql: &str, basis: &Basis) -> Result<Tables> {
    let parser = &source.get_sessions().find_or_create(Tables::new())?.state;
    let mut tables = Tables::new();
    let statement = parser.sql_to_statement(sql, &parser.config_options().sql_parser.dialect).map_err(fault)?;
    for key in parser.resolve_table_references(&statement).map_err(fault)?.iter().map(name_table) {
        match source.find_version(&key, None).await {
            Ok(version) => drop(tables.insert(key, version.table)),
            // Planning says so.
            Err(error) if error.code == ErrorCode::UnknownTable => {}
            Err(error) => return Err(error),
        }
    }
    let digests = tables.values().map(|table| table.row_groups.map(|groups| groups.digest));
    let has_part = basis.part.is_none_or(|part| part.row_groups.is_some() && digests.eq([part.row_groups]));
    if has_part && basis.definitions.iter().all(|known| tables.values().any(|table| table.definition == *known)) {
        return Ok(tables);
    }
    Err(MeshError::new(ErrorCode::TablesChanged, "the files of a table are not those that the plan was made for"))
}

/// Whether a plan returns the rows of one table as they come.
fn keeps_order(plan: &LogicalPlan) -> datafusion::error::Result<bool> {
    let mut keeps = true;
    plan.apply_with_subqueries(|node| {
        keeps &= !matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Join(_));
        Ok(if keeps { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(keeps)
}
