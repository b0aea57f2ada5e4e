//! What a coordinator asks of the edge of a writable source. Rows are staged, can then be read as the version of that
//! name, and count only once they are committed: write, audit, publish. No edge holds anything between two steps.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef, TimeUnit};
use serde::{Deserialize, Serialize};

use super::table_step::{TableFacts, TableStep};
use crate::{
    ErrorCode, MeshError, MeshId, Result,
    decimal::UNCONSTRAINED,
    duration::DAY,
    level::Level,
    memories::{Erasure, Reassignment},
    postgres::ColumnType,
    schema::{LOGICAL_TYPE_MARK, WireSchema},
    state::StoredVersion,
};

/// The key in a stored column's metadata that names a type which Delta lacks: [`NUMERIC`] or one of [`TEXT_TYPES`].
pub const TYPE_MARK: &str = "greylag.type";
pub const NUMERIC: &str = "numeric";
pub const TEXT_TYPES: [&str; 3] = ["json", "jsonb", "uuid"];
/// The key in a stored column's metadata under which Spark notes a type such as `varchar(10)`.
pub const LENGTH_MARK: &str = "__CHAR_VARCHAR_TYPE_STRING";

/// Staged rows are committed within this time or never. Their files are deleted afterwards.
pub const STAGED_AGE_MAX: Duration = DAY;

