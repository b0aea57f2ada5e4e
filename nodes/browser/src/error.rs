//! The error for arguments that the module cannot follow.

use greylag_protocol::{ErrorCode, MeshError};

pub(crate) fn refuse(message: impl Into<String>) -> MeshError {
    MeshError::new(ErrorCode::InvalidResource, message)
}
