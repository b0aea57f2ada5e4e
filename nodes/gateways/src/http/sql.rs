//! `POST /v1/sql`: runs a statement and streams its rows. If the client leaves, the statement is cancelled.
//! `GET /v1/system/{table}` does the same for a whole system table.

use std::sync::Arc;

use arrow::{array::RecordBatch, datatypes::Schema};
use axum::{body::Body, http::HeaderName, response::Response};
use bytes::Bytes;
use futures::{StreamExt, stream};
use greylag_client::wire::{CORRECTION_HEADER, MISSING_SOURCES_HEADER, QUERY_HEADER, RESUME_HEADER, write_correction};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    name::quote_identifier,
    partial::get_label,
    restricted::list_marks,
    statement::{BatchStream, RunningStatement, Session},
};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use serde::Deserialize;
use serde_json::Value;
use tokio_util::sync::CancellationToken;
use utoipa::{
    IntoParams, ToSchema,
    openapi::{
        Array, ArrayBuilder, Object, Required, Type,
        path::{ParameterBuilder, ParameterIn},
        schema::SchemaType,
    },
};

use super::{
    call::Call,
    formats::{Encoder, Format},
    frames::stream_frames,
    handler::{Input, JSON, Path, Query},
    openapi::Description,
    rows::{FormatQuery, Rows},
};
use crate::{front::shutting_down, identity::Need, listener::Charge, parameters::read_json_row, session::header_text};

/// A statement with values for `$1`, `$2` and so on.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "sql": "SELECT name FROM system.tables WHERE source = $1", "parameters": ["shop"] })))]
pub(super) struct Statement {
    pub(super) sql: String,
    #[serde(default)]
    #[schema(schema_with = describe_values)]
    parameters: Vec<Value>,
}

fn describe_values() -> Array {
    let types = SchemaType::from_iter([Type::String, Type::Number, Type::Boolean, Type::Null]);
    ArrayBuilder::new().items(Object::with_type(types)).build()
}

/// A statement without placeholders.
#[derive(ToSchema)]
#[schema(examples("SELECT * FROM system.nodes"))]
#[expect(dead_code, reason = "it is read into a `Statement`")]
struct StatementText(String);

/// A body with a statement that has not been read yet.
pub(super) struct StatementBody {
    is_json: bool,
}

impl StatementBody {
    pub(super) async fn read(self, call: &mut Call, session: &Session) -> Result<Statement> {
        Statement::read(&call.read_body(&session.principal).await?, self.is_json)
    }
}

impl Input for StatementBody {
    fn extract(call: &Call) -> Result<Self> {
        Ok(Self { is_json: call.is_json() })
    }

    fn describe(description: &mut Description) {
        description.add_body::<Statement>(JSON);
        description.add_body::<StatementText>("text/plain");
    }
}

impl Statement {
    /// From JSON, or from the text itself.
    fn read(body: &[u8], is_json: bool) -> Result<Self> {
        if is_json {
            return serde_json::from_slice(body)
                .map_err(|e| MeshError::invalid_statement(format!("the body is not `{{\"sql\": ...}}`: {e}")));
        }
        let sql =
            std::str::from_utf8(body).map_err(|_| MeshError::invalid_statement("the statement is not valid UTF-8"))?;
        Ok(Self { sql: sql.to_owned(), parameters: Vec::new() })
    }

    /// The values as one row.
    pub(super) fn row(&self) -> Result<Option<RecordBatch>> {
        read_json_row(&self.parameters)
    }
}

/// The header `greylag-resume`.
pub(super) struct Resume(Option<String>);

impl Input for Resume {
    fn extract(call: &Call) -> Result<Self> {
        Ok(Self(header_text(&call.headers, RESUME_HEADER)?.map(str::to_owned)))
    }

    fn describe(description: &mut Description) {
        let meaning = "The last resume point in the format `frames`: only the rows after it are sent.";
        let header =
            ParameterBuilder::new().name(RESUME_HEADER).parameter_in(ParameterIn::Header).required(Required::False);
        description
            .add_parameters([header.description(Some(meaning)).schema(Some(Object::with_type(Type::String))).build()]);
    }
}

pub(super) async fn run(
    mut call: Call,
    Query(query): Query<FormatQuery>,
    Resume(point): Resume,
    body: StatementBody,
) -> Result<Rows> {
    let mut session = call.session(Need::QUERY).await?;
    if let Some(point) = point {
        (session.options.resume, session.options.resumable) = (point.parse()?, true);
    }
    let format = query.choose_format(&call)?;
    let statement = body.read(&mut call, &session).await?;
    let running = call.server.parts.front.service.execute(&session, &statement.sql, statement.row()?).await?;
    respond(running, format, &session, &call).await
}

#[derive(Deserialize, IntoParams)]
pub(super) struct TablePath {
    /// The name of a table in the schema `system`.
    #[param(example = "nodes")]
    table: String,
}

