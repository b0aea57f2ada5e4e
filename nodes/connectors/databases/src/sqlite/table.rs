//! Tables and columns as SQLite describes them.

use arrow::datatypes::DataType;

use super::affinity::Affinity;

/// The only schema of a file.
pub(super) const SCHEMA: &str = "main";

/// One table or view.
pub(super) struct Table {
    pub(super) name: String,
    /// A view or a virtual table: its rows are computed, and nothing about them is enforced.
    pub(super) view: bool,
    pub(super) is_virtual: bool,
    pub(super) without_rowid: bool,
    pub(super) strict: bool,
}

/// One column, as SQLite describes it and as it is read.
pub(super) struct Column {
    pub(super) name: String,
    pub(super) declared: String,
    pub(super) affinity: Affinity,
    pub(super) not_null: bool,
    /// Position in the primary key, from 1; 0 if not part of it.
    pub(super) key: u32,
    /// Whether it is the rowid: always an integer, never NULL.
    pub(super) rowid: bool,
    pub(super) data_type: Option<DataType>,
    /// Whether the type was inferred from the values when the schema was read.
    pub(super) inferred: bool,
    /// Whether the type comes from the option `types`, not from the file.
    pub(super) overridden: bool,
    /// Text is compared byte by byte as UTF-8.
    pub(super) binary_text: bool,
}
