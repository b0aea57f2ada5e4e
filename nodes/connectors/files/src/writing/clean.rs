//! Checkpoints the log of a written table, and deletes what no kept version needs.
//!
//! INVARIANT: only files of runs and of the log are deleted. The published version stays, and so does each that was the
//! latest within the source's retention.

use std::{collections::BTreeSet, ops::Range, time::SystemTime};

use greylag_connectors_base::threads::blocking;
use greylag_protocol::{Result, versions::AsOf};
use object_store::ObjectMeta;

use super::{
    find_run,
    folder::TableFolder,
    log::{LOG, TableLog, TableVersion},
};
use crate::{delta_log::Log, table::Wanted};

/// Commits between two checkpoints.
pub(super) const CHECKPOINT_EVERY: u64 = 10;
const CHECKPOINT: &str = ".checkpoint.parquet";

pub(super) async fn clean_table(log: &TableLog, latest: &TableVersion, published: u64) -> Result<()> {
    let (entries, expiry) = (log.folder.list_files(LOG).await?, SystemTime::now() - log.retention);
    let list_numbers = |ending: &str, before: Option<SystemTime>| -> BTreeSet<u64> {
        let is_old = |entry: &&ObjectMeta| before.is_none_or(|time| SystemTime::from(entry.last_modified) <= time);
        entries.iter().filter(is_old).filter_map(|entry| read_name(entry).strip_suffix(ending)?.parse().ok()).collect()
    };
    let (checkpoints, expired) = (list_numbers(CHECKPOINT, None), list_numbers(".json", Some(expiry)));
    if latest.version.number >= checkpoints.last().unwrap_or(&0) + CHECKPOINT_EVERY {
        write_checkpoint(log, latest.version.number).await?;
    }
    let Some(number) = expired.range(..=published).last() else { return Ok(()) };
    let oldest = log.read_version(Some(*number)).await?;
    let needed: BTreeSet<&str> = oldest.files.iter().chain(&latest.files).map(|file| file.path.as_str()).collect();
    delete_run_files(&log.folder, |name, run| run <= oldest.version.run && !needed.contains(name)).await?;
    let first = format!("{:020}", checkpoints.range(..=number).last().unwrap_or(&0));
    log.folder.delete_files(entries.into_iter().filter(|entry| *read_name(entry) < *first).collect()).await
}

async fn write_checkpoint(table: &TableLog, number: u64) -> Result<()> {
    let (engine, is_remote) = (table.open_engine()?, table.folder.context.store.is_remote());
    let log = Log { engine: std::sync::Arc::new(engine.clone()), folder: table.folder.path.clone() };
    blocking(move || {
        let snapshot = log.open_snapshot(&Wanted::Past(AsOf::Version(number as i64)))?;
        snapshot.checkpoint(&*engine.0, None).map_err(|error| log.translate(error))?;
        if !is_remote {
            let path = format!("{}/{LOG}/{number:020}{CHECKPOINT}", log.folder);
            std::fs::File::open(path).and_then(|file| file.sync_all()).map_err(|error| log.translate(error.into()))?;
        }
        Ok(())
    })
    .await
}

/// Deletes the rows of these ended runs that were never staged to their end, so that a view which keeps failing fills
/// no disk. Those with a manifest stay: their commit may be on its way.
pub(super) async fn delete_unfinished(folder: &TableFolder, runs: Range<u64>) -> Result<()> {
    let files = folder.list_files("").await?;
    let staged: Vec<&str> = files.iter().filter_map(|file| read_name(file).strip_suffix(".json")).collect();
    let is_unfinished = |name: &str| {
        find_run(name).is_some_and(|run| runs.contains(&run)) && !staged.iter().any(|of| name.starts_with(of))
    };
    let unfinished = files.iter().filter(|file| is_unfinished(read_name(file))).cloned().collect();
    folder.delete_files(unfinished).await
}

/// Deletes the files that `selects` by their name and run.
pub(super) async fn delete_run_files(folder: &TableFolder, selects: impl Fn(&str, u64) -> bool) -> Result<()> {
    let mut files = folder.list_files("").await?;
    files.retain(|file| find_run(read_name(file)).is_some_and(|run| selects(read_name(file), run)));
    folder.delete_files(files).await
}

/// The log goes last, and from its end, so that a table which is erased only in part is still known as this mesh's.
pub(super) async fn erase_table(folder: &TableFolder) -> Result<()> {
    delete_run_files(folder, |_, _| true).await?;
    let mut entries = folder.list_files(LOG).await?;
    entries.sort_by(|a, b| b.location.cmp(&a.location));
    folder.delete_files(entries).await?;
    if !folder.context.store.is_remote() {
        // They stay if somebody has put other files there.
        let _ = std::fs::remove_dir(format!("{}/{LOG}", folder.path)).and_then(|()| std::fs::remove_dir(&folder.path));
    }
    Ok(())
}

fn read_name(file: &ObjectMeta) -> &str {
    file.location.filename().unwrap_or_default()
}
