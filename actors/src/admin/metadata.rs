//! Validates descriptions, terms and dashboards, and turns `COMMENT ON` into a description.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    messages::control::TableName,
    name::{dotted, quote_identifier, read},
    sql::Commented,
    state::{Dashboard, Description, GlossaryTerm, Panel, ResourceId, VIEWS_SCHEMA, Views},
    statement::Session,
};

use super::draft::QueryChecker;
use crate::{
    coordinator::{Coordinator, catalog::requested},
    management::Manager,
    system_tables::system_table,
    task::computed,
};

const NAME_CHARS_MAX: usize = 100;
const PANELS_MAX: usize = 24;

pub(super) fn check_description(Description { name, .. }: &Description) -> Result<()> {
    let parts = read(name).unwrap_or_default();
    let written = dotted(parts.iter().map(|part| part.text.as_str()));
    match parts.len() {
        1 | 3 | 4 if written == *name => Ok(()),
        1 | 3 | 4 => Err(MeshError::invalid_resource(format!("description `{name}`: write this name as `{written}`"))),
        _ => Err(MeshError::invalid_resource(format!(
            "description `{name}`: its name must be `source`, `source.schema.table` or `source.schema.table.column`; \
             that of a view is `greylag.{VIEWS_SCHEMA}.name`"
        ))),
    }
}

/// Checks a term's name. It may not contain a comma, because lists of terms are written with commas.
pub(super) fn check_term(term: &GlossaryTerm) -> Result<()> {
    check_name("term", &term.name)?;
    if term.name.contains(',') {
        Err(MeshError::invalid_resource(format!("term `{}`: a name has no comma", term.name)))
    } else {
        Ok(())
    }
}

fn check_name(kind: &str, name: &str) -> Result<()> {
    if !(1..=NAME_CHARS_MAX).contains(&name.chars().count()) || name.trim() != name || name.contains(char::is_control) {
        return Err(MeshError::invalid_resource(format!(
            "{kind} `{name}`: a name has 1 to {NAME_CHARS_MAX} characters, without blanks at its ends"
        )));
    }
    Ok(())
}

/// Returns the dashboard with the tables that each panel reads. Fails with GL6002 for an invalid field, or with the
/// error of a panel's query.
pub(super) async fn plan_dashboard(
    checker: &QueryChecker,
    views: &Views,
    mut dashboard: Dashboard,
) -> Result<Dashboard> {
    let name = &dashboard.name;
    check_name("dashboard", name)?;
    if !(1..=PANELS_MAX).contains(&dashboard.panels.len()) {
        return Err(MeshError::invalid_resource(format!("dashboard `{name}`: it needs 1 to {PANELS_MAX} panels")));
    }
    for panel in &mut dashboard.panels {
        panel.tables = plan_panel(checker, views, panel).await.map_err(|error| MeshError {
            message: format!("panel `{}` of dashboard `{name}`: {}", panel.title, error.message),
            ..error
        })?;
    }
    Ok(dashboard)
}

async fn plan_panel(checker: &QueryChecker, views: &Views, panel: &Panel) -> Result<Vec<TableName>> {
    if !(1..=12).contains(&panel.width) {
        return Err(MeshError::invalid_resource("`width` must be from 1 to 12"));
    }
    let ctx = &checker.coordinator.ctx;
    let whole = checker.get_catalog();
    let engine = ctx.engine.clone();
    let sql = panel.sql.clone();
    let views = views.clone();
    // A panel runs with the rights of whoever opens its page, so it must be a query, like that of a view.
    let (query, expanded) = computed(&ctx.computing, Cores::One, "parsing", (), async move {
        let catalog = whole.choose_catalog_for_text(&*engine, &sql);
        let query = engine.view(&sql, &catalog, &views)?;
        let expanded = engine.expand(&sql, &views)?.unwrap_or(sql);
        Ok((query, expanded))
    })
    .await?;
    if !checker.plan(&expanded).await?.parameters.fields().is_empty() {
        return Err(MeshError::invalid_resource("its query has placeholders, for which nobody could give values"));
    }
    Ok(query.tables)
}

/// Returns the name of the description that `COMMENT ON` changes. Tables are found as in queries.
pub async fn resolve_commented(
    coordinator: &Arc<Coordinator>,
    session: &Session,
    on: Commented,
    mut parts: Vec<String>,
) -> Result<String> {
    let manager = Manager::identify(&coordinator.ctx, session).await?;
    let state = coordinator.ctx.mesh.state();
    if on == Commented::Source {
        let source = SourceName::new(parts.join("."))?;
        manager.check_id(&ResourceId::Description(source.to_string()))?;
        let unknown = || MeshError::new(ErrorCode::UnknownSource, format!("unknown source `{source}`"));
        return state.sources.get(&source).map(|_| source.to_string()).ok_or_else(unknown);
    }
    let column = if on == Commented::Column { parts.pop() } else { None };
    let view = match &parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => return Err(MeshError::syntax("write the column with its table: `table.column`")),
        [name] | [VIEWS_SCHEMA, name] | ["greylag", VIEWS_SCHEMA, name] => {
            let is_visible = manager.get_organisation().is_none_or(|own| own.owns_identifier(name));
            if is_visible { state.views.get(*name) } else { None }
        }
        _ => None,
    };
    let (table, columns) = match view.and_then(|view| Some((&view.value.name, view.value.query.as_ref()?))) {
        Some((name, query)) => (system_table(&format!("{VIEWS_SCHEMA}.{name}")), query.columns.clone()),
        None => {
            let quoted: Vec<String> = parts.iter().map(|part| quote_identifier(part)).collect();
            let statement = coordinator.ctx.engine.parse(&format!("SELECT * FROM {}", quoted.join(".")))?;
            let references = coordinator.catalog.references(&statement, session).await?;
            let table = references.tables.first().ok_or_else(|| MeshError::internal("a name has no table"))?;
            (table.clone(), requested(table, &references.catalog)?.columns)
        }
    };
    manager.check_id(&ResourceId::Description(table.to_string()))?;
    match column {
        None => Ok(table.to_string()),
        Some(column) if columns.0.index_of(&column).is_ok() => Ok(table.column(&column)),
        Some(column) => Err(MeshError::new(ErrorCode::UnknownColumn, format!("`{table}` has no column `{column}`"))),
    }
}
