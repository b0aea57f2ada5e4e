//! What policies are about: tables, their columns with Cedar types, and the tags on both.
//!
//! Built from the sources' schemas and the mesh's tags; it changes with the epoch and is otherwise immutable.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use arrow::datatypes::{DataType, Field};
use greylag_protocol::{
    Result,
    decimal::find_narrow_type,
    messages::control::{DECISION_BYTES_MAX, RequestedTable, TableName},
    schema::{SourceSchema, WireSchema},
    state::TagPlace,
    wire,
};
use sha2::{Digest, Sha256};

use super::{
    aliases::list_meant_names,
    pattern::{NamePattern, TablePattern},
    views,
};

/// The Cedar types that columns can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ValueKind {
    Bool,
    Integer,
    Text,
    Decimal,
    Instant,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnFacts {
    pub name: String,
    /// Other names that it has in the table's files, see [`WireSchema::with_spellings`].
    pub spellings: Vec<String>,
    /// `None`: the column cannot be used in a policy's conditions (floats, bytes, lists, 64-bit unsigned, wide
    /// decimals).
    pub kind: Option<ValueKind>,
    pub nullable: bool,
    /// Whether its Arrow type is exactly `Int64`: only then can it hold a hash.
    pub is_int64: bool,
    /// Arrow's name of the type, for display.
    pub type_name: String,
    pub tags: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableFacts {
    pub name: TableName,
    pub columns: Vec<ColumnFacts>,
    pub tags: BTreeSet<String>,
}

/// Puts a tag on tables, or on columns of tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tagging {
    pub tag: String,
    pub tables: TablePattern,
    /// `None`: on the tables themselves, and so on everything in them.
    pub columns: Option<NamePattern>,
}

