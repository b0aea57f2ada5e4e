//! The engine behind the planner's port: the steps from a statement's text to a plan that can run.

use std::{any::Any, collections::BTreeMap, sync::Arc};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use async_trait::async_trait;
use datafusion::{
    execution::SessionState,
    logical_expr::{LogicalPlan, Volatility},
    sql::sqlparser::ast::Statement as SqlStatement,
};
use greylag_macros::outline_futures;
use greylag_ports::{
    VisibleMetrics,
    digest::digest_value,
    planner::{
        Catalog, ExecutablePlan, GenericPlan, Growth, ParsedStatement, PlanRequest, QueryEngine, StoredView,
        SubqueryOpener,
    },
    system_tables::system_table,
    worker::{Exchange, TaskSet},
};
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    dialect::{StatementDialect, Translation},
    lineage::QueryLineage,
    messages::control::TableName,
    state::{ViewQuery, Views},
    statement::TYPES_ONLY_MARK,
    step::StepTimes,
    text::zone::Zone,
};

use crate::{
    analyzer::{
        self,
        context::StatementContext,
        declared_types::read_declared_types,
        limits::plan::check as check_plan,
        parameters::{OwnTypes, Parameters, find_own_types},
    },
    binder::{bind_statement, find_type_error},
    catalog::{SYSTEM_TABLES, resolve},
    error::mesh_error,
    execution::{
        describe,
        distributed::{BUILD, tasks::Tasks},
        explain::{self, analyze::AnalyzePlan},
        generic::Generic,
        plan::{Executable, QueryPlan, UnboundPlan, present_schema},
        session::{EngineConfig, Sessions, StatementState},
    },
    functions::zones::find_session_zone,
    limits::{self, Roomy, memory::NodeMemory},
    optimizer::{
        optimized::{Optimized, optimize_view},
        rewriting::Rewriter,
    },
    sql::{
        clock::may_vary,
        limits::{expressions::check as check_expressions, lists::check as check_lists},
        semantics::ctes::check_common_tables,
        statement::{Command, Layout, Parsed, parsed},
        views,
    },
};

/// The query engine of a node. Cheap to clone; all clones share the node's memory.
#[derive(Clone)]
pub struct Engine {
    sessions: Arc<Sessions>,
}

impl Engine {
    /// Fails if the directory to spill to cannot be made.
    pub fn new(config: EngineConfig) -> Result<Self> {
        Ok(Self { sessions: Arc::new(Sessions::new(&config)?) })
    }

    /// Bytes that running queries hold together.
    pub fn memory_used(&self) -> usize {
        self.memory().used()
    }

    /// What its queries take from, for others on this node who work for queries.
    pub fn memory(&self) -> &NodeMemory {
        self.sessions.memory()
    }

    async fn query(&self, request: &PlanRequest, query: &SqlStatement) -> Result<Arc<dyn ExecutablePlan>> {
        Ok(match self.planned(request, query).await? {
            Planned::Bound(plan) => Arc::new(Executable(plan)),
            Planned::Unbound { schema, parameters } => Arc::new(UnboundPlan::new(schema, parameters.schema())),
        })
    }

    async fn explained(
        &self,
        request: &PlanRequest,
        query: &SqlStatement,
        analyze: bool,
        layout: Layout,
    ) -> Result<Arc<dyn ExecutablePlan>> {
        let delivery = request.options.delivery;
        let kept_back = request.grant.visible_metrics() < VisibleMetrics::All;
        let without_sizes = kept_back.then(|| explain::without_sizes(request));
        let request = without_sizes.as_ref().unwrap_or(request);
        let edges = request.edges.as_ref();
        Ok(match self.planned(request, query).await? {
            Planned::Unbound { parameters, .. } => {
                Arc::new(UnboundPlan::new(explain::choose_schema(layout), parameters.schema()))
            }
            Planned::Bound(_) if analyze && kept_back => {
                let message = "policies keep rows or values back: counts of the statement's steps would tell of them";
                return Err(MeshError::denied(message));
            }
            Planned::Bound(plan) if analyze => Arc::new(AnalyzePlan::new(plan, edges, delivery, layout)),
            Planned::Bound(plan) => {
                let parameters = Executable(Arc::clone(&plan)).parameters();
                Arc::new(explain::explain(&plan, parameters, request, layout).await?)
            }
        })
    }

    async fn planned(&self, request: &PlanRequest, query: &SqlStatement) -> Result<Planned> {
        self.plan_query(request, query).await.map_err(|error| self.diagnose(error, request, query))
    }

