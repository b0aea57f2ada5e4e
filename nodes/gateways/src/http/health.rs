//! What orchestrators and monitoring ask.

use axum::{body::Body, response::Response};
use greylag_protocol::{MeshError, Result, state::Scope};
use hyper::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderValue},
};
use serde::Serialize;
use utoipa::ToSchema;

use super::{
    call::Call,
    handler::{JSON, Json, Output},
    openapi::Description,
};
use crate::metrics::MEDIA_TYPE;

#[derive(Serialize, ToSchema)]
pub(super) struct Liveness {
    /// Always `live`.
    status: &'static str,
}

pub(super) async fn live(_call: Call) -> Result<Json<Liveness>> {
    Json::new(&Liveness { status: "live" })
}

#[derive(Serialize, ToSchema)]
struct Readiness {
    ready: bool,
    /// Why the node cannot run statements.
    reasons: Vec<String>,
}

/// The same document under two statuses.
pub(super) struct ReadinessReply(Response);

impl Output for ReadinessReply {
    fn into_response(self) -> Response {
        self.0
    }

    fn describe(description: &mut Description) {
        description.add_result::<Readiness>(StatusCode::OK, JSON);
        description.add_result::<Readiness>(StatusCode::SERVICE_UNAVAILABLE, JSON);
    }
}

pub(super) async fn ready(call: Call) -> Result<ReadinessReply> {
    let reasons = (call.server.parts.obstacles)();
    let ready = reasons.is_empty();
    let mut response = Json::new(&Readiness { ready, reasons })?.response;
    if !ready {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(ReadinessReply(response))
}

pub(super) struct Metrics(String);

impl Output for Metrics {
    fn into_response(self) -> Response {
        let mut response = Response::new(Body::from(self.0));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        response
    }

    fn describe(description: &mut Description) {
        description.add_text_result(MEDIA_TYPE);
    }
}

pub(super) async fn metrics(call: Call) -> Result<Metrics> {
    let principal = call.authenticate(call.credential()?.as_deref()).await?;
    greylag_governance::identity::key::require(&principal, Scope::Metrics)?;
    let Some(render) = &call.server.parts.metrics else {
        let message = "this node records no metrics: set `metrics` in its configuration";
        return Err(MeshError::unsupported(message));
    };
    Ok(Metrics(render()))
}
