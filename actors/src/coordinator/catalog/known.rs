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
    messages::control::{RequestedTable, TableName, Visibility},
    schema::{SourceSchema, WireSchema},
    state::TEMPORARY_SCHEMA,
    statement::Session,
};

use super::requested;
use crate::{
    NodeCtx,
    policy::port::visibility_of,
    ports::planner::{Catalog, NestedViews, ParsedStatement, References},
};

/// Resolves the tables of a statement in the part of the catalog that its principal may know of.
pub async fn references(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    statement: &Arc<dyn ParsedStatement>,
    catalog: &Arc<Catalog>,
    views: &NestedViews,
) -> Result<References> {
    let catalog = &adapt_catalog(catalog, session, views);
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
    let narrowed = Arc::new(narrow_catalog(catalog, &known));
    let tables = statement.tables(&narrowed).map_err(|error| without_hints(error, catalog))?;
    Ok(of(&narrowed, tables))
}

/// Gives the catalog the session's search path and the statement's nested views. Temporary tables are found first.
fn adapt_catalog(catalog: &Arc<Catalog>, session: &Session, views: &NestedViews) -> Arc<Catalog> {
    let changes = session.options.workspace.get_changes();
    let temporary = changes.relations.values().flatten().filter(|relation| relation.is_temporary());
    let temporary: BTreeSet<String> =
        temporary.map(|relation| format!("{}.{TEMPORARY_SCHEMA}", relation.name.source)).collect();
    let search_path: Vec<String> = temporary.into_iter().chain(session.options.search_path.iter().cloned()).collect();
    if search_path.is_empty() && views.is_empty() {
        return catalog.clone();
    }
    Arc::new(Catalog { search_path, views: views.clone(), ..Catalog::clone(catalog) })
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
pub(super) fn is_own(table: &TableName) -> bool {
    table.source == RESERVED_NAMES[0]
}

/// Returns those of the tables that the principal may know of.
async fn known(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    tables: &[TableName],
    catalog: &Catalog,
) -> Result<BTreeSet<TableName>> {
    let answers = survey(ctx, session, tables, catalog).await?;
    Ok(answers.into_iter().filter(|(_, answer)| answer.known()).map(|(table, _)| table).collect())
}

/// Returns each of the tables with what the principal may know of it.
pub(super) async fn survey(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    tables: &[TableName],
    catalog: &Catalog,
) -> Result<Vec<(TableName, Visibility)>> {
    let (own, of_sources): (Vec<_>, Vec<_>) = tables.iter().partition(|table| is_own(table));
    let mut questions = of_sources.iter().map(|table| requested(table, catalog)).collect::<Result<Vec<_>>>()?;
    if questions.is_empty() {
        questions.push(nothing());
    }
    let answers = visibility_of(ctx, session, &questions).await?;
    let own = own.into_iter().map(|table| (table.clone(), Visibility { described: true, ..Visibility::default() }));
    Ok(of_sources.into_iter().cloned().zip(answers).chain(own).collect())
}

/// The catalog reduced to these tables.
pub fn narrow_catalog(catalog: &Catalog, tables: &BTreeSet<TableName>) -> Catalog {
    let mut narrowed =
        Catalog { search_path: catalog.search_path.clone(), views: catalog.views.clone(), ..Catalog::default() };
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
fn without_hints(error: MeshError, catalog: &Catalog) -> MeshError {
    if error.code != ErrorCode::UnknownTable {
        return error;
    }
    let error = error.reword(|cause| cause.split(';').next().unwrap_or(cause).to_owned());
    if catalog.unavailable.is_empty() {
        return MeshError::new(error.code, error.message);
    }
    let message = format!("{}, and some sources cannot be read at the moment", error.cause());
    MeshError::new(ErrorCode::NoEdge, message)
}
