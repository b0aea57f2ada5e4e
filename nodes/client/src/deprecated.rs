//! How a client recognises the refusals of a node of an earlier release. Such a node does not state its release, so its
//! errors are all there is to go by.

use greylag_protocol::{ErrorCode, MeshError};

use crate::wire::ADMIN_ACTION;

/// Whether the server takes no statement in place of a ticket, and has run nothing.
pub(crate) fn needs_ticket(error: &MeshError) -> bool {
    error.code == ErrorCode::Unsupported && error.message.ends_with("/arrow.flight.protocol.sql.CommandStatementQuery")
}

/// GL4009 if the node does not know an admin call or a part of it; any other error as it is.
pub(crate) fn explain_unknown_call(error: MeshError) -> MeshError {
    let rest = error.message.strip_prefix(&format!("the body of `{ADMIN_ACTION}` cannot be read: unknown "));
    let Some(name) = rest.and_then(|rest| rest.split('`').nth(1)) else { return error };
    let message = format!("the node is older than this client and does not know `{name}`");
    MeshError { code: ErrorCode::ProtocolVersion, message, ..error }
}
