//! Checks of versions and names that commands of several kinds share.

use greylag_protocol::{ErrorCode, MeshError, Result};

use super::GOVERNANCE_NAME_BYTES_MAX;

pub(super) fn check_version(what: &str, version: u64, expect_version: Option<u64>) -> Result<()> {
    match expect_version {
        Some(expected) if expected != version => {
            let message = format!("{what} is at version {version}, not {expected}");
            Err(MeshError::new(ErrorCode::VersionConflict, message))
        }
        _ => Ok(()),
    }
}

pub(super) fn check_name(name: &str) -> Result<()> {
    if name.is_empty() || name.len() > GOVERNANCE_NAME_BYTES_MAX || name.chars().any(char::is_control) {
        let message = format!("a name must have 1 to {GOVERNANCE_NAME_BYTES_MAX} bytes of text");
        return Err(MeshError::invalid_resource(message));
    }
    Ok(())
}
