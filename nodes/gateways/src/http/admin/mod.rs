//! Administration: paths and bodies as administrative calls, and their replies as JSON. The coordinator checks and
//! records these calls like those of the command line.

mod cases;
pub(super) mod credentials;
mod documents;
pub(super) mod nodes;
pub(super) mod policies;
pub(super) mod resources;
pub(super) mod secrets;

use greylag_protocol::{
    MeshError, Result,
    statement::{AdminCall, AdminReply, Session},
};
use serde::Serialize;
use utoipa::ToSchema;

use super::{call::Call, handler::Json};

/// The result of a call that changes the mesh.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum ChangeResult {
    Applied {
        /// Of what was changed, if it has versions.
        version: u64,
        /// False if it was already as requested.
        changed: bool,
    },
    Done {
        /// Always true.
        done: bool,
    },
}

async fn send_call(call: &Call, session: &Session, request: AdminCall) -> Result<AdminReply> {
    call.server.parts.front.service.admin(session, request).await
}

async fn send_change(call: &Call, session: &Session, request: AdminCall) -> Result<Json<ChangeResult>> {
    match send_call(call, session, request).await? {
        AdminReply::Applied { version, changed } => Json::new(&ChangeResult::Applied { version, changed }),
        AdminReply::Done => Json::new(&ChangeResult::Done { done: true }),
        _ => Err(unexpected("a change")),
    }
}

fn unexpected(subject: &str) -> MeshError {
    MeshError::internal(format!("unexpected reply about {subject}"))
}
