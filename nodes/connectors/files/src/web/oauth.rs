//! Gets access tokens for OAuth's client credentials (RFC 6749, 4.4), and renews them before they expire.
//!
//! INVARIANT: the secret goes only to the token endpoint, and no message contains a part of a reply but its error code.

use std::time::Duration;

use greylag_connectors_base::egress::{Origin, translate_request_error};
use greylag_protocol::{MeshError, Result};
use reqwest::{
    StatusCode,
    header::{ACCEPT, CONTENT_TYPE},
};
use serde_json::Value;
use tokio::{sync::Mutex, time::Instant};
use url::form_urlencoded::{Serializer, byte_serialize};

use super::{call::write_text, is_transient, read_body};

const REQUEST_MAX: Duration = Duration::from_secs(30);
const REPLY_BYTES_MAX: usize = 1 << 20;
/// A token is used for this part of its lifetime, and for at most a day.
const USED_PART: f64 = 0.9;
const LIFETIME_SECONDS_MAX: f64 = 86_400.0;
/// The codes of RFC 6749, 5.2. Any other text could quote the request.
const ERROR_CODES: [&str; 6] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
];

pub(super) struct Tokens {
    origin: Origin,
    /// Further fields of the request, such as `scope`.
    fields: Vec<(&'static str, String)>,
    current: Mutex<Option<Token>>,
}

struct Token {
    /// The credential that the token was issued for.
    credential: String,
    value: String,
    renew_at: Instant,
}

/// Servers accept the client's secret in only one of two places.
#[derive(Clone, Copy)]
enum SecretIn {
    Body,
    Header,
}

impl Tokens {
    pub(super) fn new(origin: Origin, fields: Vec<(&'static str, String)>) -> Self {
        Self { origin, fields, current: Mutex::default() }
    }

    /// `credential` is `client_id:client_secret`, or a secret alone. GL3002 if the server may answer later.
    pub(super) async fn get(&self, credential: &str) -> Result<String> {
        let mut current = self.current.lock().await;
        let is_valid = |token: &&Token| token.credential == credential && Instant::now() < token.renew_at;
        if let Some(token) = current.as_ref().filter(is_valid) {
            return Ok(token.value.clone());
        }
        let asked = Instant::now();
        let (mut status, mut reply) = self.request(credential, SecretIn::Body).await?;
        if matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED) && credential.contains(':') {
            let second = self.request(credential, SecretIn::Header).await?;
            if second.0.is_success() {
                (status, reply) = second;
            }
        }
        let value = read_token(status, &reply)?;
        // Some servers send the lifetime as a string.
        let lifetime = write_text(&reply["expires_in"]).parse::<f64>().ok().filter(|seconds| *seconds >= 0.0);
        let used = lifetime.map_or(LIFETIME_SECONDS_MAX, |seconds| seconds.min(LIFETIME_SECONDS_MAX)) * USED_PART;
        let renew_at = asked + Duration::from_secs_f64(used);
        *current = Some(Token { credential: credential.to_owned(), value: value.clone(), renew_at });
        Ok(value)
    }

    /// Forgets a token that the API has refused, unless another request has replaced it already.
    pub(super) async fn forget(&self, refused: &str) {
        self.current.lock().await.take_if(|token| token.value == refused);
    }

    async fn request(&self, credential: &str, secret_in: SecretIn) -> Result<(StatusCode, Value)> {
        let (id, secret) = credential.split_once(':').unwrap_or(("", credential));
        let mut fields = vec![("grant_type", "client_credentials")];
        fields.extend(self.fields.iter().map(|(name, value)| (*name, value.as_str())));
        let mut request = self.origin.client.post(self.origin.url.clone()).timeout(REQUEST_MAX);
        match secret_in {
            SecretIn::Body => {
                fields.extend((!id.is_empty()).then_some(("client_id", id)));
                fields.push(("client_secret", secret));
            }
            SecretIn::Header => {
                let encode = |text: &str| byte_serialize(text.as_bytes()).collect::<String>();
                request = request.basic_auth(encode(id), Some(encode(secret)));
            }
        }
        let form = Serializer::new(String::new()).extend_pairs(fields).finish();
        let request =
            request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").header(ACCEPT, "application/json");
        let response = request.body(form).send().await.map_err(translate_request_error)?;
        let status = response.status();
        Ok((status, serde_json::from_slice(&read_body(response, REPLY_BYTES_MAX).await?).unwrap_or_default()))
    }
}

fn read_token(status: StatusCode, reply: &Value) -> Result<String> {
    if is_transient(status) {
        return Err(MeshError::source_unreachable(format!("the OAuth server answers {status}")));
    }
    if !status.is_success() {
        let code = ERROR_CODES.iter().find(|code| reply["error"] == **code);
        let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
        return Err(MeshError::source_refused(format!(
            "the OAuth server answers {status}{code}; check the options `credential`, `scope` and `oauth2_server_uri`"
        )));
    }
    let is_bearer = reply["token_type"].as_str().is_none_or(|kind| kind.eq_ignore_ascii_case("bearer"));
    match reply["access_token"].as_str() {
        Some(token) if is_bearer && !token.is_empty() => Ok(token.to_owned()),
        _ => Err(MeshError::source_refused("the OAuth server's reply has no bearer token; check `oauth2_server_uri`")),
    }
}
