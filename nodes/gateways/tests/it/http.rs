//! The HTTP server: results in all formats, errors, sign-in, and requests that other sites cause.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use crate::fixture::{Opened, open, service::numbers, soon};
use arrow::array::RecordBatch;
use arrow_ipc::reader::StreamReader;
use greylag_client::wire::REQUEST_BYTES_MAX;
use greylag_gateways::identity::{Provider, ProviderParts};
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
use reqwest::{Client, RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

fn client() -> Client {
    let _ = rustls::crypto::ring::default_provider().install_default();
    Client::builder().no_proxy().build().unwrap()
}

struct Site {
    opened: Opened,
    url: String,
    client: Client,
}

impl Site {
    async fn open() -> Self {
        let opened = open().await;
        let url = opened.http().await;
        Self { opened, url, client: client() }
    }

    fn sql(&self, sql: &str, format: &str) -> RequestBuilder {
        let request = self.client.post(format!("{}/v1/sql?format={format}", self.url)).body(sql.to_owned());
        request.bearer_auth(self.opened.token("ada"))
    }
}

async fn sent(request: RequestBuilder) -> (StatusCode, String) {
    let response = soon(request.send()).await.unwrap();
    (response.status(), soon(response.text()).await.unwrap())
}

async fn failed(request: RequestBuilder) -> (StatusCode, String) {
    let (status, body) = sent(request).await;
    let body: Value = serde_json::from_str(&body).unwrap();
    (status, body["error"]["code"].as_str().unwrap().to_owned())
}

#[tokio::test]
async fn every_format_has_the_same_rows() {
    let site = Site::open().await;
    let text = |format: &'static str| sent(site.sql("numbers 2 2", format));
    let json: Value = serde_json::from_str(&text("json").await.1).unwrap();
    let rows = json!([{ "n": 0 }, { "n": 1 }, { "n": 2 }, { "n": 3 }]);
    assert_eq!(json, json!({ "columns": [{ "name": "n", "type": "bigint" }], "rows": rows, "row_count": 4 }));
    assert_eq!(text("ndjson").await.1, "{\"n\":0}\n{\"n\":1}\n{\"n\":2}\n{\"n\":3}\n");
    assert_eq!(text("csv").await.1, "n\n0\n1\n2\n3\n");
    assert_eq!(text("spreadsheet").await.1, "n\n0\n1\n2\n3\n");
    let bytes = |format: &'static str| async {
        let response: Response = soon(site.sql("numbers 2 2", format).send()).await.unwrap();
        soon(response.bytes()).await.unwrap()
    };
    let total = |batches: Vec<RecordBatch>| arrow::compute::concat_batches(&batches[0].schema(), &batches).unwrap();
    let arrow = StreamReader::try_new(std::io::Cursor::new(bytes("arrow").await), None).unwrap();
    assert_eq!(total(arrow.collect::<Result<_, _>>().unwrap()), numbers(0, 4));
    let parquet = ParquetRecordBatchReader::try_new(bytes("parquet").await, 1024).unwrap();
    assert_eq!(total(parquet.collect::<Result<_, _>>().unwrap()).column(0), numbers(0, 4).column(0));
    let empty: Value = serde_json::from_str(&sent(site.sql("nothing", "json")).await.1).unwrap();
    assert_eq!((&empty["rows"], &empty["row_count"]), (&json!([]), &json!(0)));
    assert_eq!(failed(site.sql("one", "xml")).await, (StatusCode::BAD_REQUEST, "GL1005".into()));
}

#[tokio::test]
async fn a_result_without_batches_is_complete() {
    let site = Site::open().await;
    assert_eq!(sent(site.sql("no batches", "csv")).await, (StatusCode::OK, "n\n".into()));
}

#[tokio::test]
async fn values_can_be_bound() {
    let site = Site::open().await;
    let request = site.client.post(format!("{}/v1/sql", site.url)).bearer_auth(site.opened.token("ada"));
    let body = json!({ "sql": "SELECT $1, $2", "parameters": [7, "seven"] }).to_string();
    let (_, text) = sent(request.header("content-type", "application/json").body(body)).await;
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["rows"], json!([{ "$1": 7, "$2": "seven" }]));
}

