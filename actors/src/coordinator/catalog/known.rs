//! Resolves a statement's table names without revealing tables its principal may not know of. Administrators can name
//! every table. For other principals, a name refers to a table only if they may list or read it. All other tables are
//! removed before names are resolved, so that no error, suggestion or ambiguity can reveal them.
//!
//! INVARIANT: the result of a statement is identical, word for word, whether or not a table exists that its principal
//! may not know of, and the policy actor receives the same requests.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::Schema;
use greylag_protocol::{
    ErrorClass, ErrorCode, MeshError, Result, SourceName,
    ids::RESERVED_NAMES,
    messages::control::{RequestedTable, TableName},
    schema::{SourceSchema, WireSchema},
    state::{View, Views},
    statement::Session,
};

use crate::{
    NodeCtx,
    coordinator::query::decision::requested,
    policy::port::{may_read_stored, visibility_of},
    ports::planner::{Catalog, ParsedStatement, References},
};

/// Resolves the tables of a statement in the part of the catalog that its principal may know of.
pub async fn references(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    statement: &Arc<dyn ParsedStatement>,
    catalog: &Arc<Catalog>,
) -> Result<References> {
    let catalog = &with_search_path(catalog, session);
    let of =
        |catalog: &Arc<Catalog>, tables| References { statement: statement.clone(), catalog: catalog.clone(), tables };
    let whole = statement.tables(catalog);
    let nothing_hidden = |tables: &Vec<TableName>| tables.iter().all(is_own);
    if session.principal.is_admin() || whole.as_ref().is_ok_and(nothing_hidden) {
        return whole.map(|tables| of(catalog, tables));
    }
    let whole = match whole {
        Err(error) if !is_about_names(&error) => return Err(error),
        whole => whole.ok(),
    };
    let named = whole.as_deref().unwrap_or_default();
    let known = known(ctx, session, named, catalog).await?;
    if let Some(tables) = whole
        && known.len() == tables.len()
    {
        return Ok(of(catalog, tables));
    }
    let known = self::known(ctx, session, &statement.candidates(catalog), catalog).await?;
    let narrowed = Arc::new(only(catalog, &known));
    let tables = statement.tables(&narrowed).map_err(|error| without_hints(error, catalog))?;
    Ok(of(&narrowed, tables))
}

fn with_search_path(catalog: &Arc<Catalog>, session: &Session) -> Arc<Catalog> {
    let search_path = &session.options.search_path;
    match search_path.is_empty() {
        true => catalog.clone(),
        false => Arc::new(Catalog { search_path: search_path.clone(), ..Catalog::clone(catalog) }),
    }
}

/// Parses a statement, after putting the queries of views in the place of their names. To a principal that may not know
/// of all tables of a view it is as if the view did not exist. One that may not read a materialized view's table gets
/// its query.
pub async fn parse(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    catalog: &Catalog,
    sql: &str,
) -> Result<Arc<dyn ParsedStatement>> {
    let state = ctx.mesh.state();
    let mut views = named_views(&state.views, sql);
    views.retain(|name, _| state.shows_view(name, &session.principal));
    for view in views.values_mut().map(|view| &mut view.value) {
        if let Some(table) = view
            .name_storage()
            .filter(|table| state.is_writable(&table.source) && state.find_publication(table).is_some())
            && may_read_stored(ctx, session, table).await?
        {
            point_at_storage(view, "");
        }
    }
    if !views.is_empty() && !session.principal.is_admin() {
        let tables = views.values().filter_map(|view| view.value.query.as_ref()).flat_map(|query| &query.tables);
        let tables: BTreeSet<TableName> = tables.cloned().collect();
        let exists = |table: &TableName| is_own(table) || requested(table, catalog).is_ok();
        let tables: Vec<TableName> = tables.into_iter().filter(exists).collect();
        let known = known(ctx, session, &tables, catalog).await?;
        let is_known =
            |view: &View| view.query.iter().flat_map(|query| &query.tables).all(|table| known.contains(table));
        views.retain(|_, view| is_known(&view.value));
    }
    let expanded = if views.is_empty() { None } else { ctx.engine.expand(sql, &views)? };
    ctx.engine.parse(expanded.as_deref().unwrap_or(sql))
}

