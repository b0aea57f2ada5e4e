//! Views: plans their queries and measures before they are stored, so that only those exist that work.

use std::{collections::BTreeSet, sync::Arc};

use greylag_cluster::environment::Cores;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    schema::WireSchema,
    state::{VIEWS_SCHEMA, Versioned, View, ViewQuery, Views},
    statement::Session,
};

use crate::{
    NodeCtx,
    coordinator::{Coordinator, statements::Statements},
    ports::planner::Catalog,
    task::computed,
};

/// Longest name, bytes, as for sources.
const NAME_BYTES_MAX: usize = 63;

/// The view with what its query reads and returns. GL6002 for an invalid name, or the error of its query.
pub(super) async fn planned(
    ctx: &Arc<NodeCtx>,
    coordinator: &Coordinator,
    session: &Session,
    mut views: Views,
    view: &View,
) -> Result<View> {
    let name = &view.name;
    let is_letter = |c: char| c.is_ascii_lowercase() || c == '_';
    let is_name = name.starts_with(is_letter) && name.chars().all(|c| is_letter(c) || c.is_ascii_digit());
    if !is_name || name.len() > NAME_BYTES_MAX {
        let message = format!("view `{name}`: a name has lower-case letters, digits and `_`, and no digit first");
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
    }
    let catalog = match ctx.mesh.state().find_organisation(name).filter(|_| !session.principal.is_admin()) {
        Some(own) => {
            views.retain(|name, _| own.owns_identifier(name));
            narrow_catalog(coordinator, session, view.sql.clone(), views.clone()).await?
        }
        None => coordinator.catalog.view().catalog.clone(),
    };
    let (engine, sql, known) = (ctx.engine.clone(), view.sql.clone(), views.clone());
    let parse = async move { engine.view(&sql, &catalog, &known) };
    let mut query = computed(&ctx.computing, Cores::One, "parsing", (), parse).await?;
    if uses_itself(name, &query, &views) {
        let message = format!("view `{name}` would use itself, through the views that it names");
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
    }
    let mut view = View { query: Some(query.clone()), ..view.clone() };
    views.insert(name.clone(), Versioned { version: 0, value: view.clone() });
    let all = format!("SELECT * FROM {VIEWS_SCHEMA}.{name}");
    let engine = ctx.engine.clone();
    let expand = async move { Ok(engine.expand(&all, &views)?.unwrap_or(all)) };
    let all = computed(&ctx.computing, Cores::One, "parsing", (), expand).await?;
    // Views are stored in the engine's SQL.
    let (statements, session) = (Statements::new(ctx.clone()), &session.for_own_statements());
    let described = statements.plan(session, &all, None).await?;
    if !described.parameters.fields().is_empty() {
        let message = format!("view `{name}`: its query has placeholders, for which nobody could give values");
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
    }
    for (measure, sql) in &view.measures {
        let computed = format!("SELECT {sql} AS measure FROM ({all}) AS \"{name}\"");
        statements.plan(session, &computed, None).await.map_err(|error| {
            let message = format!("measure `{measure}` of view `{name}`: {}", error.message);
            MeshError { message, ..error }
        })?;
    }
    query.columns = WireSchema(described.schema);
    view.query = Some(query);
    Ok(view)
}

/// Finds the query's tables as a statement of this session would, so that no error reveals others.
async fn narrow_catalog(
    coordinator: &Coordinator,
    session: &Session,
    sql: String,
    views: Views,
) -> Result<Arc<Catalog>> {
    let (engine, catalog, session) = (coordinator.ctx.engine.clone(), coordinator.catalog.clone(), session.clone());
    let resolve = async move {
        let statement = engine.parse(&engine.expand(&sql, &views)?.unwrap_or(sql))?;
        Ok(catalog.references(&statement, &session).await?.catalog)
    };
    computed(&coordinator.ctx.computing, Cores::One, "parsing", (), resolve).await
}

fn uses_itself(name: &str, query: &ViewQuery, views: &Views) -> bool {
    let (mut seen, mut open) = (BTreeSet::new(), vec![query]);
    while let Some(query) = open.pop() {
        if query.uses(name) {
            return true;
        }
        let used = views.iter().filter(|(other, _)| query.uses(other));
        open.extend(
            used.filter(|(other, _)| seen.insert(other.as_str())).filter_map(|(_, view)| view.value.query.as_ref()),
        );
    }
    false
}
