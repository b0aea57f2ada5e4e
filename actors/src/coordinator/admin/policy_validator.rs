//! Checks policies against the tables that this coordinator knows, and explains them to administrators. It does not
//! authorize statements: the policy role does.
//!
//! INVARIANT: every catalog table and system table is checked, each with the columns that the catalog has at that time.

use std::{collections::BTreeMap, sync::Arc};

use greylag_governance::policy::{
    Catalog, Policy, PolicyDecision, PolicyEngine, Question, ReferencedTable, RequestContext, TableFacts, Tagging,
};
use greylag_protocol::{
    Epoch, ErrorCode, MeshError, Result,
    admin::{Explanation, TableExplanation},
    claims::Claims,
    messages::control::{Action, TableName, Verdict},
    principal::Principal,
    schema::WireSchema,
    state::Governance,
};
use tokio::sync::oneshot;

use crate::{
    NodeCtx,
    coordinator::{Coordinator, system_tables},
    ports::planner,
};

/// Policies, tags and attributes, with the tables to check them against.
pub struct PolicyValidator {
    ctx: Arc<NodeCtx>,
    sources: Arc<planner::Catalog>,
    governance: Governance,
}

impl PolicyValidator {
    pub fn of(coordinator: &Coordinator, governance: Governance) -> Self {
        Self::over(&coordinator.ctx, coordinator.catalog.view().catalog.clone(), governance)
    }

    /// Checks against the tables that one statement can see.
    pub fn over(ctx: &Arc<NodeCtx>, sources: Arc<planner::Catalog>, governance: Governance) -> Self {
        Self { ctx: ctx.clone(), sources, governance }
    }

    /// Returns the number of tables a policy applies to if it is valid for all of them, else GL6003.
    pub async fn fits(self, id: &str, text: &str) -> Result<u64> {
        let policy = Policy::parse(id, text)?;
        if let Some(named) = policy.named().filter(|named| *named != id) {
            let message = format!("policy `{id}`: its `@id` is `{named}`");
            return Err(MeshError::new(ErrorCode::InvalidPolicy, message));
        }
        let ctx = self.ctx.clone();
        away(&ctx, move || self.engine().0.check(&policy).map(|reached| reached as u64)).await?
    }

    /// Returns the policies that are invalid for some table, with the reason.
    pub async fn problems(self) -> Result<BTreeMap<String, MeshError>> {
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
            let (engine, unreadable) = self.engine();
            let referenced: Vec<_> =
                requested.tables.into_iter().map(|table| ReferencedTable { table, columns: None }).collect();
            let settings = &self.governance.settings.value;
            let request_context = RequestContext {
                origin: requested.origin,
                environment: settings.environment.clone(),
                now_unix_ms: i64::try_from(requested.at_unix_ms).unwrap_or(i64::MAX),
                utc_offset_minutes: settings.utc_offset_minutes,
                claims: requested.claims,
            };
            let (principal, action) = (&requested.principal, requested.action);
            let question = Question { principal, action, referenced: &referenced, request_context: &request_context };
            let PolicyDecision { mut verdict, obligations, policies, notices } = engine.decide(&question);
            // An unreadable policy might forbid anything, so policy actors deny everything.
            if let Some(error) = unreadable.into_values().next() {
                verdict = Verdict::Deny { reason: error.message };
            }
            let mut tables = Vec::new();
            if !referenced.is_empty() {
                for (table, words) in engine.words(&question)? {
                    let of = obligations.iter().find(|obligation| obligation.table == table).cloned();
                    let (filter, masks, hidden) = of.map(|o| (o.filter, o.masks, o.hidden)).unwrap_or_default();
                    tables.push(TableExplanation { table, filter, masks, hidden, words });
                }
            }
            Ok(Explanation { action, verdict, epoch, at_unix_ms: requested.at_unix_ms, policies, tables, notices })
        })
        .await?
    }

    /// Also returns the policies that cannot be parsed: an older release may have accepted them.
    fn engine(&self) -> (PolicyEngine, BTreeMap<String, MeshError>) {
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
                let (schema, table_name) = (table.schema.clone(), table.name.clone());
                let name = TableName { source: source.to_string(), schema, table: table_name };
                catalog.add_table(name, &WireSchema(table.every_column()), &tags);
            }
        }
        for (table, columns) in system_tables::schemas() {
            let name = system_tables::system_table(table);
            catalog.insert(TableFacts::new(name, columns.fields().iter().map(AsRef::as_ref), &tags));
        }
        catalog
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

/// Runs long computations outside the async threads.
async fn away<T: Send + 'static>(ctx: &NodeCtx, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let (send, receive) = oneshot::channel();
    // If the caller is gone, the result is dropped.
    ctx.environment.blocking.run(Box::new(move || drop(send.send(work())))).await;
    receive.await.map_err(|_| MeshError::internal("a policy check ended without a result"))
}
