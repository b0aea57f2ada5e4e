//! The names of the files in a written table's folder. Cleaning relies on them to tell which files it may delete.
//!
//! | name | content |
//! |---|---|
//! | `_delta_log/VERSION.json` | a commit; the version has 20 digits |
//! | `_delta_log/VERSION.checkpoint.parquet` | a checkpoint |
//! | `run-RUN-RANDOM-INDEX.parquet` | rows |
//! | `run-RUN-RANDOM.json` | the manifest of those rows |
//! | `run-RUN-OWNER-RANDOM.parquet` | a segment of memories |

use greylag_protocol::{MeshError, Result};

pub(super) const LOG_FOLDER: &str = "_delta_log";
pub(super) const COMMIT_SUFFIX: &str = ".json";
pub(super) const CHECKPOINT_SUFFIX: &str = ".checkpoint.parquet";
pub(super) const MANIFEST_SUFFIX: &str = ".json";

/// Returns the run in the name of staged rows or of a file that a run has written, or `None` for any other name.
pub(crate) fn find_run(name: &str) -> Option<u64> {
    if name.contains('/') {
        return None;
    }
    let (run, _) = name.strip_prefix("run-")?.split_once('-')?;
    run.parse().ok()
}

pub(super) fn name_commit(number: u64) -> String {
    format!("{LOG_FOLDER}/{number:020}{COMMIT_SUFFIX}")
}

/// Returns a new name for staged rows. The names of their files begin with it.
pub(super) fn name_staged(run: u64) -> String {
    format!("run-{run}-{:016x}", rand::random::<u64>())
}
pub(super) fn check_folder_name(name: &str) -> Result<()> {
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        return Err(MeshError::source_refused("the name of a written table has only letters, digits and `_`"));
    }
    Ok(())
}
