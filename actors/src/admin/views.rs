//! Plans the query and the measures of a view before it is stored, so that only working views exist.

use std::{collections::BTreeSet, sync::Arc};

use greylag_cluster::environment::Cores;
use greylag_protocol::{
    MeshError, Result,
    ids::RESERVED_NAMES,
    name::TableName,
    restricted::set_marks,
    schema::WireSchema,
    state::{VIEWS_SCHEMA, Versioned, View, ViewQuery, Views},
};

use super::draft::QueryChecker;
use crate::{policy::port::is_private, ports::planner::Catalog, task::computed};

/// Longest name of a view. Sources have the same limit.
const NAME_BYTES_MAX: usize = 63;

/// Returns the view with the tables that its query reads and the columns that it returns. Fails with GL6002 for an
/// invalid name, or with the error of the query.
pub(super) async fn planned(checker: &QueryChecker, mut views: Views, view: &View) -> Result<View> {
    let ctx = &checker.coordinator.ctx;
    let name = &view.name;
    let is_letter = |c: char| c.is_ascii_lowercase() || c == '_';
    let is_name = name.starts_with(is_letter) && name.chars().all(|c| is_letter(c) || c.is_ascii_digit());
    if !is_name || name.len() > NAME_BYTES_MAX {
        let message = format!("view `{name}`: a name has lower-case letters, digits and `_`, and no digit first");
        return Err(MeshError::invalid_resource(message));
    }
    let narrowed = match ctx.mesh.state().find_organisation(name) {
        Some(own) if !checker.session.principal.is_admin() => {
            views.retain(|name, _| own.owns_identifier(name));
            Some(narrow_catalog(checker.clone(), view.sql.clone(), views.clone()).await?)
        }
        _ => None,
    };
    if narrowed.is_none() {
        look_for_tables(checker.clone(), view.sql.clone(), views.clone()).await;
    }
    let whole = checker.get_catalog();
    let engine = ctx.engine.clone();
    let sql = view.sql.clone();
    let known = views.clone();
    let parse = async move {
        let catalog = narrowed.unwrap_or_else(|| whole.choose_catalog_for_text(&*engine, &sql));
        engine.view(&sql, &catalog, &known)
    };
    let mut query = computed(&ctx.computing, Cores::One, "parsing", (), parse).await?;
    if uses_itself(name, &query, &views) {
        let message = format!("view `{name}` would use itself, through the views that it names");
        return Err(MeshError::invalid_resource(message));
    }
    let mut view = View { query: Some(query.clone()), ..view.clone() };
    views.insert(name.clone(), Versioned { version: 0, value: view.clone() });
    let all = format!("SELECT * FROM {VIEWS_SCHEMA}.{name}");
    let engine = ctx.engine.clone();
    let expand = async move { Ok(engine.expand(&all, &views)?.unwrap_or(all)) };
    let all = computed(&ctx.computing, Cores::One, "parsing", (), expand).await?;
    let described = checker.plan(&all).await.map_err(|error| error.relocate(&all, &view.sql))?;
    if !described.parameters.fields().is_empty() {
        let message = format!("view `{name}`: its query has placeholders, for which nobody could give values");
        return Err(MeshError::invalid_resource(message));
    }
    if view.sharing.is_some() || view.materialized.is_some() {
        check_session_functions(checker.clone(), &view, all.clone()).await?;
    }
    for (measure, sql) in &view.measures {
        let computed = format!("SELECT {sql} AS measure FROM ({all}) AS \"{name}\"");
        checker.plan(&computed).await.map_err(|error| {
            error.relocate(&computed, sql).reword(|cause| format!("measure `{measure}` of view `{name}`: {cause}"))
        })?;
    }
    query.columns = WireSchema(set_marks(described.schema, &[], &[]));
    view.query = Some(query);
    Ok(view)
}

/// Functions such as `current_user` read system tables that the query does not name.
async fn check_session_functions(checker: QueryChecker, view: &View, sql: String) -> Result<()> {
    let ctx = checker.coordinator.ctx.clone();
    let resolving = async move { checker.resolve(&sql).await };
    let tables = computed(&ctx.computing, Cores::One, "parsing", (), resolving).await?.tables;
    let is_named = |table: &TableName| view.query.as_ref().is_some_and(|query| query.tables.contains(table));
    let mut implied =
        tables.iter().filter(|table| table.source == RESERVED_NAMES[0] && !table.is_view() && !is_named(table));
    match implied.find(|table| view.materialized.is_some() || is_private(&ctx.mesh.state(), table)) {
        None => Ok(()),
        Some(table) => Err(MeshError::invalid_resource(format!(
            "view `{}`: one of its functions reads `{table}`, whose rows depend on the reader; use a plain view",
            view.name
        ))),
    }
}

/// Has new files listed, as a statement would that names them. Planning reports whatever is still wrong then.
async fn look_for_tables(checker: QueryChecker, sql: String, views: Views) {
    let _ = narrow_catalog(checker, sql, views).await;
}

/// Returns the part of the catalog that the session may know of, as far as the query needs it.
async fn narrow_catalog(checker: QueryChecker, sql: String, views: Views) -> Result<Arc<Catalog>> {
    let ctx = checker.coordinator.ctx.clone();
    let resolve = async move {
        let expanded = checker.coordinator.ctx.engine.expand(&sql, &views)?.unwrap_or(sql);
        Ok(checker.resolve(&expanded).await?.catalog)
    };
    computed(&ctx.computing, Cores::One, "parsing", (), resolve).await
}

fn uses_itself(name: &str, query: &ViewQuery, views: &Views) -> bool {
    let mut seen = BTreeSet::new();
    let mut open = vec![query];
    while let Some(query) = open.pop() {
        if query.uses(name) {
            return true;
        }
        for (other, view) in views {
            if query.uses(other) && seen.insert(other.as_str()) {
                open.extend(view.value.query.as_ref());
            }
        }
    }
    false
}
