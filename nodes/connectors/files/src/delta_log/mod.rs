//! Reads the log of a Delta table with `delta_kernel`, for both the reader in `lakes` and the writer. The kernel blocks.

pub(crate) mod engine;

use std::sync::Arc;

use delta_kernel::{
    Engine, KernelError, Snapshot, SnapshotRef,
    history_manager::{HistoryCommitType, error::LogHistoryError, latest_version_as_of},
    scan::{Scan as KernelScan, state::ScanFile},
};
use greylag_protocol::{MeshError, Result, versions::AsOf};

use self::engine::ROOT;
use crate::{
    fault::translate_lake_error,
    store::{refuse_count, translate_store_error},
    table::{Wanted, find_moment},
};

pub(crate) fn name_version(snapshot: &Snapshot) -> String {
    format!("{}/{}", snapshot.table_configuration().metadata().id(), snapshot.version())
}

#[derive(Clone)]
pub(crate) struct Log {
    pub engine: Arc<dyn Engine>,
    pub folder: String,
}

impl Log {
    pub(crate) fn translate(&self, error: KernelError) -> MeshError {
        match error {
            KernelError::Backtraced { source, .. } => self.translate(*source),
            KernelError::ObjectStore(error) => translate_store_error(&self.folder, &error),
            KernelError::LogHistory(error) if matches!(*error, LogHistoryError::TimestampOutOfRange { .. }) => {
                MeshError::source_refused(format!("`{}` has no version of that time or earlier", self.folder))
            }
            error => translate_lake_error(&self.folder, &error),
        }
    }

    pub(crate) fn open_snapshot(&self, wanted: &Wanted) -> Result<SnapshotRef> {
        let engine = self.engine.as_ref();
        let builder = || Snapshot::builder_for(ROOT);
        let latest = || builder().build(engine).map_err(|error| self.translate(error));
        let version = match wanted {
            Wanted::Latest => return latest(),
            Wanted::Pinned(name) => name.rsplit('/').next().and_then(|number| number.parse().ok()),
            Wanted::Past(AsOf::Version(number)) => u64::try_from(*number).ok(),
            Wanted::Past(as_of) => match find_moment(as_of)? {
                Some(ms) => {
                    let found = latest_version_as_of(&*latest()?, engine, ms, HistoryCommitType::Recreatable);
                    Some(found.map_err(|error| self.translate(error))?.version)
                }
                None => None,
            },
        };
        let version = version.ok_or_else(|| {
            MeshError::source_refused(format!("`{}` is a Delta table, whose versions are numbers", self.folder))
        })?;
        builder().at_version(version).build(engine).map_err(|error| {
            let error = self.translate(error);
            MeshError { message: format!("version {version}: {}", error.message), ..error }
        })
    }

    /// The files of a scan, by path.
    pub(crate) fn list_files(&self, scan: &KernelScan, most: usize) -> Result<Vec<ScanFile>> {
        let mut files = Vec::new();
        for batch in scan.scan_metadata(self.engine.as_ref()).map_err(|error| self.translate(error))? {
            files = batch
                .and_then(|batch| batch.visit_scan_files(files, Vec::push))
                .map_err(|error| self.translate(error))?;
            if files.len() > most {
                return Err(refuse_count(most));
            }
        }
        files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(files)
    }
}
