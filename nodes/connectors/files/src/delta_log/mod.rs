//! Reads the log of a Delta table with `delta_kernel`, for both the reader in `lakes` and the writer. The kernel blocks.

pub(crate) mod bounds;
pub(crate) mod engine;

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch, StructArray, UInt64Array},
    compute::{concat, filter, is_not_null, take},
};
use delta_kernel::{
    Engine, KernelError, Snapshot, SnapshotRef,
    engine::arrow_data::ArrowEngineData,
    history_manager::{HistoryCommitType, error::LogHistoryError, latest_version_as_of},
    scan::{
        ScanMetadata, StatsOptions,
        state::{DvInfo, ScanFile},
    },
};
use greylag_protocol::{ErrorCode, MeshError, Result, versions::AsOf};
use url::Url;

use self::engine::ROOT;
use crate::{
    fault::translate_lake_error,
    store::{refuse_count, translate_store_error},
    table::{Wanted, find_moment},
};

/// The columns in which the kernel lists the JSON of a file's statistics, and the descriptor of its deletion vector.
pub(crate) const STATISTICS_TEXT: &str = "stats";
pub(crate) const VECTOR: &str = "deletionVector";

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

    /// Returns the files of a snapshot, sorted by path.
    pub(crate) fn list_files(&self, snapshot: &SnapshotRef, most: usize) -> Result<Vec<ScanFile>> {
        Ok(self.replay(snapshot, StatsOptions::json_only(), &[], most)?.0)
    }

    /// Also returns the columns [`STATISTICS_TEXT`] and [`VECTOR`], with a row for each file.
    pub(crate) fn list_files_with_actions(&self, snapshot: &SnapshotRef, most: usize) -> Result<Replayed> {
        self.replay(snapshot, StatsOptions::json_only(), &[STATISTICS_TEXT, VECTOR], most)
    }

    /// Also returns the statistics of the files in their columns' types, with a row for each file. Statistics that the
    /// kernel cannot parse are left out.
    pub(crate) fn list_files_with_statistics(&self, snapshot: &SnapshotRef, most: usize) -> Result<Replayed> {
        match self.replay(snapshot, StatsOptions::all(), &["stats_parsed"], most) {
            Err(error) if error.code == ErrorCode::SourceRefused => Ok((self.list_files(snapshot, most)?, None)),
            Err(error) => Err(error),
            Ok((files, columns)) => Ok((files, columns.and_then(|columns| columns.column(0).as_struct_opt().cloned()))),
        }
    }

    fn replay(&self, snapshot: &SnapshotRef, wanted: StatsOptions, names: &[&str], most: usize) -> Result<Replayed> {
        let scan = snapshot.clone().scan_builder().with_stats(wanted).build().map_err(|error| self.translate(error))?;
        let mut files = Vec::new();
        let mut columns = Vec::new();
        for batch in scan.scan_metadata(self.engine.as_ref()).map_err(|error| self.translate(error))? {
            let batch = batch.map_err(|error| self.translate(error))?;
            files = batch.visit_scan_files(files, Vec::push).map_err(|error| self.translate(error))?;
            if files.len() > most {
                return Err(refuse_count(most));
            }
            if !names.is_empty() {
                columns.extend(read_columns(batch, names));
            }
        }
        let mut files: Vec<(ScanFile, u64)> = files.into_iter().zip(0..).collect();
        files.sort_by(|(one, _), (other, _)| one.path.cmp(&other.path));
        let (files, order): (Vec<ScanFile>, Vec<u64>) = files.into_iter().unzip();
        Ok((files, arrange_rows(&columns, order)))
    }

    /// Returns the positions that a deletion vector has, in ascending order.
    pub(crate) fn read_deleted_rows(&self, vector: &DvInfo) -> Result<Vec<u64>> {
        let root = Url::parse(ROOT).map_err(|error| MeshError::internal(error.to_string()))?;
        let positions = vector.get_row_indexes(self.engine.as_ref(), &root).map_err(|error| self.translate(error))?;
        Ok(positions.unwrap_or_default())
    }
}

/// The files of a snapshot, and some columns about them if these are known for all.
pub(crate) type Replayed = (Vec<ScanFile>, Option<StructArray>);

/// Returns these columns for the files that the kernel's visitor finds in a batch.
fn read_columns(batch: ScanMetadata, names: &[&str]) -> Option<ArrayRef> {
    let selected = batch.scan_files.apply_selection_vector().and_then(ArrowEngineData::try_from_engine_data).ok()?;
    let rows = RecordBatch::from(*selected);
    let positions: Vec<usize> =
        names.iter().map(|name| rows.schema_ref().index_of(name).ok()).collect::<Option<_>>()?;
    let columns = StructArray::from(rows.project(&positions).ok()?);
    filter(&columns, &is_not_null(rows.column_by_name("path")?).ok()?).ok()
}

/// Joins all batches, and takes their rows in this order.
fn arrange_rows(batches: &[ArrayRef], order: Vec<u64>) -> Option<StructArray> {
    let all = concat(&batches.iter().map(AsRef::as_ref).collect::<Vec<&dyn Array>>()).ok()?;
    if all.len() != order.len() {
        return None;
    }
    take(&all, &UInt64Array::from(order), None).ok()?.as_struct_opt().cloned()
}
