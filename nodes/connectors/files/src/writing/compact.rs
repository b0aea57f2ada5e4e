//! Merges the small files of a partition, in a commit that changes no rows.
//!
//! A file is merged only with files of about its size (size-tiered compaction), so a row is seldom written again.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use greylag_protocol::Result;

use super::{
    data_file::DataFile,
    features::Effect,
    file_writer::{FILE_BYTES, FOLLOWED_FILE_BYTES, FileWriter},
    log::{Commit, TableLog, TableVersion},
    names::name_staged,
    reader::read_rows,
};

/// A file counts as small if so many of its size fit into a full one.
const SMALL_SHARE: u64 = 4;
/// Size up to which a file is merged whatever the size of the others is.
const TINY_BYTES: u64 = 256 << 10;
/// Number of small files at which a partition is compacted.
const SMALL_FILES_MAX: usize = 10;

/// Returns the version after a compaction, or `latest` if none is due. A failure is only logged, because the rows are the
/// same either way.
pub(super) async fn compact_if_due(log: &TableLog, latest: TableVersion) -> TableVersion {
    let full_bytes = if latest.definition.follows() { FOLLOWED_FILE_BYTES } else { FILE_BYTES };
    let groups = choose_groups(&latest.files, full_bytes as u64);
    if groups.is_empty() {
        return latest;
    }
    match merge_groups(log, &latest, &groups).await {
        Ok(compacted) => compacted,
        Err(error) => {
            tracing::warn!(folder = log.folder.path, %error, "small files could not be merged");
            latest
        }
    }
}

/// Chooses the files to merge, with one group for each partition. Together they have at most the size of a full file, so
/// that a compaction does not hold up its writer for long.
fn choose_groups(files: &[DataFile], full_bytes: u64) -> Vec<Vec<DataFile>> {
    let mut partitions = BTreeMap::<_, Vec<&DataFile>>::new();
    for file in files.iter().filter(|file| file.bytes <= full_bytes / SMALL_SHARE) {
        partitions.entry(&file.partition).or_default().push(file);
    }
    let mut groups = Vec::new();
    let mut room = full_bytes;
    for mut small in partitions.into_values().filter(|small| small.len() >= SMALL_FILES_MAX) {
        small.sort_by_key(|file| file.bytes);
        let mut group = Vec::new();
        let mut merged_bytes = 0;
        for file in small {
            let is_alike = group.len() < 2 || file.bytes <= TINY_BYTES.max(2 * merged_bytes);
            if !is_alike || merged_bytes + file.bytes > room {
                break;
            }
            merged_bytes += file.bytes;
            group.push(file.clone());
        }
        if group.len() >= 2 {
            room -= merged_bytes;
            groups.push(group);
        }
    }
    groups
}

async fn merge_groups(log: &TableLog, base: &TableVersion, groups: &[Vec<DataFile>]) -> Result<TableVersion> {
    let TableVersion { version, definition, .. } = base;
    let name = name_staged(version.run);
    let mut writer = FileWriter::new(&log.folder, &name, definition)?;
    for group in groups {
        for file in group {
            let mut batches = read_rows(&log.folder, file, &definition.columns).await?;
            while let Some(batch) = batches.try_next().await? {
                writer.write(&batch).await?;
            }
        }
        writer.close_files().await?;
    }
    let commit = Commit {
        run: version.run,
        definition,
        removed: &groups.concat(),
        added: &writer.finish().await?,
        effect: Effect::Keeps,
        is_compaction: true,
    };
    log.commit(base, &commit).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_leave_few_files_and_seldom_write_a_row_again() {
        const APPEND_BYTES: u64 = 40_000;
        const SMALL_BYTES: u64 = FILE_BYTES as u64 / SMALL_SHARE;
        let mut files = Vec::new();
        let mut rewritten_bytes = 0;
        for append in 1..=5_000 {
            files.push(DataFile { path: append.to_string(), bytes: APPEND_BYTES, ..DataFile::default() });
            for group in choose_groups(&files, FILE_BYTES as u64) {
                let bytes = group.iter().map(|file| file.bytes).sum();
                files.retain(|file| group.iter().all(|merged| merged.path != file.path));
                files.push(DataFile { path: format!("merged {append}"), bytes, ..DataFile::default() });
                rewritten_bytes += bytes;
            }
            assert!(files.len() as u64 <= SMALL_FILES_MAX as u64 + append * APPEND_BYTES / SMALL_BYTES);
        }
        assert!(rewritten_bytes < 12 * 5_000 * APPEND_BYTES, "{rewritten_bytes}");
    }
}
