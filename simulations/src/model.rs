//! The right answer to a statement: the policy engine and the query engine, called directly on the generated rows. No
//! actor, cache, network, worker or retry takes part. It does not judge the meaning of SQL; `tests/sql` does.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use arrow::{
    array::RecordBatch,
    datatypes::SchemaRef,
    util::display::{ArrayFormatter, FormatOptions},
};
use async_trait::async_trait;
use futures::TryStreamExt;
use greylag_actors::{
    policy::port::grant,
    ports::planner::{
        Catalog, EdgeDirectory, Fallback, Grant, ParsedStatement, PlanRequest, QueryEngine, SubqueryOpener,
        SubqueryPlan, SystemTables,
    },
};
use greylag_engine::{Engine, EngineConfig};
use greylag_governance::policy::{self, Policy, PolicyEngine, Question, ReferencedTable, RequestContext, Tagging};
use greylag_macros::outline_futures;
use greylag_protocol::{
    MeshError, NodeId, QueryId, Result, SourceName,
    messages::control::{Action, DecideRequest, RequestedTable},
    name::TableName,
    schema::Dialect,
    state::ControlState,
    statement::BatchStream,
};

use crate::{
    topology::Statement,
    world::source::{Sources, Version},
};

/// What policies see as `context.origin`.
pub const GATEWAY: &str = "flight";
pub const MINUTE_MS: u64 = 60_000;

/// Rows as text, or the error of a statement that is denied or cannot be computed.
pub type Answer = Result<Rc<Vec<String>>>;
/// Without the sources that a partial result lacks.
type Versions = BTreeMap<SourceName, Version>;

/// What an answer depends on besides its statement.
#[derive(Debug, Clone)]
pub struct Moment {
    pub versions: Versions,
    /// Unix minutes of all machines' clocks: policies may read the time.
    pub minutes: BTreeSet<u64>,
}

pub struct Parsed {
    statement: Arc<dyn ParsedStatement>,
    tables: Vec<RequestedTable>,
    pub sources: BTreeSet<SourceName>,
}

pub struct Model {
    engine: Engine,
    catalog: Arc<Catalog>,
    sources: Sources,
    /// From when everything was declared.
    state: Arc<ControlState>,
    policies: Vec<Policy>,
    salt: Arc<[u8]>,
    parsed: RefCell<BTreeMap<String, Rc<Parsed>>>,
    /// By text, principal and minute.
    grants: RefCell<BTreeMap<(String, String, u64), Result<Grant>>>,
    /// By text, obligations and versions.
    answers: RefCell<BTreeMap<(String, String, Versions), Answer>>,
}

impl Model {
    pub fn new(sources: Sources, state: Arc<ControlState>, salt: Arc<[u8]>) -> Result<Self> {
        let schemas =
            sources.iter().map(|(name, source)| (name.clone(), Arc::new(source.describe(Dialect::DataFusion))));
        let catalog = Arc::new(Catalog { sources: schemas.collect(), ..Catalog::default() });
        let engine = Engine::new(EngineConfig { target_partitions: 1, ..EngineConfig::default() })?;
        let (parsed, grants, answers) = Default::default();
        let policies = state.governance.policies.iter().map(|(id, stored)| Policy::parse_stored(id, &stored.text));
        let policies = policies.collect::<Result<_>>()?;
        Ok(Self { engine, catalog, sources, state, policies, salt, parsed, grants, answers })
    }

    pub fn parse_statement(&self, sql: &str) -> Result<Rc<Parsed>> {
        if let Some(parsed) = self.parsed.borrow().get(sql) {
            return Ok(parsed.clone());
        }
        let statement = self.engine.parse(self.engine.expand(sql, &self.state.views)?.as_deref().unwrap_or(sql))?;
        let request_table = |table: TableName| {
            let found = self.sources.values().flat_map(|source| &source.tables).find(|known| known.name == table);
            Ok(RequestedTable { columns: found.ok_or_else(refuse_statement)?.columns.clone(), table })
        };
        let tables: Vec<_> = statement.tables(&self.catalog)?.into_iter().map(request_table).collect::<Result<_>>()?;
        if statement.action() != Action::Select {
            return Err(refuse_statement());
        }
        let sources = tables.iter().map(|read| SourceName::new(&read.table.source)).collect::<Result<_>>()?;
        let parsed = Rc::new(Parsed { statement, tables, sources });
        self.parsed.borrow_mut().insert(sql.to_owned(), parsed.clone());
        Ok(parsed)
    }

    /// Every answer that is right for a statement that ran between two moments, without the `missing` sources.
    pub async fn list_answers(
        &self,
        statement: &Statement,
        began: &Moment,
        ended: &Moment,
        missing: &[String],
    ) -> Result<Vec<Answer>> {
        let parsed = self.parse_statement(&statement.sql)?;
        let mut combinations = vec![Versions::new()];
        for source in parsed.sources.iter().filter(|source| !missing.contains(&source.to_string())) {
            let extend = |others: Versions| {
                (began.versions[source]..=ended.versions[source])
                    .map(move |version| others.clone().into_iter().chain([(source.clone(), version)]).collect())
            };
            combinations = combinations.into_iter().flat_map(extend).collect();
        }
        let mut answers = Vec::new();
        for minute in began.minutes.union(&ended.minutes) {
            let key = (statement.sql.clone(), statement.principal.id.clone(), *minute);
            let decide = || self.decide_access(statement, &parsed, *minute);
            let grant = self.grants.borrow_mut().entry(key).or_insert_with(decide).clone();
            for versions in &combinations {
                answers.push(match &grant {
                    Ok(grant) => self.find_answer(&parsed, grant, versions).await,
                    Err(denial) => Err(denial.clone()),
                });
            }
        }
        Ok(answers)
    }