/// Digits after the point that a decimal of more than 38 digits keeps.
const WIDE_SCALE_MAX: i8 = 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRequest {
    /// A table that another writer has created is never changed.
    pub writer: MeshId,
    pub table: String,
    pub step: WriteStep,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteStep {
    /// Returns the latest version, after creating the table with these columns if there is none.
    Open(WireSchema),
    /// Followed by `Batch` frames and an empty `Trailer`.
    Stage(Staging),
    /// Makes staged rows the version after their base. GL3017 if that exists.
    Commit(String),
    /// Deletes staged rows for which no `Commit` was ever sent.
    Discard(String),
    /// Deletes what only versions need that are past their retention and older than this one.
    Clean { published: u64 },
    /// Deletes the table, unless a later run has committed.
    Erase { last_run: u64 },
    /// Commits at once, to the table of memories. It can be repeated.
    Change(MemoryChange),
    /// Commits at once, to the table of memories. It can be repeated, and needs `Level::GOVERNANCE`.
    Reassign(Reassignment),
    /// Does what `Clean` does, and replies when more will have expired. It needs `Level::WRITES`.
    Expire { published: u64 },
    /// Commits at once, to the table of memories. It can be repeated, and needs `Level::WRITES`.
    EraseMemories(Erasure),
    /// A step on a table that statements write.
    Table(TableStep),
}

impl WriteStep {
    /// Returns the level that the release of an edge must support to take this step.
    pub fn level(&self) -> Level {
        match self {
            Self::Stage(Staging { merge: Some(_), .. })
            | Self::Expire { .. }
            | Self::EraseMemories(_)
            | Self::Table(_) => Level::WRITES,
            Self::Reassign(_) => Level::GOVERNANCE,
            Self::Open(_)
            | Self::Stage(_)
            | Self::Commit(_)
            | Self::Discard(_)
            | Self::Clean { .. }
            | Self::Erase { .. }
            | Self::Change(_) => Level::RESULTS,
        }
    }

    /// Returns the columns of the rows that follow the request, if any do.
    pub fn find_sent_columns(&self) -> Option<&SchemaRef> {
        match self {
            Self::Stage(staging) => Some(&staging.columns.0),
            Self::Table(step) => step.find_sent_columns(),
            _ => None,
        }
    }
}

/// Deletes the owner's memory with this id, or all of them, and then adds the new one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryChange {
    pub owner: String,
    pub id: Option<String>,
    pub new: Option<MemoryContent>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryContent {
    pub text: String,
    pub metadata: Option<String>,
    pub model: Option<String>,
    /// The bits of each `f32`.
    pub embedding: Option<Vec<u32>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staging {
    pub run: u64,
    /// The version that the rows were computed for.
    pub base: u64,
    pub fingerprint: String,
    pub columns: WireSchema,
    /// The position of the growing column.
    pub growing: Option<usize>,
    /// The base's rows below this value stay. `None`: all are replaced.
    pub keeps_below: Option<i64>,
    /// It is set for an edge that supports `Level::WRITES`, which may then reply `Unchanged`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge: Option<Merge>,
}

/// How the rows of a refresh join the stored ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Merge {
    /// The positions of the columns by which a new row replaces a stored one.
    pub key: Vec<usize>,
    /// Whether the key is only declared, so that the edge has to check that it is unique.
    pub checks_key: bool,
    pub partition_by: Vec<String>,
    /// The watermark of the base, if rows are kept.
    pub watermark: Option<i64>,
    /// Whether an increment has all rows whose growing column is NULL. Otherwise such a row is an error.
    pub has_nulls: bool,
    /// Whether the view follows a table. Its files are then kept small and can have deletion vectors, and replaced ones
    /// expire early.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows: bool,
    /// Whether the rows are changes, as [`super::capture::add_deletion_column`] describes them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_changes: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteReply {
    Version(StoredVersion),
    /// Their name, for `FOR VERSION AS OF` and the later steps.
    Staged(String),
    Done,
    Changed {
        deleted: u64,
    },
    Reassigned {
        memories: u64,
    },
    /// The staged rows equal the stored ones, so there is nothing to commit.
    Unchanged,
    /// `None` if no file waits for its deletion.
    Expired {
        next_in_ms: Option<u64>,
    },
    Table(Box<TableFacts>),
}

/// Returns the most characters that a stored column allows, if it has a limit.
pub fn find_length_limit(stored: &Field) -> Option<usize> {
    let (_, length) = stored.metadata().get(LENGTH_MARK)?.strip_suffix(')')?.split_once('(')?;
    length.parse().ok()
}

/// Whether Delta writes the values of this type in a way that all readers take for the same partition.
pub fn can_partition(stored: &DataType) -> bool {
    stored.is_signed_integer() || matches!(stored, DataType::Utf8 | DataType::Date32 | DataType::Boolean)
}

/// Checks that a table can have these columns and partitions. GL3006 for a type that Delta lacks, and otherwise GL6002.
pub fn check_storable(columns: &Schema, partition_by: &[String]) -> Result<()> {
    let refuse = |message: String| Err(MeshError::invalid_resource(message));
    if columns.fields().is_empty() {
        return refuse("Delta cannot store rows without columns; select at least one".into());
    }
    let mut names = BTreeSet::new();
    for field in columns.fields() {
        choose_stored_field(field)?;
        let name = field.name();
        if !names.insert(name.to_lowercase()) {
            return refuse(format!("two columns are named `{name}`, in which Delta ignores case; rename one with AS"));
        }
    }
    for (position, name) in partition_by.iter().enumerate() {
        let stored = columns.field_with_name(name).ok().map(choose_stored_field).transpose()?;
        if !stored.is_some_and(|stored| can_partition(stored.data_type())) {
            return refuse(format!("PARTITION BY `{name}`: no integer, text, date or boolean column has this name"));
        }
        if partition_by[..position].contains(name) {
            return refuse(format!("PARTITION BY names `{name}` twice"));
        }
    }
    if partition_by.len() == columns.fields().len() {
        return refuse("PARTITION BY must leave at least one column for the files".into());
    }
    Ok(())
}

/// The column as Delta can hold it, with what Delta's type does not say in its metadata. GL3006 if it cannot.
pub fn choose_stored_field(field: &Field) -> Result<Field> {
    let refuse = || {
        let message =
            format!("column `{}` is `{}`, which Delta cannot store; cast it to text", field.name(), field.data_type());
        MeshError::new(ErrorCode::UnsupportedType, message)
    };
    let name = match field.data_type() {
        of if *of == UNCONSTRAINED => Some(NUMERIC),
        of => Some(ColumnType::of(field).of.name).filter(|name| of.is_string() && TEXT_TYPES.contains(name)),
    };
    let marks = [(TYPE_MARK, name), (LOGICAL_TYPE_MARK, field.metadata().get(LOGICAL_TYPE_MARK).map(String::as_str))];
    let marks = marks.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?.to_owned())));
    let stored = choose_stored_type(field.data_type()).ok_or_else(refuse)?;
    Ok(Field::new(field.name(), stored, true).with_metadata(marks.collect()))
}

fn choose_stored_type(of: &DataType) -> Option<DataType> {
    use DataType::*;
    let nest = |name: &str, of: &FieldRef| Some(Field::new(name, choose_stored_type(of.data_type())?, true));
    Some(match of {
        Boolean | Int8 | Int16 | Int32 | Int64 | Float32 | Float64 | Date32 | Decimal128(_, 0..) => of.clone(),
        UInt8 | UInt16 => Int32,
        UInt32 => Int64,
        UInt64 => Decimal128(20, 0),
        Decimal256(_, scale @ 0..) => Decimal128(38, WIDE_SCALE_MAX.min(*scale)),
        Null | Utf8 | LargeUtf8 | Utf8View => Utf8,
        Binary | LargeBinary | BinaryView | FixedSizeBinary(_) => Binary,
        Timestamp(_, zone) => Timestamp(TimeUnit::Microsecond, zone.as_ref().map(|_| "UTC".into())),
        List(item) | LargeList(item) | FixedSizeList(item, _) => List(Arc::new(nest("element", item)?)),
        Struct(fields) => Struct(fields.iter().map(|field| nest(field.name(), field)).collect::<Option<_>>()?),
        _ => return None,
    })
}
