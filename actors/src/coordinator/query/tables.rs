//! Tables: parses the statement, once, and resolves the tables that it names.
//!
//! To a principal that may not know of a table it is as if the table did not exist. The audit learns what was named.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{ErrorCode, MeshError, Result, SourceName};

use super::{decision::request, state::Query};
use crate::{
    coordinator::catalog,
    policy::port::{AuthorizationRequest, Decided, decide},
    ports::planner::{ParsedStatement, References},
};

/// As [`resolve`]. `None` if parsing would hold up other work on these cores.
pub async fn resolve_on(query: &Query, changed: Option<SourceName>, cores: Cores) -> Result<Option<References>> {
    if cores != Cores::Shared || query.findings.lock().references.is_some() {
        return resolve(query, changed).await.map(Some);
    }
    if let Some(source) = changed {
        query.coordinator.catalog.renew(source).await;
    }
    let expanding = query.coordinator.catalog.expand_briefly(&query.session, query.get_native_sql());
    let (ctx, Some(sql)) = (query.ctx(), expanding.await?) else { return Ok(None) };
    let known = ctx.results.get().and_then(|cache| cache.find_statement(&sql));
    let Some(statement) = known.map_or_else(|| ctx.engine.parse_briefly(&sql), |known| Ok(Some(known)))? else {
        return Ok(None);
    };
    find_tables(query, statement).await.map(Some)
}

/// `changed`: a source whose tables are not what the catalog says.
pub async fn resolve(query: &Query, changed: Option<SourceName>) -> Result<References> {
    let known = &query.coordinator.catalog;
    if let Some(source) = changed {
        known.renew(source).await;
    }
    let parsed = query.findings.lock().references.as_ref().map(|references| references.statement.clone());
    let statement = match parsed {
        Some(statement) => statement,
        None => known.parse_with_views(&query.session, query.get_native_sql()).await?,
    };
    find_tables(query, statement).await
}

async fn find_tables(query: &Query, statement: Arc<dyn ParsedStatement>) -> Result<References> {
    let known = &query.coordinator.catalog;
    match known.references(&statement, &query.session).await {
        Ok(references) => {
            query.history.redacted(statement.redacted());
            query.findings.lock().references = Some(references.clone());
            Ok(references)
        }
        Err(error) if query.session.principal.is_admin() || !is_about_names(error.code) => Err(error),
        Err(error) => {
            let whole = known.view().catalog.clone();
            let tables = statement.tables(&whole);
            Err(unknown(query, tables.map(|tables| References { statement, catalog: whole, tables }).ok(), error)
                .await?)
        }
    }
}

fn is_about_names(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::UnknownTable | ErrorCode::AmbiguousTable | ErrorCode::NoEdge)
}

/// Returns the error for the caller. If the tables exist the denial goes to the audit. A policy actor is asked either
/// way, so that the time does not tell which it was.
async fn unknown(query: &Query, named: Option<References>, error: MeshError) -> Result<MeshError> {
    let named = named.and_then(|references| Some((request(query.id, &query.session, &references).ok()?, references)));
    let (authorization, references) = match named {
        Some((authorization, references)) => (authorization, Some(references)),
        None => (AuthorizationRequest::of(query.id, &query.session, vec![catalog::nothing()]), None),
    };
    if let (Decided::Denied(denial, _), Some(references)) = (decide(query.ctx(), &authorization).await?, references) {
        query.history.redacted(references.statement.redacted());
        let mut findings = query.findings.lock();
        (findings.references, findings.denial) = (Some(references), Some(denial));
    }
    Ok(error)
}
