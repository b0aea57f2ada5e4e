//! Checkpoints the log of a written table, and deletes the files that no kept version needs.
//!
//! INVARIANT: only the files of runs and of the log are deleted. The published version stays readable, and so does
//! every version that was the latest at some time within the source's retention.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    ops::Range,
    sync::Arc,
    time::SystemTime,
};

use greylag_connectors_base::threads::blocking;
use greylag_protocol::{Result, versions::AsOf};
use object_store::ObjectMeta;

use super::{
    folder::TableFolder,
    log::{TableLog, TableVersion},
    names::{CHECKPOINT_SUFFIX, COMMIT_SUFFIX, LOG_FOLDER, MANIFEST_SUFFIX, find_run},
};
use crate::{delta_log::Log, table::Wanted};

/// Number of commits between two checkpoints.
pub(super) const CHECKPOINT_EVERY: u64 = 10;

/// Writes a checkpoint if one is due, and deletes the versions that have expired and are older than `published`.
pub(super) async fn clean_table(log: &TableLog, latest: &TableVersion, published: u64) -> Result<()> {
    let entries = log.folder.list_log_files().await?;
    let expiry = SystemTime::now() - log.retention;
    let checkpoints: BTreeSet<u64> = entries.iter().filter_map(|entry| read_number(entry, CHECKPOINT_SUFFIX)).collect();
    let last_checkpoint = checkpoints.last().copied().unwrap_or(0);
    if latest.version.number >= last_checkpoint + CHECKPOINT_EVERY {
        write_checkpoint(log, latest.version.number).await?;
    }
    let Some(oldest_kept) = find_oldest_kept(&entries, expiry, published) else { return Ok(()) };
    delete_replaced_files(log, oldest_kept, latest).await?;
    // A version is read from the last checkpoint at or before it, so the log is needed from that checkpoint on.
    let first_needed = checkpoints.range(..=oldest_kept).last().copied().unwrap_or(0);
    let first_name = format!("{first_needed:020}");
    let obsolete = entries.into_iter().filter(|entry| read_name(entry) < first_name.as_str()).collect();
    log.folder.delete_files(obsolete).await
}

/// Deletes the files of these ended runs that were never staged completely, so that a view which keeps failing does
/// not fill the disk. Rows with a manifest stay, because their commit may be on its way.
pub(super) async fn delete_unfinished(folder: &TableFolder, runs: Range<u64>) -> Result<()> {
    let files = folder.list_files().await?;
    let complete: Vec<&str> = files.iter().filter_map(|file| read_name(file).strip_suffix(MANIFEST_SUFFIX)).collect();
    let is_unfinished = |name: &str| {
        let is_of_runs = find_run(name).is_some_and(|run| runs.contains(&run));
        is_of_runs && !complete.iter().any(|staged| name.starts_with(staged))
    };
    let unfinished = files.iter().filter(|file| is_unfinished(read_name(file))).cloned().collect();
    folder.delete_files(unfinished).await
}

/// Deletes the files and the manifest of the staged rows with this name.
pub(super) async fn delete_staged(folder: &TableFolder, staged: &str) -> Result<()> {
    delete_run_files(folder, |name, _| name.starts_with(staged)).await
}

/// Deletes a whole table. The log is deleted last, and from its end, so that a table which is erased only in part is
/// still recognized as this mesh's.
pub(super) async fn erase_table(folder: &TableFolder) -> Result<()> {
    delete_run_files(folder, |_, _| true).await?;
    let mut entries = folder.list_log_files().await?;
    entries.sort_by(|one, other| other.location.cmp(&one.location));
    folder.delete_files(entries).await?;
    if !folder.context.store.is_remote() {
        // The folders stay if somebody has put other files into them.
        let _ = fs::remove_dir(format!("{}/{LOG_FOLDER}", folder.path)).and_then(|()| fs::remove_dir(&folder.path));
    }
    Ok(())
}

/// Returns the oldest version that has to stay: the last one that was committed before `expiry`, but none after the
/// published one. Returns `None` if no such commit is left in the log.
fn find_oldest_kept(log_entries: &[ObjectMeta], expiry: SystemTime, published: u64) -> Option<u64> {
    log_entries
        .iter()
        .filter(|entry| SystemTime::from(entry.last_modified) <= expiry)
        .filter_map(|entry| read_number(entry, COMMIT_SUFFIX))
        .filter(|number| *number <= published)
        .max()
}

/// Deletes the files that runs up to the oldest kept version have written, unless that version or the latest has them.
async fn delete_replaced_files(log: &TableLog, oldest_kept: u64, latest: &TableVersion) -> Result<()> {
    let oldest = log.read_version(oldest_kept).await?;
    let needed: BTreeSet<&str> = oldest.files.iter().chain(&latest.files).map(|file| file.path.as_str()).collect();
    delete_run_files(&log.folder, |name, run| run <= oldest.version.run && !needed.contains(name)).await
}

/// Deletes each file of a run for whose name and run `is_selected` returns true.
async fn delete_run_files(folder: &TableFolder, is_selected: impl Fn(&str, u64) -> bool) -> Result<()> {
    let mut files = folder.list_files().await?;
    files.retain(|file| {
        let name = read_name(file);
        find_run(name).is_some_and(|run| is_selected(name, run))
    });
    folder.delete_files(files).await
}

async fn write_checkpoint(log: &TableLog, number: u64) -> Result<()> {
    let engine = log.open_engine()?;
    let is_remote = log.folder.context.store.is_remote();
    let kernel_log = Log { engine: Arc::new(engine.clone()), folder: log.folder.path.clone() };
    blocking(move || {
        let snapshot = kernel_log.open_snapshot(&Wanted::Past(AsOf::Version(number as i64)))?;
        snapshot.checkpoint(&*engine.0, None).map_err(|error| kernel_log.translate(error))?;
        // The kernel does not sync a local file, and the commits before this checkpoint will be deleted.
        if !is_remote {
            let path = format!("{}/{LOG_FOLDER}/{number:020}{CHECKPOINT_SUFFIX}", kernel_log.folder);
            File::open(path).and_then(|file| file.sync_all()).map_err(|error| kernel_log.translate(error.into()))?;
        }
        Ok(())
    })
    .await
}

/// Returns the version in the name of a file of the log, if the name has this suffix.
fn read_number(entry: &ObjectMeta, suffix: &str) -> Option<u64> {
    read_name(entry).strip_suffix(suffix)?.parse().ok()
}

fn read_name(file: &ObjectMeta) -> &str {
    file.location.filename().unwrap_or_default()
}
