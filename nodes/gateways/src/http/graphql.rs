//! `/graphql`: requests as JSON or in a URL, and the schema's definition. The module `graphql` answers them.
//!
//! A request that can be read has the status 200 also if it fails, because GraphQL's clients look for `errors` only
//! then.

use std::sync::Arc;

use axum::{body::Body, response::Response};
use bytes::Bytes;
use greylag_protocol::{MeshError, Result, statement::Session};
use hyper::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderValue},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::{IntoParams, ToSchema};

use super::{
    call::Call,
    fault::ErrorDetail,
    handler::{JSON, JsonBody, Output, Query},
    openapi::Description,
};
use crate::{
    front::shutting_down,
    graphql::{Failure, GATEWAY, Request},
    identity::Need,
    listener::Charge,
};

const TEXT: &str = "text/plain; charset=utf-8";

/// A query in GraphQL. Other members, such as `extensions`, are ignored.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(examples(json!({ "query": "{ __schema { queryType { fields { name } } } }" })))]
pub(super) struct GraphQlRequest {
    query: String,
    /// Needed if the query has several operations.
    operation_name: Option<String>,
    #[schema(value_type = Option<Object>)]
    variables: Option<Map<String, Value>>,
}

#[derive(Deserialize, IntoParams)]
#[serde(rename_all = "camelCase")]
#[into_params(parameter_in = Query)]
pub(super) struct GraphQlQuery {
    /// A query in GraphQL. Without one, the result is the schema's definition.
    query: Option<String>,
    /// Needed if the query has several operations.
    operation_name: Option<String>,
    /// An object in JSON.
    variables: Option<String>,
}

/// Either all data, or an error.
#[derive(ToSchema)]
#[expect(dead_code, reason = "it is written from the rows, without a copy of them")]
struct GraphQlReply {
    #[schema(value_type = Option<Object>)]
    data: Option<Value>,
    #[schema(nullable = false)]
    errors: Option<Vec<GraphQlError>>,
}

#[derive(Serialize, ToSchema)]
struct GraphQlError {
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    locations: Option<Vec<GraphQlLocation>>,
    /// The root field that has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    path: Option<Vec<String>>,
    extensions: ErrorDetail,
}

/// A place in the query. Both numbers begin at 1.
#[derive(Serialize, ToSchema)]
struct GraphQlLocation {
    line: usize,
    column: usize,
}

pub(super) struct Reply(Response);

/// A reply, or the schema's definition.
pub(super) struct ReplyOrSchema(Response);

impl Output for Reply {
    fn into_response(self) -> Response {
        self.0
    }

    fn describe(description: &mut Description) {
        description.add_result::<GraphQlReply>(StatusCode::OK, JSON);
    }
}

impl Output for ReplyOrSchema {
    fn into_response(self) -> Response {
        self.0
    }

    fn describe(description: &mut Description) {
        Reply::describe(description);
        description.add_text_result(TEXT);
    }
}

pub(super) async fn run(mut call: Call, body: JsonBody<GraphQlRequest>) -> Result<Reply> {
    let session = call.session_at(GATEWAY, Need::DESCRIBE).await?;
    let request = body.read(&mut call, &session).await?;
    answer(&call, &session, request).await.map(Reply)
}

pub(super) async fn read(mut call: Call, Query(url): Query<GraphQlQuery>) -> Result<ReplyOrSchema> {
    let session = call.session_at(GATEWAY, Need::DESCRIBE).await?;
    // It opens the charge.
    call.read_body(&session.principal).await?;
    let Some(query) = url.query else {
        let definition = until_closing(&call, call.server.graphql.write_schema(&session)).await??;
        return respond(TEXT, definition.into_bytes(), get_charge(&call)?).map(ReplyOrSchema);
    };
    let variables = serde_json::from_str(url.variables.as_deref().unwrap_or("null"))
        .map_err(|e| MeshError::invalid_resource(format!("`variables` is not an object in JSON: {e}")))?;
    answer(&call, &session, GraphQlRequest { query, operation_name: url.operation_name, variables })
        .await
        .map(ReplyOrSchema)
}

async fn answer(call: &Call, session: &Session, request: GraphQlRequest) -> Result<Response> {
    let GraphQlRequest { query, operation_name, variables } = request;
    let request = Request { query, operation_name, variables: variables.map_or(Value::Null, Value::Object) };
    let charge = get_charge(call)?;
    let answered = until_closing(call, call.server.graphql.answer(session, request, &charge)).await?;
    respond(JSON, answered.unwrap_or_else(write_failure), charge)
}

async fn until_closing<T>(call: &Call, work: impl Future<Output = T>) -> Result<T> {
    call.server.closing.run_until_cancelled(work).await.ok_or_else(shutting_down)
}

fn get_charge(call: &Call) -> Result<Arc<Charge>> {
    call.charge.clone().ok_or_else(|| MeshError::internal("the request's body has not been read"))
}

fn write_failure(Failure { error, at, root }: Failure) -> Vec<u8> {
    let locations = at.map(|at| vec![GraphQlLocation { line: at.line, column: at.column }]);
    let (extensions, path) = (ErrorDetail::from(error.as_ref()), root.map(|key| vec![key]));
    let error = GraphQlError { message: error.message, locations, path, extensions };
    // GraphQL tells by `data` whether execution had begun.
    let reply =
        if error.path.is_some() { json!({ "errors": [error], "data": null }) } else { json!({ "errors": [error] }) };
    format!("{reply}\n").into_bytes()
}

/// A body that is charged until the client has read it.
struct Charged {
    body: Vec<u8>,
    _charge: Arc<Charge>,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

fn respond(media_type: &'static str, body: Vec<u8>, charge: Arc<Charge>) -> Result<Response> {
    charge.grow(body.len() as u64)?;
    let mut response = Response::new(Body::from(Bytes::from_owner(Charged { body, _charge: charge })));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert("cache-control", HeaderValue::from_static("no-store"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    Ok(response)
}
