//! During a fault too, a statement succeeds if its coordinator has a path to a policy node and to an edge of each of its
//! sources, once the mesh has had `NOTICE_MS` to notice the last change. `run::reach` finds the paths.

use std::collections::BTreeSet;

use greylag_protocol::{ErrorCode, MeshError};

use super::{Check, violate};

const NAME: &str = "stays-available";

/// Checks a statement that has failed. `reached` lists the sources that its coordinator had a path to.
pub fn check_failure(error: &MeshError, sources: &BTreeSet<String>, reached: &BTreeSet<String>) -> Check {
    // Limits refuse statements without any fault too, and `right_answers` judges errors that blame the statement.
    let blames_mesh = error.code == ErrorCode::Deadline || (error.is_retryable() && !is_limit(error.code));
    if blames_mesh && sources.is_subset(reached) {
        return violate(NAME, format!("it has a path to a policy node and to each source, but fails with {error}"));
    }
    Ok(())
}

/// Checks the label of a partial result.
pub fn check_missing(missing: &[String], reached: &BTreeSet<String>) -> Check {
    match missing.iter().find(|source| reached.contains(*source)) {
        Some(source) => violate(NAME, format!("it has a path to `{source}`, but its result leaves that source out")),
        None => Ok(()),
    }
}

fn is_limit(code: ErrorCode) -> bool {
    use ErrorCode::{DiskFull, Memory, PoolFull, QueueFull, QuotaExceeded, RateExceeded, SourceBusy};
    matches!(code, DiskFull | Memory | PoolFull | QueueFull | QuotaExceeded | RateExceeded | SourceBusy)
}
