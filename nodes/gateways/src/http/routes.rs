//! All calls in one table. The router and the OpenAPI document are made from it, so neither can have a call that the
//! other lacks.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    extract::{RawPathParams, Request},
    response::Response,
    routing::any,
};
use futures::future::BoxFuture;
use greylag_protocol::{ErrorCode, MeshError, Result};
use hyper::{
    Method, StatusCode,
    header::{ALLOW, HeaderValue},
};

use super::{Server, admin, audit, browser, call::Call, fault, health, jobs, openapi, sql, watch};

/// Who may make a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// Anybody who can connect.
    Open,
    /// The same, and other sites may lead browsers here.
    Linked,
    /// Callers with a credential. Its scopes and the policies decide the rest.
    Authenticated,
}

type Handler = fn(Call) -> BoxFuture<'static, Result<Response>>;

pub(super) struct Route {
    pub(super) method: Method,
    /// With parameters in braces.
    pub(super) path: &'static str,
    pub(super) summary: &'static str,
    pub(super) access: Access,
    handler: Handler,
}

macro_rules! routes {
    ($($method:ident $path:literal $access:ident $($handler:ident)::+ $summary:literal;)*) => {
        pub(super) const ROUTES: &[Route] = &[$(Route {
            method: Method::$method,
            path: $path,
            summary: $summary,
            access: Access::$access,
            handler: |call| Box::pin($($handler)::+(call)),
        },)*];
    };
}

routes! {
    GET "/health/live" Open health::live "Whether the process responds";
    GET "/health/ready" Open health::ready "Whether the node can run statements; 503 with the reasons if not";
    GET "/metrics" Authenticated health::metrics "Metrics for Prometheus";
    GET "/v1/openapi.json" Open openapi::document "This document";
    POST "/v1/sql" Authenticated sql::run "Run a statement and stream its rows";
    POST "/v1/watch" Authenticated watch::watch "Results of system tables as lines of JSON, whenever they change";
    POST "/v1/jobs" Authenticated jobs::submit "Run a statement in the background";
    GET "/v1/jobs/{job}" Authenticated jobs::progress "State of a background statement; `wait_ms` waits for its end";
    GET "/v1/jobs/{job}/rows" Authenticated jobs::rows "Rows of a background statement, also while it runs";
    DELETE "/v1/jobs/{job}" Authenticated jobs::cancel "Cancel a background statement and delete its rows";
    DELETE "/v1/queries/{query}" Authenticated jobs::cancel_query "Cancel a running query";
    GET "/v1/session" Authenticated browser::who "Who the caller is";
    POST "/v1/session" Authenticated browser::sign_in "Store the credential in a cookie that scripts cannot read";
    GET "/v1/session/login" Linked browser::login "Send the browser to an issuer's page to sign in, and then to the path `to`";
    GET "/v1/session/callback" Linked browser::callback "Where an issuer sends the browser after it has signed in";
    DELETE "/v1/session" Open browser::sign_out "Delete the cookie";
    GET "/v1/system/{table}" Authenticated admin::system "Rows of a system table: nodes, roles, sources, tables, columns, queries, policies, keys, tokens, quotas, usage, audit and others";
    GET "/v1/audit" Authenticated audit::copy "A copy of this node's audit log, which `greylag audit verify` checks";
    GET "/v1/resources" Authenticated admin::list "All declared resources";
    PUT "/v1/resources" Authenticated admin::apply "Apply documents as `greylag apply` does; `dry_run` only checks them";
    GET "/v1/resources/{kind}/{*name}" Authenticated admin::show "A declared resource";
    DELETE "/v1/resources/{kind}/{*name}" Authenticated admin::delete "Delete a declared resource";
    GET "/v1/history/{kind}/{*name}" Authenticated admin::history "Recorded changes of a declared resource";
    POST "/v1/policies/why" Authenticated admin::why "Explain whether a principal may run a statement";
    POST "/v1/policies/test" Authenticated admin::test "Run test cases as `greylag policy test` does, against the policies of the mesh and changes to them";
    GET "/v1/nodes/{node}/roles" Authenticated admin::roles "Roles that a node holds";
    POST "/v1/nodes/{node}/drain" Authenticated admin::drain "Move all roles off a node";
    POST "/v1/nodes/{node}/undrain" Authenticated admin::undrain "Let a drained node take roles again";
    DELETE "/v1/nodes/{node}" Authenticated admin::remove "Remove a node; its certificate is revoked immediately";
    POST "/v1/keys" Authenticated admin::create_key "Create an API key; the reply shows it once";
    DELETE "/v1/keys/{key}" Authenticated admin::revoke_key "Revoke an API key";
    POST "/v1/tokens" Authenticated admin::create_token "Issue a bearer token; the reply shows it once";
    DELETE "/v1/tokens/{token}" Authenticated admin::revoke_token "Revoke a bearer token and all credentials created with it";
    GET "/v1/join-tokens" Authenticated admin::join_tokens "Tokens with which nodes can join";
    POST "/v1/join-tokens" Authenticated admin::create_join_token "Create a token with which nodes can join; the reply shows it once";
    DELETE "/v1/join-tokens/{token}" Authenticated admin::revoke_join_token "Revoke a join token";
    GET "/v1/upgrade" Authenticated admin::describe_levels "The mesh's protocol level, and the releases of its nodes";
    POST "/v1/upgrade/finalize" Authenticated admin::raise_level "Raise the protocol level to `to`, or to the newest; nodes cannot go back after this";
    POST "/v1/ca/rotate" Authenticated admin::rotate_ca "Replace the certificate authority";
}

pub(super) fn router(server: Arc<Server>) -> Router {
    let mut paths: Vec<&str> = ROUTES.iter().map(|route| route.path).collect();
    paths.sort_unstable();
    paths.dedup();
    let mut router = Router::new();
    for path in paths {
        let server = server.clone();
        let answer = move |params: RawPathParams, request: Request| {
            let params = params.iter().map(|(_, value)| value.to_owned()).collect();
            answer(server.clone(), path, params, request)
        };
        router = router.route(path, any(answer));
    }
    router.fallback(|request: Request| async move {
        let message = format!("there is no `{}`", request.uri().path());
        fault::with_status(StatusCode::NOT_FOUND, &MeshError::new(ErrorCode::UnknownCall, message))
    })
}

async fn answer(server: Arc<Server>, path: &'static str, params: Vec<String>, request: Request<Body>) -> Response {
    let method = if request.method() == Method::HEAD { Method::GET } else { request.method().clone() };
    let known = || ROUTES.iter().filter(|route| route.path == path);
    let Some(route) = known().find(|route| route.method == method) else {
        let allowed = known().map(|route| route.method.as_str()).collect::<Vec<_>>().join(", ");
        let message = format!("`{method}` is not supported here: use {allowed}");
        let error = MeshError::new(ErrorCode::UnknownCall, message);
        let mut response = fault::with_status(StatusCode::METHOD_NOT_ALLOWED, &error);
        response.headers_mut().extend(HeaderValue::try_from(allowed).ok().map(|allowed| (ALLOW, allowed)));
        return response;
    };
    let answered = match Call::of(server, route.access, request, params) {
        Ok(call) => (route.handler)(call).await,
        Err(error) => Err(error),
    };
    answered.unwrap_or_else(|error| fault::response(&error))
}
