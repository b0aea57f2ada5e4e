//! Checkpoints the log of a written table, and deletes the files that no kept version needs.
//!
//! INVARIANT: only the files of runs, those that a commit has removed and those of the log are deleted. The published
//! version stays readable, and so does every version that was the latest at some time within the retention.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    ops::Range,
    time::{Duration, SystemTime},
};

use greylag_connectors_base::threads::blocking;
use greylag_protocol::{Result, messages::write::STAGED_AGE_MAX};
use object_store::{ObjectMeta, path::Path};
use serde::Deserialize;

use super::{
    data_file::decode_path,
    folder::TableFolder,
    log::{TableLog, TableVersion},
    names::{CHECKPOINT_SUFFIX, COMMIT_SUFFIX, LOG_FOLDER, MANIFEST_SUFFIX, find_run, name_commit},
};

/// Number of commits between two checkpoints.
pub(super) const CHECKPOINT_EVERY: u64 = 10;

/// Writes a checkpoint if one is due, and deletes the versions that have expired and are older than `published`. Returns
/// the time until the next of those versions expires.
pub(super) async fn clean_table(log: &TableLog, latest: &TableVersion, published: u64) -> Result<Option<Duration>> {
    let entries = log.folder.list_log_files().await?;
    checkpoint_if_due(log, latest, &entries).await?;
    let expiry = SystemTime::now() - choose_retention(log, latest);
    let commits = entries.iter().filter_map(|entry| Some((read_number(entry, COMMIT_SUFFIX)?, read_time(entry))));
    let commits: Vec<(u64, SystemTime)> = commits.filter(|(number, _)| *number <= published).collect();
    // The last version that was committed before the expiry was the latest one at that time.
    let oldest_kept = commits.iter().filter(|(_, time)| *time <= expiry).map(|(number, _)| *number).max();
    let waiting = commits.iter().filter(|(number, _)| Some(*number) > oldest_kept);
    let next_expiry = waiting.filter_map(|(_, time)| time.duration_since(expiry).ok()).min();
    let Some(oldest_kept) = oldest_kept else { return Ok(next_expiry) };

    let expired = commits.iter().map(|(number, _)| *number).filter(|number| *number <= oldest_kept);
    let removed = list_removed_files(&log.folder, expired.collect()).await?;
    let mut kept = vec![log.read_version(oldest_kept).await?];
    if published != oldest_kept && published < latest.version.number {
        kept.push(log.read_version(published).await?);
    }
    delete_replaced_files(log, &kept, latest, removed, expiry).await?;
    delete_old_entries(log, latest, entries, oldest_kept).await?;
    Ok(next_expiry)
}

pub(super) async fn checkpoint_if_due(log: &TableLog, latest: &TableVersion, entries: &[ObjectMeta]) -> Result<()> {
    let last_checkpoint = entries.iter().filter_map(|entry| read_number(entry, CHECKPOINT_SUFFIX)).max();
    if latest.version.number >= last_checkpoint.unwrap_or(0) + CHECKPOINT_EVERY {
        write_checkpoint(log, latest).await?;
    }
    Ok(())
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
    let unfinished = files.iter().filter(|file| is_unfinished(read_name(file)));
    folder.delete_files(unfinished.map(|file| file.location.clone()).collect()).await
}

/// Deletes the files and the manifest of the staged rows with this name.
pub(super) async fn delete_staged(folder: &TableFolder, staged: &str) -> Result<()> {
    delete_run_files(folder, |name| name.starts_with(staged)).await
}

/// Deletes a whole table. The log is deleted last, and from its end, so that a table which is erased only in part is
/// still recognized as this mesh's.
pub(super) async fn erase_table(folder: &TableFolder, latest: &TableVersion) -> Result<()> {
    let entries = folder.list_log_files().await?;
    let commits = entries.iter().filter_map(|entry| read_number(entry, COMMIT_SUFFIX)).collect();
    let mut logged = list_removed_files(folder, commits).await?;
    logged.extend(latest.files.iter().filter_map(|file| decode_path(&file.path)));
    logged.retain(|path| folder.check_unlinked(path.as_ref()).is_ok());
    folder.delete_files(logged.into_iter().collect()).await?;
    delete_run_files(folder, |_| true).await?;
    let entries: BTreeSet<Path> = entries.into_iter().map(|entry| entry.location).collect();
    folder.delete_files(entries.into_iter().rev().collect()).await?;
    if !folder.context.store.is_remote() {
        // The folders stay if somebody has put other files into them.
        let _ = fs::remove_dir(format!("{}/{LOG_FOLDER}", folder.path)).and_then(|()| fs::remove_dir(&folder.path));
    }
    Ok(())
}

