//! All calls in one table. The router and the OpenAPI document are made from it, so neither can have a call that the
//! other lacks.

use std::{collections::BTreeMap, sync::Arc};

use axum::{
    Router,
    body::Body,
    extract::{RawPathParams, Request, rejection::RawPathParamsRejection},
    response::Response,
    routing::any,
};
use futures::future::BoxFuture;
use greylag_protocol::{ErrorCode, MeshError, Result};
use hyper::{
    Method, StatusCode,
    header::{ALLOW, HeaderValue},
};

use super::{
    Server,
    admin::{credentials, nodes, policies, resources, secrets},
    ask, audit, browser,
    call::Call,
    console, fault, graphql,
    handler::Handler,
    health, jobs, memories,
    openapi::{self, Description},
    sql, watch,
};

/// Who may make a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// Anybody who can connect.
    Open,
    /// The same, and other sites may lead browsers here.
    Linked,
    /// Callers with a credential. Its scopes and the policies decide the rest.
    Credential,
    /// The same, and headers can set options and claims.
    Session,
}

pub(super) struct Route {
    pub(super) method: Method,
    /// With parameters in braces.
    pub(super) path: &'static str,
    /// Generated clients name their methods after it, so it never changes.
    pub(super) id: &'static str,
    pub(super) summary: &'static str,
    pub(super) access: Access,
    run: fn(Call) -> BoxFuture<'static, Result<Response>>,
    pub(super) describe: fn(&mut Description),
}

macro_rules! routes {
    ($($method:ident $path:literal $access:ident $id:ident $($handler:ident)::+ $summary:literal;)*) => {
        pub(super) const ROUTES: &[Route] = &[$(Route {
            method: Method::$method,
            path: $path,
            id: stringify!($id),
            summary: $summary,
            access: Access::$access,
            run: |call| Handler::run($($handler)::+, call),
            describe: |description| Handler::describe($($handler)::+, description),
        },)*];
    };
}

