//! The MCP server's listener: checks host, origin and credential of each request, and reads its body within the limits
//! of all gateways.

use std::{collections::BTreeMap, sync::Arc};

use axum::{Router, body::Body, extract::Request, response::Response};
use greylag_macros::compile_once;
use greylag_protocol::{ErrorCode, MeshError, Result};
use hyper::{
    Method, StatusCode,
    header::{AUTHORIZATION, HeaderValue, ORIGIN, WWW_AUTHENTICATE},
};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::{HttpParts, Server, call::Call, fault, handler::Json, routes::Access, serve_routes};
use crate::{identity::Need, mcp, session::header_text};

const PATH: &str = "/mcp";
/// Tells clients where people sign in (RFC 9728).
const METADATA_PATH: &str = "/.well-known/oauth-protected-resource";

/// Runs the gateway on this listener until `closing`. `issuers` are those whose tokens the node accepts. GL6001 if the
/// listener is not on loopback and the gateway has no TLS.
#[compile_once]
pub async fn serve_mcp(
    listener: TcpListener,
    parts: HttpParts,
    issuers: Vec<String>,
    closing: CancellationToken,
) -> Result<()> {
    let address = parts.front.address(&listener, "mcp.listen")?;
    let server = Server::new(parts, mcp::GATEWAY, address, closing);
    let (shared, issuers) = (server.clone(), Arc::new(issuers));
    let router = Router::new().fallback(move |request: Request| async move {
        answer(shared, &issuers, request).await.unwrap_or_else(|error| fault::response(&error))
    });
    serve_routes(listener, server, router).await;
    Ok(())
}

async fn answer(server: Arc<Server>, issuers: &[String], request: Request) -> Result<Response> {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let mut call = Call::of(server.clone(), Access::Session, request, BTreeMap::new())?;
    check_origin(&call)?;
    match uri.path() {
        PATH => {}
        path if path.starts_with(METADATA_PATH) && method == Method::GET && !issuers.is_empty() => {
            let mut metadata = json!({ "resource": call.own_url(PATH)?, "authorization_servers": issuers });
            let scopes = server.parts.front.authenticator.list_request_scopes();
            if !scopes.is_empty() {
                metadata["scopes_supported"] = json!(scopes);
            }
            return Ok(Json::<Value>::from_value(&metadata).response);
        }
        path => {
            let error = MeshError::new(ErrorCode::UnknownCall, format!("there is no `{path}`: MCP is at `{PATH}`"));
            return Ok(fault::with_status(StatusCode::NOT_FOUND, &error));
        }
    }
    // Not the console's cookie, which browsers send to every port.
    let session = match call.session_of(header_text(&call.headers, AUTHORIZATION.as_str())?, Need::DESCRIBE).await {
        Ok(session) => session,
        Err(error) => return refuse(&call, &error, issuers),
    };
    let mut request = Request::new(Body::from(call.read_body(&session.principal).await?));
    (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) = (method, uri, call.headers.clone());
    Ok(mcp::answer_request(server.parts.front.service.clone(), session, request, &server.closing).await)
}

/// This server has no pages, so a request with an origin is from another site.
fn check_origin(call: &Call) -> Result<()> {
    match header_text(&call.headers, ORIGIN.as_str())? {
        Some(origin) if !call.server.parts.origins.iter().any(|listed| listed == origin) => {
            Err(MeshError::new(ErrorCode::ForeignSite, format!("`{origin}` is not listed in `mcp.origins`")))
        }
        _ => Ok(()),
    }
}

/// Tells the client where to get a token, and with which scopes (RFC 6750, section 3).
fn refuse(call: &Call, error: &MeshError, issuers: &[String]) -> Result<Response> {
    let mut response = fault::response(error);
    let lacks_scope = error.code == ErrorCode::ScopeMissing;
    if issuers.is_empty() || !(lacks_scope || response.status() == StatusCode::UNAUTHORIZED) {
        return Ok(response);
    }
    let mut challenge = format!("Bearer resource_metadata=\"{}\"", call.own_url(METADATA_PATH)?);
    if lacks_scope {
        challenge += ", error=\"insufficient_scope\"";
    }
    let scopes = Vec::from_iter(call.server.parts.front.authenticator.list_request_scopes());
    if !scopes.is_empty() {
        challenge += &format!(", scope=\"{}\"", scopes.join(" "));
    }
    if let Ok(value) = HeaderValue::try_from(challenge) {
        response.headers_mut().insert(WWW_AUTHENTICATE, value);
    }
    Ok(response)
}
