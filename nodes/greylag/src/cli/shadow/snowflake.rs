//! Snowflake's SQL API (`/api/v2/statements`) as the other side. It follows the API's manual, and is tested only
//! against a mock of it.

use std::{io::Read, time::Duration};

use anyhow::{Context, bail, ensure};
use arrow::datatypes::{DataType, TimeUnit};
use async_trait::async_trait;
use flate2::read::MultiGzDecoder;
use greylag_protocol::{
    backoff::Backoff,
    host::is_loopback,
    text::{
        self,
        calendar::{DAY_NANOS, Moment},
    },
};
use reqwest::{
    Client, RequestBuilder, Response, StatusCode, Url,
    header::{self, HeaderMap, HeaderName, HeaderValue},
    redirect::Policy,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Other, Server};
use crate::cli::results::rows::{Cell, RESULT_BYTES_MAX, Rows};

/// The pause before asking again for a statement that still runs.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// The pause before a request is repeated for a busy server. The caller's timeout ends the repetitions.
const BACKOFF: Backoff = Backoff { min: Duration::from_millis(200), max: Duration::from_secs(5) };
const CANCEL_MAX: Duration = Duration::from_secs(10);
/// Parameters of the URL, which become fields of each request.
const CONTEXT: [&str; 4] = ["database", "role", "schema", "warehouse"];
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

pub struct Snowflake {
    client: Client,
    statements: Url,
    request: Map<String, Value>,
    /// The URL of the statement that the server is still running.
    running: Option<Url>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Reply {
    message: String,
    statement_handle: String,
    result_set_meta_data: Metadata,
    data: Vec<Vec<Option<String>>>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    num_rows: Option<usize>,
    row_type: Vec<Column>,
    partition_info: Vec<Value>,
}

#[derive(Deserialize)]
struct Column {
    r#type: String,
}

pub fn connect(other: &Other, timeout_seconds: u32) -> anyhow::Result<Snowflake> {
    let mut statements = Url::parse(&other.url).ok().context("its URL is not valid")?;
    let host = statements.host_str().unwrap_or_default();
    let is_near = is_loopback(host);
    ensure!(statements.scheme() == "https" || is_near, "only a server on this machine may be without TLS");
    ensure!(statements.password().is_none(), "credentials belong in --other-token, not in the URL");
    // Greylag's sessions begin in UTC, and Snowflake's in Los Angeles.
    let mut request =
        Map::from_iter([("timeout".into(), json!(timeout_seconds)), ("parameters".into(), json!({"timezone": "UTC"}))]);
    for (name, value) in statements.query_pairs() {
        ensure!(CONTEXT.contains(&&*name), "its URL may have only the parameters {}", CONTEXT.join(", "));
        request.insert(name.into_owned(), json!(value));
    }
    statements.set_query(None);
    statements.set_path("/api/v2/statements");
    let token = other.token.as_deref().context("Snowflake needs --other-token")?;
    let mut bearer = HeaderValue::from_str(&format!("Bearer {}", token.trim()))?;
    bearer.set_sensitive(true);
    let json = HeaderValue::from_static("application/json");
    let mut headers = HeaderMap::from_iter([
        (header::AUTHORIZATION, bearer),
        (header::ACCEPT, json.clone()),
        (header::CONTENT_TYPE, json),
    ]);
    for (name, value) in &other.headers {
        headers.insert(HeaderName::try_from(name)?, HeaderValue::from_str(value)?);
    }
    let builder = Client::builder().tls_backend_preconfigured(greylag_gateways::tls::outbound(other.ca.as_deref())?);
    let builder = builder.default_headers(headers).redirect(Policy::none());
    let builder = builder.user_agent(concat!("greylag/", env!("CARGO_PKG_VERSION")));
    let client = if is_near { builder.no_proxy() } else { builder }.build()?;
    Ok(Snowflake { client, statements, request, running: None })
}

#[async_trait]
impl Server for Snowflake {
    async fn fetch(&mut self, sql: &str, rows: &mut Rows) -> anyhow::Result<()> {
        self.request.insert("statement".into(), json!(sql));
        let submit = self.client.post(self.statements.clone()).body(serde_json::to_vec(&self.request)?);
        let (mut status, mut reply) = send(submit).await?;
        let mut handle = self.statements.clone();
        handle.path_segments_mut().ok().context("its URL has no path")?.push(&reply.statement_handle);
        // The caller's timeout ends this loop.
        while status == StatusCode::ACCEPTED {
            self.running = Some(handle.clone());
            tokio::time::sleep(POLL_EVERY).await;
            (status, reply) = send(self.client.get(handle.clone())).await?;
        }
        self.running = None;
        let Metadata { num_rows, row_type, partition_info } = reply.result_set_meta_data;
        add_partition(rows, &row_type, reply.data)?;
        for partition in 1..partition_info.len() {
            handle.set_query(Some(&format!("partition={partition}")));
            add_partition(rows, &row_type, send(self.client.get(handle.clone())).await?.1.data)?;
        }
        ensure!(num_rows == Some(rows.rows.len()), "the server has sent another number of rows than it announced");
        Ok(())
    }

