//! A Parquet file of a written table, and the actions that add it to the log and remove it.

use std::collections::BTreeMap;

use arrow::{
    array::{ArrayRef, StringArray},
    compute::{CastOptions, cast_with_options},
    datatypes::Field,
};
use delta_kernel::scan::state::ScanFile;
use greylag_protocol::{MeshError, Result};
use object_store::path::Path;
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::deletion_vector::DeletionVector;

/// The text of each partition column's value, by the column's name.
pub(super) type PartitionValues = BTreeMap<String, Option<String>>;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct DataFile {
    /// The path within the table's folder, encoded as in the log.
    pub path: String,
    pub bytes: u64,
    /// It includes the deleted rows, and is 0 if the log does not say.
    pub rows: u64,
    #[serde(default)]
    pub partition: PartitionValues,
    /// The JSON of its statistics. Only a file that has just been written has it, and one of a followed table.
    #[serde(default)]
    pub statistics: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vector: Option<DeletionVector>,
}

impl DataFile {
    pub(super) fn describe(listed: ScanFile, partition_columns: &[String]) -> Self {
        // Delta reads an empty text as NULL.
        let read_value = |name: &String| listed.partition_values.get(name).filter(|text| !text.is_empty()).cloned();
        Self {
            partition: partition_columns.iter().map(|name| (name.clone(), read_value(name))).collect(),
            bytes: listed.size.unsigned_abs(),
            rows: listed.stats.map_or(0, |stats| stats.num_records),
            path: listed.path,
            statistics: None,
            vector: None,
        }
    }

    pub(super) fn count_live_rows(&self) -> u64 {
        self.rows.saturating_sub(self.vector.as_ref().map_or(0, |vector| vector.cardinality))
    }

    pub(super) fn decode_deleted(&self) -> Result<RoaringTreemap> {
        self.vector.as_ref().map_or_else(|| Ok(RoaringTreemap::new()), DeletionVector::decode)
    }

    /// Returns the same file with these as its deleted rows.
    pub(super) fn mark_deleted(&self, positions: &RoaringTreemap) -> Result<Self> {
        let mut marked = self.clone();
        // The least and the greatest value may be among the deleted ones from now on.
        if self.vector.is_none() {
            marked.statistics = self.statistics.as_ref().map(|json| json.replacen('{', r#"{"tightBounds":false,"#, 1));
        }
        marked.vector = Some(DeletionVector::encode(positions)?);
        Ok(marked)
    }

    /// Returns the value of a partition column as an array of this length, or `None` for any other column.
    pub(super) fn read_partition_value(&self, column: &Field, length: usize) -> Result<Option<ArrayRef>> {
        let Some(text) = self.partition.get(column.name()) else { return Ok(None) };
        let texts: StringArray = std::iter::repeat_n(text.as_deref(), length).collect();
        let exact = CastOptions { safe: false, ..CastOptions::default() };
        let refuse = |_| MeshError::source_refused(format!("`{}` has an invalid partition value", self.path));
        cast_with_options(&texts, column.data_type(), &exact).map(Some).map_err(refuse)
    }

    pub(super) fn write_addition(&self, now_unix_ms: u64, changes_data: bool) -> Value {
        let counted = (self.rows > 0).then(|| json!({"numRecords": self.rows}).to_string());
        let mut add = json!({
            "path": self.path,
            "size": self.bytes,
            "partitionValues": self.partition,
            "modificationTime": now_unix_ms,
            "dataChange": changes_data,
        });
        if let Some(statistics) = self.statistics.clone().or(counted) {
            add["stats"] = statistics.into();
        }
        json!({"add": self.attach_vector(add)})
    }

    pub(super) fn write_removal(&self, deleted_unix_ms: u64, changes_data: bool) -> Value {
        let remove = json!({
            "path": self.path,
            "deletionTimestamp": deleted_unix_ms,
            "dataChange": changes_data,
            "extendedFileMetadata": true,
            "partitionValues": self.partition,
            "size": self.bytes,
        });
        json!({"remove": self.attach_vector(remove)})
    }

    /// The log knows a file by its path together with its vector.
    fn attach_vector(&self, mut action: Value) -> Value {
        if let Some(vector) = &self.vector {
            action["deletionVector"] = json!(vector);
        }
        action
    }
}

/// Decodes a path of the log. It is `None` for a path that leads out of the table's folder.
pub(super) fn decode_path(logged: &str) -> Option<Path> {
    let is_absolute = logged.starts_with('/') || url::Url::parse(logged).is_ok();
    if is_absolute { None } else { Path::from_url_path(logged).ok() }
}
