//! Describes a table for a policy decision, with exactly the columns that a plan over the same catalog would see.
//!
//! The request contains the columns. If policy actors used their own catalog, a column that was just added could be
//! shown to everybody.

use std::sync::Arc;

use arrow::datatypes::{Schema, SchemaRef};
use greylag_protocol::{
    ErrorCode, MeshError, Result, SourceName,
    messages::control::{RequestedTable, TableName},
    schema::{Dialect, SourceSchema, TableSchema, WireSchema},
    versions::AsOf,
};

use crate::{ports::planner::Catalog, system_catalog};

/// A table as a plan over this catalog would see it.
pub fn requested(table: &TableName, catalog: &Catalog) -> Result<RequestedTable> {
    if table.is_view()
        && let Some(view) = catalog.list_nested_views().iter().find(|view| view.described.table == *table)
    {
        return Ok(view.described.clone());
    }
    let columns = match system_catalog::schema_of(table) {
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
