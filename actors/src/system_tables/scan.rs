//! Serves the system tables to one statement: finds the table that a plan scans, and calls the function that makes its
//! rows.

use std::sync::Arc;

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use async_trait::async_trait;
use futures::{StreamExt, stream};
use greylag_macros::outline_futures;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    state::ResourceId,
    statement::{BatchStream, Session},
};
use tokio::sync::OnceCell;

use super::{
    access, audit, catalog, contracts, dashboards, events, files, governance, history::HistoryScan, known::Known, mesh,
    pools, postgres, problems, relations, scheduled, sources, statements, usage,
};
use crate::{
    coordinator::{Coordinator, gather},
    management::{Manager, review::ProblemCache},
    ports::planner::{ScanConditions, SystemTables},
    system_catalog::{
        self, SystemTable,
        audit::AUDIT,
        mesh::EVENTS,
        statements::{QUERIES, SUBQUERIES},
        usage::USAGE,
    },
};

/// The system tables as one principal sees them.
pub struct Tables {
    coordinator: Arc<Coordinator>,
    session: Session,
    /// The tables that the principal may know of. A statement lists them once, however many system tables it scans.
    known: OnceCell<Known>,
    policy_problems: Arc<ProblemCache>,
}

impl Tables {
    pub fn new(coordinator: Arc<Coordinator>, session: Session) -> Self {
        Self { coordinator, session, known: OnceCell::new(), policy_problems: Arc::default() }
    }

    /// Shares the result of checking all policies with other statements.
    pub(crate) fn with_problem_cache(self, policy_problems: Arc<ProblemCache>) -> Self {
        Self { policy_problems, ..self }
    }

    /// Reads a table of the schema `system` as one batch.
    async fn read_table(&self, table: SystemTable) -> Result<RecordBatch> {
        let coordinator = &self.coordinator;
        let ctx = &coordinator.ctx;
        let reader = &self.session.principal;
        match table {
            SystemTable::Nodes => mesh::list_nodes(ctx, ctx.mesh.health().await),
            SystemTable::Problems => {
                problems::list_problems(ctx, reader, self.list_known(), self.identify_manager().await).await
            }
            SystemTable::Roles => mesh::list_roles(&ctx.mesh.state()),
            SystemTable::Links => mesh::list_links(&ctx.mesh.collect_reports().await),
            SystemTable::Actors => mesh::list_actors(gather::actors(coordinator).await),
            SystemTable::Bounds => mesh::list_bounds(gather::bounds(coordinator).await, reader),
            SystemTable::Events => events::list_events(&EVENTS, gather::events(coordinator).await),
            SystemTable::Sources => {
                coordinator.health.ping_new_edges().await;
                let manages = self.identify_manager().await;
                let circuits = gather::circuits(coordinator).await;
                sources::list_sources(coordinator, manages, &circuits)
            }
            SystemTable::Circuits => sources::list_circuits(gather::circuits(coordinator).await, reader),
            SystemTable::Files => files::list_files(coordinator, reader).await,
            SystemTable::Tables => catalog::list_tables(self.list_known().await?, reader),
            SystemTable::Columns => catalog::list_columns(ctx, self.list_known().await?),
            SystemTable::Views => catalog::list_views(ctx, self.list_known().await?, reader).await,
            SystemTable::Terms => catalog::list_terms(&ctx.mesh.state()),
            SystemTable::Dashboards => dashboards::list_panels(&ctx.mesh.state(), self.list_known().await?, reader),
            SystemTable::Relations => {
                relations::list_relations(coordinator, self.list_known().await?, &self.session).await
            }
            SystemTable::MaterializedViews => {
                scheduled::list_views(ctx, self.list_known().await?, self.identify_manager().await)
            }
            SystemTable::Contracts => {
                contracts::list_promises(coordinator, self.list_known().await?, self.identify_manager().await).await
            }
            SystemTable::WrittenTables => super::written::list_relations(self.list_known().await?, reader),
            SystemTable::Triggers => scheduled::list_triggers(ctx, self.identify_manager().await),
            SystemTable::Queries => statements::list_queries(&QUERIES, gather::queries(coordinator, reader).await),
            SystemTable::Subqueries => {
                statements::list_subqueries(&SUBQUERIES, gather::subqueries(coordinator, reader).await)
            }
            SystemTable::Usage => usage::list_usage(&USAGE, gather::usage(coordinator).await, reader),
            SystemTable::Pools => pools::list_pools(&ctx.mesh.state(), &gather::pools(coordinator).await, reader),
            SystemTable::Quotas => usage::list_quotas(ctx),
            SystemTable::Policies => governance::list_policies(coordinator, &self.policy_problems).await,
            SystemTable::Tags => governance::list_tags(coordinator, &self.policy_problems).await,
            SystemTable::Attributes => governance::list_attributes(&ctx.mesh.state()),
            SystemTable::Keys => governance::list_keys(&ctx.mesh.state()),
            SystemTable::Tokens => governance::list_tokens(&ctx.mesh.state()),
            SystemTable::Audit => audit::list_records(&AUDIT, gather::audit(coordinator).await, reader),
            SystemTable::Decisions => audit::list_decisions(gather::audit(coordinator).await),
            // These tables can be too large for one batch, so only `scan` reads them.
            SystemTable::Access
            | SystemTable::QueryHistory
            | SystemTable::SubqueryHistory
            | SystemTable::EventHistory
            | SystemTable::UsageHistory
            | SystemTable::AuditHistory
            | SystemTable::LoadHistory => Err(report_unknown_table(table.name())),
        }
    }

