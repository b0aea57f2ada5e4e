//! The OpenAPI document, made from the table of calls and the types of their handlers. This file adds what calls have
//! in common: credentials, the headers of a session, and errors.

mod description;

use std::collections::BTreeMap;

use greylag_client::wire::{
    BATCH_ROWS_HEADER, DELIVERY_HEADER, DIALECT_HEADER, DISTRIBUTION_HEADER, REPAIR_HEADER, RESUMABLE_HEADER,
    SEARCH_PATH_HEADER, STAGE_OUTPUT_HEADER, TIME_ZONE_HEADER, TIMEOUT_HEADER, TRACE_HEADER,
};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    dialect::StatementDialect,
    principal::Priority,
    repair::RepairMode,
    statement::{Delivery, Distribution, StageOutput},
};
use hyper::{Method, StatusCode};
use serde::Serialize;
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{
        Components, Content, HttpMethod, InfoBuilder, ObjectBuilder, OpenApi, Paths, Ref, RefOr, Required, Response,
        ResponseBuilder, Schema, Type,
        path::{Parameter, ParameterBuilder, ParameterIn},
        security::{ApiKey, ApiKeyValue, Http, HttpAuthScheme, SecurityRequirement, SecurityScheme},
    },
};

use super::{
    browser::CREDENTIAL,
    call::Call,
    fault::{self, ErrorReply},
    handler::{JSON, Json},
    routes::{Access, ROUTES, Route},
};
use crate::session::{BATCH_ROWS_MAX, CLAIM_BYTES_MAX, list_headers};
pub(super) use description::Description;

const OVERVIEW: &str = "SQL and administration of a mesh. For `application/x-ndjson`, a schema describes one line. \
                        A result that fails after its beginning breaks the connection instead of ending normally, \
                        except in the format `frames`.";

/// A document in OpenAPI 3.1.
#[derive(Serialize, ToSchema)]
#[schema(value_type = Object)]
pub(super) struct OpenApiDocument(OpenApi);

pub(super) async fn show_document(call: Call) -> Result<Json<OpenApiDocument>> {
    Json::new(&OpenApiDocument(build_document(&call.server.cookie(CREDENTIAL))?))
}

fn build_document(cookie: &str) -> Result<OpenApi> {
    let mut components = Components::new();
    components.add_security_schemes_from_iter(list_credentials(cookie));
    components.parameters.extend(list_headers().map(|name| (name.clone(), RefOr::T(describe_header(&name)))));
    let mut errors = Description::default();
    let error = errors.refer_to::<ErrorReply>();
    components.schemas.extend(errors.schemas);
    for (status, codes) in group_errors() {
        components.responses.insert(name_error(status), RefOr::T(describe_error(&codes, error.clone())));
    }
    let mut paths = Paths::new();
    for route in ROUTES {
        let Description { operation, schemas } = describe_route(route, &components);
        components.schemas.extend(schemas);
        paths.add_path_operation(route.path.replace("{*", "{"), vec![convert_method(&route.method)?], operation);
    }
    let info = InfoBuilder::new().title("Greylag").version(env!("CARGO_PKG_VERSION")).description(Some(OVERVIEW));
    let mut document = OpenApi::new(info.build(), paths);
    document.components = Some(components);
    Ok(document)
}

fn describe_route(route: &Route, shared: &Components) -> Description {
    let mut description = Description::default();
    (route.describe)(&mut description);
    let operation = &mut description.operation;
    operation.operation_id = Some(route.id.to_owned());
    operation.summary = Some(route.summary.to_owned());
    if matches!(route.access, Access::Credential | Access::Session) {
        let require = |name: &String| SecurityRequirement::new(name, Vec::<String>::new());
        operation.security = Some(shared.security_schemes.keys().map(require).collect());
    }
    if route.access == Access::Session {
        let headers = shared.parameters.keys().map(|name| Ref::new(format!("#/components/parameters/{name}")));
        operation.parameters.get_or_insert_default().extend(headers.map(RefOr::Ref));
    }
    for status in group_errors().into_keys() {
        let is_possible = match status {
            StatusCode::NOT_FOUND => route.path.contains('{'),
            StatusCode::UNAUTHORIZED => route.access != Access::Open,
            _ => true,
        };
        if is_possible {
            let error = RefOr::Ref(Ref::from_response_name(name_error(status)));
            operation.responses.responses.entry(status.as_str().to_owned()).or_insert(error);
        }
    }
    description
}

fn convert_method(method: &Method) -> Result<HttpMethod> {
    Ok(match *method {
        Method::GET => HttpMethod::Get,
        Method::POST => HttpMethod::Post,
        Method::PUT => HttpMethod::Put,
        Method::DELETE => HttpMethod::Delete,
        _ => return Err(MeshError::internal(format!("the method {method} cannot be described"))),
    })
}

