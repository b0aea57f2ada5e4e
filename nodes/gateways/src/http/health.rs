//! What orchestrators and monitoring ask.

use axum::{body::Body, response::Response};
use greylag_protocol::{ErrorCode, MeshError, Result, state::Scope};
use hyper::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderValue},
};
use serde_json::{Value, json};

use super::call::Call;

/// A JSON document as a response.
pub(super) fn document(value: &Value) -> Response {
    let mut response = Response::new(Body::from(format!("{value}\n")));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert("cache-control", HeaderValue::from_static("no-store"));
    response
}

pub(super) async fn live(_call: Call) -> Result<Response> {
    Ok(document(&json!({ "status": "live" })))
}

pub(super) async fn ready(call: Call) -> Result<Response> {
    let obstacles = (call.server.parts.obstacles)();
    let mut response = document(&json!({ "ready": obstacles.is_empty(), "reasons": obstacles }));
    if !obstacles.is_empty() {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(response)
}

pub(super) async fn metrics(call: Call) -> Result<Response> {
    let principal = call.authenticate(call.credential()?.as_deref()).await?;
    greylag_governance::identity::key::require(&principal, Scope::Metrics)?;
    let Some(render) = &call.server.parts.metrics else {
        let message = "this node records no metrics: set `metrics` in its configuration";
        return Err(MeshError::new(ErrorCode::Unsupported, message));
    };
    let mut response = Response::new(Body::from(render()));
    let kind = HeaderValue::from_static(crate::metrics::MEDIA_TYPE);
    response.headers_mut().insert(CONTENT_TYPE, kind);
    Ok(response)
}