    fn decide_access(&self, statement: &Statement, parsed: &Parsed, minute: u64) -> Result<Grant> {
        let (governance, epoch) = (&self.state.governance, self.state.epoch);
        let tags: Vec<_> = governance.tags.iter().flat_map(|(tag, places)| Tagging::of(tag, &places.value)).collect();
        let catalog = policy::Catalog::of_asked(&parsed.tables, &tags);
        let engine = PolicyEngine::new(epoch, self.policies.clone(), &catalog, governance.attributes.clone());
        let request_context = RequestContext {
            origin: GATEWAY.into(),
            environment: governance.settings.value.environment.clone(),
            now_unix_ms: (minute * MINUTE_MS) as i64,
            utc_offset_minutes: governance.settings.value.utc_offset_minutes,
            claims: Default::default(),
        };
        let request = DecideRequest {
            query: QueryId(Default::default()),
            principal: statement.principal.clone(),
            action: Action::Select,
            origin: GATEWAY.into(),
            tables: parsed.tables.iter().map(|read| read.table.clone()).collect(),
            requested: parsed.tables.clone(),
            claims: Default::default(),
        };
        let referenced: Vec<_> =
            request.tables.iter().map(|table| ReferencedTable { table: table.clone(), columns: None }).collect();
        let (principal, request_context) = (&request.principal, &request_context);
        let decision =
            engine.decide(&Question { principal, action: Action::Select, referenced: &referenced, request_context });
        grant(vec![(request.clone(), decision.into_decision(request, epoch, NodeId(0)))], &self.salt)
    }

    async fn find_answer(&self, parsed: &Parsed, grant: &Grant, versions: &Versions) -> Answer {
        let key = (parsed.statement.text().to_owned(), format!("{:?}", grant.obligations()), versions.clone());
        if let Some(answer) = self.answers.borrow().get(&key) {
            return answer.clone();
        }
        let reader = Arc::new(DirectReader { sources: self.sources.clone(), versions: versions.clone() });
        let missing = parsed.sources.iter().filter(|source| !versions.contains_key(*source)).cloned().collect();
        let request = PlanRequest {
            grant: grant.clone(),
            statement: parsed.statement.clone(),
            parameters: None,
            fallback: Fallback { edges_only_read: true, whole_tables: true, one_node: true, ..Fallback::default() },
            workers: Default::default(),
            catalog: Arc::new(Catalog { missing, ..Catalog::clone(&self.catalog) }),
            options: Default::default(),
            system: reader.clone(),
            edges: reader.clone(),
            steps: Vec::new(),
        };
        let computing = async { self.engine.plan(&request).await?.execute(reader)?.try_collect::<Vec<_>>().await };
        let answer = computing.await.and_then(|batches| spell_rows(&batches)).map(Rc::new);
        self.answers.borrow_mut().insert(key, answer.clone());
        answer
    }
}

/// Floating-point numbers get seven digits: their sums depend on the order of the rows.
pub fn spell_rows(batches: &[RecordBatch]) -> Result<Vec<String>> {
    let (options, mut rows) = (FormatOptions::default().with_null("NULL"), Vec::new());
    let fail = |error| MeshError::internal(format!("a value cannot be shown: {error}"));
    for batch in batches {
        let first = rows.len();
        rows.resize(first + batch.num_rows(), String::new());
        for (at, column) in batch.columns().iter().enumerate() {
            let formatter = ArrayFormatter::try_new(column, &options).map_err(fail)?;
            let is_float = column.data_type().is_floating();
            for (row, text) in rows[first..].iter_mut().enumerate() {
                text.push_str(if at == 0 { "" } else { ", " });
                let start = text.len();
                formatter.value(row).write(text).map_err(fail)?;
                if is_float && let Ok(number) = text[start..].parse::<f64>() {
                    text.replace_range(start.., &format!("{number:.6e}"));
                }
            }
        }
    }
    Ok(rows)
}

fn refuse_statement() -> MeshError {
    MeshError::unsupported("only queries over the topology's `tables` can be simulated")
}

struct DirectReader {
    sources: Sources,
    versions: Versions,
}

#[async_trait]
#[outline_futures]
impl SubqueryOpener for DirectReader {
    async fn open(&self, SubqueryPlan { source, sql, schema, .. }: &SubqueryPlan) -> Result<BatchStream> {
        let rows = self.sources[source].compute_rows(sql, schema, self.versions[source]).await;
        Ok(Box::pin(futures::stream::iter([rows])))
    }

    fn accepts_join_keys(&self, _: &SourceName) -> bool {
        false
    }
}

#[async_trait]
#[outline_futures]
impl SystemTables for DirectReader {
    fn schemas(&self) -> Vec<(&'static str, SchemaRef)> {
        Vec::new()
    }

    async fn rows(&self, _: &str) -> Result<RecordBatch> {
        Err(refuse_statement())
    }
}

impl EdgeDirectory for DirectReader {
    fn edges(&self, _: &SourceName) -> Vec<NodeId> {
        Vec::new()
    }
}
