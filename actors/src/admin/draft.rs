//! Plans the queries of views and panels: in the mesh as it is, or as it would be with the rest of their file.

use std::{collections::BTreeSet, sync::Arc};

use greylag_cluster::environment::Cores;
use greylag_protocol::{
    QueryId, Result,
    lineage::QueryLineage,
    state::Views,
    statement::{Session, StatementInfo},
};
use uuid::Uuid;

use crate::{
    coordinator::{
        Coordinator,
        catalog::{core::CatalogView, narrow_catalog, requested},
        query::{decision, planning},
        statements::Statements,
    },
    policy::port::{Decided, Rehearsal, decide_in},
    ports::planner::{Catalog, Growth, PlanRequest, QueryEngine, References},
    task::computed,
};

/// Policies and tables that are not stored yet.
pub(super) struct Draft {
    pub rehearsal: Rehearsal,
    pub catalog: Arc<CatalogView>,
}

#[derive(Clone)]
pub(super) struct QueryChecker {
    pub coordinator: Arc<Coordinator>,
    pub session: Session,
    draft: Option<Arc<Draft>>,
}

impl QueryChecker {
    pub(super) fn new(coordinator: Arc<Coordinator>, session: &Session, draft: Option<Draft>) -> Self {
        // Views are stored in the engine's SQL, whatever the session's dialect is.
        Self { coordinator, session: session.for_own_statements(), draft: draft.map(Arc::new) }
    }

    pub(super) fn get_catalog(&self) -> Arc<CatalogView> {
        self.draft.as_ref().map_or_else(|| self.coordinator.catalog.view(), |draft| draft.catalog.clone())
    }

    /// Finds a query's tables as a statement of the session would, so that no error reveals others. This may compute
    /// for long.
    pub(super) async fn resolve(&self, sql: &str) -> Result<References> {
        let statement = self.coordinator.ctx.engine.parse(sql)?;
        let Some(draft) = &self.draft else {
            return self.coordinator.catalog.references(&statement, &self.session).await;
        };
        let mut catalog: Arc<Catalog> = draft.catalog.choose_catalog(&*statement).clone();
        if !self.session.principal.is_admin() {
            let mut known = BTreeSet::new();
            for table in statement.candidates(&catalog) {
                if draft.rehearsal.shows(&self.session, requested(&table, &catalog)?)? {
                    known.insert(table);
                }
            }
            catalog = Arc::new(narrow_catalog(&catalog, &known));
        }
        Ok(References { tables: statement.tables(&catalog)?, statement, catalog })
    }

    /// Plans a query in which the views have been replaced.
    pub(super) async fn plan(&self, sql: &str) -> Result<StatementInfo> {
        let ctx = &self.coordinator.ctx;
        if let Some(draft) = self.draft.clone().or_else(|| self.draft_without_roles()) {
            let checker = Self { draft: Some(draft.clone()), ..self.clone() };
            let sql = sql.to_owned();
            let planning = async move { checker.plan_in_draft(&draft, &sql).await };
            if let Some(described) = computed(&ctx.computing, Cores::One, "planning", (), planning).await? {
                return Ok(described);
            }
        }
        Statements::new(ctx.clone()).plan(&self.session, sql, None).await
    }

    /// See [`QueryEngine::trace_growth`]. Returns `None` if only an edge can tell the columns of
    /// a table.
    pub(super) async fn trace_growth(&self, sql: String, views: Views, column: usize) -> Result<Option<Growth>> {
        self.inspect(sql, views, move |engine, request| engine.trace_growth(request, column)).await
    }

    /// Does the same with [`QueryEngine::trace_lineage`].
    pub(super) async fn trace_lineage(&self, sql: String, views: Views) -> Result<Option<QueryLineage>> {
        self.inspect(sql, views, |engine, request| engine.trace_lineage(request)).await
    }

    async fn inspect<T: Send + 'static>(
        &self,
        sql: String,
        views: Views,
        trace: impl FnOnce(&dyn QueryEngine, &PlanRequest) -> Result<T> + Send + 'static,
    ) -> Result<Option<T>> {
        let ctx = self.coordinator.ctx.clone();
        let draft = self.draft.clone().unwrap_or_else(|| self.draft_present_state());
        let checker = Self { draft: Some(draft.clone()), ..self.clone() };
        let tracing = async move {
            let engine = &checker.coordinator.ctx.engine;
            let sql = engine.expand(&sql, &views)?.unwrap_or(sql);
            let request = checker.request_plan(&draft, &sql).await?;
            request.map(|request| trace(&**engine, &request)).transpose()
        };
        computed(&ctx.computing, Cores::One, "planning", (), tracing).await
    }

    /// Returns the present state as a draft if any source has `user_role`. A statement would need the
    /// caller's role there, and the view would get only the columns of that role.
    fn draft_without_roles(&self) -> Option<Arc<Draft>> {
        self.coordinator.ctx.mesh.state().sources.values().find(|source| source.spec.has_user_roles())?;
        Some(self.draft_present_state())
    }

    fn draft_present_state(&self) -> Arc<Draft> {
        let ctx = &self.coordinator.ctx;
        let rehearsal = Rehearsal::for_draft(ctx.mesh.state(), ctx.environment.clock.unix_ms());
        Arc::new(Draft { rehearsal, catalog: self.get_catalog() })
    }

    /// Returns `None` if only an edge can tell the columns of a table.
    async fn plan_in_draft(&self, draft: &Draft, sql: &str) -> Result<Option<StatementInfo>> {
        let Some(request) = self.request_plan(draft, sql).await? else { return Ok(None) };
        let plan = self.coordinator.ctx.engine.plan(&request).await?;
        Ok(Some(StatementInfo { query: None, schema: plan.schema(), parameters: plan.parameters() }))
    }

    async fn request_plan(&self, draft: &Draft, sql: &str) -> Result<Option<PlanRequest>> {
        let ctx = &self.coordinator.ctx;
        let references = self.resolve(sql).await?;
        let request = decision::request(QueryId(Uuid::nil()), &self.session, &references)?;
        let has_bare_table = request.tables.iter().any(|table| table.columns.0.fields().is_empty());
        if has_bare_table || !references.statement.past_tables(&references.catalog).is_empty() {
            return Ok(None);
        }
        let grant = match decide_in(ctx, &request, Some(&draft.rehearsal)).await? {
            Decided::Permitted(grant) => grant,
            Decided::Denied(_, error) => return Err(error),
        };
        Ok(Some(planning::request(&self.coordinator, &self.session, &references, &grant)))
    }
}
