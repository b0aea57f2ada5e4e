//! Reads and extends the Delta log of a written table.
//!
//! A commit stores its run as the version of a Delta transaction identifier. It stores its fingerprint, its watermark
//! and the files that have rows at the watermark as properties of the table.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use arrow::datatypes::{DataType, Schema};
use delta_kernel::{Snapshot, SnapshotRef, engine::arrow_conversion::TryFromArrow, schema::StructType};
use greylag_connectors_base::threads::blocking;
use greylag_protocol::{MeshError, Result, state::StoredVersion, versions::AsOf};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    folder::TableFolder,
    names::{COMMIT_SUFFIX, LOG_FOLDER, find_run},
};
use crate::{
    delta_log::{Log, engine::ConfinedEngine, name_version},
    store::join_path,
    table::Wanted,
};

/// The property with `StoredVersion::fingerprint`.
pub(super) const FINGERPRINT: &str = "greylag.fingerprint";
/// The property with `StoredVersion::watermark`.
const WATERMARK: &str = "greylag.watermark";
/// The property with the paths of the files that have rows at the watermark, separated by commas.
const OPEN_FILES: &str = "greylag.openFiles";
/// The property with the number of the version that has set the other properties.
const VERSION: &str = "greylag.version";
/// The property that says for how long checkpoints list removed files.
const REMOVED_FILE_RETENTION: &str = "delta.deletedFileRetentionDuration";

/// A Parquet file of a table.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct DataFile {
    /// The path within the table's folder.
    pub path: String,
    pub bytes: u64,
    pub rows: u64,
    /// Whether the file has rows at the watermark, which the next incremental refresh replaces.
    pub is_open: bool,
}

/// A committed version with its files.
pub(super) struct TableVersion {
    pub version: StoredVersion,
    pub files: Vec<DataFile>,
}

#[derive(Clone)]
pub(super) struct TableLog {
    pub folder: TableFolder,
    /// The application id in the transaction identifier of each commit. A table without it belongs to another writer.
    pub application: String,
    /// How long replaced versions stay readable.
    pub retention: Duration,
}

impl TableLog {
    pub(super) fn open_engine(&self) -> Result<ConfinedEngine> {
        ConfinedEngine::new(&self.folder.context.store, &self.folder.path)
    }

    /// Returns the latest version, or `None` if there is no table. Fails with GL3003 if the folder has the files of
    /// another writer.
    pub(super) async fn read_latest(&self) -> Result<Option<TableVersion>> {
        self.folder.check_unlinked(LOG_FOLDER)?;
        let TableFolder { context, path } = &self.folder;
        let log_entries = context.store.list_folder(&join_path(path, LOG_FOLDER)).await?;
        let has_commits = log_entries.iter().any(|(name, _)| !name.ends_with(".tmp"));
        if has_commits {
            return self.read_wanted(Wanted::Latest).await.map(Some);
        }
        let entries = context.store.list_folder(path).await?;
        let has_only_own_files = entries.iter().all(|(name, _)| find_run(name).is_some());
        if has_only_own_files { Ok(None) } else { Err(self.refuse_foreign()) }
    }

    pub(super) async fn read_version(&self, number: u64) -> Result<TableVersion> {
        self.read_wanted(Wanted::Past(AsOf::Version(number as i64))).await
    }

    /// Reads a version of a table that is known to exist.
    pub(super) async fn read_wanted(&self, wanted: Wanted) -> Result<TableVersion> {
        let kernel_log = Log { engine: Arc::new(self.open_engine()?), folder: self.folder.path.clone() };
        let this = self.clone();
        blocking(move || {
            let snapshot = kernel_log.open_snapshot(&wanted)?;
            this.describe_snapshot(&kernel_log, &snapshot)
        })
        .await
    }

    /// Commits version 0, which has no rows.
    pub(super) async fn create_table(&self, columns: &Schema, fingerprint: String) -> Result<TableVersion> {
        let version = StoredVersion { name: uuid::Uuid::new_v4().to_string(), fingerprint, ..StoredVersion::default() };
        let actions = self.write_actions(&version, columns, &[], &[])?;
        self.commit(0, actions).await
    }

    /// Creates the commit file of a version, and reads that version back. Fails with GL3017 if the version exists.
    pub(super) async fn commit(&self, number: u64, actions: String) -> Result<TableVersion> {
        self.folder.create_file(format!("{LOG_FOLDER}/{number:020}{COMMIT_SUFFIX}"), actions.into()).await?;
        self.read_version(number).await
    }

