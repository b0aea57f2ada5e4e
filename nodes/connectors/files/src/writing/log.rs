//! Reads and extends the Delta log of a written table. A commit stores its run as the version of a Delta transaction
//! identifier.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use arrow::{
    array::{Array, AsArray, StructArray},
    datatypes::SchemaRef,
};
use delta_kernel::SnapshotRef;
use greylag_connectors_base::threads::blocking;
use greylag_protocol::{MeshError, Result, messages::write::can_partition, state::StoredVersion, versions::AsOf};
use serde_json::json;

use super::{
    data_file::DataFile,
    definition::{Definition, FINGERPRINT},
    deletion_vector::DeletionVector,
    features::{Effect, find_column_demand, find_property_demand, refuse_demand},
    folder::TableFolder,
    names::{LOG_FOLDER, find_run, name_commit},
};
use crate::{
    delta_log::{Log, STATISTICS_TEXT, VECTOR, engine::ConfinedEngine, name_version},
    store::join_path,
    table::Wanted,
};

/// A committed version with its files.
#[derive(Clone)]
pub(super) struct TableVersion {
    /// The log does not have the watermark, so it is not set here.
    pub version: StoredVersion,
    pub definition: Definition,
    pub files: Vec<DataFile>,
    pub snapshot: SnapshotRef,
}

/// The changes from one version to the next.
pub(super) struct Commit<'a> {
    pub run: u64,
    /// The table's definition after the commit.
    pub definition: &'a Definition,
    pub removed: &'a [DataFile],
    pub added: &'a [DataFile],
    pub effect: Effect,
    /// Whether the added files have exactly the rows of the removed ones.
    pub is_compaction: bool,
}

#[derive(Clone)]
pub(super) struct TableLog {
    pub folder: TableFolder,
    /// The application id in the transaction identifier of each commit. A table without it belongs to another writer.
    pub application: String,
    /// How long replaced versions stay readable.
    pub retention: Duration,
    /// Whether runs follow each other, so that rows which an earlier run has staged can no longer be committed.
    pub has_one_writer: bool,
}

impl TableLog {
    pub(super) fn open_engine(&self) -> Result<ConfinedEngine> {
        ConfinedEngine::new(&self.folder.context.store, &self.folder.path)
    }

    pub(super) fn open_kernel_log(&self) -> Result<Log> {
        Ok(Log { engine: Arc::new(self.open_engine()?), folder: self.folder.path.clone() })
    }

    /// Returns the latest version, or `None` if there is no table. Fails with GL3003 if the folder has the files of
    /// another writer.
    pub(super) async fn read_latest(&self) -> Result<Option<TableVersion>> {
        let TableFolder { context, path } = &self.folder;
        let listing = self.list_log().await?;
        if let Some(known) = context.replayed.find(self, &listing) {
            return Ok(Some(known));
        }
        let has_commits = listing.iter().any(|(name, _)| !name.ends_with(".tmp"));
        if has_commits {
            let latest = self.read_wanted(Wanted::Latest).await?;
            context.replayed.keep(self, &listing, &latest);
            return Ok(Some(latest));
        }
        let entries = context.store.list_folder(path).await?;
        let has_only_own_files = entries.iter().all(|(name, _)| find_run(name).is_some());
        if has_only_own_files { Ok(None) } else { Err(self.refuse_foreign()) }
    }

    /// Returns the names and stamps of the log's files.
    async fn list_log(&self) -> Result<Vec<(String, u128)>> {
        self.folder.check_unlinked(LOG_FOLDER)?;
        self.folder.context.store.list_folder(&join_path(&self.folder.path, LOG_FOLDER)).await
    }

    pub(super) async fn read_version(&self, number: u64) -> Result<TableVersion> {
        self.read_wanted(Wanted::Past(AsOf::Version(number as i64))).await
    }

