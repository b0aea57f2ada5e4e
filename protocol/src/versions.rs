//! Versions of tables in lakes and folders: how a statement asks for one, and how an edge names it.
//!
//! A past version is a table of its own in a statement's catalog, named by [`AsOf::name_table`]. Policies know only the
//! table that it is a version of.

use serde::{Deserialize, Serialize};

use crate::{ErrorCode, MeshError, Result, schema::TableSchema};

/// What follows `FOR VERSION AS OF` or `FOR TIMESTAMP AS OF`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AsOf {
    /// A version of Delta, or the id of a snapshot of Iceberg.
    Version(i64),
    /// A branch or tag of Iceberg.
    Reference(String),
    UnixMs(i64),
    /// Milliseconds before now.
    AgoMs(i64),
}

impl AsOf {
    /// The name of this version of a table. No file has it, because of the slash.
    pub fn name_table(&self, table: &str) -> String {
        match self {
            Self::Version(version) => format!("{table}/@version={version}"),
            Self::Reference(name) => format!("{table}/@reference={name}"),
            Self::UnixMs(ms) => format!("{table}/@unix_ms={ms}"),
            Self::AgoMs(ms) => format!("{table}/@ago_ms={ms}"),
        }
    }

    /// The inverse of [`Self::name_table`]. Other names are returned whole.
    pub fn split_name(name: &str) -> (&str, Option<Self>) {
        let split = name.split_once("/@").and_then(|(table, rest)| {
            let as_of = match rest.split_once('=')? {
                ("version", number) => Self::Version(number.parse().ok()?),
                ("reference", name) => Self::Reference(name.to_owned()),
                ("unix_ms", number) => Self::UnixMs(number.parse().ok()?),
                ("ago_ms", number) => Self::AgoMs(number.parse().ok()?),
                _ => return None,
            };
            Some((table, Some(as_of)))
        });
        split.unwrap_or((name, None))
    }
}

/// Asks an edge for the version of a table that a statement is to read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinRequest {
    pub schema: String,
    /// As sub-queries name it: see [`AsOf::name_table`].
    pub table: String,
    /// The `TableSchema::definition` that the caller knows.
    pub definition: String,
    /// Set if the version was chosen before.
    pub version: Option<String>,
}

/// One version of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// Means something only to edges.
    pub version: String,
    /// For `EXPLAIN`.
    pub shown: String,
    /// Whether it stays readable after the table has changed, as in a lake.
    pub is_lasting: bool,
    /// Equal for two pins of a table only if they have the same rows. Results are cached under it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
    /// Set if its definition is not the one that the caller knows.
    pub described: Option<TableSchema>,
}

/// Schema, table and [`Pin::version`].
pub type PinnedTable = [String; 3];

/// The snapshot name with which sub-queries read these versions. It holds nothing, so any edge can read it.
pub fn name_snapshot(tables: &[PinnedTable]) -> String {
    tables.as_flattened().join("\0")
}

/// The inverse of [`name_snapshot`]; GL3014 for other names.
pub fn parse_snapshot(name: &str) -> Result<Vec<PinnedTable>> {
    let parts: Vec<String> = name.split('\0').map(str::to_owned).collect();
    match parts.as_chunks() {
        (tables, []) => Ok(tables.to_vec()),
        _ => Err(MeshError::new(ErrorCode::SnapshotLost, "the source has no such snapshot")),
    }
}

/// A row of `system.files`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRow {
    pub table: Option<String>,
    pub path: String,
    pub status: FileStatus,
    pub format: Option<String>,
    pub bytes: Option<u64>,
    /// What was not declared, and has been inferred.
    pub guessed: Option<String>,
    /// Why it is not read.
    pub reason: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FileStatus {
    Failed,
    Skipped,
    Read,
}

impl FileStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Skipped => "skipped",
            Self::Read => "read",
        }
    }
}

/// `NativeColumn::type_name` of texts that look like dates or numbers, but can be read in two ways. The column's
/// comment says which option settles it.
pub const AMBIGUOUS_TEXT: &str = "ambiguous text";
/// A version of a table that statements write. Its text, `folder#run#name`, is the version in a [`Pin`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WrittenVersion {
    pub folder: String,
    /// The last run whose commit counts.
    pub run: u64,
    /// The name of a committed or staged version. If it is empty, the latest version without a later run is meant.
    pub name: String,
}

impl WrittenVersion {
    pub fn new(folder: &str, run: u64, name: &str) -> Self {
        Self { folder: folder.to_owned(), run, name: name.to_owned() }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (folder, rest) = text.split_once('#')?;
        let (run, name) = rest.split_once('#')?;
        Some(Self::new(folder, run.parse().ok()?, name))
    }
}

impl std::fmt::Display for WrittenVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}#{}#{}", self.folder, self.run, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_past_versions_are_read_back() {
        for as_of in [AsOf::Version(-3), AsOf::Reference("a/@b=c".into()), AsOf::UnixMs(7), AsOf::AgoMs(0)] {
            assert_eq!(AsOf::split_name(&as_of.name_table("a=b")), ("a=b", Some(as_of)));
        }
        for name in ["t", "t/@", "t/@version=x", "t/@other=1"] {
            assert_eq!(AsOf::split_name(name), (name, None));
        }
    }
}
