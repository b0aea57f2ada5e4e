//! `GET /v1/audit`: a copy of a node's audit log.

use axum::{body::Body, response::Response};
use futures::StreamExt;
use greylag_protocol::{MeshError, Result};
use hyper::{
    StatusCode,
    header::{CONTENT_DISPOSITION, CONTENT_LENGTH, HeaderValue},
};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::{
    admin::nodes::find_node,
    call::Call,
    formats::Format,
    handler::{Output, Query},
    openapi::Description,
    sql::streamed,
};
use crate::identity::Need;

/// A record in the audit chain.
#[derive(ToSchema)]
#[expect(dead_code, reason = "lines are copied from the files as they are")]
struct AuditLine {
    sequence: u64,
    /// The hash of the line before.
    previous: String,
    /// SHA-256, in hexadecimal digits.
    hash: String,
    /// Its fields depend on its `kind` and on the release that wrote it: see docs/audit.md.
    #[schema(value_type = Object)]
    record: serde_json::Value,
}

pub(super) struct AuditLines(Response);

impl Output for AuditLines {
    fn into_response(self) -> Response {
        self.0
    }

    fn describe(description: &mut Description) {
        description.add_result::<AuditLine>(StatusCode::OK, Format::JsonLines.media_type());
        let meaning = "The file name with which `greylag audit` accepts the copy.";
        description.add_header(StatusCode::OK, CONTENT_DISPOSITION.as_str(), meaning);
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct NodeQuery {
    /// A member's id or name; this node if absent.
    node: Option<String>,
}

pub(super) async fn copy(call: Call, Query(query): Query<NodeQuery>) -> Result<AuditLines> {
    let (session, service) = (call.session(Need::MANAGE).await?, &call.server.parts.front.service);
    let copy = match query.node {
        Some(node) => service.copy_audit_of(&session, find_node(&call, &session, &node).await?).await?,
        None => service.copy_audit(&session).await?,
    };
    let name = HeaderValue::try_from(format!("attachment; filename=\"{}\"", copy.name))
        .map_err(|error| MeshError::internal(format!("a file name cannot be sent: {error}")))?;
    let closing = call.server.closing.clone();
    let pieces = copy.pieces.take_until(closing.cancelled_owned());
    let mut response = streamed(Format::JsonLines, Body::from_stream(pieces));
    response.headers_mut().insert(CONTENT_DISPOSITION, name);
    // A copy that ends early is noticed by its length.
    response.headers_mut().insert(CONTENT_LENGTH, copy.length.into());
    Ok(AuditLines(response))
}
