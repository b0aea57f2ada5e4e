//! Validates the arguments of calls on memories. Every violation is GL6002.

use greylag_protocol::{MeshError, Result, memories::RECALLED_MAX};

pub const TEXT_BYTES_MAX: usize = 8 << 10;
pub const ID_BYTES_MAX: usize = 128;
pub(super) const METADATA_BYTES_MAX: usize = 4 << 10;

/// Checks that a text is not blank, not too long, and free of NUL. `field` names the text in the error.
pub fn check_text(field: &str, text: &str, bytes_max: usize) -> Result<()> {
    if text.contains('\0') {
        return Err(MeshError::invalid_resource(format!("`{field}` cannot contain the character NUL")));
    }
    if text.trim().is_empty() || text.len() > bytes_max {
        let message = format!("`{field}` must be 1 to {bytes_max} bytes of text");
        return Err(MeshError::invalid_resource(message));
    }
    Ok(())
}

pub(super) fn check_id(id: &str) -> Result<()> {
    if id.contains(char::is_control) {
        return Err(MeshError::invalid_resource("`id` cannot contain control characters"));
    }
    check_text("id", id, ID_BYTES_MAX)
}

/// Checks the number of memories that a caller wants to recall.
pub(super) fn check_limit(limit: usize) -> Result<()> {
    if !(1..=RECALLED_MAX).contains(&limit) {
        let message = format!("`limit` must be from 1 to {RECALLED_MAX}");
        return Err(MeshError::invalid_resource(message));
    }
    Ok(())
}
