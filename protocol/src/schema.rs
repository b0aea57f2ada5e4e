//! What an edge knows about its source: tables, columns, keys, estimates. Sent in reply to `GetSchema`.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::Error as _};

use crate::{error::MeshError, ids::SourceName, ipc, name};

/// The key in a field's metadata that says, as JSON, by which rules of its own a column compares.
pub const LOGICAL_TYPE_MARK: &str = "greylag.logical_type";

/// An Arrow schema in its IPC encoding, so that it can be part of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WireSchema(pub SchemaRef);

/// More than any field takes in the IPC encoding besides its name and metadata, bytes.
const FIELD_BYTES_MAX: usize = 256;
/// Key of the metadata that names the ancestors of a partition.
const PARTITION_OF: &str = "greylag.partition_of";
/// Key of the metadata that lists other spellings of the columns' names.
const SPELLINGS: &str = "greylag.spellings";
/// Key of the metadata that says why the columns of a table are left out.
const WITHHELD: &str = "greylag.withheld";
/// Key of the metadata that marks the attributes of a composite type.
const COMPOSITE_TYPE: &str = "greylag.composite_type";
/// Key of the metadata that has the generation of a table's columns.
const GENERATION: &str = "greylag.generation";
/// Key of the metadata that says what identifies each column in all versions of a lake table.
const IDENTITIES: &str = "greylag.identities";
/// Key of the metadata that names the encoding in which a source stores a table's strings.
const ENCODING: &str = "greylag.encoding";
/// Key of the metadata that marks a table whose rows no snapshot holds.
const VOLATILE: &str = "greylag.volatile";

impl WireSchema {
    /// Marks the columns as those of a partition. `ancestors` are schemas and tables, the root last. They are kept with
    /// the columns because a request for a decision carries those.
    pub fn with_ancestors(self, ancestors: &[[String; 2]]) -> Self {
        self.with_pairs(PARTITION_OF, ancestors)
    }

    /// See [`Self::with_ancestors`]; empty unless the table is a partition.
    pub fn ancestors(&self) -> Vec<[String; 2]> {
        self.read_pairs(PARTITION_OF)
    }

    /// Adds a text that changes whenever a column may have been replaced by another of the same name and position.
    pub fn with_generation(mut self, generation: &str) -> Self {
        Arc::make_mut(&mut self.0).metadata.insert(GENERATION.to_owned(), generation.to_owned());
        self
    }

    /// See [`Self::with_generation`].
    pub fn find_generation(&self) -> Option<&str> {
        self.0.metadata().get(GENERATION).map(String::as_str)
    }

    /// Adds each column with what identifies it in all versions of its table, whatever it is called there.
    pub fn with_identities(self, identities: &[[String; 2]]) -> Self {
        self.with_pairs(IDENTITIES, identities)
    }

    /// Returns each column with its identity. That is its name, unless [`Self::with_identities`] was called.
    pub fn list_identities(&self) -> Vec<[String; 2]> {
        let stated = self.read_pairs(IDENTITIES);
        if !stated.is_empty() {
            return stated;
        }
        self.0.fields().iter().map(|field| [field.name().clone(), field.name().clone()]).collect()
    }

    /// Adds PostgreSQL's name for the encoding in which the source stores strings, such as `UTF8` or `WIN1252`.
    pub fn with_encoding(mut self, encoding: &str) -> Self {
        Arc::make_mut(&mut self.0).metadata.insert(ENCODING.to_owned(), encoding.to_owned());
        self
    }

    /// See [`Self::with_encoding`].
    pub fn find_encoding(&self) -> Option<&str> {
        self.0.metadata().get(ENCODING).map(String::as_str)
    }

    /// Marks the columns as those of a table that may return other rows to each sub-query of one snapshot: a view, which
    /// may call `random()`, a foreign table, or a table of a storage engine without transactions.
    pub fn mark_volatile(mut self) -> Self {
        Arc::make_mut(&mut self.0).metadata.insert(VOLATILE.to_owned(), true.to_string());
        self
    }

    /// See [`Self::mark_volatile`].
    pub fn is_volatile(&self) -> bool {
        self.0.metadata().contains_key(VOLATILE)
    }