/// Another writer can lengthen the retention for its own readers.
fn choose_retention(log: &TableLog, latest: &TableVersion) -> Duration {
    let own = latest.definition.limit_retention(log.retention);
    match latest.snapshot.table_properties().deleted_file_retention_duration {
        Some(stated) if latest.definition.has_foreign_retention() => stated.max(own),
        _ => own,
    }
}

/// Lists the files that these commits have removed from the table, whoever has written them.
async fn list_removed_files(folder: &TableFolder, commits: Vec<u64>) -> Result<BTreeSet<Path>> {
    #[derive(Deserialize)]
    struct Action {
        remove: Option<Removal>,
    }
    #[derive(Deserialize)]
    struct Removal {
        path: String,
    }
    let mut removed = BTreeSet::new();
    for number in commits {
        let content = folder.read_file(name_commit(number)).await?;
        let actions = serde_json::Deserializer::from_slice(&content).into_iter::<Action>().map_while(Result::ok);
        removed.extend(actions.filter_map(|action| decode_path(&action.remove?.path)));
    }
    Ok(removed)
}

/// Deletes the removed files, the manifests of expired commits, and staged rows that can no longer be committed. The
/// first of the `kept` versions is the oldest.
async fn delete_replaced_files(
    log: &TableLog,
    kept: &[TableVersion],
    latest: &TableVersion,
    removed: BTreeSet<Path>,
    expiry: SystemTime,
) -> Result<()> {
    let list_paths = |version: &TableVersion| -> Vec<Path> {
        version.files.iter().filter_map(|file| decode_path(&file.path)).collect()
    };
    let needed: BTreeSet<Path> = kept.iter().chain([latest]).flat_map(list_paths).collect();
    let oldest = &kept[0];
    let oldest_paths = list_paths(oldest);
    let committed = removed.iter().chain(&oldest_paths).filter_map(|path| path.as_ref().rsplit_once('-'));
    let committed: BTreeSet<&str> = committed.map(|(staged, _)| staged).collect();

    let mut unneeded = BTreeSet::new();
    for file in log.folder.list_files().await? {
        let name = read_name(&file);
        let Some(run) = find_run(name) else { continue };
        let is_overtaken = log.has_one_writer && run < oldest.version.run;
        let is_abandoned = read_time(&file) + STAGED_AGE_MAX < expiry;
        let is_used_manifest = name.strip_suffix(MANIFEST_SUFFIX).is_some_and(|staged| committed.contains(staged));
        if is_overtaken || is_abandoned || is_used_manifest {
            unneeded.insert(file.location);
        }
    }
    unneeded.extend(removed.into_iter().filter(|path| log.folder.check_unlinked(path.as_ref()).is_ok()));
    unneeded.retain(|path| !needed.contains(path) && !path.as_ref().starts_with(LOG_FOLDER));
    log.folder.delete_files(unneeded.into_iter().collect()).await
}

/// Deletes the files of the log before the last checkpoint from which the oldest kept version can be read.
async fn delete_old_entries(
    log: &TableLog,
    latest: &TableVersion,
    entries: Vec<ObjectMeta>,
    oldest_kept: u64,
) -> Result<()> {
    // Another writer may have asked for a longer history.
    let history = latest.snapshot.table_properties().log_retention_duration;
    let is_old = |entry: &ObjectMeta| history.is_none_or(|kept| read_time(entry) + kept <= SystemTime::now());
    let checkpoints =
        entries.iter().filter(|entry| is_old(entry)).filter_map(|entry| read_number(entry, CHECKPOINT_SUFFIX));
    let first_needed = checkpoints.filter(|number| *number <= oldest_kept).max().unwrap_or(0);
    let first_name = format!("{first_needed:020}");
    let obsolete = entries.into_iter().filter(|entry| read_name(entry) < first_name.as_str());
    log.folder.delete_files(obsolete.map(|entry| entry.location).collect()).await
}

/// Deletes each file of a run for whose name `is_selected` returns true.
async fn delete_run_files(folder: &TableFolder, is_selected: impl Fn(&str) -> bool) -> Result<()> {
    let mut files = folder.list_files().await?;
    files.retain(|file| find_run(read_name(file)).is_some() && is_selected(read_name(file)));
    folder.delete_files(files.into_iter().map(|file| file.location).collect()).await
}

async fn write_checkpoint(log: &TableLog, version: &TableVersion) -> Result<()> {
    let engine = log.open_engine()?;
    let kernel_log = log.open_kernel_log()?;
    let is_remote = log.folder.context.store.is_remote();
    let snapshot = version.snapshot.clone();
    let number = version.version.number;
    blocking(move || {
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

fn read_time(file: &ObjectMeta) -> SystemTime {
    file.last_modified.into()
}
