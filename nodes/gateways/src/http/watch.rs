//! `POST /v1/watch`: system tables for pages that stay open. The response does not end: it has a line for each result
//! that has changed, and empty lines in between, by which both sides notice that the other has gone.

use std::{convert::Infallible, sync::Arc, time::Duration};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream, SelectAll},
};
use greylag_protocol::{
    MeshError, Result,
    statement::{WatchOptions, WatchedResult},
};
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use utoipa::ToSchema;

use super::{
    call::Call,
    fault::ErrorDetail,
    formats::{Column, Encoder, Format},
    handler::{JsonBody, Output},
    openapi::Description,
    rows::Row,
    sql::streamed,
};
use crate::{identity::Need, listener::Charge};

/// Statements of one call.
const STATEMENTS_MAX: usize = 16;
/// Time between two runs of a statement: usually, at least and at most.
const EVERY: [Duration; 3] = [Duration::from_secs(1), Duration::from_millis(200), Duration::from_secs(3_600)];
/// Pause after which an empty line is sent.
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// A caller that wants to go on after this time has to authenticate again.
const DURATION_MAX: Duration = Duration::from_secs(3_600);

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({ "statements": ["SELECT * FROM system.nodes"] })))]
pub(super) struct Watch {
    /// Queries over system tables.
    #[schema(min_items = 1, max_items = 16)]
    statements: Vec<String>,
    /// Time between two runs: a second if absent, and never less than 200 ms or more than an hour.
    #[serde(default)]
    every_ms: Option<u64>,
    /// For each statement, the version of the last result that the caller has.
    #[serde(default)]
    seen: Vec<Option<String>>,
    /// A statement that cannot be watched gets a line with its error, instead of failing the call.
    #[serde(default)]
    independent: bool,
}

/// A changed result, or the error that ends the watch of one statement. Empty lines keep the connection alive.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
enum WatchLine {
    #[expect(dead_code, reason = "the encoder of results writes it")]
    Changed {
        /// Its index in `statements`.
        statement: usize,
        /// Equal for equal rows; for `seen`.
        version: String,
        columns: Vec<Column>,
        rows: Vec<Row>,
        row_count: u64,
    },
    Failed {
        /// Its index in `statements`.
        statement: usize,
        error: ErrorDetail,
    },
}

pub(super) struct WatchLines(Response);

impl Output for WatchLines {
    fn into_response(self) -> Response {
        self.0
    }

    fn describe(description: &mut Description) {
        description.add_result::<WatchLine>(StatusCode::OK, Format::JsonLines.media_type());
    }
}

pub(super) async fn watch(mut call: Call, body: JsonBody<Watch>) -> Result<WatchLines> {
    let session = call.session(Need::QUERY).await?;
    let Watch { statements, every_ms, seen, independent } = body.read(&mut call, &session).await?;
    if statements.is_empty() || statements.len() > STATEMENTS_MAX {
        let message = format!("`statements` must have 1 to {STATEMENTS_MAX} texts");
        return Err(MeshError::invalid_resource(message));
    }
    let [usual, min, max] = EVERY;
    let every = every_ms.map_or(usual, Duration::from_millis).clamp(min, max);
    let mut results = SelectAll::new();
    for (at, sql) in statements.iter().enumerate() {
        let options = WatchOptions { every, seen: seen.get(at).cloned().flatten() };
        let changes = match call.server.parts.front.service.watch(&session, sql, options).await {
            Err(error) if independent => stream::iter([Err(error)]).boxed(),
            changes => changes?,
        };
        let lines = changes.map(move |change| change.and_then(|result| line(at, &result)));
        let failed =
            move |error: MeshError| format!("{}\n", json!(WatchLine::Failed { statement: at, error: (&error).into() }));
        results.push(lines.map_err(failed).map(|line| line.unwrap_or_else(|error| error)).boxed());
    }
    let until = Instant::now() + DURATION_MAX;
    let watching = Watching { results, until, closing: call.server.closing.clone(), _charge: call.charge.clone() };
    Ok(WatchLines(streamed(Format::JsonLines, Body::from_stream(stream::unfold(watching, Watching::next)))))
}

/// Writes [`WatchLine::Changed`].
fn line(at: usize, result: &WatchedResult) -> Result<String> {
    let mut encoder = Encoder::new(Format::Json, &result.rows.schema())?;
    encoder.batch(&result.rows)?;
    let whole = [encoder.take(), encoder.end()?].concat();
    // Within values, line breaks are escaped.
    let rest = String::from_utf8_lossy(&whole).replace('\n', "");
    let version = json!(result.version);
    Ok(format!("{{\"statement\":{at},\"version\":{version},{}\n", rest.trim_start_matches('{')))
}

struct Watching {
    results: SelectAll<BoxStream<'static, String>>,
    until: Instant,
    closing: CancellationToken,
    _charge: Option<Arc<Charge>>,
}

impl Watching {
    async fn next(mut self) -> Option<(Result<Bytes, Infallible>, Self)> {
        let line = tokio::select! {
            biased;
            () = self.closing.cancelled() => None,
            line = timeout_at(self.until, self.results.next()) => line.ok().flatten(),
            () = sleep(PAUSE_MAX) => Some("\n".to_owned()),
        };
        Some((Ok(line?.into()), self))
    }
}
