//! What a coordinator asks of the edge of a database for the materialized views that follow its tables. All of it needs
//! `Level::WRITES`. No edge holds anything between two requests.

use std::{collections::BTreeMap, sync::Arc};

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use serde::{Deserialize, Serialize};

use crate::{schema::WireSchema, state::CapturePosition};

/// The name of the column that follows those of the table in the rows of changes.
const DELETION_COLUMN: &str = "greylag.is_deleted";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CaptureRequest {
    /// Fails with GL6002, and names the statements that are missing, unless the table can be followed.
    Check(FollowedTable),
    /// Creates the table's slot anew, and returns all its rows.
    Copy(FollowedTable),
    /// Returns the rows that have changed since a position, and lets the database forget what lies before that.
    ReadChanges { table: FollowedTable, after: CapturePosition },
    /// Drops the slots whose names begin like this, unless they are `wanted` and hold at most so many bytes of WAL.
    Sweep { prefix: String, wanted: BTreeMap<String, u64> },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FollowedTable {
    pub schema: String,
    pub table: String,
    /// See `TableSchema::definition`. Rows are refused with GL3015 if the table has another one.
    pub definition: String,
    /// The columns that are stored, with the names and types that they have in the source.
    pub columns: WireSchema,
    pub slot: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CaptureReply {
    Done,
    /// `Batch` frames and an empty `Trailer` follow.
    Rows(CapturedRows),
    /// The changes since the position are not known, for this reason. Only a copy helps.
    NeedsCopy(String),
}

/// Describes rows that show a table as one snapshot of its database sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CapturedRows {
    /// The snapshot has every transaction before this position.
    pub position: CapturePosition,
    /// The positions of the key's columns.
    pub key: Vec<usize>,
    /// It is false if no row has changed.
    pub has_news: bool,
    /// The bytes of WAL that the slot holds.
    pub wal_bytes: u64,
    /// Whether the server itself limits the WAL of its slots.
    pub is_wal_limited: bool,
}

impl FollowedTable {
    pub fn new(schema: &str, table: &str, definition: &str, columns: SchemaRef, slot: String) -> Self {
        let columns = WireSchema(columns);
        Self { schema: schema.to_owned(), table: table.to_owned(), definition: definition.to_owned(), columns, slot }
    }
}

impl CaptureRequest {
    /// Returns the columns of the rows that may follow the reply.
    pub fn find_columns(&self) -> Option<SchemaRef> {
        match self {
            Self::Copy(table) => Some(table.columns.0.clone()),
            Self::ReadChanges { table, .. } => Some(add_deletion_column(&table.columns.0)),
            Self::Check(_) | Self::Sweep { .. } => None,
        }
    }
}

/// Returns the columns of changes. A row in which the last one is true has only a key, whose stored row is removed. Any
/// other row is added.
pub fn add_deletion_column(columns: &Schema) -> SchemaRef {
    let deletion = Arc::new(Field::new(DELETION_COLUMN, DataType::Boolean, true));
    Arc::new(Schema::new(columns.fields().iter().cloned().chain([deletion]).collect::<Vec<_>>()))
}
