//! Lists the tables that one principal may know of, for all system tables that are about tables or columns.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use arrow::datatypes::SchemaRef;
use greylag_governance::policy::{self, TableFacts, Tagging, may_be_named};
use greylag_protocol::{
    MeshError, Result, SourceName,
    messages::control::{MaskReason, RequestedTable, TableName, Visibility},
    principal::Principal,
    schema::{Dialect, LOGICAL_TYPE_MARK, NativeColumn, SourceSchema, TableSchema, WireSchema},
    state::{ControlState, Description, Relation, View, WrittenView},
    statement::Session,
};
use tokio::time::timeout;

use super::lists::join_items;
use crate::{
    NodeCtx,
    coordinator::{Coordinator, catalog::list_needed},
    policy::port::visibility_of,
    system_catalog::{SystemTable, schema_of, system_table},
};

/// Longest wait for the latest commits.
const CATCH_UP_MAX: Duration = Duration::from_millis(500);

/// The tables that a principal may know of, and the sources whose tables could not be read.
pub struct Known {
    pub tables: Vec<KnownTable>,
    /// No listing shows composite types, but views and panels may name them.
    pub composite_types: Vec<KnownTable>,
    pub unavailable: BTreeMap<SourceName, MeshError>,
}

impl Known {
    /// Asks a policy actor which tables the session's principal may know of. The tables of sources come first, then the
    /// system tables, then the views.
    pub async fn list(coordinator: &Arc<Coordinator>, session: &Session) -> Result<Self> {
        let changes = session.options.workspace.get_changes();
        if !coordinator.ctx.mesh.state().written.is_unused() {
            // A client that has created a table through another node expects to find it. Without a leader it has not.
            let _ = timeout(CATCH_UP_MAX, coordinator.ctx.mesh.catch_up()).await;
        }
        let catalog_view = coordinator.catalog.view_with(&changes);
        let mut requested = Vec::new();
        let mut origins = Vec::new();
        for (source, schema) in &catalog_view.catalog_with_types.sources {
            for (index, table) in schema.tables.iter().enumerate() {
                let name =
                    TableName { source: source.to_string(), schema: table.schema.clone(), table: table.name.clone() };
                requested.push(RequestedTable { table: name, columns: WireSchema(table.every_column()) });
                origins.push(Origin::Source { schema: schema.clone(), index });
            }
        }
        for &table in SystemTable::ALL {
            let name = system_table(table.name());
            let Some(columns) = schema_of(&name) else { continue };
            requested.push(RequestedTable { table: name, columns: WireSchema(columns) });
            origins.push(Origin::System(table));
        }

        let visibilities = visibility_of(&coordinator.ctx, session, &requested).await?;
        let mut tables = Vec::new();
        for ((table, origin), visibility) in requested.into_iter().zip(origins).zip(visibilities) {
            if visibility.described {
                tables.push(KnownTable::new(table, origin, visibility));
            }
        }

        let state = coordinator.ctx.mesh.state();
        let views = list_views(&coordinator.ctx, session, &state, &tables).await?;
        let composite_types = tables.extract_if(.., |table| table.is_composite_type()).collect();
        tables.extend(views);
        for table in &mut tables {
            table.add_descriptions(&state);
            table.note_written(state.written.view_with(&changes));
        }

        let mut unavailable = catalog_view.catalog.unavailable.clone();
        unavailable.retain(|source, _| !catalog_view.pending.contains(source));
        Ok(Self { tables, composite_types, unavailable })
    }
}

/// A table, view or system table that the reader may know of.
pub struct KnownTable {
    pub name: TableName,
    /// All columns, including hidden ones and those of unsupported types.
    pub columns: SchemaRef,
    pub visibility: Visibility,
    /// The table's declared description, or else the comment of its source or view.
    pub comment: Option<String>,
    /// The declared descriptions of the table and of its columns, by their full names.
    descriptions: BTreeMap<String, Description>,
    origin: Origin,
    /// It is set for a table or view that a statement has created.
    pub written: Option<Relation>,
    /// Whether its schema was created without the name of its source.
    pub has_bare_schema: bool,
}

/// The place where a table is defined.
enum Origin {
    /// The table is at this index of a source's schema.
    Source {
        schema: Arc<SourceSchema>,
        index: usize,
    },
    View {
        sql: String,
        is_materialized: bool,
    },
    System(SystemTable),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableKind {
    Table,
    View,
    System,
}

impl TableKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Table => "table",
            Self::View => "view",
            Self::System => "system",
        }
    }
}

impl KnownTable {
    fn new(requested: RequestedTable, origin: Origin, visibility: Visibility) -> Self {
        let mut table = Self {
            name: requested.table,
            columns: requested.columns.0,
            visibility,
            comment: None,
            descriptions: BTreeMap::new(),
            origin,
            written: None,
            has_bare_schema: false,
        };
        table.comment = table.get_schema().and_then(|schema| schema.comment.clone());
        table
    }