    /// Writes the content of the commit file for `version`, whose name must begin with the table's id.
    pub(super) fn write_actions(
        &self,
        version: &StoredVersion,
        columns: &Schema,
        removed: &[DataFile],
        added: &[DataFile],
    ) -> Result<String> {
        let now_unix_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let schema = StructType::try_from_arrow(columns)
            .map_err(|error| MeshError::source_refused(format!("Delta cannot store these columns: {error}")))?;
        let mut actions = vec![json!({"commitInfo": {
            "timestamp": now_unix_ms,
            "operation": "WRITE",
            "engineInfo": "Greylag",
            "run": version.run,
        }})];
        if let Some(protocol) = choose_protocol(columns, version.number) {
            actions.push(json!({"protocol": protocol}));
        }
        actions.push(json!({"metaData": {
            "id": version.name.split('/').next(),
            "format": {"provider": "parquet", "options": {}},
            "schemaString": json!(schema).to_string(),
            "partitionColumns": [],
            "configuration": self.list_properties(version, added),
        }}));
        actions.push(json!({"txn": {"appId": self.application, "version": version.run}}));
        actions.extend(removed.iter().map(|file| build_remove_action(file, now_unix_ms)));
        actions.extend(added.iter().map(|file| build_add_action(file, now_unix_ms)));
        Ok(actions.iter().map(|action| action.to_string() + "\n").collect())
    }

    /// Reads the run, the properties and the files of a snapshot. The kernel blocks while it does so.
    fn describe_snapshot(&self, kernel_log: &Log, snapshot: &SnapshotRef) -> Result<TableVersion> {
        let run = snapshot
            .get_app_id_version(&self.application, &*kernel_log.engine)
            .map_err(|error| kernel_log.translate(error))?
            .ok_or_else(|| self.refuse_foreign())?;
        let files = self.list_data_files(kernel_log, snapshot)?;
        let version = StoredVersion {
            number: snapshot.version(),
            name: name_version(snapshot),
            run: run.unsigned_abs(),
            fingerprint: read_property(snapshot, FINGERPRINT).to_owned(),
            watermark: read_watermark(snapshot),
            rows: files.iter().map(|file| file.rows).sum(),
        };
        Ok(TableVersion { version, files })
    }

    fn list_data_files(&self, kernel_log: &Log, snapshot: &SnapshotRef) -> Result<Vec<DataFile>> {
        let listed = kernel_log.list_files(snapshot, self.folder.context.settings.files_max)?;
        // Only other programs write deletion vectors, and rewriting such a file would bring its deleted rows back.
        if listed.iter().any(|file| file.dv_info.has_vector()) {
            return Err(self.refuse_foreign());
        }
        let open_files = read_property(snapshot, OPEN_FILES);
        let files = listed.into_iter().map(|file| DataFile {
            is_open: open_files.contains(&file.path),
            bytes: file.size.unsigned_abs(),
            rows: file.stats.map_or(0, |stats| stats.num_records),
            path: file.path,
        });
        Ok(files.collect())
    }

    fn list_properties(&self, version: &StoredVersion, added: &[DataFile]) -> BTreeMap<&'static str, String> {
        let mut properties = BTreeMap::new();
        properties.insert(FINGERPRINT, version.fingerprint.clone());
        properties.insert(VERSION, version.number.to_string());
        properties.insert(REMOVED_FILE_RETENTION, format!("interval {} seconds", self.retention.as_secs()));
        if let Some(watermark) = version.watermark {
            let open_files: Vec<&str> =
                added.iter().filter(|file| file.is_open).map(|file| file.path.as_str()).collect();
            properties.insert(WATERMARK, watermark.to_string());
            properties.insert(OPEN_FILES, open_files.join(","));
        }
        properties
    }

    fn refuse_foreign(&self) -> MeshError {
        let message = format!("`{}` has files that this mesh has not written; move it away", self.folder.path);
        MeshError::source_refused(message)
    }
}

/// Returns a property of a table, or an empty string if it is not set.
pub(super) fn read_property<'a>(snapshot: &'a Snapshot, key: &str) -> &'a str {
    snapshot.table_properties().unknown_properties.get(key).map_or("", String::as_str)
}

/// Returns the watermark, unless another program has committed since it was set. After such a commit, a compaction for
/// example, the open files are no longer known.
fn read_watermark(snapshot: &Snapshot) -> Option<i64> {
    if read_property(snapshot, VERSION) != snapshot.version().to_string() {
        return None;
    }
    read_property(snapshot, WATERMARK).parse().ok()
}

/// Chooses the oldest Delta protocol that has the types of these columns. `None` keeps the table's present protocol,
/// which must never be lowered.
fn choose_protocol(columns: &Schema, number: u64) -> Option<Value> {
    let has_local_timestamps =
        columns.flattened_fields().iter().any(|field| matches!(field.data_type(), DataType::Timestamp(_, None)));
    if has_local_timestamps {
        Some(json!({
            "minReaderVersion": 3,
            "readerFeatures": ["timestampNtz"],
            "minWriterVersion": 7,
            "writerFeatures": ["appendOnly", "invariants", "timestampNtz"],
        }))
    } else if number == 0 {
        Some(json!({"minReaderVersion": 1, "minWriterVersion": 2}))
    } else {
        None
    }
}

fn build_remove_action(file: &DataFile, now_unix_ms: u64) -> Value {
    json!({"remove": {"path": file.path, "deletionTimestamp": now_unix_ms, "dataChange": true}})
}

fn build_add_action(file: &DataFile, now_unix_ms: u64) -> Value {
    json!({"add": {
        "path": file.path,
        "size": file.bytes,
        "partitionValues": {},
        "modificationTime": now_unix_ms,
        "dataChange": true,
        "stats": json!({"numRecords": file.rows}).to_string(),
    }})
}