fn list_credentials(cookie: &str) -> [(&'static str, SecurityScheme); 3] {
    let http = |scheme, meaning: &str| {
        let mut http = Http::new(scheme);
        http.description = Some(meaning.to_owned());
        SecurityScheme::Http(http)
    };
    let cookie = ApiKeyValue::with_description(cookie, "Set when a browser signs in.");
    [
        ("bearer", http(HttpAuthScheme::Bearer, "A token or API key.")),
        ("password", http(HttpAuthScheme::Basic, "A token or API key as the password. The user name is ignored.")),
        ("cookie", SecurityScheme::ApiKey(ApiKey::Cookie(cookie))),
    ]
}

fn describe_header(name: &str) -> Parameter {
    let of = |kind: Type| ObjectBuilder::new().schema_type(kind);
    let claim = || of(Type::String).max_length(Some(CLAIM_BYTES_MAX)).into();
    let (schema, meaning): (RefOr<Schema>, _) = match name {
        DELIVERY_HEADER => (
            of(Type::String).enum_values(Some(Delivery::ALL.map(Delivery::name))).into(),
            "`spooled` holds back the rows of each source until they are complete, and `eager` holds back none.",
        ),
        TIMEOUT_HEADER => (of(Type::Integer).minimum(Some(1)).into(), "Time limit of the statement."),
        BATCH_ROWS_HEADER => {
            (of(Type::Integer).minimum(Some(1)).maximum(Some(BATCH_ROWS_MAX)).into(), "Rows per batch.")
        }
        RESUMABLE_HEADER => {
            (of(Type::Boolean).into(), "Makes the order of the rows depend only on the statement and the data.")
        }
        DISTRIBUTION_HEADER => (
            of(Type::String).enum_values(Some(Distribution::ALL.map(Distribution::name))).into(),
            "When the statement runs on all workers.",
        ),
        STAGE_OUTPUT_HEADER => (
            of(Type::String).enum_values(Some(StageOutput::ALL.map(StageOutput::name))).into(),
            "Whether stages keep their output, so that a lost worker costs only its own tasks.",
        ),
        SEARCH_PATH_HEADER => (of(Type::String).into(), "Schemas in which tables are looked for first, with commas."),
        TIME_ZONE_HEADER => (of(Type::String).into(), "The session's time zone, such as `Europe/Madrid`."),
        DIALECT_HEADER => (
            of(Type::String).enum_values(Some(StatementDialect::ALL.map(StatementDialect::name))).into(),
            "The language of the statement.",
        ),
        REPAIR_HEADER => (
            of(Type::String).enum_values(Some(RepairMode::ALL.map(RepairMode::name))).into(),
            "What the node's model does about a statement that cannot be planned.",
        ),
        TRACE_HEADER => (of(Type::String).into(), "The caller's span, as in W3C Trace Context."),
        "greylag-acts-for" => (claim(), "The person for whom an agent or service acts, if its credential allows that."),
        "greylag-agent-id" => (claim(), "The agent that makes the call."),
        "greylag-framework" => (claim(), "The framework that the agent is built with."),
        "greylag-request-id" => (claim(), "The caller's own id for a chain of related calls."),
        "greylag-priority" => (Priority::schema(), "The statement's priority, up to that of the credential."),
        _ => (of(Type::String).into(), "Sets the session's option of this name, as `SET` does."),
    };
    let header = ParameterBuilder::new().name(name).parameter_in(ParameterIn::Header).required(Required::False);
    header.description(Some(meaning)).schema(Some(schema)).build()
}

/// The codes of each status.
fn group_errors() -> BTreeMap<StatusCode, Vec<ErrorCode>> {
    let mut groups =
        BTreeMap::from([(StatusCode::NOT_FOUND, vec![ErrorCode::UnknownCall, ErrorCode::InvalidResource])]);
    for code in ErrorCode::ALL.iter().copied().filter(|code| *code != ErrorCode::UnknownCall) {
        groups.entry(fault::status(code)).or_default().push(code);
    }
    groups
}

fn name_error(status: StatusCode) -> String {
    status.canonical_reason().unwrap_or(status.as_str()).replace(' ', "")
}

fn describe_error(codes: &[ErrorCode], schema: RefOr<Schema>) -> Response {
    let lines: Vec<String> = codes.iter().map(|code| format!("- {code}: {}", code.summary())).collect();
    ResponseBuilder::new().description(lines.join("\n")).content(JSON, Content::new(Some(schema))).build()
}

#[cfg(test)]
mod reference_test;
#[cfg(test)]
#[path = "document_test.rs"]
mod tests;