    /// Returns a test of whether the reader manages a resource, and so may see its options and errors.
    async fn identify_manager(&self) -> impl Fn(ResourceId) -> bool + Send + use<> {
        let manager = Manager::identify(&self.coordinator.ctx, &self.session).await;
        move |id| manager.as_ref().is_ok_and(|manager| manager.check_id(&id).is_ok())
    }

    async fn list_known(&self) -> Result<&Known> {
        self.known.get_or_try_init(|| Known::list(&self.coordinator, &self.session)).await
    }
}

#[async_trait]
#[outline_futures]
impl SystemTables for Tables {
    fn schemas(&self) -> Vec<(&'static str, SchemaRef)> {
        system_catalog::schemas()
    }

    fn find_schema(&self, table: &str) -> Option<SchemaRef> {
        match SystemTable::find(table) {
            Some(declared) => Some(declared.get_declaration().schema()),
            None => greylag_ports::postgres_catalog::schema_of(table),
        }
    }

    fn get_session(&self) -> Option<&Session> {
        Some(&self.session)
    }

    fn uses_conditions(&self, table: &str) -> bool {
        table == SystemTable::Access.name() || table.ends_with("_history")
    }

    async fn scan(&self, table: &str, conditions: &ScanConditions) -> Result<BatchStream> {
        let reader = &self.session.principal;
        let history = HistoryScan { ctx: &self.coordinator.ctx, reader, conditions };
        match SystemTable::find(table) {
            Some(SystemTable::Access) => access::scan_access(&self.coordinator, reader, conditions).await,
            Some(SystemTable::QueryHistory) => Ok(history.scan_queries()),
            Some(SystemTable::SubqueryHistory) => Ok(history.scan_subqueries()),
            Some(SystemTable::EventHistory) => Ok(history.scan_events()),
            Some(SystemTable::UsageHistory) => Ok(history.scan_usage()),
            Some(SystemTable::AuditHistory) => Ok(history.scan_audit()),
            Some(SystemTable::LoadHistory) => Ok(history.scan_load()),
            _ => Ok(stream::iter([self.rows(table).await]).boxed()),
        }
    }

    async fn rows(&self, table: &str) -> Result<RecordBatch> {
        if let Some(declared) = SystemTable::find(table) {
            return self.read_table(declared).await;
        }
        if table == postgres::TIME_ZONES {
            return postgres::list_time_zones(self.coordinator.ctx.environment.clock.unix_ms());
        }
        if table.contains('.') {
            return postgres::rows(table, &self.list_known().await?.tables, &self.session);
        }
        Err(report_unknown_table(table))
    }
}

fn report_unknown_table(table: &str) -> MeshError {
    MeshError::new(ErrorCode::UnknownTable, format!("unknown table `system.{table}`"))
}