#[tokio::test]
async fn an_error_has_a_status_and_a_partial_result_never_looks_complete() {
    let site = Site::open().await;
    assert_eq!(failed(site.sql("early error", "json")).await, (StatusCode::SERVICE_UNAVAILABLE, "GL3004".into()));
    assert_eq!(failed(site.sql("unknown", "csv")).await, (StatusCode::BAD_REQUEST, "GL1001".into()));
    for format in ["json", "ndjson", "csv", "arrow", "parquet"] {
        let mut response = soon(site.sql("late error", format).send()).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        let mut body = Vec::new();
        let ended = loop {
            match soon(response.chunk()).await {
                Ok(Some(piece)) => body.extend_from_slice(&piece),
                Ok(None) => break "complete",
                Err(_) => break "broken",
            }
        };
        assert_eq!(ended, "broken", "{format}");
        let said = String::from_utf8_lossy(&body).contains("GL3004");
        assert_eq!(said, format.ends_with("json"), "{format}: {}", String::from_utf8_lossy(&body));
    }
}

#[tokio::test]
async fn a_client_that_leaves_or_never_reads_does_not_keep_its_statement() {
    let site = Site::open().await;
    let response = soon(site.sql("numbers 100000 1000", "csv").send()).await.unwrap();
    let counts = &site.opened.fake.counts;
    assert!(counts.until(|counts| counts.pulled > 0).await.pulled < 20_000);
    drop(response);
    let ended = counts.until(|counts| counts.dropped == 1).await;
    assert!(ended.pulled < 50_000, "{ended:?}");
    // Also while it waits for the first row.
    let waiting = tokio::spawn(site.sql("hang", "csv").send());
    counts.until(|counts| counts.started == 2).await;
    waiting.abort();
    counts.until(|counts| counts.dropped == 2).await;
}

#[tokio::test]
async fn a_browser_signs_in_with_a_cookie_that_scripts_cannot_read() {
    let site = Site::open().await;
    let session = format!("{}/v1/session", site.url);
    let wrong = site.client.post(&session).body(json!({ "credential": "wrong" }).to_string());
    assert_eq!(failed(wrong).await, (StatusCode::UNAUTHORIZED, "GL2001".into()));
    let credential = json!({ "credential": site.opened.token("ada") }).to_string();
    let response = soon(site.client.post(&session).body(credential).send()).await.unwrap();
    let cookie = response.headers()["set-cookie"].to_str().unwrap().to_owned();
    assert!(cookie.contains("; HttpOnly") && cookie.contains("; SameSite=Strict"), "{cookie}");
    let pair = cookie.split(';').next().unwrap();
    let (_, text) = sent(site.client.get(&session).header("cookie", pair)).await;
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["principal"], "ada");
    let out = soon(site.client.delete(&session).header("cookie", pair).send()).await.unwrap();
    assert!(out.headers()["set-cookie"].to_str().unwrap().contains("Max-Age=0"));
}

