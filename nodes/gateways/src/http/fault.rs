//! Errors as HTTP clients get them: a status, and a JSON object with the code that the error has everywhere.

use axum::{body::Body, response::Response};
use greylag_protocol::{ErrorClass, ErrorCode, MeshError};
use hyper::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE},
};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

/// The body of every failed call.
#[derive(Serialize, ToSchema)]
#[schema(as = Error)]
pub(super) struct ErrorReply {
    error: ErrorDetail,
}

#[derive(Serialize, ToSchema)]
pub(super) struct ErrorDetail {
    /// Never changes its meaning; docs/errors.md lists all.
    #[schema(pattern = "^GL[0-9]{4}$")]
    code: String,
    /// The same for PostgreSQL and ODBC clients.
    sqlstate: &'static str,
    message: String,
    hint: &'static str,
    /// Whether the same call may succeed later.
    retry: bool,
}

impl From<&MeshError> for ErrorDetail {
    fn from(error: &MeshError) -> Self {
        Self {
            code: error.code.to_string(),
            sqlstate: error.sqlstate(),
            message: error.message.clone(),
            hint: error.code.hint(),
            retry: error.is_retryable(),
        }
    }
}

pub(super) fn status(code: ErrorCode) -> StatusCode {
    use ErrorCode::*;
    match code {
        Unauthenticated | TokenExpired | AddressRefused => StatusCode::UNAUTHORIZED,
        Denied | ForeignSite | ScopeMissing | NotAllowed | NoDecision => StatusCode::FORBIDDEN,
        FrameTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        VersionConflict => StatusCode::CONFLICT,
        QuotaExceeded | BudgetExceeded | RateExceeded | PoolFull => StatusCode::TOO_MANY_REQUESTS,
        Deadline => StatusCode::GATEWAY_TIMEOUT,
        Internal => StatusCode::INTERNAL_SERVER_ERROR,
        _ if code.class() == ErrorClass::Permanent => StatusCode::BAD_REQUEST,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// For an error within a stream.
pub(super) fn object(error: &MeshError) -> Value {
    json!(ErrorDetail::from(error))
}

pub(super) fn response(error: &MeshError) -> Response {
    with_status(status(error.code), error)
}

pub(super) fn with_status(status: StatusCode, error: &MeshError) -> Response {
    let mut response = Response::new(Body::from(format!("{}\n", json!(ErrorReply { error: error.into() }))));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    if status == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}
