//! Compiles policies for the tables that this coordinator knows, and explains them to administrators. It does not
//! authorize statements: the policy role does.
//!
//! INVARIANT: every catalog table and system table is checked, each with the columns that the catalog has at that time.

use std::{collections::BTreeMap, sync::Arc};

use greylag_governance::policy::{
    Catalog, Policy, PolicyDecision, PolicyEngine, Question, ReferencedTable, RequestContext, Tagging, describe_view,
};
use greylag_protocol::{
    Epoch, MeshError, Result,
    admin::{AccessSummary, Explanation, TableExplanation},
    claims::Claims,
    messages::control::{Action, TableName, Verdict},
    obligation::TableObligation,
    principal::Principal,
    schema::WireSchema,
    state::{ControlState, Governance, GovernanceSettings},
};
use tokio::sync::oneshot;

use crate::{NodeCtx, coordinator::Coordinator, ports::planner, system_catalog};

/// The error of each policy that cannot be parsed, by the policy's id.
pub type Problems = BTreeMap<String, MeshError>;

/// Policies, tags and attributes, with the tables to check them against.
pub struct PolicyValidator {
    ctx: Arc<NodeCtx>,
    sources: Arc<planner::Catalog>,
    governance: Governance,
    /// The state whose views policies can name.
    views_of: Arc<ControlState>,
}

impl PolicyValidator {
    /// Creates a validator for all tables that the coordinator knows.
    pub fn of(coordinator: &Coordinator, governance: Governance) -> Self {
        Self::over(&coordinator.ctx, coordinator.catalog.view().catalog.clone(), governance)
    }

    /// Creates a validator for the given catalog, such as the tables that one statement can see.
    pub fn over(ctx: &Arc<NodeCtx>, sources: Arc<planner::Catalog>, governance: Governance) -> Self {
        Self { ctx: ctx.clone(), sources, governance, views_of: ctx.mesh.state() }
    }

    pub(super) fn with_views_of(self, views_of: Arc<ControlState>) -> Self {
        Self { views_of, ..self }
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
                    let mut explanation = TableExplanation {
                        table,
                        filter: None,
                        masks: Vec::new(),
                        hidden: Vec::new(),
                        words,
                        source_role: None,
                        behind_view: None,
                    };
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
    pub(super) fn engine(&self) -> (PolicyEngine, Problems) {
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

    pub(super) fn catalog(&self) -> Catalog {
        let tags: Vec<Tagging> = self.governance.tags.iter().flat_map(|(tag, t)| Tagging::of(tag, &t.value)).collect();
        let mut catalog = Catalog::default();
        for (source, schema) in &self.sources.sources {
            for table in &schema.tables {
                let name =
                    TableName { source: source.to_string(), schema: table.schema.clone(), table: table.name.clone() };
                catalog.add_table(name, &WireSchema(table.every_column()), &tags);
            }
        }
        for view in self.views_of.views.values().map(|view| describe_view(&view.value)) {
            catalog.add_table(view.table, &view.columns, &tags);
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
        match verdict {
            Verdict::Deny { reason } => AccessSummary { denial: Some(reason), policies, ..AccessSummary::default() },
            Verdict::Permit => summarize_permit(&obligations, policies),
        }
    }
}

pub fn summarize_permit(obligations: &[TableObligation], policies: Vec<String>) -> AccessSummary {
    let mut summary = AccessSummary { policies, ..AccessSummary::default() };
    for obligation in obligations {
        let table = &obligation.table;
        summary.row_filters.extend(obligation.filter.iter().map(|filter| format!("{table}: {filter}")));
        summary.masks.extend(obligation.masks.iter().map(|mask| format!("{}: {mask}", table.column(&mask.column))));
        summary.hidden.extend(obligation.hidden.iter().map(|hidden| table.column(&hidden.column)));
    }
    summary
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
