//! One version of a table: what DataFusion scans, and what coordinators learn of it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    MeshError, Result,
    schema::{NativeColumn, RowGroups, TableSchema, WireSchema},
    versions::{AMBIGUOUS_TEXT, AsOf, Pin},
};
use xxhash_rust::xxh3::xxh3_64;

use crate::{extremes::Extremes, footprint::Footprint, layout::TableKey};

/// What a text column holds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Meaning {
    #[default]
    Plain,
    Uuid,
    Json,
    /// Dates or numbers that can be read in two ways. The string is advice for the user.
    Ambiguous(String),
    /// What a materialized view's query has returned: the name of the type, and how it compares.
    Stored(Option<String>, Option<LogicalType>),
}

#[derive(Debug)]
pub(crate) struct Table {
    /// Never reused in this process.
    pub id: u64,
    pub provider: Arc<dyn TableProvider>,
    pub columns: SchemaRef,
    /// One for each column.
    pub native: Vec<NativeColumn>,
    pub rows: Option<u64>,
    pub bytes: u64,
    pub row_groups: Option<RowGroups>,
    /// Known only from the footers of Parquet files.
    pub footprint: Option<Footprint>,
    /// The extremes of the columns for which the footers of all files state them.
    pub extremes: BTreeMap<String, Extremes>,
    pub definition: String,
}

impl Table {
    /// One without estimates. Columns after the last meaning are plain.
    pub(crate) fn new(provider: Arc<dyn TableProvider>, columns: &Schema, meanings: &[Meaning]) -> Self {
        static TABLES: AtomicU64 = AtomicU64::new(0);
        let stored: Vec<_> =
            meanings.iter().enumerate().filter(|(_, meaning)| matches!(meaning, Meaning::Stored(..))).collect();
        let meanings = meanings.iter().chain(std::iter::repeat(&Meaning::Plain));
        let marked = columns.fields().iter().zip(meanings).map(|(field, meaning)| mark_column(field, meaning));
        let (fields, native): (Vec<_>, Vec<_>) = marked.unzip();
        let definition: Vec<_> =
            fields.iter().zip(&native).map(|(field, column)| (field.name(), &column.type_name)).collect();
        Self {
            id: TABLES.fetch_add(1, Ordering::Relaxed),
            provider,
            definition: if stored.is_empty() {
                hash_definition(&definition)
            } else {
                hash_definition(&(definition, stored))
            },
            columns: Arc::new(Schema::new(fields)),
            native,
            rows: None,
            bytes: 0,
            row_groups: None,
            footprint: None,
            extremes: BTreeMap::new(),
        }
    }

    /// See [`WireSchema::with_spellings`]. They are part of the definition, since they change what policies cover.
    pub(crate) fn with_spellings(mut self, mut spellings: Vec<[String; 2]>) -> Self {
        if !spellings.is_empty() {
            spellings.sort();
            spellings.dedup();
            self.definition = hash_definition(&(&self.definition, &spellings));
            self.columns = WireSchema(self.columns).with_spellings(&spellings).0;
        }
        self
    }

    /// Adds the ids that a lake has given to the table and to its columns. See [`WireSchema::with_generation`] and
    /// [`WireSchema::with_identities`].
    pub(crate) fn with_lake_ids(self, id: &str, columns: &[[String; 2]]) -> Self {
        Self { columns: WireSchema(self.columns).with_generation(id).with_identities(columns).0, ..self }
    }

    /// Estimated bytes of a row with these columns.
    pub(crate) fn estimate_row_bytes<'a>(&self, columns: impl Iterator<Item = &'a str>) -> u64 {
        match &self.footprint {
            Some(footprint) => footprint.of(columns).row,
            None => self.rows.and_then(|rows| self.bytes.checked_div(rows)).unwrap_or(0),
        }
    }
}

fn hash_definition(definition: &impl std::fmt::Debug) -> String {
    format!("{:016x}", xxh3_64(format!("{definition:?}").as_bytes()))
}

/// A table that has never been readable has no columns. A statement learns the reason when it pins it.
pub(crate) fn describe_table((schema, name): &TableKey, table: Option<&Table>) -> TableSchema {
    TableSchema {
        schema: schema.clone(),
        name: name.clone(),
        columns: WireSchema(table.map_or_else(|| Arc::new(Schema::empty()), |table| table.columns.clone())),
        native: table.map(|table| table.native.clone()).unwrap_or_default(),
        primary_key: Vec::new(),
        unique: Vec::new(),
        foreign_keys: Vec::new(),
        rows: table.and_then(|table| table.rows),
        bytes: table.map(|table| table.bytes),
        row_groups: table.and_then(|table| table.row_groups),
        definition: table.map(|table| table.definition.clone()).unwrap_or_default(),
        unsupported: Vec::new(),
        comment: None,
    }
}

fn mark_column(field: &Field, meaning: &Meaning) -> (Field, NativeColumn) {
    let name_rules = |name: &str, rules| (name.to_owned(), Some(LogicalType::new(name, rules)));
    let (type_name, logical) = match meaning {
        Meaning::Plain => (field.data_type().to_string(), None),
        Meaning::Uuid => name_rules("uuid", Rules::Uuid),
        Meaning::Json => ("json".to_owned(), None),
        Meaning::Ambiguous(advice) => name_rules(AMBIGUOUS_TEXT, Rules::Ambiguous(advice.clone())),
        Meaning::Stored(name, logical) => {
            (name.clone().unwrap_or_else(|| field.data_type().to_string()), logical.clone())
        }
    };
    let comment = if let Meaning::Ambiguous(advice) = meaning { Some(advice.clone()) } else { None };
    let field = logical.iter().fold(field.clone(), |field, logical| logical.mark_field(field));
    // The edge itself compares with DataFusion.
    (field, NativeColumn { type_name, order_is_binary: true, comment, ..NativeColumn::default() })
}

/// The version of a table that is asked for.
#[derive(Debug, Clone)]
pub(crate) enum Wanted {
    Latest,
    Past(AsOf),
    /// By its [`Version::name`].
    Pinned(String),
}

#[derive(Debug, Clone)]
pub(crate) struct Version {
    pub table: Arc<Table>,
    /// The name by which any edge of the source can find this version again.
    pub name: String,
    pub shown: String,
    /// See `Pin::is_lasting`.
    pub is_lasting: bool,
    /// See `Pin::content`.
    pub content: Option<String>,
}

impl Version {
    pub(crate) fn into_pin(self, described: Option<TableSchema>) -> Pin {
        Pin { version: self.name, shown: self.shown, is_lasting: self.is_lasting, content: self.content, described }
    }
}

/// The time that `AS OF` names, in Unix milliseconds. GL3003 for a future time, whose version could still change.
pub(crate) fn find_moment(as_of: &AsOf) -> Result<Option<i64>> {
    let now_ms = std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
    match as_of {
        AsOf::Version(_) | AsOf::Reference(_) => Ok(None),
        AsOf::UnixMs(ms) if *ms <= now_ms => Ok(Some(*ms)),
        AsOf::AgoMs(ms @ 0..) => Ok(Some(now_ms - ms)),
        AsOf::UnixMs(_) | AsOf::AgoMs(_) => Err(MeshError::source_refused("the time after AS OF lies in the future")),
    }
}