    /// Replaces an error in DataFusion's words with one that names the expression whose types do not fit, if there is one.
    fn diagnose(&self, error: MeshError, request: &PlanRequest, query: &SqlStatement) -> MeshError {
        let may_be_about_types = match error.code {
            ErrorCode::InvalidStatement | ErrorCode::Internal | ErrorCode::Execution => !error.is_diagnosed(),
            ErrorCode::Unsupported => error.message.starts_with("unsupported CAST"),
            _ => false,
        };
        if !may_be_about_types {
            return error;
        }
        let state = self.sessions.statement(request);
        let context = StatementContext::new(&state, &request.catalog, &request.grant, &request.system);
        let found = limits::run_metered(measure_text(request), || Ok(find_type_error(query, &context)));
        found.ok().flatten().unwrap_or(error)
    }

    async fn plan_query(&self, request: &PlanRequest, query: &SqlStatement) -> Result<Planned> {
        let state = self.sessions.statement(request);
        let zone = find_session_zone(state.config_options()).unwrap_or(Zone::UTC);
        let values = request.parameters.as_ref().map(|values| read_declared_types(values, zone));
        let values = values.transpose().map_err(mesh_error)?;
        let open = bind_query(&state, request, query, values.as_ref(), OwnTypes::new());
        let expected = open.as_ref().ok().map(|bound| &bound.parameters);
        let own_types = values.as_ref().map(|values| find_own_types(values, expected)).unwrap_or_default();
        if !own_types.is_empty()
            && let Ok(typed) = bind_query(&state, request, query, values.as_ref(), own_types)
        {
            match self.plan_bound(self.sessions.statement(request), request, query, typed, values.as_ref()).await {
                // Some clients have only doubles, also for `left(text, $1)`. Such values are converted to what is expected.
                Err(error) if matches!(error.code, ErrorCode::InvalidStatement | ErrorCode::Internal) => {}
                planned => return planned,
            }
        }
        self.plan_bound(state, request, query, open?, values.as_ref()).await
    }

    async fn plan_bound(
        &self,
        state: StatementState,
        request: &PlanRequest,
        query: &SqlStatement,
        bound: BoundQuery,
        values: Option<&RecordBatch>,
    ) -> Result<Planned> {
        let BoundQuery { logical, parameters, times } = bound;
        let logical = match (values, parameters.is_empty()) {
            (None, false) => {
                let typed = analyzer::derive_types(logical, state.config_options());
                let schema = present_schema(typed.schema().as_arrow(), &state);
                return Ok(Planned::Unbound { schema, parameters });
            }
            (None, true) => logical,
            (Some(values), true) if values.num_columns() == 0 => logical,
            (Some(values), _) => parameters.bind(logical, values, find_session_zone(state.config_options()))?,
        };
        let optimized = Optimized::of(&state, &logical, query, request.fallback, self.prepare_rewriter(request))?;
        let plan = QueryPlan::of(&self.sessions, state, optimized, request, parameters.schema(), times).await?;
        Ok(Planned::Bound(Arc::new(plan)))
    }

    fn prepare_rewriter(&self, request: &PlanRequest) -> Rewriter {
        let mut rewriter = Rewriter::new(&request.catalog.stored);
        for stored in &request.catalog.stored.offered {
            let zone = stored.view.materialized.as_ref().map_or(Zone::UTC, |how| how.find_zone());
            match self.plan_stored_view(request, stored, zone) {
                Ok(Some(plan)) => rewriter.offer(stored, &plan, zone != request.options.find_zone()),
                Ok(None) => rewriter.pass_over(stored, "its query reads the clock, chance or the session"),
                // The error may name a column that policies hide from this reader.
                Err(_) => rewriter.pass_over(stored, "its query cannot be planned for this statement"),
            }
        }
        rewriter
    }

    /// Plans what a view has stored: its query in its own zone, without row filters and masks. The plan is only compared.
    /// Returns `None` if the rows depend on more than the tables.
    fn plan_stored_view(&self, request: &PlanRequest, stored: &StoredView, zone: Zone) -> Result<Option<LogicalPlan>> {
        let text = stored.view.query.as_ref().map_or("", |query| &query.text);
        let mut own = request.clone();
        own.statement = self.parse(views::expanded(text, &stored.used)?.as_deref().unwrap_or(text))?;
        own.grant = request.grant.lift_obligations();
        own.options.time_zone = (zone != Zone::UTC).then(|| zone.write_label());
        let Command::Query(query) = &parsed(&own)?.command else { return Ok(None) };
        if self.digest_query(&*own.statement).is_none() {
            return Ok(None);
        }
        let state = self.sessions.statement(&own);
        optimize_view(&state, bind_query(&state, &own, query, None, OwnTypes::new())?.logical).map(Some)
    }