    /// If this request fails, the statement still ends at the `timeout` that it was sent with.
    async fn cancel(&mut self) {
        if let Some(handle) = self.running.take() {
            drop(self.client.post(format!("{handle}/cancel")).timeout(CANCEL_MAX).send().await);
        }
    }
}

/// Every statement is a query, so it does no harm if the server runs one twice.
async fn send_until_served(request: RequestBuilder) -> anyhow::Result<Response> {
    let mut attempts = 0;
    loop {
        let response = request.try_clone().context("a request cannot be repeated")?.send().await?;
        if !matches!(response.status().as_u16(), 429 | 503 | 504) {
            return Ok(response);
        }
        attempts += 1;
        tokio::time::sleep(BACKOFF.delay(attempts)).await;
    }
}

async fn send(request: RequestBuilder) -> anyhow::Result<(StatusCode, Reply)> {
    let mut response = send_until_served(request).await?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        ensure!(body.len() + chunk.len() <= RESULT_BYTES_MAX, "a reply has more than {RESULT_BYTES_MAX} bytes");
        body.extend_from_slice(&chunk);
    }
    if body.starts_with(&GZIP_MAGIC) {
        let packed = std::mem::take(&mut body);
        MultiGzDecoder::new(&packed[..]).take(RESULT_BYTES_MAX as u64).read_to_end(&mut body)?;
    }
    let (status, reply) = (response.status(), serde_json::from_slice::<Reply>(&body));
    if !status.is_success() {
        bail!("{status}: {:.500}", reply.unwrap_or_default().message);
    }
    Ok((status, reply.context("a reply is not one of Snowflake's SQL API")?))
}

fn add_partition(rows: &mut Rows, columns: &[Column], data: Vec<Vec<Option<String>>>) -> anyhow::Result<()> {
    for row in data {
        ensure!(row.len() == columns.len(), "a row has another number of columns than its result");
        let cells = row.into_iter().zip(columns).map(|(text, column)| match text {
            Some(text) => read_cell(&column.r#type.to_ascii_lowercase(), text),
            None => Some(Cell::Null),
        });
        rows.add_row(cells.collect::<Option<_>>().context("a date or a time has an unknown notation")?)?;
    }
    Ok(())
}

fn read_cell(of: &str, value: String) -> Option<Cell> {
    Some(match of {
        "fixed" | "number" | "decfloat" => Cell::read_number(&value),
        "real" | "float" => Cell::read_float(&value),
        // An array shows SQL's NULL as `undefined`, which is not JSON.
        "variant" | "object" | "array" => Cell::read_json(&value.replace("  undefined", "  null")),
        "binary" => Cell::Text(format!("\\x{}", value.to_ascii_lowercase())),
        "date" => {
            Cell::Text(text::point(Moment { day: value.parse::<i32>().ok()?.into(), nanos: 0 }, &DataType::Date32, ' '))
        }
        "time" => Cell::Text(text::time(read_seconds(&value)?.nanos)),
        _ if of.starts_with("timestamp") => {
            Cell::Text(text::point(read_seconds(&value)?, &DataType::Timestamp(TimeUnit::Nanosecond, None), ' '))
        }
        _ => Cell::read_text(value),
    })
}

/// Seconds since the epoch with a fraction. An offset may follow, which does not change the instant.
fn read_seconds(value: &str) -> Option<Moment> {
    let seconds = value.split(' ').next()?;
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
    let nanos: i128 = format!("{whole}{fraction:0<9.9}").parse().ok()?;
    let day = i32::try_from(nanos.div_euclid(DAY_NANOS.into())).ok()?.into();
    Some(Moment { day, nanos: nanos.rem_euclid(DAY_NANOS.into()) as i64 })
}