    /// Reads a version of a table that is known to exist.
    pub(super) async fn read_wanted(&self, wanted: Wanted) -> Result<TableVersion> {
        let kernel_log = self.open_kernel_log()?;
        let this = self.clone();
        blocking(move || this.describe_snapshot(&kernel_log, kernel_log.open_snapshot(&wanted)?)).await
    }

    /// Commits version 0, which has no rows.
    pub(super) async fn create_table(
        &self,
        columns: &SchemaRef,
        partition_by: &[String],
        fingerprint: String,
    ) -> Result<TableVersion> {
        let mut definition = Definition::new(columns, partition_by)?;
        definition.set_property(FINGERPRINT, fingerprint);
        let commit = Commit {
            run: 0,
            definition: &definition,
            removed: &[],
            added: &[],
            effect: Effect::Keeps,
            is_compaction: false,
        };
        self.create_commit(0, self.write_actions(None, &commit)?).await
    }

    /// Commits the version after `base`. Fails with GL3017 if that exists.
    pub(super) async fn commit(&self, base: &TableVersion, commit: &Commit<'_>) -> Result<TableVersion> {
        let actions = self.write_actions(Some(&base.definition), commit)?;
        self.create_commit(base.version.number + 1, actions).await
    }

    /// Creates the commit file of a version, and reads that version back. Fails with GL3017 if the version exists.
    pub(super) async fn create_commit(&self, number: u64, actions: String) -> Result<TableVersion> {
        self.folder.create_file(name_commit(number), actions.into()).await?;
        // Reading the latest version spares the next step a replay. Another writer may have committed since.
        if self.folder.context.replayed.has_table(self)
            && let Ok(Some(latest)) = self.read_latest().await
            && latest.version.number == number
        {
            return Ok(latest);
        }
        self.read_version(number).await
    }

    /// Writes the content of a commit file. Fails with GL3003 if the table's features do not allow the commit.
    pub(super) fn write_actions(&self, base: Option<&Definition>, commit: &Commit<'_>) -> Result<String> {
        self.check_features(base.unwrap_or(commit.definition), commit.effect)?;
        let now_unix_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let changes_data = !commit.is_compaction;
        let mut definition = commit.definition.clone();
        definition.set_retention(self.retention);

        let mut actions = vec![json!({"commitInfo": {
            "timestamp": now_unix_ms,
            "operation": if changes_data { "WRITE" } else { "OPTIMIZE" },
            "engineInfo": "Greylag",
            "run": commit.run,
        }})];
        actions.extend(definition.list_actions(base));
        actions.push(json!({"txn": {"appId": self.application, "version": commit.run}}));
        // A file that comes back with another deletion vector needs no tombstone. Checkpoints leave out one that
        // has expired, and would otherwise repeat each vector of the whole retention.
        let returning: BTreeSet<&String> = commit.added.iter().map(|file| &file.path).collect();
        for file in commit.removed {
            let deleted_unix_ms = if returning.contains(&file.path) { 0 } else { now_unix_ms };
            actions.push(file.write_removal(deleted_unix_ms, changes_data));
        }
        actions.extend(commit.added.iter().map(|file| file.write_addition(now_unix_ms, changes_data)));
        Ok(actions.iter().map(|action| action.to_string() + "\n").collect())
    }

    /// Fails with GL3003 if the table asks for anything that a commit with this effect would not honour.
    pub(super) fn check_features(&self, definition: &Definition, effect: Effect) -> Result<()> {
        let folder = &self.folder.path;
        if let Some(unknown) = definition.protocol.find_unknown() {
            return refuse_demand(folder, &unknown);
        }
        for (key, value) in definition.get_properties() {
            if let Some(demand) = find_property_demand(key, value, effect) {
                return refuse_demand(folder, &demand);
            }
        }
        for column in definition.columns.flattened_fields() {
            let name = column.name();
            if let Some(demand) = column.metadata().keys().find_map(|key| find_column_demand(key)) {
                return refuse_demand(folder, &format!("{demand} in `{name}`"));
            }
        }
        for name in definition.get_partition_columns() {
            if !definition.columns.field_with_name(name).is_ok_and(|column| can_partition(column.data_type())) {
                return refuse_demand(folder, &format!("partitions by `{name}`"));
            }
        }
        Ok(())
    }

