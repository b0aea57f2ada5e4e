//! The sources that a statement reads, and what the catalog knows of its tables there.

use std::sync::Arc;

use greylag_protocol::{
    SourceName,
    messages::control::TableName,
    schema::{SourceSchema, TableSchema},
};

use crate::ports::planner::References;

/// The sources that a statement reads, by name.
pub fn list_sources(references: &References) -> impl Iterator<Item = &Arc<SourceSchema>> {
    let is_read = |source: &&Arc<SourceSchema>| references.tables.iter().any(|t| t.source == source.source.as_str());
    references.catalog.sources.values().filter(is_read)
}

pub fn find_table<'a>(source: &'a SourceSchema, table: &TableName) -> Option<&'a TableSchema> {
    source.tables.iter().find(|known| known.schema == table.schema && known.name == table.table)
}

/// Whether the statement reads a table of this source whose columns the catalog does not have.
pub fn has_bare_table(references: &References, source: &SourceSchema) -> bool {
    let tables = references.tables.iter().filter(|table| table.source == source.source.as_str());
    tables.filter_map(|table| find_table(source, table)).any(|table| table.columns.0.fields().is_empty())
}

/// The sources of a statement whose tables can be planned without asking an edge for their columns.
pub fn list_described_sources(references: &References) -> Vec<&SourceName> {
    let past = references.statement.past_tables(&references.catalog);
    let sources = list_sources(references).filter(|source| !has_bare_table(references, source));
    sources.map(|source| &source.source).filter(|name| past.iter().all(|table| table.source != name.as_str())).collect()
}