    /// Adds pairs of a column and another name that it has in one of the table's files: in another case, or with blanks
    /// around it. Policies on that name must hold, or a new file could rename a column and so remove its mask.
    pub fn with_spellings(self, spellings: &[[String; 2]]) -> Self {
        self.with_pairs(SPELLINGS, spellings)
    }

    /// See [`Self::with_spellings`].
    pub fn list_spellings(&self) -> Vec<[String; 2]> {
        self.read_pairs(SPELLINGS)
    }

    /// Marks the columns as the attributes of a composite type. Such a type is named and governed like a table, but it has
    /// no rows, and no listing shows it.
    pub fn mark_composite_type(self) -> Self {
        let mut schema = Arc::unwrap_or_clone(self.0);
        schema.metadata.insert(COMPOSITE_TYPE.into(), true.to_string());
        schema.into()
    }

    /// See [`Self::mark_composite_type`].
    pub fn is_composite_type(&self) -> bool {
        self.0.metadata().contains_key(COMPOSITE_TYPE)
    }

    /// The table without its columns. It keeps its ancestors, whose policies govern it.
    pub fn without_columns(&self) -> Self {
        let bare = Self::from(Schema::empty()).with_ancestors(&self.ancestors());
        if self.is_composite_type() { bare.mark_composite_type() } else { bare }
    }

    /// The same, marked as a table that cannot be read. `reason` completes "table `t` cannot be read: ".
    pub fn withhold(&self, reason: &str) -> Self {
        let mut schema = Arc::unwrap_or_clone(self.without_columns().0);
        schema.metadata.insert(WITHHELD.into(), reason.into());
        schema.into()
    }

    /// See [`Self::withhold`]; `None` for a table that can be read.
    pub fn find_withholding_reason(&self) -> Option<&str> {
        self.0.metadata().get(WITHHELD).map(String::as_str)
    }

    /// GL3006 if the schema has types that cannot be sent, GL4012 if it is too large. Only a wide one is encoded.
    pub fn check_encodable(&self) -> Result<(), MeshError> {
        if self.bytes_max() <= ipc::SCHEMA_BYTES_MAX {
            return ipc::check_types(&self.0);
        }
        ipc::encode_schema(&self.0).map(drop)
    }

    fn with_pairs(self, key: &str, pairs: &[[String; 2]]) -> Self {
        let mut schema = Arc::unwrap_or_clone(self.0);
        if !pairs.is_empty() {
            schema.metadata.insert(key.into(), name::dotted(pairs.iter().flatten().map(String::as_str)));
        }
        schema.into()
    }

    fn read_pairs(&self, key: &str) -> Vec<[String; 2]> {
        let parts = self.0.metadata().get(key).and_then(|text| name::read(text)).unwrap_or_default();
        parts.as_chunks::<2>().0.iter().map(|[first, second]| [first.text.clone(), second.text.clone()]).collect()
    }

    /// An upper bound of the encoded size in bytes, which is much cheaper than encoding.
    pub fn bytes_max(&self) -> usize {
        let metadata = |all: &std::collections::HashMap<String, String>| -> usize {
            all.iter().map(|(key, value)| FIELD_BYTES_MAX + key.len() + value.len()).sum()
        };
        let fields = self.0.flattened_fields();
        let fields = fields.into_iter().map(|field| FIELD_BYTES_MAX + field.name().len() + metadata(field.metadata()));
        FIELD_BYTES_MAX + metadata(self.0.metadata()) + fields.sum::<usize>()
    }
}

impl Serialize for WireSchema {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&ipc::encode_schema(&self.0).map_err(S::Error::custom)?)
    }
}

impl<'de> Deserialize<'de> for WireSchema {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = Vec::<u8>::deserialize(deserializer)?;
        ipc::decode_schema(&bytes).map(Self).map_err(D::Error::custom)
    }
}