    /// The plan of a query with a placeholder for each value that it compares columns with. `None` if that is not as
    /// good as `plan`, its own.
    async fn generic(&self, request: &PlanRequest, plan: &QueryPlan) -> Result<Option<Generic>> {
        let parsed = parsed(request)?;
        let Command::Query(query) = &parsed.command else { return Ok(None) };
        let Some(query) = parsed.shape.generic(query) else { return Ok(None) };
        let state = self.sessions.statement(request);
        let BoundQuery { logical, parameters, .. } =
            bind_query(&state, request, &query.statement, None, OwnTypes::new())?;
        if !parameters.are_exchangeable() {
            return Ok(None);
        }
        let optimized =
            Optimized::of(&state, &logical, &query.statement, request.fallback, self.prepare_rewriter(request))?;
        let generic = Generic::new(Arc::clone(&self.sessions), optimized, parameters, query.own, plan.cores());
        let bound = generic.bind(request).await?;
        Ok(bound.is_some_and(|bound| bound.logical() == plan.logical()).then_some(generic))
    }
}

enum Planned {
    Bound(Arc<QueryPlan>),
    Unbound { schema: SchemaRef, parameters: Parameters },
}

/// The statement as a plan, with every table behind the gate.
struct BoundQuery {
    logical: LogicalPlan,
    parameters: Parameters,
    times: StepTimes,
}

fn bind_query(
    state: &SessionState,
    request: &PlanRequest,
    query: &SqlStatement,
    values: Option<&RecordBatch>,
    own_types: OwnTypes,
) -> Result<BoundQuery> {
    limits::run_metered(measure_text(request), || plan_syntax(state, request, query, values, own_types))
}

/// The length of the statement with the queries of its nested views, which decides how much work it may take.
fn measure_text(request: &PlanRequest) -> usize {
    let views = request.catalog.list_nested_views().into_iter().map(|view| view.query.statement.text().len());
    request.statement.text().len() + views.sum::<usize>()
}

fn plan_syntax(
    state: &SessionState,
    request: &PlanRequest,
    query: &SqlStatement,
    values: Option<&RecordBatch>,
    own_types: OwnTypes,
) -> Result<BoundQuery> {
    check_expressions(query)?;
    check_lists(query)?;
    check_common_tables(query, |name| {
        state.scalar_functions().get(name).is_some_and(|found| found.signature().volatility == Volatility::Volatile)
    })?;
    let mut context = StatementContext::new(state, &request.catalog, &request.grant, &request.system);
    context.own_types = own_types;
    context.values = values.filter(|row| !row.schema_ref().metadata().contains_key(TYPES_ONLY_MARK));
    let plan = bind_statement(query, &context).map_err(mesh_error)?;
    check_plan(&plan)?;
    let plan = analyzer::planned(plan).map_err(mesh_error)?;
    let plan = analyzer::partial::omit_branches(plan, &request.catalog.missing)?;
    Ok(BoundQuery {
        parameters: Parameters::of(&plan, &context.operands.lock(), &context.constants.lock())?,
        logical: plan,
        times: context.times(),
    })
}

#[async_trait]
#[outline_futures]
impl QueryEngine for Engine {
    fn translate(&self, dialect: StatementDialect, text: &str) -> Result<Translation> {
        greylag_dialects::translate(dialect, text)
    }

    fn parse(&self, sql: &str) -> Result<Arc<dyn ParsedStatement>> {
        Ok(Arc::new(Parsed::parse(sql)?))
    }

    fn parse_briefly(&self, sql: &str) -> Result<Option<Arc<dyn ParsedStatement>>> {
        Ok(Parsed::parse_briefly(sql)?.map(|parsed| Arc::new(parsed) as _))
    }

    fn expand(&self, sql: &str, views: &Views) -> Result<Option<String>> {
        views::expanded(sql, views)
    }

    fn view(&self, sql: &str, catalog: &Catalog, views: &Views) -> Result<ViewQuery> {
        views::query(sql, catalog, views)
    }