pub(super) async fn read_system_table(
    call: Call,
    Path(path): Path<TablePath>,
    Query(query): Query<FormatQuery>,
) -> Result<Rows> {
    let session = call.session(Need::QUERY).await?;
    let format = query.choose_format(&call)?;
    let sql = format!("SELECT * FROM greylag.system.{}", quote_identifier(&path.table));
    let running = call.server.parts.front.service.execute(&session.for_own_statements(), &sql, None).await?;
    respond(running, format, &session, &call).await
}

/// The names are encoded like a correction, since a header has only ASCII.
fn write_mark_headers(schema: &Schema) -> Vec<(HeaderName, HeaderValue)> {
    let headers = list_marks(schema).filter_map(|(mark, names)| {
        let header = HeaderName::try_from(format!("greylag-{}", mark.replace('_', "-"))).ok()?;
        Some((header, HeaderValue::try_from(write_correction(&names.join(","))).ok()?))
    });
    headers.collect()
}

/// Streams a running statement. Errors before the first row are returned, so that the response has their status.
pub(super) async fn respond(running: RunningStatement, format: Format, session: &Session, call: &Call) -> Result<Rows> {
    let query = HeaderValue::try_from(running.query.to_string()).ok();
    let correction = running.correction.as_deref().and_then(|sql| HeaderValue::try_from(write_correction(sql)).ok());
    let label = get_label(&running.schema).map(HeaderValue::try_from).transpose();
    let label = label.map_err(|_| MeshError::internal("the name of a missing source is not plain text"))?;
    let marks = write_mark_headers(&running.schema);
    let body = match format {
        Format::Frames => stream_frames(running, &session.options, call)?,
        _ => stream_rows(running, format, call).await?,
    };
    let mut response = streamed(format, body);
    response.headers_mut().extend(marks);
    if let Some(query) = query {
        response.headers_mut().insert(QUERY_HEADER, query);
    }
    if let Some(correction) = correction {
        response.headers_mut().insert(CORRECTION_HEADER, correction);
    }
    if let Some(label) = label {
        response.headers_mut().insert(MISSING_SOURCES_HEADER, label);
    }
    Ok(Rows(response))
}

async fn stream_rows(running: RunningStatement, format: Format, call: &Call) -> Result<Body> {
    let mut encoder = Encoder::new(format, &running.schema)?;
    let closing = call.server.closing.clone();
    // `Sending` asks again even if there is no first batch, which not every stream allows.
    let mut batches = running.batches.fuse().boxed();
    let first = tokio::select! {
        () = closing.cancelled() => return Err(shutting_down()),
        first = batches.next() => first.transpose()?,
    };
    if let Some(first) = &first {
        encoder.batch(first)?;
    }
    let sending = Sending { batches, encoder: Some(encoder), closing, failed: false, _charge: call.charge.clone() };
    Ok(Body::from_stream(stream::unfold(sending, Sending::next)))
}

/// A response that nobody may store or take for another type.
pub(super) fn streamed(format: Format, body: Body) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(format.media_type()));
    headers.insert("cache-control", HeaderValue::from_static("no-store"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    response
}

struct Sending {
    batches: BatchStream,
    /// `None` after the end.
    encoder: Option<Encoder>,
    closing: CancellationToken,
    /// The next piece is an error, which closes the connection.
    failed: bool,
    _charge: Option<Arc<Charge>>,
}

impl Sending {
    async fn next(mut self) -> Option<(Result<Bytes>, Self)> {
        if self.failed {
            self.failed = false;
            // Lets the server send the last piece, which says what went wrong, before it closes the connection.
            tokio::task::yield_now().await;
            return Some((Err(MeshError::new(ErrorCode::TruncatedStream, "the result is not complete")), self));
        }
        loop {
            let encoder = self.encoder.as_mut()?;
            let ready = encoder.take();
            if !ready.is_empty() {
                return Some((Ok(ready), self));
            }
            let batch = tokio::select! {
                biased;
                () = self.closing.cancelled() => Some(Err(shutting_down())),
                batch = self.batches.next() => batch,
            };
            let error = match batch {
                Some(Ok(batch)) => match encoder.batch(&batch) {
                    Ok(()) => continue,
                    Err(error) => error,
                },
                Some(Err(error)) => error,
                None => {
                    let end = self.encoder.take()?.end();
                    return Some((end, self));
                }
            };
            self.failed = true;
            let last = self.encoder.take()?.failed(&error);
            return Some((Ok(last), self));
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_statement_is_text_or_json_with_values() {
        let plain = Statement::read(b"SELECT 1", false).unwrap();
        assert_eq!((plain.sql.as_str(), plain.row().unwrap()), ("SELECT 1", None));
        let bound = Statement::read(br#"{"sql": "SELECT $1", "parameters": [1, "a", null, 0.5, true]}"#, true).unwrap();
        assert_eq!(bound.row().unwrap().unwrap().num_columns(), 5);
        let wrong = Statement::read(br#"{"sql": "", "parameters": [[1]]}"#, true).unwrap();
        assert_eq!(wrong.row().unwrap_err().code, ErrorCode::Parameters);
        assert!(Statement::read(b"{}", true).is_err() && Statement::read(&[0xff], false).is_err());
    }
}