#[tokio::test]
async fn who_signs_in_at_an_issuer_comes_back_to_the_page_that_was_asked_for() {
    let (opened, client) = (open().await, client());
    let provider = |issuer: &str| {
        let issuer = issuer.to_owned();
        let (client_id, session) = ("greylag".to_owned(), Duration::from_secs(60));
        let parts = ProviderParts { issuer, client_id, client_secret: None, scopes: vec![], ca: None, session };
        Arc::new(Provider::new(parts).unwrap())
    };
    // Nobody listens there.
    let away = "https://127.0.0.1:1";
    let one = opened.http_with(vec![provider(away)]).await;
    let two = opened.http_with(vec![provider(away), provider("https://other.example")]).await;
    let none = opened.http().await;
    for (url, path, said) in [
        (&none, "login", "no issuer"),
        (&two, "login", "https://other.example"),
        (&one, "login?to=//evil.example", "not a path"),
        (&one, "login?to=https://evil.example", "not a path"),
        (&one, "login", "has failed"),
        (&one, "callback?code=x&state=y", "not begun"),
    ] {
        let request = client.get(format!("{url}/v1/session/{path}")).header("sec-fetch-site", "cross-site");
        let (status, text) = sent(request).await;
        assert!(status == StatusCode::BAD_REQUEST && text.contains("GL2012") && text.contains(said), "{path}: {text}");
    }
    assert_eq!(opened.fake.calls.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn a_watch_sends_what_has_changed() {
    let site = Site::open().await;
    let watch = |body: Value| {
        site.client.post(format!("{}/v1/watch", site.url)).bearer_auth(site.opened.token("ada")).body(body.to_string())
    };
    let (status, text) = sent(watch(json!({ "statements": ["one", "one"], "seen": [null, "one"] }))).await;
    assert_eq!(status, StatusCode::OK);
    let mut lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    lines.sort_by_key(|line| line["statement"].as_u64());
    let shown: Vec<String> = lines.iter().map(|line| format!("{} {}", line["statement"], line["version"])).collect();
    assert_eq!(shown, ["0 \"one\"", "0 \"two\"", "0 null", "1 \"two\"", "1 null"]);
    assert_eq!(lines[0]["rows"], json!([{ "n": 0 }, { "n": 1 }]));
    assert_eq!(lines[2]["error"]["code"], "GL3004");
    assert_eq!(failed(watch(json!({ "statements": [] }))).await.1, "GL6002");
    assert_eq!(failed(watch(json!({ "statements": ["unknown"] }))).await.1, "GL1001");
}

#[tokio::test]
async fn a_copy_of_the_audit_log_that_ends_early_is_an_error() {
    let site = Site::open().await;
    let copy = site.client.get(format!("{}/v1/audit", site.url)).bearer_auth(site.opened.token("ada"));
    let response = copy.send().await.unwrap();
    assert_eq!(response.headers()["content-disposition"], "attachment; filename=\"audit-1.ndjson\"");
    assert_eq!(response.content_length(), Some(12));
    assert!(response.bytes().await.is_err());
}

#[tokio::test]
async fn other_sites_get_nothing() {
    let site = Site::open().await;
    for (header, value) in
        [("sec-fetch-site", "cross-site"), ("sec-fetch-site", "same-site"), ("host", "evil.example:8000")]
    {
        let refused = failed(site.sql("one", "json").header(header, value)).await;
        assert_eq!(refused, (StatusCode::FORBIDDEN, "GL2011".into()), "{header}: {value}");
    }
    assert_eq!(site.opened.fake.calls.load(Ordering::SeqCst), 0);
    for (header, value) in [("sec-fetch-site", "same-origin"), ("host", "localhost:1"), ("host", "mesh.example")] {
        let response = soon(site.sql("one", "json").header(header, value).send()).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK, "{header}: {value}");
        assert!(!response.headers().contains_key("access-control-allow-origin"));
    }
}

#[tokio::test]
async fn every_call_of_the_description_exists_and_needs_a_credential_if_it_says_so() {
    let site = Site::open().await;
    let (_, text) = sent(site.client.get(format!("{}/v1/openapi.json", site.url))).await;
    let described: Value = serde_json::from_str(&text).unwrap();
    let mut calls = 0;
    for (path, methods) in described["paths"].as_object().unwrap() {
        for (method, call) in methods.as_object().unwrap() {
            let url = format!("{}{}", site.url, path.replace(['{', '}'], ""));
            let method = method.to_uppercase().parse().unwrap();
            let (status, body) = sent(site.client.request(method, url)).await;
            let needs = call.get("security").is_some();
            assert_eq!(status == StatusCode::UNAUTHORIZED, needs, "{path}: {status} {body}");
            assert!(!body.contains(r#""code":"GL1013""#), "{path}: {body}");
            calls += 1;
        }
    }
    assert!(calls > 25, "{calls}");
    assert_eq!(site.opened.fake.calls.load(Ordering::SeqCst), 0);
    let nothing = failed(site.client.get(format!("{}/v1/nothing", site.url))).await;
    assert_eq!(nothing, (StatusCode::NOT_FOUND, "GL1013".into()));
    let method = failed(site.client.get(format!("{}/v1/sql", site.url))).await;
    assert_eq!(method, (StatusCode::METHOD_NOT_ALLOWED, "GL1013".into()));
}

#[tokio::test]
async fn orchestrators_are_told_why_a_node_is_not_ready() {
    let site = Site::open().await;
    assert_eq!(sent(site.client.get(format!("{}/health/live", site.url))).await.0, StatusCode::OK);
    let (status, text) = sent(site.client.get(format!("{}/health/ready", site.url))).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), json!({ "ready": false, "reasons": ["no leader"] }));
}

#[tokio::test]
async fn a_connection_outlives_a_request_that_is_refused_before_its_body() {
    let site = Site::open().await;
    let host = site.url.trim_start_matches("http://");
    for (path, status) in [("/v1/sql", b"HTTP/1.1 401"), ("/v1/nothing", b"HTTP/1.1 404")] {
        let mut stream = TcpStream::connect(host).await.unwrap();
        let head = format!("POST {path} HTTP/1.1\r\nhost: {host}\r\ncontent-length: 3\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut refusal = [0; 12];
        soon(stream.read_exact(&mut refusal)).await.unwrap();
        assert_eq!(&refusal, status);

        stream.write_all(b"one").await.unwrap();
        let next = format!("GET /health/live HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        stream.write_all(next.as_bytes()).await.unwrap();
        let mut rest = String::new();
        soon(stream.read_to_string(&mut rest)).await.unwrap();
        assert!(rest.contains("HTTP/1.1 200"), "{path}: {rest}");
    }
}

#[tokio::test]
async fn a_body_has_a_limit_for_everybody() {
    let site = Site::open().await;
    let long = "x".repeat(REQUEST_BYTES_MAX + 1);
    assert_eq!(failed(site.sql(&long, "json")).await, (StatusCode::PAYLOAD_TOO_LARGE, "GL4012".into()));
    // Without a credential only the sign-in reads a body, and its callers share a small allowance.
    let body = "x".repeat(REQUEST_BYTES_MAX);
    let stranger = site.client.post(format!("{}/v1/sql", site.url)).body(body);
    let refused = soon(stranger.send()).await;
    assert!(refused.is_err() || refused.unwrap().status() == StatusCode::UNAUTHORIZED);
    assert_eq!(site.opened.fake.calls.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn background_statements_go_on_without_their_client() {
    let site = Site::open().await;
    let call = |method: reqwest::Method, path: &str| {
        site.client.request(method, format!("{}/v1/jobs{path}", site.url)).bearer_auth(site.opened.token("ada"))
    };
    let (_, text) = sent(call(reqwest::Method::POST, "").body("numbers 2 2")).await;
    let submitted: Value = serde_json::from_str(&text).unwrap();
    let job = format!("/{}", submitted["job"].as_str().unwrap());
    let states = [sent(call(reqwest::Method::GET, &job)).await.1, sent(call(reqwest::Method::GET, &job)).await.1];
    let states = states.map(|text| serde_json::from_str::<Value>(&text).unwrap()["state"].clone());
    assert_eq!(states, [json!("running"), json!("done")]);
    let rows = sent(call(reqwest::Method::GET, &format!("{job}/rows?format=csv"))).await;
    assert_eq!(rows, (StatusCode::OK, "n\n0\n1\n2\n3\n".into()));
    assert!(sent(call(reqwest::Method::DELETE, &job)).await.1.contains("true"));
    assert_eq!(failed(call(reqwest::Method::GET, &job)).await.1, "GL6002");
}