/// Makes a materialized view read its table, with `clause` after its name, in place of its query.
pub fn point_at_storage(view: &mut View, clause: &str) {
    if let (Some(TableName { source, schema, table }), Some(query)) = (view.name_storage(), &mut view.query) {
        query.text = format!("SELECT * FROM \"{source}\".\"{schema}\".\"{table}\"{clause}");
        query.tables.clear();
    }
}

/// Whether the text may name a view. With the view's query in its place it may be much longer.
pub fn may_name_view(views: &Views, sql: &str) -> bool {
    !views.is_empty() && {
        let text = sql.to_lowercase();
        views.keys().any(|name| text.contains(name.as_str()))
    }
}

/// Views that the text may name, and those that they use.
fn named_views(views: &Views, sql: &str) -> Views {
    if views.is_empty() {
        return Views::new();
    }
    let text = sql.to_lowercase();
    let mut named: Views =
        views.iter().filter(|(name, _)| text.contains(name.as_str())).map(|(n, v)| (n.clone(), v.clone())).collect();
    let mut open: Vec<String> = named.keys().cloned().collect();
    while let Some(name) = open.pop() {
        let Some(query) = views.get(&name).and_then(|view| view.value.query.as_ref()) else { continue };
        for (name, view) in views.iter().filter(|(name, _)| query.uses(name)) {
            if named.insert(name.clone(), view.clone()).is_none() {
                open.push(name.clone());
            }
        }
    }
    named
}

/// Stands for a table that does not exist. Only a policy about all resources can permit anything on it.
pub fn nothing() -> RequestedTable {
    let [source, schema, _] = RESERVED_NAMES;
    let table = TableName { source: source.to_owned(), schema: schema.to_owned(), table: String::new() };
    RequestedTable { table, columns: WireSchema(Arc::new(Schema::empty())) }
}

/// Whether the error says that a name matches no table or several, or that a source cannot be read.
fn is_about_names(error: &MeshError) -> bool {
    matches!(error.code, ErrorCode::UnknownTable | ErrorCode::AmbiguousTable) || error.class() != ErrorClass::Permanent
}

/// System tables are documented, so they need no hiding.
fn is_own(table: &TableName) -> bool {
    table.source == RESERVED_NAMES[0]
}

/// Returns those of the tables that the principal may know of.
async fn known(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    tables: &[TableName],
    catalog: &Catalog,
) -> Result<BTreeSet<TableName>> {
    let (own, of_sources): (Vec<_>, Vec<_>) = tables.iter().partition(|table| is_own(table));
    let mut questions = of_sources.iter().map(|table| requested(table, catalog)).collect::<Result<Vec<_>>>()?;
    if questions.is_empty() {
        questions.push(nothing());
    }
    let answers = visibility_of(ctx, session, &questions).await?;
    let known = of_sources.into_iter().zip(answers).filter(|(_, answer)| answer.known()).map(|(table, _)| table);
    Ok(own.into_iter().chain(known).cloned().collect())
}

/// The catalog reduced to these tables.
fn only(catalog: &Catalog, tables: &BTreeSet<TableName>) -> Catalog {
    let mut narrowed = Catalog { search_path: catalog.search_path.clone(), ..Catalog::default() };
    for name in tables {
        let source = SourceName::new(name.source.clone()).ok().and_then(|source| catalog.sources.get(&source));
        let Some(source) = source else { continue };
        let table = source.tables.iter().find(|table| table.schema == name.schema && table.name == name.table);
        let known = narrowed.sources.entry(source.source.clone()).or_insert_with(|| {
            Arc::new(SourceSchema {
                source: source.source.clone(),
                kind: source.kind.clone(),
                dialect: source.dialect,
                version: source.version.clone(),
                default_schema: source.default_schema.clone(),
                tables: Vec::new(),
            })
        });
        Arc::make_mut(known).tables.extend(table.cloned());
    }
    narrowed
}

/// Removes hints from an error, because they describe the reduced catalog. While the tables of some source are unknown,
/// any name could be one of them, so all unknown names get the same error.
fn without_hints(mut error: MeshError, catalog: &Catalog) -> MeshError {
    if error.code != ErrorCode::UnknownTable {
        return error;
    }
    if let Some(end) = error.message.find(';') {
        error.message.truncate(end);
    }
    if catalog.unavailable.is_empty() {
        return MeshError::new(error.code, error.message);
    }
    let message = format!("{}, and some sources cannot be read at the moment", error.message);
    MeshError::new(ErrorCode::NoEdge, message)
}