    async fn plan(&self, request: &PlanRequest) -> Result<Arc<dyn ExecutablePlan>> {
        match &parsed(request)?.command {
            Command::Query(query) => Roomy::new(self.query(request, query)).await,
            Command::Explain { query, analyze, layout } => {
                Roomy::new(self.explained(request, query, *analyze, *layout)).await
            }
            Command::ShowTables => {
                covered(request, &system_table(SYSTEM_TABLES))?;
                no_values(&request.parameters)?;
                Ok(Arc::new(describe::tables(request.system.as_ref()).await?))
            }
            Command::Describe(name) => {
                let table = resolve(&request.catalog, name)?;
                covered(request, &table.name())?;
                no_values(&request.parameters)?;
                let obligation = request.grant.obligation(&table.name());
                Ok(Arc::new(describe::columns(&table, obligation, request.system.as_ref())?))
            }
        }
    }

    fn digest_query(&self, statement: &dyn ParsedStatement) -> Option<[u8; 32]> {
        let parsed = (statement as &dyn Any).downcast_ref::<Parsed>()?;
        let (Command::Query(query) | Command::Explain { query, .. }) = &parsed.command else { return None };
        let digest = || (!may_vary(query, self.sessions.get_template())).then(|| digest_value(&(BUILD, query)));
        *parsed.digest.get_or_init(|| limits::with_room(digest))
    }

    fn list_logical_types(&self, request: &PlanRequest) -> Result<Vec<(usize, String)>> {
        let Command::Query(query) = &parsed(request)?.command else { return Ok(Vec::new()) };
        limits::with_room(|| {
            let plan = bind_query(&self.sessions.statement(request), request, query, None, OwnTypes::new())?.logical;
            let types = analyzer::logical_types::list_result_types(plan).map_err(mesh_error)?;
            Ok(types.into_iter().enumerate().filter_map(|(at, of)| Some((at, of?.write_mark()))).collect())
        })
    }

    fn trace_growth(&self, request: &PlanRequest, column: usize) -> Result<Growth> {
        let Command::Query(query) = &parsed(request)?.command else { return Ok(Growth::default()) };
        limits::with_room(|| {
            let state = self.sessions.statement(request);
            let plan = bind_query(&state, request, query, None, OwnTypes::new())?.logical;
            let views = request.catalog.list_nested_views();
            let mut statements = views.iter().map(|view| &view.query.statement).chain([&request.statement]);
            let varies = statements.any(|statement| self.digest_query(&**statement).is_none());
            analyzer::increments::trace_growth(&plan, column, varies)
        })
    }

    fn trace_lineage(&self, request: &PlanRequest) -> Result<QueryLineage> {
        let Command::Query(query) = &parsed(request)?.command else { return Ok(QueryLineage::default()) };
        limits::with_room(|| {
            let state = self.sessions.statement(request);
            let plan = bind_query(&state, request, query, request.parameters.as_ref(), OwnTypes::new())?.logical;
            analyzer::lineage::trace_lineage(&plan).map_err(mesh_error)
        })
    }

    fn get_build(&self) -> Option<&str> {
        Some(BUILD)
    }

    fn measure_pools(&self) -> BTreeMap<String, u64> {
        self.memory().measure_pools()
    }

    fn open_tasks(
        &self,
        node: NodeId,
        opener: Arc<dyn SubqueryOpener>,
        exchange: Arc<dyn Exchange>,
    ) -> Result<Arc<dyn TaskSet>> {
        Ok(Tasks::new(node, Arc::clone(&self.sessions), None, opener, exchange))
    }

    async fn generic(&self, request: &PlanRequest, plan: &dyn ExecutablePlan) -> Option<Arc<dyn GenericPlan>> {
        let Executable(plan) = (plan as &dyn Any).downcast_ref::<Executable>()?;
        let generic = Roomy::new(self.generic(request, plan)).await;
        generic
            .inspect_err(|error| tracing::debug!(%error, "a statement has no generic plan"))
            .ok()?
            .map(|generic| Arc::new(generic) as _)
    }
}

/// GL2005 for a table that the grant leaves out.
fn covered(request: &PlanRequest, table: &TableName) -> Result<()> {
    if request.grant.covers(table) {
        return Ok(());
    }
    let message = format!("the decision about this statement does not cover `{table}`");
    Err(MeshError::new(ErrorCode::NoDecision, message))
}

fn no_values(parameters: &Option<RecordBatch>) -> Result<()> {
    match parameters {
        Some(values) if values.num_columns() > 0 => {
            Err(MeshError::invalid_parameters("the statement has no placeholders, and values were given"))
        }
        _ => Ok(()),
    }
}