/// The schema with a number after the names of later duplicates: `count`, `count_2`. For forms in which every column
/// needs a name of its own, such as JSON objects.
pub fn distinct_names(schema: &SchemaRef) -> SchemaRef {
    let mut known: BTreeSet<String> = schema.fields().iter().map(|field| field.name().clone()).collect();
    if known.len() == schema.fields().len() {
        return Arc::clone(schema);
    }
    let mut seen = BTreeSet::new();
    let fields = schema.fields().iter().map(|field| {
        if seen.insert(field.name().clone()) {
            return field.as_ref().clone();
        }
        let mut numbered = (2..).map(|number| format!("{}_{number}", field.name()));
        let name = numbered.find(|name| known.insert(name.clone())).unwrap_or_default();
        field.as_ref().clone().with_name(name)
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}

impl From<Schema> for WireSchema {
    fn from(schema: Schema) -> Self {
        Self(Arc::new(schema))
    }
}

/// The source's SQL dialect. It determines how sub-queries are written and what can be pushed down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Dialect {
    /// Files, and everything else that an edge reads with DataFusion.
    DataFusion,
    Sqlite,
    Postgres,
    /// MySQL and MariaDB.
    MySql,
    /// Standard SQL, for ADBC drivers and Flight SQL servers. The connector says which columns they compare.
    Standard,
}

/// The tables of one source.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "SentSchema<TableSchema>")]
pub struct SourceSchema {
    pub source: SourceName,
    /// Connector kind as in the resource: `sqlite`, `files`, `postgres`, `mysql`.
    pub kind: String,
    pub dialect: Dialect,
    /// The source's version, for display.
    pub version: String,
    /// The default schema, used for `source.table`.
    pub default_schema: String,
    /// The tables are sorted by schema and name. Composite types follow them; see [`WireSchema::mark_composite_type`].
    pub tables: Vec<TableSchema>,
}

/// A [`SourceSchema`] in a message. Composite types have a field of their own, or earlier releases would list them.
#[derive(Serialize, Deserialize)]
#[serde(rename = "SourceSchema")]
struct SentSchema<Table> {
    source: SourceName,
    kind: String,
    dialect: Dialect,
    version: String,
    default_schema: String,
    tables: Vec<Table>,
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    composite_types: Vec<Table>,
}

impl Serialize for SourceSchema {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (composite_types, tables) = self.tables.iter().partition(|table| table.columns.is_composite_type());
        let sent: SentSchema<&TableSchema> = SentSchema {
            source: self.source.clone(),
            kind: self.kind.clone(),
            dialect: self.dialect,
            version: self.version.clone(),
            default_schema: self.default_schema.clone(),
            tables,
            composite_types,
        };
        sent.serialize(serializer)
    }
}

impl From<SentSchema<TableSchema>> for SourceSchema {
    fn from(sent: SentSchema<TableSchema>) -> Self {
        let SentSchema { source, kind, dialect, version, default_schema, mut tables, composite_types } = sent;
        tables.extend(composite_types);
        Self { source, kind, dialect, version, default_schema, tables }
    }
}

/// One table or view.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSchema {
    /// Schema in the catalog, and in the source.
    pub schema: String,
    /// Name, exactly as in the source.
    pub name: String,
    /// Columns with Arrow types; names exactly as in the source. Columns that may contain NULL are nullable.
    pub columns: WireSchema,
    /// One entry per column in `columns`, in the same order.
    pub native: Vec<NativeColumn>,
    /// Columns of the primary key, in key order; empty if there is none.
    pub primary_key: Vec<String>,
    /// Further sets of columns that are unique and not NULL.
    pub unique: Vec<Vec<String>>,
    /// As declared. Plans do not rely on them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub foreign_keys: Vec<ForeignKey>,
    /// Estimated number of rows.
    pub rows: Option<u64>,
    /// Estimated size in bytes.
    pub bytes: Option<u64>,
    /// Set for Parquet files, which can be read in parts.
    pub row_groups: Option<RowGroups>,
    /// Changes whenever the table's definition changes. A sub-query planned with one definition is not run on another
    /// (GL3015). Empty if the source does not support the comparison.
    pub definition: String,
    /// Columns left out because their type is not supported, with the type's name. Using one is GL3006.
    pub unsupported: Vec<(String, String)>,
    /// What the source says about the table, in words.
    pub comment: Option<String>,
}