    pub fn kind(&self) -> TableKind {
        match self.origin {
            Origin::Source { .. } if self.written.as_ref().is_some_and(|written| written.query.is_some()) => {
                TableKind::View
            }
            Origin::Source { .. } => TableKind::Table,
            Origin::View { .. } => TableKind::View,
            Origin::System(_) => TableKind::System,
        }
    }

    /// Returns what the source reports about the table, or `None` for a view or a system table.
    pub fn get_schema(&self) -> Option<&TableSchema> {
        let Origin::Source { schema, index } = &self.origin else { return None };
        schema.tables.get(*index)
    }

    fn is_composite_type(&self) -> bool {
        self.get_schema().is_some_and(|schema| schema.columns.is_composite_type())
    }

    /// Returns the size that the source reports, if the reader may see every value of every row.
    pub fn show_bytes(&self) -> Option<u64> {
        if self.visibility.plain { self.get_schema()?.bytes } else { None }
    }

    /// Returns a view's query to an administrator. It may name what others must not know.
    pub fn show_view_sql(&self, reader: &Principal) -> Option<&str> {
        match (&self.origin, &self.written) {
            (Origin::View { sql, .. }, _) if reader.is_admin() => Some(sql),
            (_, Some(written)) if written.owner.admits(reader) => Some(&written.query.as_ref()?.text),
            _ => None,
        }
    }

    /// Whether the rows are stored somewhere, and not computed for each statement.
    pub fn is_stored(&self) -> bool {
        match &self.written {
            Some(written) => written.storage.is_some(),
            None => matches!(self.origin, Origin::Source { .. } | Origin::View { is_materialized: true, .. }),
        }
    }

    /// Returns what the source reports about a column, if the column's type is supported.
    pub fn get_native_column(&self, index: usize) -> Option<&NativeColumn> {
        self.get_schema()?.native.get(index)
    }

    /// Whether the table is in its source's default schema, so that `source.table` names it.
    pub fn is_in_default_schema(&self) -> bool {
        matches!(&self.origin, Origin::Source { schema, .. } if schema.default_schema == self.name.schema)
    }

    pub fn is_hidden(&self, column: &str) -> bool {
        self.visibility.hidden.binary_search_by(|hidden| hidden.as_str().cmp(column)).is_ok()
    }

    pub fn is_masked(&self, column: &str) -> bool {
        self.visibility.masked.binary_search_by(|masked| masked.as_str().cmp(column)).is_ok()
    }

    /// Returns the masks of a column, which are sorted by their columns.
    pub fn list_masks(&self, column: &str) -> &[MaskReason] {
        let masks = &self.visibility.masks;
        let start = masks.partition_point(|mask| mask.column.as_str() < column);
        &masks[start..masks.partition_point(|mask| mask.column.as_str() <= column)]
    }

    /// Whether a statement of the reader can name a column, which must be neither hidden nor of an unsupported type.
    pub fn can_name(&self, column: &str) -> bool {
        let is_unsupported =
            self.get_schema().is_some_and(|schema| schema.unsupported.iter().any(|(name, _)| name == column));
        !self.is_hidden(column) && !is_unsupported
    }

    /// Returns the columns of the primary key, or none if one of them is hidden.
    pub fn primary_key(&self) -> &[String] {
        match self.get_schema() {
            Some(schema) if schema.primary_key.iter().all(|column| !self.is_hidden(column)) => &schema.primary_key,
            _ => &[],
        }
    }

    /// Finds the declared description of a column, or with `None` that of the table itself.
    pub fn find_description(&self, column: Option<&str>) -> Option<&Description> {
        if self.descriptions.is_empty() {
            return None;
        }
        let name = match column {
            Some(column) => self.name.column(column),
            None => self.name.to_string(),
        };
        self.descriptions.get(&name)
    }

    /// Finds a column's declared description, or else its source's comment.
    pub fn find_comment(&self, index: usize) -> Option<String> {
        let field = self.columns.fields().get(index)?;
        let declared = self.find_description(Some(field.name())).and_then(|description| description.text.clone());
        declared.or_else(|| self.get_native_column(index)?.comment.clone())
    }

    /// Returns the built-in description of a column, if this is a system table.
    pub fn describe_system_column(&self, column: &str) -> Option<String> {
        let Origin::System(table) = self.origin else { return None };
        table.get_declaration().describe_column(column)
    }

    /// Finds a column's logical type. A masked column shows none, because the labels of an enum are its values.
    pub fn find_logical_type(&self, index: usize) -> Option<String> {
        let field = self.get_schema()?.columns.0.fields().get(index)?;
        if self.is_masked(field.name()) {
            return None;
        }
        field.metadata().get(LOGICAL_TYPE_MARK).cloned()
    }

    /// Finds the type with which the source declares a column, if the source enforces it. SQLite does not.
    pub fn find_declared_type(&self, index: usize) -> Option<&str> {
        let Origin::Source { schema, .. } = &self.origin else { return None };
        if schema.dialect == Dialect::Sqlite {
            return None;
        }
        self.get_native_column(index).map(|native| native.type_name.as_str())
    }

