//! Checks policies against the tables that this coordinator knows, and explains them to administrators. It does not
//! authorize statements: the policy role does.
//!
//! INVARIANT: every catalog table and system table is checked, each with the columns that the catalog has at that time.

use std::{collections::BTreeMap, sync::Arc};

use greylag_governance::policy::{
    Catalog, Policy, PolicyDecision, PolicyEngine, Question, ReferencedTable, RequestContext, Tagging,
};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, Result,
    admin::{AccessSummary, Explanation, TableExplanation},
    claims::Claims,
    level::Level,
    messages::control::{Action, TableName, Verdict},
    obligation::TableObligation,
    principal::Principal,
    schema::WireSchema,
    state::{Governance, GovernanceSettings},
};
use tokio::sync::{Mutex, oneshot};

use crate::{NodeCtx, coordinator::Coordinator, ports::planner, system_catalog};

/// The error of each invalid policy, by the policy's id.
pub type Problems = BTreeMap<String, MeshError>;

/// Caches the problems of the stored policies. With thousands of tables, Cedar needs seconds to find them.
#[derive(Default)]
pub struct ProblemCache(Mutex<Option<CachedProblems>>);

/// The problems that were found for one version of the policies and one catalog.
struct CachedProblems {
    decided_since: Epoch,
    catalog: Arc<planner::Catalog>,
    problems: Problems,
}

impl ProblemCache {
    /// Returns the problems of these policies. `governance` must come from the log, because a change that is only
    /// proposed can have the same epoch as another.
    pub async fn find_problems(&self, coordinator: &Coordinator, governance: &Governance) -> Result<Problems> {
        let catalog = coordinator.catalog.view().catalog.clone();
        // The lock is held during the check, so that concurrent readers share its result.
        let mut cached = self.0.lock().await;
        if let Some(cached) = &*cached
            && cached.decided_since == governance.decided_since
            && cached.catalog.sources == catalog.sources
        {
            return Ok(cached.problems.clone());
        }
        let problems = PolicyValidator::over(&coordinator.ctx, catalog.clone(), governance.clone()).problems().await?;
        *cached = Some(CachedProblems { decided_since: governance.decided_since, catalog, problems: problems.clone() });
        Ok(problems)
    }
}

/// Policies, tags and attributes, with the tables to check them against.
pub struct PolicyValidator {
    ctx: Arc<NodeCtx>,
    sources: Arc<planner::Catalog>,
    governance: Governance,
}

impl PolicyValidator {
    /// Creates a validator for all tables that the coordinator knows.
    pub fn of(coordinator: &Coordinator, governance: Governance) -> Self {
        Self::over(&coordinator.ctx, coordinator.catalog.view().catalog.clone(), governance)
    }

    /// Creates a validator for the given catalog, such as the tables that one statement can see.
    pub fn over(ctx: &Arc<NodeCtx>, sources: Arc<planner::Catalog>, governance: Governance) -> Self {
        Self { ctx: ctx.clone(), sources, governance }
    }

    /// Returns the number of tables a policy applies to if it is valid for all of them, else GL6003.
    pub async fn fits(self, id: &str, text: &str) -> Result<u64> {
        let policy = Policy::parse(id, text)?;
        // An older node could not parse it, and would deny everything.
        if policy.is_about_management() && self.ctx.mesh.state().level < Level::RESULTS {
            let message = format!("policy `{id}`: `Managed` needs protocol level {}", Level::RESULTS);
            return Err(MeshError::new(ErrorCode::LevelTooLow, message));
        }
        if policy.is_about_impersonation() {
            self.ctx.mesh.state().require_level(Level::GOVERNANCE, format_args!("policy `{id}`: `impersonate`"))?;
        }
        if let Some(named) = policy.named().filter(|named| *named != id) {
            let message = format!("policy `{id}`: its `@id` is `{named}`");
            return Err(MeshError::new(ErrorCode::InvalidPolicy, message));
        }
        let ctx = self.ctx.clone();
        away(&ctx, move || self.engine().0.check(&policy).map(|reached| reached as u64)).await?
    }

    /// Returns the policies that are invalid for some table, with the reason.
    pub async fn problems(self) -> Result<Problems> {
        let ctx = self.ctx.clone();
        away(&ctx, move || {
            let (engine, mut problems) = self.engine();
            for policy in engine.policies() {
                if let Err(problem) = engine.check(policy) {
                    problems.insert(policy.id.clone(), problem);
                }
            }
            problems
        })
        .await
    }

    /// Returns the decision for a statement that references these tables, and the result of each policy.
    pub async fn explain(self, epoch: Epoch, requested: Asked) -> Result<Explanation> {
        let ctx = self.ctx.clone();
        away(&ctx, move || {
            let decider = self.build_decider();
            let PolicyDecision { verdict, obligations, policies, notices } = decider.decide(&requested);
            let mut tables = Vec::new();
            if !requested.tables.is_empty() {
                for (table, words) in decider.ask(&requested, PolicyEngine::words)? {
                    let obligation = obligations.iter().find(|obligation| obligation.table == table);
                    let mut explanation =
                        TableExplanation { table, filter: None, masks: Vec::new(), hidden: Vec::new(), words };
                    show_obligation(&mut explanation, obligation);
                    tables.push(explanation);
                }
            }
            let Asked { action, at_unix_ms, .. } = requested;
            Ok(Explanation { action, verdict, epoch, at_unix_ms, policies, tables, notices })
        })
        .await?
    }

