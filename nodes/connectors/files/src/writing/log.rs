//! The Delta log of a written table. A commit has its run as a transaction identifier, and in the table's properties
//! its fingerprint, its watermark, and the files that have rows at the watermark.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use arrow::datatypes::{DataType, Schema};
use delta_kernel::{engine::arrow_conversion::TryFromArrow, schema::StructType};
use greylag_connectors_base::{errors::refused, threads::blocking};
use greylag_protocol::{Result, state::StoredVersion, versions::AsOf};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{find_run, folder::TableFolder};
use crate::{
    delta_log::{Log, engine::ConfinedEngine, name_version},
    store::join_path,
    table::Wanted,
};

pub(super) const LOG: &str = "_delta_log";
pub(super) const FINGERPRINT: &str = "greylag.fingerprint";
const WATERMARK: &str = "greylag.watermark";
const OPEN_FILES: &str = "greylag.openFiles";
const VERSION: &str = "greylag.version";

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct DataFile {
    pub path: String,
    pub bytes: u64,
    pub rows: u64,
    /// Whether it has rows at the watermark, which the next increment replaces.
    pub is_open: bool,
}

pub(super) struct TableVersion {
    pub version: StoredVersion,
    pub files: Vec<DataFile>,
}

#[derive(Clone)]
pub(super) struct TableLog {
    pub folder: TableFolder,
    pub application: String,
    /// How long replaced versions stay readable.
    pub retention: Duration,
}

impl TableLog {
    pub(super) fn open_engine(&self) -> Result<ConfinedEngine> {
        ConfinedEngine::new(&self.folder.context.store, &self.folder.path)
    }

    /// `None` if there is no table. GL3003 if the folder is somebody else's.
    pub(super) async fn read_latest(&self) -> Result<Option<TableVersion>> {
        self.folder.check_unlinked(LOG)?;
        let TableFolder { context, path } = &self.folder;
        if context.store.list_folder(&join_path(path, LOG)).await?.iter().any(|(name, _)| !name.ends_with(".tmp")) {
            return self.read_version(None).await.map(Some);
        }
        let is_free = context.store.list_folder(path).await?.iter().all(|(name, _)| find_run(name).is_some());
        if is_free { Ok(None) } else { Err(self.refuse_foreign()) }
    }

    pub(super) async fn read_version(&self, number: Option<u64>) -> Result<TableVersion> {
        let (log, this) =
            (Log { engine: Arc::new(self.open_engine()?), folder: self.folder.path.clone() }, self.clone());
        blocking(move || {
            let snapshot =
                log.open_snapshot(&number.map_or(Wanted::Latest, |number| Wanted::Past(AsOf::Version(number as i64))))?;
            let run =
                snapshot.get_app_id_version(&this.application, &*log.engine).map_err(|error| log.translate(error))?;
            let (run, number) = (run.ok_or_else(|| this.refuse_foreign())?.unsigned_abs(), snapshot.version());
            let property =
                |key: &str| snapshot.table_properties().unknown_properties.get(key).map_or("", String::as_str);
            let scan = snapshot.clone().scan_builder().build().map_err(|error| log.translate(error))?;
            let listed = log.list_files(&scan, this.folder.context.settings.files_max)?;
            if listed.iter().any(|file| file.dv_info.has_vector()) {
                return Err(this.refuse_foreign());
            }
            let files = listed.into_iter().map(|file| DataFile {
                is_open: property(OPEN_FILES).contains(&file.path),
                bytes: file.size.unsigned_abs(),
                rows: file.stats.map_or(0, |of| of.num_records),
                path: file.path,
            });
            let files: Vec<DataFile> = files.collect();
            // After another program's commit, such as a compaction, the open files are not known.
            let watermark = property(WATERMARK).parse().ok().filter(|_| property(VERSION) == number.to_string());
            let (fingerprint, rows) = (property(FINGERPRINT).to_owned(), files.iter().map(|file| file.rows).sum());
            Ok(TableVersion {
                version: StoredVersion { number, name: name_version(&snapshot), run, fingerprint, watermark, rows },
                files,
            })
        })
        .await
    }

    /// Version 0, without rows.
    pub(super) async fn create_table(&self, columns: &Schema, fingerprint: String) -> Result<TableVersion> {
        let version = StoredVersion { name: uuid::Uuid::new_v4().to_string(), fingerprint, ..StoredVersion::default() };
        self.commit(0, self.write_actions(&version, columns, &[], &[])?).await
    }

    pub(super) async fn commit(&self, number: u64, actions: String) -> Result<TableVersion> {
        self.folder.create_file(format!("{LOG}/{number:020}.json"), actions.into()).await?;
        self.read_version(Some(number)).await
    }

    /// The commit of `version`, whose name begins with the table's id.
    pub(super) fn write_actions(
        &self,
        version: &StoredVersion,
        columns: &Schema,
        removed: &[DataFile],
        added: &[DataFile],
    ) -> Result<String> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let schema = StructType::try_from_arrow(columns)
            .map_err(|error| refused(format!("Delta cannot store these columns: {error}")))?;
        let mut properties =
            BTreeMap::from([(FINGERPRINT, version.fingerprint.clone()), (VERSION, version.number.to_string())]);
        let open: Vec<&str> = added.iter().filter(|file| file.is_open).map(|file| file.path.as_str()).collect();
        properties.extend(
            version.watermark.into_iter().flat_map(|at| [(WATERMARK, at.to_string()), (OPEN_FILES, open.join(","))]),
        );
        // Checkpoints list removed files for this long.
        let retention = self.retention.as_secs();
        properties.insert("delta.deletedFileRetentionDuration", format!("interval {retention} seconds"));
        let mut actions = vec![
            json!({"commitInfo": {"timestamp": now, "operation": "WRITE", "engineInfo": "Greylag", "run": version.run}}),
        ];
        actions.extend(choose_protocol(columns, version.number).map(|protocol| json!({"protocol": protocol})));
        actions.push(json!({"metaData": {
            "id": version.name.split('/').next(), "format": {"provider": "parquet", "options": {}},
            "schemaString": json!(schema).to_string(), "partitionColumns": [], "configuration": properties,
        }}));
        actions.push(json!({"txn": {"appId": self.application, "version": version.run}}));
        actions.extend(
            removed
                .iter()
                .map(|file| json!({"remove": {"path": file.path, "deletionTimestamp": now, "dataChange": true}})),
        );
        actions.extend(added.iter().map(|file| {
            json!({"add": {
                "path": file.path, "size": file.bytes, "partitionValues": {}, "modificationTime": now,
                "dataChange": true, "stats": json!({"numRecords": file.rows}).to_string(),
            }})
        }));
        Ok(actions.iter().map(|action| action.to_string() + "\n").collect())
    }

    fn refuse_foreign(&self) -> greylag_protocol::MeshError {
        refused(format!("`{}` has files that this mesh has not written; move it away", self.folder.path))
    }
}

/// The oldest that has these types. `None` keeps the table's own, which must never go back.
fn choose_protocol(columns: &Schema, number: u64) -> Option<Value> {
    if columns.flattened_fields().iter().any(|field| matches!(field.data_type(), DataType::Timestamp(_, None))) {
        return Some(json!({
            "minReaderVersion": 3, "readerFeatures": ["timestampNtz"],
            "minWriterVersion": 7, "writerFeatures": ["appendOnly", "invariants", "timestampNtz"],
        }));
    }
    (number == 0).then(|| json!({"minReaderVersion": 1, "minWriterVersion": 2}))
}
