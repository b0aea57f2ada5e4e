//! The errors that several steps of writing can end with.

use std::fmt::Display;

use greylag_protocol::{ErrorCode, MeshError};

/// Returns GL3017, the error of a writer that has lost a race for a version or a file.
pub(super) fn report_conflict() -> MeshError {
    MeshError::new(ErrorCode::WriteConflict, "another writer has changed the table")
}

pub(super) fn report_encoding_failure(error: impl Display) -> MeshError {
    MeshError::internal(format!("rows cannot be encoded as Parquet: {error}"))
}