    /// Compiles the policies once, for a caller that has many questions about them.
    pub async fn into_decider(self) -> Result<Decider> {
        let ctx = self.ctx.clone();
        away(&ctx, move || self.build_decider()).await
    }

    fn build_decider(&self) -> Decider {
        let (engine, unreadable) = self.engine();
        Decider {
            engine,
            unreadable: unreadable.into_values().next(),
            settings: self.governance.settings.value.clone(),
        }
    }

    /// Builds the engine, and returns with it the policies that cannot be parsed. An older release may have accepted
    /// those.
    fn engine(&self) -> (PolicyEngine, Problems) {
        let mut unreadable = BTreeMap::new();
        let mut policies = Vec::new();
        for (id, stored) in &self.governance.policies {
            match Policy::parse_stored(id, &stored.text) {
                Ok(policy) => policies.push(policy),
                Err(error) => {
                    unreadable.insert(id.clone(), error);
                }
            }
        }
        let catalog = self.catalog();
        (PolicyEngine::new(Epoch(0), policies, &catalog, self.governance.attributes.clone()), unreadable)
    }

    fn catalog(&self) -> Catalog {
        let tags: Vec<Tagging> = self.governance.tags.iter().flat_map(|(tag, t)| Tagging::of(tag, &t.value)).collect();
        let mut catalog = Catalog::default();
        for (source, schema) in &self.sources.sources {
            for table in &schema.tables {
                let name =
                    TableName { source: source.to_string(), schema: table.schema.clone(), table: table.name.clone() };
                catalog.add_table(name, &WireSchema(table.every_column()), &tags);
            }
        }
        for (table, columns) in system_catalog::schemas() {
            let name = system_catalog::system_table(table);
            let columns = WireSchema(system_catalog::schema_of(&name).unwrap_or(columns));
            catalog.add_table(name, &columns, &tags);
        }
        catalog
    }
}

/// Decides as a policy actor would. Its decisions grant nothing.
pub struct Decider {
    engine: PolicyEngine,
    unreadable: Option<MeshError>,
    settings: GovernanceSettings,
}

impl Decider {
    fn ask<T>(&self, asked: &Asked, answer: impl FnOnce(&PolicyEngine, &Question<'_>) -> T) -> T {
        let referenced = asked.tables.iter().map(|table| ReferencedTable { table: table.clone(), columns: None });
        let request_context = &RequestContext::new(&self.settings, &asked.origin, &asked.claims, asked.at_unix_ms);
        let referenced = &referenced.collect::<Vec<_>>();
        answer(
            &self.engine,
            &Question { principal: &asked.principal, action: asked.action, referenced, request_context },
        )
    }

    fn decide(&self, asked: &Asked) -> PolicyDecision {
        let mut decision = self.ask(asked, PolicyEngine::decide);
        // An unreadable policy might forbid anything, so policy actors deny everything.
        if let Some(error) = &self.unreadable {
            decision.verdict = Verdict::Deny { reason: error.message.clone() };
        }
        decision
    }

    pub fn summarize(&self, asked: &Asked) -> AccessSummary {
        let PolicyDecision { verdict, obligations, policies, .. } = self.decide(asked);
        let mut summary = AccessSummary { policies, ..AccessSummary::default() };
        if let Verdict::Deny { reason } = verdict {
            return AccessSummary { denial: Some(reason), ..summary };
        }
        for obligation in &obligations {
            let table = &obligation.table;
            summary.row_filters.extend(obligation.filter.iter().map(|filter| format!("{table}: {filter}")));
            summary.masks.extend(obligation.masks.iter().map(|mask| format!("{}: {mask}", table.column(&mask.column))));
            summary.hidden.extend(obligation.hidden.iter().map(|hidden| table.column(&hidden.column)));
        }
        summary
    }
}

/// A request to explain a decision.
pub struct Asked {
    pub principal: Principal,
    pub action: Action,
    pub tables: Vec<TableName>,
    pub origin: String,
    pub at_unix_ms: u64,
    pub claims: Claims,
}

/// Sets the row filter, masks and hidden columns in a table's explanation. Without an obligation it has none.
pub fn show_obligation(explanation: &mut TableExplanation, obligation: Option<&TableObligation>) {
    explanation.filter = obligation.and_then(|obligation| obligation.filter.clone());
    explanation.masks = obligation.map(|obligation| obligation.masks.clone()).unwrap_or_default();
    explanation.hidden = obligation.map(|obligation| obligation.hidden.clone()).unwrap_or_default();
}

/// Runs long computations outside the async threads.
pub async fn away<T: Send + 'static>(ctx: &NodeCtx, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let (send, receive) = oneshot::channel();
    // If the caller is gone, the result is dropped.
    ctx.environment.blocking.run(Box::new(move || drop(send.send(work())))).await;
    receive.await.map_err(|_| MeshError::internal("a policy check ended without a result"))
}
