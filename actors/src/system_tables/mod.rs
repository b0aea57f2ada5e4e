//! The contents of `system.*`, read when a plan scans them: the replicated state of this node, the catalog, and reports
//! of live nodes about their statements, actors and history. A node that does not reply in time is left out.

mod access;
mod audited;
mod cells;
mod columns;
mod declared;
mod files;
mod gather;
mod governed;
mod known;
mod observed;
mod past;
pub mod postgres;
#[cfg(test)]
mod reference_test;
mod references;
mod relations;
mod resources;
mod scheduled;

use std::sync::Arc;

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use async_trait::async_trait;
use greylag_macros::outline_futures;
pub use greylag_ports::system_tables::system_table;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    ids::RESERVED_NAMES,
    messages::control::TableName,
    schema::WireSchema,
    state::ResourceId,
    statement::{BatchStream, Session},
};

use tokio::sync::OnceCell;

use self::known::Known;
use crate::{
    coordinator::Coordinator,
    management::{Manager, policy_validator::ProblemCache},
    ports::planner::{ScanConditions, SystemTables},
};

pub use columns::TABLES;

/// Names and schemas of the system tables. Those of `system` have no schema in their names.
pub fn schemas() -> Vec<(&'static str, SchemaRef)> {
    TABLES.iter().map(|(name, columns)| (*name, columns::schema(name, columns))).chain(postgres::schemas()).collect()
}

/// The tables as one principal sees them.
pub struct Tables {
    coordinator: Arc<Coordinator>,
    session: Session,
    /// Read once for a statement that names several of these tables.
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

    /// Whether the reader manages a resource, and so sees its options and errors.
    async fn identify_manager(&self) -> impl Fn(ResourceId) -> bool + Send + use<> {
        let manager = Manager::identify(&self.coordinator.ctx, &self.session).await;
        move |id| manager.as_ref().is_ok_and(|manager| manager.check_id(&id).is_ok())
    }

    async fn known(&self) -> Result<&Known> {
        self.known.get_or_try_init(|| known::known(&self.coordinator, &self.session)).await
    }
}

/// Columns of a system table by its full name, as policies see them; `None` for any other table.
pub fn schema_of(table: &TableName) -> Option<SchemaRef> {
    let [source, system, _] = RESERVED_NAMES;
    if table.source != source {
        return None;
    }
    if table.schema != system {
        return postgres::schema_of(&format!("{}.{}", table.schema, table.table));
    }
    let (name, columns) = TABLES.iter().find(|(name, _)| *name == table.table)?;
    let parent = columns::find_parent(name).map(|parent| [system.to_owned(), parent.to_owned()]);
    Some(WireSchema(columns::schema(name, columns)).with_ancestors(parent.as_slice()).0)
}

#[async_trait]
#[outline_futures]
impl SystemTables for Tables {
    fn schemas(&self) -> Vec<(&'static str, SchemaRef)> {
        schemas()
    }

    fn get_session(&self) -> Option<&Session> {
        Some(&self.session)
    }

    fn uses_conditions(&self, table: &str) -> bool {
        table == "access" || table.ends_with("_history")
    }

    async fn scan(&self, table: &str, conditions: &ScanConditions) -> Result<BatchStream> {
        let (coordinator, reader) = (&self.coordinator, &self.session.principal);
        match table {
            "access" => access::scan_access(coordinator, reader, conditions).await,
            _ if self.uses_conditions(table) => past::scan_table(&coordinator.ctx, table, reader, conditions),
            _ => Ok(Box::pin(futures::stream::iter([self.rows(table).await]))),
        }
    }

    async fn rows(&self, table: &str) -> Result<RecordBatch> {
        let (coordinator, reader) = (&self.coordinator, &self.session.principal);
        match table {
            "nodes" => resources::nodes(coordinator, coordinator.ctx.mesh.health().await),
            "roles" => resources::roles(coordinator),
            "sources" => {
                coordinator.health.ping_new_edges().await;
                resources::sources(coordinator, self.identify_manager().await, &gather::circuits(coordinator).await)
            }
            "tables" => resources::tables(self.known().await?, reader),
            "views" => resources::views(coordinator, self.known().await?, reader),
            "columns" => resources::columns(coordinator, self.known().await?),
            "queries" => observed::queries(table, gather::queries(coordinator, reader).await),
            "subqueries" => observed::subqueries(table, gather::subqueries(coordinator, reader).await),
            "actors" => observed::actors(gather::actors(coordinator).await),
            "bounds" => observed::bounds(gather::bounds(coordinator).await, reader),
            "policies" => governed::policies(coordinator, &self.policy_problems).await,
            "tags" => governed::tags(coordinator),
            "attributes" => governed::attributes(coordinator),
            "keys" => governed::keys(coordinator),
            "tokens" => governed::tokens(coordinator),
            "circuits" => observed::circuits(gather::circuits(coordinator).await, reader),
            "audit" => audited::audit(table, gather::audit(coordinator).await, reader),
            "decisions" => audited::decisions(gather::audit(coordinator).await),
            "events" => observed::events(table, gather::events(coordinator).await),
            "usage" => observed::usage(table, gather::usage(coordinator).await, reader),
            "files" => files::gather_files(coordinator, reader).await,
            "links" => observed::list_links(coordinator.ctx.mesh.collect_reports().await),
            "terms" => declared::list_terms(&coordinator.ctx.mesh.state()),
            "dashboards" => declared::list_panels(&coordinator.ctx.mesh.state(), self.known().await?, reader),
            "relations" => relations::list_relations(&coordinator.ctx, self.known().await?, reader).await,
            "materialized_views" => {
                scheduled::list_views(&coordinator.ctx, self.known().await?, self.identify_manager().await)
            }
            "contracts" => {
                scheduled::list_promises(&coordinator.ctx, self.known().await?, self.identify_manager().await)
            }
            "triggers" => scheduled::list_triggers(&coordinator.ctx, self.identify_manager().await),
            "quotas" => resources::quotas(coordinator),
            postgres::TIME_ZONES => postgres::list_time_zones(coordinator.ctx.environment.clock.unix_ms()),
            name if name.contains('.') => postgres::rows(name, &self.known().await?.tables, &self.session),
            _ => Err(MeshError::new(ErrorCode::UnknownTable, format!("unknown table `system.{table}`"))),
        }
    }
}