routes! {
    GET "/health/live" Open checkLiveness health::live
        "Whether the process responds";
    GET "/health/ready" Open checkReadiness health::ready
        "Whether the node can run statements; 503 with the reasons if not";
    GET "/metrics" Credential getMetrics health::metrics
        "Metrics for Prometheus";
    GET "/v1/openapi.json" Open getOpenApi openapi::show_document
        "This document";
    POST "/v1/sql" Session runStatement sql::run
        "Run a statement and stream its rows";
    POST "/v1/ask" Session askQuestion ask::ask
        "Have the node's model answer a question with SQL, and run that";
    POST "/v1/memories" Session storeMemory memories::store_memory
        "Remember a text that only the caller can recall";
    POST "/v1/memories/recall" Session recallMemories memories::recall_memories
        "The caller's memories that are most similar to a query";
    POST "/v1/memories/forget" Session forgetMemories memories::forget_memories
        "Delete one of the caller's memories, or all";
    POST "/graphql" Session runGraphQl graphql::run
        "Run a query in GraphQL over the tables that the caller may read";
    GET "/graphql" Session readGraphQl graphql::read
        "Run the query in the URL; without one, the definition of the caller's GraphQL schema";
    POST "/v1/watch" Session watchStatements watch::watch
        "Results of system tables as lines of JSON, whenever they change";
    POST "/v1/jobs" Session submitJob jobs::submit
        "Run a statement in the background";
    GET "/v1/jobs/{job}" Session getJob jobs::progress
        "State of a background statement; `wait_ms` waits for its end";
    GET "/v1/jobs/{job}/rows" Session getJobRows jobs::rows
        "Rows of a background statement, also while it runs";
    DELETE "/v1/jobs/{job}" Session cancelJob jobs::cancel
        "Cancel a background statement and delete its rows";
    DELETE "/v1/queries/{query}" Session cancelQuery jobs::cancel_query
        "Cancel a running query";
    GET "/v1/session" Session getSession browser::who
        "Who the caller is";
    POST "/v1/session" Credential signIn browser::sign_in
        "Store the credential in a cookie that scripts cannot read";
    GET "/v1/session/issuers" Open listIssuers browser::list_issuers
        "The issuers at which people can sign in";
    GET "/v1/session/methods" Open listSignInMethods browser::list_methods
        "Whether people can sign in with the password of a directory";
    GET "/v1/session/login" Linked beginSignIn browser::login
        "Send the browser to an issuer's page to sign in, and then to the path `to`";
    GET "/v1/session/callback" Linked finishSignIn browser::callback
        "Where an issuer sends the browser after it has signed in";
    DELETE "/v1/session" Open signOut browser::sign_out
        "Delete the cookie";
    GET "/v1/system/{table}" Session getSystemTable sql::read_system_table
        "Rows of a system table: nodes, sources, tables, queries, policies, keys, tokens, quotas, audit and others";
    GET "/v1/audit" Session copyAuditLog audit::copy
        "A copy of a node's audit log, which `greylag audit verify` checks";
    GET "/v1/resources" Session listResources resources::list_resources
        "All declared resources";
    PUT "/v1/resources" Session applyResources resources::apply_resources
        "Apply documents as `greylag apply` does; `dry_run` only checks them";
    GET "/v1/resources/{kind}/{*name}" Session getResource resources::show_resource
        "A declared resource";
    DELETE "/v1/resources/{kind}/{*name}" Session deleteResource resources::delete_resource
        "Delete a declared resource";
    GET "/v1/history/{kind}/{*name}" Session listHistory resources::list_history
        "Recorded changes of a declared resource";
    POST "/v1/policies/why" Session explainDecision policies::explain_decision
        "Explain whether a principal may run a statement";
    POST "/v1/policies/test" Session testPolicies policies::test_policies
        "Run test cases as `greylag policy test` does, against the policies of the mesh and changes to them";
    POST "/v1/policies/try" Session tryPolicies policies::try_policies
        "Decide recent statements again as if resources had been changed, and list those whose decision differs";
    PUT "/v1/sources/{source}/secrets/{option}" Session sealSecret secrets::seal_secret
        "Encrypt a credential of a source for the nodes that can serve it";
    GET "/v1/nodes/{node}/roles" Session listNodeRoles nodes::list_roles
        "Roles that a node holds";
    POST "/v1/nodes/{node}/drain" Session drainNode nodes::drain_node
        "Move all roles off a node";
    POST "/v1/nodes/{node}/undrain" Session undrainNode nodes::undrain_node
        "Let a drained node take roles again";
    DELETE "/v1/nodes/{node}" Session removeNode nodes::remove_node
        "Remove a node; its certificate is revoked immediately";
    POST "/v1/keys" Session createKey credentials::create_key
        "Create an API key; the reply shows it once";
    DELETE "/v1/keys/{key}" Session revokeKey credentials::revoke_key
        "Revoke an API key";
    POST "/v1/tokens" Session createToken credentials::create_token
        "Issue a bearer token; the reply shows it once";
    DELETE "/v1/tokens/{token}" Session revokeToken credentials::revoke_token
        "Revoke a bearer token and all credentials created with it";
    GET "/v1/join-tokens" Session listJoinTokens credentials::list_join_tokens
        "Tokens with which nodes can join";
    POST "/v1/join-tokens" Session createJoinToken credentials::create_join_token
        "Create a token with which nodes can join; the reply shows it once";
    DELETE "/v1/join-tokens/{token}" Session revokeJoinToken credentials::revoke_join_token
        "Revoke a join token";
    GET "/v1/upgrade" Session getUpgrade nodes::describe_levels
        "The mesh's protocol level, and the releases of its nodes";
    POST "/v1/upgrade/finalize" Session finalizeUpgrade nodes::raise_level
        "Raise the protocol level to `to`, or to the newest; nodes cannot go back after this";
    POST "/v1/ca/rotate" Session rotateCa nodes::rotate_ca
        "Replace the certificate authority";
}

pub(super) fn router(server: Arc<Server>) -> Router {
    let mut paths: Vec<&str> = ROUTES.iter().map(|route| route.path).collect();
    paths.sort_unstable();
    paths.dedup();
    let mut router = Router::new();
    for path in paths {
        let server = server.clone();
        let answer = move |params: Result<RawPathParams, RawPathParamsRejection>, request: Request| {
            answer(server.clone(), path, read_path(params), request)
        };
        router = router.route(path, any(answer));
    }
    router.fallback(|request: Request| async move { answer_other(server, request) })
}

/// A file of the console, or an error.
fn answer_other(server: Arc<Server>, request: Request<Body>) -> Response {
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    let Some((asset, is_immutable)) = console::find_file(&server, request.uri().path()).filter(|_| is_read) else {
        let message = format!("there is no `{}`", request.uri().path());
        return fault::with_status(StatusCode::NOT_FOUND, &MeshError::new(ErrorCode::UnknownCall, message));
    };
    let call = Call::of(server, Access::Linked, request, BTreeMap::new());
    call.and_then(|call| console::serve_file(&call, asset, is_immutable))
        .unwrap_or_else(|error| fault::response(&error))
}

/// axum's own refusal would be plain text without a code.
fn read_path(params: Result<RawPathParams, RawPathParamsRejection>) -> Result<BTreeMap<String, String>> {
    let params = params.map_err(|_| MeshError::invalid_resource("the path is not valid UTF-8"))?;
    Ok(params.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

async fn answer(
    server: Arc<Server>,
    path: &'static str,
    params: Result<BTreeMap<String, String>>,
    request: Request<Body>,
) -> Response {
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
    let answered = match params.and_then(|params| Call::of(server, route.access, request, params)) {
        Ok(call) => (route.run)(call).await,
        Err(error) => Err(error),
    };
    answered.unwrap_or_else(|error| fault::response(&error))
}