impl Tagging {
    /// The taggings of one tag. Skips patterns that cannot be parsed: they were rejected when the tag was set.
    pub fn of(tag: &str, places: &[TagPlace]) -> Vec<Self> {
        let read = |place: &TagPlace| {
            let columns = place.columns.as_deref().map(NamePattern::new);
            Some(Self { tag: tag.to_owned(), tables: TablePattern::parse_stored(&place.tables)?, columns })
        };
        places.iter().filter_map(read).collect()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalog {
    tables: BTreeMap<TableName, Arc<TableFacts>>,
    /// For each partition: its columns with the name and tags of each ancestor, the root last. For a
    /// materialized view: the same for its table.
    ancestors: BTreeMap<TableName, Vec<TableFacts>>,
    shared_views: BTreeSet<TableName>,
}

impl Catalog {
    pub fn new(sources: &[SourceSchema], tags: &[Tagging]) -> Self {
        let mut catalog = Self::default();
        for source in sources {
            for table in &source.tables {
                let name = TableName {
                    source: source.source.to_string(),
                    schema: table.schema.clone(),
                    table: table.name.clone(),
                };
                catalog.add_table(name, &WireSchema(table.every_column()), tags);
            }
        }
        catalog
    }

    /// The tables of a request.
    pub fn of_asked(requested: &[RequestedTable], tags: &[Tagging]) -> Self {
        let mut catalog = Self::default();
        for RequestedTable { table, columns } in requested {
            catalog.add_table(table.clone(), columns, tags);
        }
        catalog
    }

    /// Identifies these tables with their current columns.
    pub fn digest(requested: &[RequestedTable]) -> Result<[u8; 32]> {
        Ok(Sha256::digest(wire::encode(&requested, DECISION_BYTES_MAX)?).into())
    }

    /// Adds a table of a source, which may be a partition.
    pub fn add_table(&mut self, name: TableName, columns: &WireSchema, tags: &[Tagging]) {
        if name.is_view() {
            return self.add_view(name, columns, tags);
        }
        let (fields, spellings) = (columns.0.fields(), columns.list_spellings());
        let describe = |name| TableFacts::with_spellings(name, fields.iter().map(AsRef::as_ref), &spellings, tags);
        let ancestors = columns.ancestors().into_iter();
        let ancestors: Vec<TableFacts> = ancestors
            .map(|[schema, table]| describe(TableName { source: name.source.clone(), schema, table }))
            .collect();
        if !ancestors.is_empty() {
            self.ancestors.insert(name.clone(), ancestors);
        }
        self.insert(describe(name));
    }

    fn add_view(&mut self, name: TableName, columns: &WireSchema, tags: &[Tagging]) {
        let describe = |name: TableName, has_all_tags: bool| {
            let tags: Vec<Tagging> =
                tags.iter().filter(|tagging| has_all_tags || tagging.tables.names(&name)).cloned().collect();
            TableFacts::new(name, columns.0.fields().iter().map(AsRef::as_ref), &tags)
        };
        if let Some(storage) = views::find_storage(&name, columns) {
            self.ancestors.insert(name.clone(), vec![describe(storage, false)]);
        }
        let is_shared = views::is_shared(columns);
        self.shared_views.extend(is_shared.then(|| name.clone()));
        self.insert(describe(name, is_shared));
    }

    pub(super) fn is_shared_view(&self, name: &TableName) -> bool {
        self.shared_views.contains(name)
    }

    pub(super) fn ancestors(&self, name: &TableName) -> &[TableFacts] {
        self.ancestors.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// Adds or replaces a table.
    pub fn insert(&mut self, table: TableFacts) {
        self.tables.insert(table.name.clone(), Arc::new(table));
    }

    pub fn table(&self, name: &TableName) -> Option<&Arc<TableFacts>> {
        self.tables.get(name)
    }

    /// Lists the tables, those that partitions belong to, and those of materialized views.
    pub(super) fn tables_and_ancestors(&self) -> impl Iterator<Item = &TableFacts> {
        self.tables.values().map(AsRef::as_ref).chain(self.ancestors.values().flatten())
    }

    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableFacts>> {
        self.tables.values()
    }
}

impl TableFacts {
    pub fn new<'a>(name: TableName, fields: impl Iterator<Item = &'a Field>, tags: &[Tagging]) -> Self {
        Self::with_spellings(name, fields, &[], tags)
    }

    fn with_spellings<'a>(
        name: TableName,
        fields: impl Iterator<Item = &'a Field>,
        spellings: &[[String; 2]],
        tags: &[Tagging],
    ) -> Self {
        let tags: Vec<&Tagging> = tags.iter().filter(|t| t.tables.matches(&name)).collect();
        let on_table = tags.iter().filter(|t| t.columns.is_none()).map(|t| t.tag.clone()).collect();
        let mut by_column: BTreeMap<&String, Vec<String>> = BTreeMap::new();
        for [column, spelling] in spellings {
            by_column.entry(column).or_default().push(spelling.clone());
        }
        let describe = |field: &Field| {
            let column = ColumnFacts {
                name: field.name().clone(),
                spellings: by_column.get(field.name()).cloned().unwrap_or_default(),
                kind: kind_of(field.data_type()),
                nullable: field.is_nullable(),
                is_int64: *field.data_type() == DataType::Int64,
                type_name: find_narrow_type(field).as_ref().unwrap_or(field.data_type()).to_string(),
                tags: BTreeSet::new(),
            };
            let covers = |pattern: &NamePattern| {
                list_meant_names(&name, &column, pattern.as_str()).any(|name| pattern.matches(name))
            };
            let tags = tags.iter().filter(|t| t.columns.as_ref().is_some_and(covers)).map(|t| t.tag.clone()).collect();
            ColumnFacts { tags, ..column }
        };
        let columns = fields.map(describe).collect();
        Self { name, columns, tags: on_table }
    }

    /// By its name or another spelling.
    pub fn column(&self, name: &str) -> Option<&ColumnFacts> {
        self.columns.iter().find(|c| c.list_names().any(|known| known == name))
    }
}

impl ColumnFacts {
    /// Its name, then its other spellings.
    pub fn list_names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.name).chain(&self.spellings).map(String::as_str)
    }
}

/// Cedar's decimals are 64-bit integers in units of 10^-4: any value with this many digits fits.
const DECIMAL_DIGITS_MAX: i16 = 18;

fn kind_of(data_type: &DataType) -> Option<ValueKind> {
    match data_type {
        DataType::Boolean => Some(ValueKind::Bool),
        DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Int64 => Some(ValueKind::Integer),
        DataType::UInt8 | DataType::UInt16 | DataType::UInt32 => Some(ValueKind::Integer),
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => Some(ValueKind::Text),
        DataType::Date32 | DataType::Timestamp(..) => Some(ValueKind::Instant),
        DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale)
            if (0..=4).contains(scale) && i16::from(*precision) - i16::from(*scale) + 4 <= DECIMAL_DIGITS_MAX =>
        {
            Some(ValueKind::Decimal)
        }
        DataType::Dictionary(_, values) => kind_of(values),
        _ => None,
    }
}
