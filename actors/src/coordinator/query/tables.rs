//! Tables: parses the statement, once, and resolves the tables that it names.
//!
//! To a principal that may not know of a table it is as if the table did not exist. The audit learns what was named.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{ErrorCode, MeshError, Result, messages::control::Decision};

use super::{decision::request, state::Query};
use crate::{
    coordinator::catalog,
    policy::port::{AuthorizationRequest, Decided, decide},
    ports::planner::{ParsedStatement, References},
};

/// What the names of a statement stand for.
pub(super) enum Resolved {
    Tables(References),
    /// The statement names tables that exist, but that its principal may not know of. The caller gets the `error` of an
    /// unknown table, and the audit log gets the rest.
    Hidden {
        error: MeshError,
        references: References,
        denial: Box<Decision>,
    },
}

/// Parses a text in the engine's SQL, with the queries of views in their place. Returns `None` if that would hold up
/// other work on these cores.
pub(super) async fn parse(query: &Query, sql: &str, cores: Cores) -> Result<Option<Arc<dyn ParsedStatement>>> {
    let catalog = &query.coordinator.catalog;
    if cores != Cores::Shared {
        return catalog.parse_with_views(&query.session, sql).await.map(Some);
    }
    let Some(sql) = catalog.expand_briefly(&query.session, sql).await? else { return Ok(None) };
    let ctx = query.ctx();
    let statement = match ctx.results.get().and_then(|cache| cache.find_statement(&sql)) {
        Some(statement) => Some(statement),
        None => ctx.engine.parse_briefly(&sql)?,
    };
    // The queries of nested views still have to be parsed, and may be long.
    Ok(statement.filter(|statement| statement.list_view_names().is_empty()))
}

/// Resolves the statement's names among the tables that its principal may know of.
pub(super) async fn resolve(query: &Query, statement: Arc<dyn ParsedStatement>) -> Result<Resolved> {
    match query.coordinator.catalog.references(&statement, &query.session).await {
        Ok(references) => {
            query.history.redacted(statement.redacted());
            Ok(Resolved::Tables(references))
        }
        Err(error) if query.session.principal.is_admin() || !is_about_names(error.code) => Err(error),
        Err(error) => find_hidden(query, statement, error).await,
    }
}

fn is_about_names(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownTable | ErrorCode::AmbiguousTable | ErrorCode::NoEdge)
}

/// Finds out whether the tables of an `error` about names exist after all. A policy actor is asked either way, so that
/// the time does not tell which it was.
async fn find_hidden(query: &Query, statement: Arc<dyn ParsedStatement>, error: MeshError) -> Result<Resolved> {
    let whole = query.coordinator.catalog.view().choose_catalog(&*statement).clone();
    if let Ok(tables) = statement.tables(&whole)
        && let references = (References { statement, catalog: whole, tables })
        && let Ok(authorization) = request(query.id, &query.session, &references)
        // The error of a decision that fails, as one about too wide a table does, would tell that the table exists.
        && let Ok(decided) = decide(query.ctx(), &unmark_withheld(authorization)).await
    {
        let Decided::Denied(denial, _) = decided else { return Err(error) };
        query.history.redacted(references.statement.redacted());
        return Ok(Resolved::Hidden { error, references, denial });
    }
    let about_nothing = AuthorizationRequest::of(query.id, &query.session, vec![catalog::nothing()]);
    decide(query.ctx(), &about_nothing).await?;
    Err(error)
}

/// Lets tables that cannot be read be decided about too, so that the audit log has their denial.
fn unmark_withheld(mut authorization: AuthorizationRequest) -> AuthorizationRequest {
    for table in &mut authorization.tables {
        if table.columns.find_withholding_reason().is_some() {
            table.columns = table.columns.without_columns();
        }
    }
    authorization
}