    /// Lists the tags of each column, joined with commas, in the order of the columns.
    pub fn list_tags(&self, tagging: &[Tagging], state: &ControlState) -> Vec<String> {
        let inherited = self.list_inherited_tags(tagging, state);
        let facts = TableFacts::new(self.name.clone(), self.columns.fields().iter().map(AsRef::as_ref), tagging);
        facts.columns.iter().map(|column| join_items(column.tags.union(&inherited))).collect()
    }

    /// Lists the tags of all that a materialized view has read. The view and its storage table inherit them.
    fn list_inherited_tags(&self, tagging: &[Tagging], state: &ControlState) -> BTreeSet<String> {
        let mut inherited = BTreeSet::new();
        let storage = state.find_materialized(&self.name.to_string()).and_then(View::name_storage);
        let Some(publication) = state.find_publication(storage.as_ref().unwrap_or(&self.name)) else {
            return inherited;
        };
        for input in &publication.inputs {
            let read = input.columns.0.fields().iter().filter(|field| input.read.contains(field.name()));
            let facts = TableFacts::new(input.table.clone(), read.map(AsRef::as_ref), tagging);
            inherited.extend(facts.columns.into_iter().flat_map(|column| column.tags));
            inherited.extend(facts.tags);
        }
        inherited
    }

    fn note_written(&mut self, written: WrittenView<'_>) {
        self.written = written.find_relation(&self.name).cloned();
        let schema = self.written.as_ref().and_then(|_| written.find_schema(&self.name.source, &self.name.schema));
        self.has_bare_schema = schema.is_some_and(|schema| schema.is_bare);
    }

    /// Copies the declared descriptions from the state. The owner in a contract replaces that in a description.
    fn add_descriptions(&mut self, state: &ControlState) {
        let name = self.name.to_string();
        let from_name = state.metadata.descriptions.range(name.clone()..);
        let own = from_name.take_while(|(described, _)| described.starts_with(&name));
        self.descriptions = own.map(|(described, stored)| (described.clone(), stored.value.clone())).collect();
        if let Some(owner) = state.contracts.get(&name).and_then(|contract| contract.value.owner.clone()) {
            self.descriptions.entry(name).or_default().owner = Some(owner);
        }
        if let Some(text) = self.find_description(None).and_then(|description| description.text.clone()) {
            self.comment = Some(text);
        }
    }
}

/// Lists the shared views that the reader may describe, and the others of which it may know every input.
async fn list_views(
    ctx: &Arc<NodeCtx>,
    session: &Session,
    state: &ControlState,
    tables: &[KnownTable],
) -> Result<Vec<KnownTable>> {
    if state.views.is_empty() {
        return Ok(Vec::new());
    }
    let mut views: Vec<&View> = state.views.values().map(|stored| &stored.value).collect();
    views.retain(|view| view.sharing.is_some() || state.shows_view(&view.name, &session.principal));
    let governed: Vec<RequestedTable> = views
        .iter()
        .filter(|view| view.sharing.is_some() || may_be_named(state, view))
        .map(|view| policy::describe_view(view))
        .collect();
    let visibilities = visibility_of(ctx, session, &governed).await?;
    let mut known: BTreeMap<&TableName, &Visibility> =
        tables.iter().map(|table| (&table.name, &table.visibility)).collect();
    known.extend(
        governed.iter().map(|view| &view.table).zip(&visibilities).filter(|(_, visibility)| visibility.described),
    );
    Ok(views.into_iter().filter_map(|view| describe_view(state, view, &known)).collect())
}

/// Describes a view, or returns `None` if one of its tables is not known. A column is hidden or counts as masked if one
/// of its tables has such a column with the same name.
fn describe_view(state: &ControlState, view: &View, known: &BTreeMap<&TableName, &Visibility>) -> Option<KnownTable> {
    let query = view.query.as_ref()?;
    let mut visibility = Visibility { described: true, readable: true, ..Visibility::default() };
    for name in &list_needed(state, view) {
        let used = Visibility::clone(known.get(name)?);
        visibility.readable &= used.readable;
        visibility.hidden.extend(used.hidden);
        visibility.forbidden.extend(used.forbidden);
        visibility.masked.extend(used.masked);
        visibility.masks.extend(used.masks);
        visibility.filtered_by.extend(used.filtered_by);
    }
    visibility.hidden.sort();
    visibility.forbidden.sort();
    visibility.masked.sort();
    visibility.masks.sort_by(|a, b| a.column.cmp(&b.column));
    Some(KnownTable {
        name: view.name_table(),
        columns: query.columns.0.clone(),
        visibility,
        comment: view.description.clone(),
        descriptions: BTreeMap::new(),
        origin: Origin::View { sql: view.sql.clone(), is_materialized: view.materialized.is_some() },
        written: None,
        has_bare_schema: false,
    })
}