/// Columns of a table that refer to a key of a table of the same source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    pub name: String,
    pub referenced_schema: String,
    pub referenced_table: String,
    /// Each column with the one that it refers to, in key order.
    pub columns: Vec<(String, String)>,
    /// As in SQL: `NO ACTION`, `RESTRICT`, `CASCADE`, `SET NULL` or `SET DEFAULT`.
    pub on_update: String,
    pub on_delete: String,
}

impl ForeignKey {
    /// Adds a key of one column to a list that is read row by row, or its column to the last key of that name.
    pub fn append_to(self, keys: &mut Vec<Self>) {
        match keys.last_mut() {
            Some(last) if last.name == self.name => last.columns.extend(self.columns),
            _ => keys.push(self),
        }
    }
}

/// The row groups of a table's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowGroups {
    pub count: u64,
    /// Of their positions, sizes and statistics. Copies of the files have the same.
    pub digest: u128,
}

impl TableSchema {
    /// Its columns, then those with unsupported types as columns of type `Null`. Policies must cover every column that
    /// somebody could learn about.
    pub fn every_column(&self) -> SchemaRef {
        if self.unsupported.is_empty() {
            return Arc::clone(&self.columns.0);
        }
        let left_out = self.unsupported.iter().map(|(name, _)| Arc::new(Field::new(name, DataType::Null, true)));
        let fields: Vec<_> = self.columns.0.fields().iter().cloned().chain(left_out).collect();
        Arc::new(Schema::new_with_metadata(fields, self.columns.0.metadata().clone()))
    }
}

/// With [`Dialect::Standard`], this [`NativeColumn::type_name`] says that the source's `=` finds at least all texts with
/// equal bytes.
pub const VARYING_TEXT: &str = "character varying";
/// With [`Dialect::Standard`], this [`NativeColumn::type_name`] is that of a UUID whose order in the source is unknown.
pub const FOREIGN_UUID: &str = "arrow.uuid";

/// Facts from the source about a column that are needed to generate correct SQL.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NativeColumn {
    /// The source's name for the type, such as `character varying(25)` or `INTEGER`.
    pub type_name: String,
    /// Whether `=`, `<` and `ORDER BY` on this column match Arrow's order of the decoded values (bytewise for text).
    /// False for text with a case-insensitive, padding or locale collation, for SQLite columns whose declared affinity
    /// does not constrain the stored values, and in all doubtful cases.
    pub order_is_binary: bool,
    /// Number of distinct values, if the source keeps statistics.
    pub distinct: Option<u64>,
    /// Least and greatest value of integers, and of dates as days since 1970, if the source keeps statistics. Estimated.
    pub range: Option<(i64, i64)>,
    /// Number of NULLs, if the source keeps statistics. Estimated.
    pub nulls: Option<u64>,
    /// What the source says about the column, in words.
    pub comment: Option<String>,
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use arrow::datatypes::{IntervalUnit, TimeUnit};

    use super::*;

    #[test]
    fn no_schema_is_encoded_in_more_bytes_than_its_bound() {
        let field = |data_type| Field::new("a_name", data_type, true);
        let item = |data_type| Arc::new(field(data_type));
        let types = [
            DataType::Null,
            DataType::Int64,
            DataType::Utf8View,
            DataType::Decimal256(76, 10),
            DataType::Timestamp(TimeUnit::Nanosecond, Some("America/Argentina/ComodRivadavia".into())),
            DataType::Interval(IntervalUnit::MonthDayNano),
            DataType::FixedSizeBinary(16),
            DataType::LargeList(item(DataType::Struct(vec![field(DataType::Date32)].into()))),
            DataType::FixedSizeList(item(DataType::Float64), 3),
        ];
        let noted = |field: Field| field.with_metadata([("key".to_owned(), "value".repeat(100))].into());
        for fields in [0, 1, 40].map(|count| types.iter().cycle().take(count * types.len())) {
            let plain: Vec<Field> = fields.clone().map(|data_type| field(data_type.clone())).collect();
            let with_metadata: Vec<Field> = plain.iter().cloned().map(noted).collect();
            for fields in [plain, with_metadata] {
                let schema = WireSchema::from(Schema::new(fields));
                let encoded = ipc::encode_schema(&schema.0).unwrap().len();
                assert!(encoded <= schema.bytes_max(), "{encoded} > {}: {schema:?}", schema.bytes_max());
            }
        }
    }
}
