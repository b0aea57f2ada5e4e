//! Decision: whether the statement is permitted, and which row filters and masks apply. The request holds the tables'
//! columns as the plan will see them, so that nothing is planned that was not decided about.

use std::{sync::Arc, time::Duration};

use arrow::datatypes::{Schema, SchemaRef};
use greylag_protocol::{
    ErrorCode, MeshError, QueryId, Result, SourceName,
    messages::control::{RequestedTable, TableName},
    schema::{Dialect, SourceSchema, TableSchema, WireSchema},
    statement::Session,
    versions::AsOf,
};
use tokio::time::timeout;

use super::{restart::Restarts, state::Query};
use crate::{
    coordinator::system_tables,
    disclosure::is_kept_back,
    policy::port::{AuthorizationRequest, Decided, decide},
    ports::planner::{Catalog, Grant, References},
};

/// Longest wait for log entries that this node lacks, after an edge has refused a decision as outdated.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// GL2003 if a policy denies it, GL2004 if no policy node answers.
pub async fn authorize(query: &Query, references: &References, restarts: &Restarts) -> Result<Grant> {
    if restarts.was_outdated() {
        // Without a leader it is decided by what is known here, and the edge refuses once more.
        let _ = timeout(CATCH_UP_MAX, query.ctx().mesh.catch_up()).await;
    }
    let authorization = request(query.id, &query.session, references)?;
    let (ctx, decided) = (query.ctx(), decide(query.ctx(), &authorization).await?);
    let is_permitted = matches!(decided, Decided::Permitted(_));
    ctx.history.requests.note(query.id, &query.session, references, is_permitted, ctx.environment.clock.unix_ms());
    match decided {
        Decided::Permitted(grant) => {
            query.history.decided(grant.epoch(), is_kept_back(grant.obligations()));
            query.findings.lock().granted(grant.clone());
            if let Some(access) = &query.access {
                access.set(authorization, &grant);
            }
            Ok(grant)
        }
        Decided::Denied(denial, error) => {
            query.findings.lock().denial = Some(denial);
            Err(error)
        }
    }
}

/// The request to decide about a statement, whether it is to be run or only described. GL1002 for a table that has gone
/// from the catalog.
pub fn request(query: QueryId, session: &Session, references: &References) -> Result<AuthorizationRequest> {
    let tables = references.tables.iter().map(|table| requested(table, &references.catalog)).collect::<Result<_>>()?;
    let Session { principal, claims, .. } = session.clone();
    let action = references.statement.action();
    Ok(AuthorizationRequest { query, principal, action, origin: session.gateway.to_string(), tables, claims })
}

/// A table as a plan over this catalog would see it.
pub fn requested(table: &TableName, catalog: &Catalog) -> Result<RequestedTable> {
    let columns = match system_tables::schema_of(table) {
        Some(schema) => Some(schema),
        None => SourceName::new(table.source.clone()).ok().and_then(|source| {
            let source = catalog.sources.get(&source)?;
            let found = source.tables.iter().find(|t| t.schema == table.schema && t.name == table.table)?;
            Some(add_past_columns(found, source))
        }),
    };
    let gone = || MeshError::new(ErrorCode::UnknownTable, format!("table `{table}` is not known"));
    Ok(RequestedTable { table: table.clone(), columns: WireSchema(columns.ok_or_else(gone)?) })
}

/// The columns of a table, and those that only its past versions in the catalog have.
fn add_past_columns(table: &TableSchema, source: &SourceSchema) -> SchemaRef {
    let mut columns = table.every_column();
    let is_past = |other: &&TableSchema| {
        other.schema == table.schema && matches!(AsOf::split_name(&other.name), (name, Some(_)) if name == table.name)
    };
    let versions = source.tables.iter().take_while(|_| source.dialect == Dialect::DataFusion).filter(is_past);
    for past in versions.map(TableSchema::every_column) {
        let more = past.fields().iter().filter(|field| columns.field_with_name(field.name()).is_err());
        columns = Arc::new(Schema::new(columns.fields().iter().chain(more).cloned().collect::<Vec<_>>()));
    }
    columns
}
