//! Tables as far as one principal may know of them, for all system tables that list tables or columns.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::SchemaRef;
use greylag_governance::policy::{TableFacts, Tagging};
use greylag_protocol::{
    MeshError, Result, SourceName,
    messages::control::{RequestedTable, TableName, Visibility},
    schema::{Dialect, LOGICAL_TYPE_MARK, NativeColumn, SourceSchema, TableSchema, WireSchema},
    state::{ControlState, Description, VIEWS_SCHEMA, Views},
    statement::Session,
};

use super::{columns::TABLES, schema_of, system_table};
use crate::{coordinator::Coordinator, policy::port::visibility_of};

/// A table that the reader may list.
pub struct KnownTable {
    pub name: TableName,
    /// All columns, including hidden ones and those of unsupported types.
    pub columns: SchemaRef,
    pub visibility: Visibility,
    /// Its declared description; without one, what its source or its view says about it.
    pub comment: Option<String>,
    /// Those of the table and of its columns, by their full names.
    descriptions: BTreeMap<String, Description>,
    /// The source's schema, and the table's position in it. `None`: a view or a system table.
    of: Option<(Arc<SourceSchema>, usize)>,
}

impl KnownTable {
    /// `None` for a system table.
    pub fn table(&self) -> Option<&TableSchema> {
        self.of.as_ref().and_then(|(source, at)| source.tables.get(*at))
    }

    fn add_descriptions(&mut self, state: &ControlState) {
        let name = self.name.to_string();
        let own = state.metadata.descriptions.range(name.clone()..).take_while(|(other, _)| other.starts_with(&name));
        self.descriptions = own.map(|(name, description)| (name.clone(), description.value.clone())).collect();
        if let Some(owner) = state.contracts.get(&name).and_then(|contract| contract.value.owner.clone()) {
            self.descriptions.entry(name).or_default().owner = Some(owner);
        }
        self.comment = self.find_description(None).and_then(|own| own.text.clone()).or(self.comment.take());
    }

    /// That of a column, or of the table itself.
    pub fn find_description(&self, column: Option<&str>) -> Option<&Description> {
        if self.descriptions.is_empty() {
            return None;
        }
        self.descriptions.get(&column.map_or_else(|| self.name.to_string(), |column| self.name.column(column)))
    }

    /// A column's declared description, or else its source's comment.
    pub fn find_comment(&self, at: usize) -> Option<String> {
        let declared = self.find_description(Some(self.columns.fields().get(at)?.name()));
        declared.and_then(|declared| declared.text.clone()).or_else(|| self.native(at)?.comment.clone())
    }

    /// `table`, `view` or `system`.
    pub fn kind(&self) -> &'static str {
        match &self.of {
            Some(_) => "table",
            None if self.name.schema == VIEWS_SCHEMA => "view",
            None => "system",
        }
    }

    /// Whether `source.table` names it.
    pub fn is_in_default_schema(&self) -> bool {
        self.of.as_ref().is_some_and(|(source, _)| source.default_schema == self.name.schema)
    }

    pub fn is_hidden(&self, column: &str) -> bool {
        self.visibility.hidden.iter().any(|hidden| hidden == column)
    }

    /// What the source knows of a column, if its type is supported.
    pub fn native(&self, at: usize) -> Option<&NativeColumn> {
        self.table().and_then(|table| table.native.get(at))
    }

    /// Not of a masked column: the labels of an enum are its values.
    pub fn find_logical_type(&self, at: usize) -> Option<String> {
        let field = self.table()?.columns.0.fields().get(at)?;
        field.metadata().get(LOGICAL_TYPE_MARK).filter(|_| !self.visibility.masked.contains(field.name())).cloned()
    }

    /// The declared type of a column, if the source makes sure that its values have it.
    pub fn declared_type(&self, at: usize) -> Option<&str> {
        let is_enforced = self.of.as_ref().is_some_and(|(source, _)| source.dialect != Dialect::Sqlite);
        self.native(at).filter(|_| is_enforced).map(|native| native.type_name.as_str())
    }

    /// Columns of the primary key, unless one of them is hidden.
    pub fn primary_key(&self) -> &[String] {
        match self.table() {
            Some(table) if table.primary_key.iter().all(|column| !self.is_hidden(column)) => &table.primary_key,
            _ => &[],
        }
    }

    /// Tags of each column, in order. Those of a materialized view inherit the tags of all that it has read.
    pub fn tags(&self, tagging: &[Tagging], state: &ControlState) -> Vec<String> {
        let storage = state.find_materialized(&self.name.to_string()).and_then(|view| view.name_storage());
        let inputs =
            state.find_publication(storage.as_ref().unwrap_or(&self.name)).into_iter().flat_map(|of| &of.inputs);
        let inherited = inputs.flat_map(|input| {
            let read = input.columns.0.fields().iter().filter(|field| input.read.contains(field.name()));
            let facts = TableFacts::new(input.table.clone(), read.map(AsRef::as_ref), tagging);
            facts.columns.into_iter().flat_map(|column| column.tags).chain(facts.tags)
        });
        let inherited = inherited.collect();
        let facts = TableFacts::new(self.name.clone(), self.columns.fields().iter().map(AsRef::as_ref), tagging);
        facts
            .columns
            .into_iter()
            .map(|column| column.tags.union(&inherited).cloned().collect::<Vec<_>>().join(","))
            .collect()
    }
}