    /// Returns the last run that has committed up to a snapshot. The kernel blocks while it looks for that.
    pub(super) fn read_run(&self, kernel_log: &Log, snapshot: &SnapshotRef) -> Result<u64> {
        let run = snapshot
            .get_app_id_version(&self.application, &*kernel_log.engine)
            .map_err(|error| kernel_log.translate(error))?;
        run.map(i64::unsigned_abs).ok_or_else(|| self.refuse_foreign())
    }

    /// Returns the number and the run of the latest version that no run after this one has touched.
    pub(super) async fn find_last_of_run(&self, run: u64) -> Result<(u64, u64)> {
        let kernel_log = self.open_kernel_log()?;
        let this = self.clone();
        blocking(move || {
            let mut snapshot = kernel_log.open_snapshot(&Wanted::Latest)?;
            loop {
                let own_run = this.read_run(&kernel_log, &snapshot)?;
                if own_run <= run {
                    return Ok((snapshot.version(), own_run));
                }
                snapshot = kernel_log.open_snapshot(&Wanted::Past(AsOf::Version(snapshot.version() as i64 - 1)))?;
            }
        })
        .await
    }

    /// Reads the run, the definition and the files of a snapshot. The kernel blocks while it does so.
    fn describe_snapshot(&self, kernel_log: &Log, snapshot: SnapshotRef) -> Result<TableVersion> {
        let run = self.read_run(kernel_log, &snapshot)?;
        let definition = Definition::read(&snapshot)?;
        let files = self.list_files(kernel_log, &snapshot, &definition)?;
        let version = StoredVersion {
            number: snapshot.version(),
            name: name_version(&snapshot),
            run,
            fingerprint: definition.get_property(FINGERPRINT).to_owned(),
            watermark: None,
            rows: files.iter().map(DataFile::count_live_rows).sum(),
            only_grew: false,
        };
        Ok(TableVersion { version, definition, files, snapshot })
    }

    fn list_files(&self, kernel_log: &Log, snapshot: &SnapshotRef, definition: &Definition) -> Result<Vec<DataFile>> {
        let files_max = self.folder.context.settings.files_max;
        let describe = |file| DataFile::describe(file, definition.get_partition_columns());
        if !definition.follows() {
            let listed = kernel_log.list_files(snapshot, files_max)?;
            if listed.iter().any(|file| file.dv_info.has_vector()) {
                return refuse_demand(&self.folder.path, "a deletion vector");
            }
            return Ok(listed.into_iter().map(describe).collect());
        }
        let (listed, actions) = kernel_log.list_files_with_actions(snapshot, files_max)?;
        let completed = listed.into_iter().map(describe).enumerate();
        let files: Option<_> = completed.map(|(row, file)| complete_file(file, actions.as_ref()?, row)).collect();
        files.ok_or_else(|| MeshError::internal("the Delta kernel has listed files in an unknown form"))
    }

    fn refuse_foreign(&self) -> MeshError {
        let message = format!("`{}` has files that this mesh has not written; move it away", self.folder.path);
        MeshError::source_refused(message)
    }
}

/// Adds what a commit has to repeat of a file's action when it marks rows of that file.
fn complete_file(mut file: DataFile, actions: &StructArray, row: usize) -> Option<DataFile> {
    let statistics = actions.column_by_name(STATISTICS_TEXT)?.as_string_opt::<i32>()?;
    file.statistics = statistics.is_valid(row).then(|| statistics.value(row).to_owned());
    let vectors = actions.column_by_name(VECTOR)?.as_struct_opt()?;
    if vectors.is_valid(row) {
        file.vector = Some(DeletionVector::read(vectors, row)?);
    }
    Some(file)
}
