//! What a coordinator asks of an edge for a table that statements write. The table is named by its folder.

use arrow::datatypes::SchemaRef;
use serde::{Deserialize, Serialize};

use crate::schema::{TableSchema, WireSchema};

/// The folder of a writable source that has the folders of such tables. Its name hides it from the source's listing.
pub const TABLES_FOLDER: &str = "_tables";
/// The folder of a writable source that has the files of `COPY .. TO`.
pub const EXPORTS_FOLDER: &str = "_exports";

/// All steps need `Level::WRITES`, and can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableStep {
    /// Creates an empty table, and replies as `Describe` does.
    Create { columns: WireSchema, partition_by: Vec<String> },
    /// Replies with the name and the columns of a version. See [`crate::versions::WrittenVersion`] for the fields.
    Describe { run: u64, name: String },
    /// Stages a version that follows `base`, which may be staged itself. Rows with these columns follow the request.
    Edit { base: String, kind: EditKind, columns: WireSchema },
    /// Commits a staged version under this run, on top of what others have appended since its base.
    Apply { staged: String, run: u64 },
    /// Undoes that commit if it was made, and otherwise keeps it from being made.
    Revert { staged: String, run: u64 },
    /// Merges small files and checkpoints the log, unless a later run has committed.
    Compact { run: u64 },
    /// Deletes the versions whose retention has ended. The last one of this run stays.
    Expire { run: u64 },
    /// Deletes the table.
    Erase,
    /// Writes the rows that follow the request to a new file in [`EXPORTS_FOLDER`], and to no table.
    Export { path: String, format: ExportFormat, columns: WireSchema },
}

/// What the rows of an edit mean.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EditKind {
    Append,
    /// They replace all rows.
    Replace,
    /// They replace all rows, and the table gets these columns.
    Redefine(WireSchema),
    /// Each removes one equal row.
    Delete,
    /// Each has the columns of a row to remove, those of a row to add, and two flags that say which of both count.
    Change,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExportFormat {
    Parquet,
    /// All columns are texts already.
    Csv {
        delimiter: char,
        null: String,
        header: bool,
        quote: char,
    },
}

/// What an edge says of a version after a step.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TableFacts {
    /// It is empty if an edit has changed nothing.
    pub name: String,
    pub rows: u64,
    /// The number of rows that followed the request.
    pub received: u64,
    pub described: Option<TableSchema>,
}

impl TableFacts {
    pub fn new(name: String, rows: u64, received: u64) -> Self {
        Self { name, rows, received, described: None }
    }
}

impl TableStep {
    pub(super) fn find_sent_columns(&self) -> Option<&SchemaRef> {
        match self {
            Self::Edit { columns, .. } | Self::Export { columns, .. } => Some(&columns.0),
            _ => None,
        }
    }
}