/// What the session's principal can list, and the sources whose tables could not be read.
pub struct Known {
    pub tables: Vec<KnownTable>,
    pub unavailable: BTreeMap<SourceName, MeshError>,
}

/// Tables of all sources, and the system tables.
pub async fn known(coordinator: &Arc<Coordinator>, session: &Session) -> Result<Known> {
    let view = coordinator.catalog.view();
    let (mut requested, mut of) = (Vec::new(), Vec::new());
    for (name, source) in &view.catalog.sources {
        for (at, table) in source.tables.iter().enumerate() {
            let full = TableName { source: name.to_string(), schema: table.schema.clone(), table: table.name.clone() };
            requested.push(RequestedTable { table: full, columns: WireSchema(table.every_column()) });
            of.push(Some((source.clone(), at)));
        }
    }
    for table in TABLES.map(|(name, _)| system_table(name)) {
        let Some(columns) = schema_of(&table).map(WireSchema) else { continue };
        requested.push(RequestedTable { table, columns });
        of.push(None);
    }
    let visible = visibility_of(&coordinator.ctx, session, &requested).await?;
    let tables = requested.into_iter().zip(of).zip(visible).filter(|(_, visibility)| visibility.described);
    let tables = tables.map(|((requested, of), visibility)| {
        let (name, columns, descriptions) = (requested.table, requested.columns.0, BTreeMap::new());
        let mut table = KnownTable { name, columns, visibility, comment: None, descriptions, of };
        table.comment = table.table().and_then(|table| table.comment.clone());
        table
    });
    let mut tables: Vec<KnownTable> = tables.collect();
    let state = coordinator.ctx.mesh.state();
    let views = known_views(&state.views, &tables);
    tables.extend(views.into_iter().filter(|view| state.shows_view(&view.name.table, &session.principal)));
    tables.iter_mut().for_each(|table| table.add_descriptions(&state));
    let mut unavailable = view.catalog.unavailable.clone();
    unavailable.retain(|source, _| !view.pending.contains(source));
    Ok(Known { tables, unavailable })
}

/// Views of which the reader may know every table. Columns called like a hidden one stay hidden, and those
/// called like a masked one count as masked.
fn known_views(views: &Views, tables: &[KnownTable]) -> Vec<KnownTable> {
    if views.is_empty() {
        return Vec::new();
    }
    let tables: BTreeMap<&TableName, &KnownTable> = tables.iter().map(|table| (&table.name, table)).collect();
    let known = views.values().filter_map(|view| {
        let query = view.value.query.as_ref()?;
        let used: Vec<&KnownTable> =
            query.tables.iter().map(|name| tables.get(name).copied()).collect::<Option<_>>()?;
        let mut hidden: Vec<String> = used.iter().flat_map(|table| table.visibility.hidden.clone()).collect();
        hidden.sort();
        let readable = used.iter().all(|table| table.visibility.readable);
        let mut visibility = Visibility { described: true, hidden, readable, ..Visibility::default() };
        for used in used.iter().map(|table| table.visibility.clone()) {
            visibility.masked.extend(used.masked);
            visibility.masks.extend(used.masks);
            visibility.filtered_by.extend(used.filtered_by);
        }
        let name = system_table(&format!("{VIEWS_SCHEMA}.{}", view.value.name));
        let comment = view.value.description.clone();
        Some(KnownTable {
            name,
            columns: query.columns.0.clone(),
            visibility,
            comment,
            descriptions: BTreeMap::new(),
            of: None,
        })
    });
    known.collect()
}
