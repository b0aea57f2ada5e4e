//! One call of the Chat Completions API, and how SQL is found in a reply.

use std::time::Duration;

use bytes::Bytes;
use greylag_protocol::{Backoff, ErrorCode, MeshError, Result, sql::statements};
use hyper::{
    HeaderMap, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, RETRY_AFTER},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::Model;

/// Requests of one call, if the endpoint is busy.
const TRIES_MAX: u32 = 3;
/// Pauses between those requests, unless the endpoint asks for another with `Retry-After`.
const RETRY: Backoff = Backoff { min: Duration::from_millis(250), max: Duration::from_secs(1) };
const REPLY_TOKENS_MAX: u32 = 2_048;
/// Longest statement that a model is sent or may write, bytes. It has to fit into a header.
pub(super) const SQL_BYTES_MAX: usize = 4 << 10;

#[derive(Deserialize)]
struct Completion {
    choices: Vec<Choice>,
}

#[derive(Deserialize)]
struct Choice {
    message: Reply,
    finish_reason: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Reply {
    pub content: Option<String>,
    pub tool_calls: Option<Vec<ToolCall>>,
}

#[derive(Deserialize)]
pub(super) struct ToolCall {
    pub id: Option<String>,
    pub function: Function,
}

#[derive(Deserialize)]
pub(super) struct Function {
    pub name: String,
    /// JSON in a text. Some servers send the object itself.
    #[serde(default)]
    pub arguments: Value,
}

fn fail(why: String) -> MeshError {
    MeshError::new(ErrorCode::ModelFailed, format!("the model's endpoint: {why}"))
}

impl Model {
    /// GL7002 without a usable reply in time. Its message has nothing of the endpoint's own text.
    pub(super) async fn complete(&self, messages: &[Value], tools: &[Value]) -> Result<Reply> {
        let write = |mut body: Value| {
            (body["model"], body["messages"]) = (json!(self.settings.name), json!(messages));
            if !tools.is_empty() {
                body["tools"] = json!(tools);
            }
            Bytes::from(body.to_string())
        };
        let usual = write(json!({ "temperature": 0, "max_tokens": REPLY_TOKENS_MAX }));
        // Some models refuse a temperature, and know the limit only by this name.
        let reply =
            self.send_with_retries(usual, Some(write(json!({ "max_completion_tokens": REPLY_TOKENS_MAX })))).await?;
        let completion = serde_json::from_slice::<Completion>(&reply).ok();
        match completion.and_then(|completion| completion.choices.into_iter().next()) {
            None => Err(fail("its reply is not a chat completion".to_owned())),
            // A statement that has lost its end may still be valid.
            Some(Choice { finish_reason: Some(reason), .. }) if reason == "length" => {
                Ok(Reply { content: None, tool_calls: None })
            }
            Some(choice) => Ok(choice.message),
        }
    }

    /// `other` is sent if the endpoint rejects `body`.
    pub(super) async fn send_with_retries(&self, mut body: Bytes, mut other: Option<Bytes>) -> Result<Bytes> {
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        headers.extend(self.authorization.clone().map(|key| (AUTHORIZATION, key)));
        let until = Instant::now() + self.settings.timeout;
        let mut left = self.settings.timeout;
        let mut tries = 0;
        loop {
            let response = self.settings.endpoint.post(headers.clone(), body.clone(), left).await.map_err(fail)?;
            let status = response.status();
            if status == StatusCode::OK {
                return Ok(response.into_body());
            }
            if let Some(other) = other.take_if(|_| status == StatusCode::BAD_REQUEST) {
                body = other;
                left = until.saturating_duration_since(Instant::now());
                continue;
            }
            let asked = response.headers().get(RETRY_AFTER).and_then(|after| after.to_str().ok()?.parse().ok());
            tries += 1;
            let pause = asked.map_or(RETRY.delay(tries), Duration::from_secs);
            left = until.saturating_duration_since(Instant::now()).saturating_sub(pause);
            let is_busy = matches!(status.as_u16(), 429 | 502 | 503 | 504);
            if !is_busy || tries == TRIES_MAX || left.is_zero() {
                tracing::warn!(%status, "the model's endpoint has refused a call");
                return Err(fail(format!("status {}", status.as_u16())));
            }
            sleep(pause).await;
        }
    }
}

/// The query in a reply: its first block of code, or all of it. `None` for anything else, and for several statements.
pub(super) fn find_query(reply: &str) -> Option<&str> {
    let reply = reply.rsplit_once("</think>").map_or(reply, |(_, rest)| rest);
    let code = match reply.split("```").nth(1) {
        Some(block) => ["sql", "postgresql", "SQL"].iter().find_map(|tag| block.strip_prefix(tag)).unwrap_or(block),
        None => reply,
    };
    let [sql] = statements(code)[..] else { return None };
    let sql = sql.trim();
    let first = sql.trim_start_matches('(').split(|c: char| !c.is_ascii_alphabetic()).next()?.to_lowercase();
    let is_query = ["select", "with", "values", "table", "explain"].contains(&first.as_str());
    let is_plain = !sql.contains(|c: char| c.is_control() && !c.is_ascii_whitespace());
    (is_query && is_plain && sql.len() <= SQL_BYTES_MAX).then_some(sql)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_query_is_taken_from_a_reply() {
        for reply in
            ["SELECT 1", " SELECT 1;\n", "Try:\n```sql\nSELECT 1;\n```\nGood luck", "<think>`a`;</think>SELECT 1"]
        {
            assert_eq!(find_query(reply), Some("SELECT 1"), "{reply}");
        }
        let long = format!("SELECT {}", "1".repeat(SQL_BYTES_MAX));
        for reply in ["", "I cannot.", "DROP SOURCE a", "SELECT 1; DROP SOURCE a", "SELECT '\u{1b}[2J'", "```", &long] {
            assert_eq!(find_query(reply), None, "{reply}");
        }
    }
}
