//! Sends requests to Vault's HTTP API. A failure is GL3002 if it may pass, and GL6002 if Vault has refused.
//!
//! INVARIANT: the token goes only to the configured origin, and no error contains a part of a successful reply.

use std::time::Duration;

use greylag_config::{Sources, Vault};
use greylag_connectors_base::{
    egress::{Origin, check_encryption, translate_request_error},
    threads::await_io,
};
use greylag_egress::Route;
use greylag_protocol::{MeshError, Result};
use reqwest::{RequestBuilder, StatusCode};
use serde_json::Value;
use url::Url;

const REPLY_MAX: Duration = Duration::from_secs(10);
const REPLY_BYTES_MAX: usize = 1 << 20;
/// Most characters of Vault's own explanation that an error repeats.
const EXPLANATION_CHARS_MAX: usize = 300;

/// Says which Vault a node uses, and how it reaches it.
#[derive(Clone)]
pub(crate) struct VaultAccess {
    pub config: Vault,
    pub route: Route,
}

#[derive(Clone)]
pub(super) struct Client {
    origin: Origin,
    namespace: Option<String>,
    /// The token is `None` until the node has signed in.
    pub token: Option<String>,
}

impl Client {
    pub(super) async fn open(VaultAccess { config, route }: &VaultAccess) -> Result<Self> {
        let Some(url) = &config.url else {
            return Err(MeshError::invalid_resource(
                "a `vault:` reference needs `[vault]` in this node's configuration",
            ));
        };
        let is_plain = |url: &Url| !url.authority().contains('@') && url.query().or(url.fragment()).is_none();
        let Some(url) = Url::parse(url).ok().filter(is_plain) else {
            return Err(MeshError::invalid_resource("`vault.url` must be like `https://vault.example.com:8200`"));
        };
        if !config.allow_http && check_encryption("url", &url, Sources::default()).is_err() {
            return Err(MeshError::invalid_resource(
                "`vault.url` has no TLS: use `https://`, or set `vault.allow_http`",
            ));
        }
        let origin = Origin::open_on(url, config.ca.as_deref(), route).await;
        let origin = origin.map_err(|error| error.reword(|cause| format!("Vault: {cause}")))?;
        Ok(Self { origin, namespace: config.namespace.clone(), token: None })
    }

    pub(super) async fn read(&self, path: &str) -> Result<Value> {
        self.send(path, self.origin.client.get(self.write_url(path))).await
    }

    pub(super) async fn write(&self, path: &str, body: Value) -> Result<Value> {
        self.send(path, self.origin.client.post(self.write_url(path)).body(body.to_string())).await
    }

    fn write_url(&self, path: &str) -> String {
        format!("{}/v1/{path}", self.origin.url.as_str().trim_end_matches('/'))
    }

    async fn send(&self, path: &str, request: RequestBuilder) -> Result<Value> {
        // Vault Proxy can be set to require this header.
        let mut request = request.header("x-vault-request", "true").timeout(REPLY_MAX);
        for (name, value) in [("x-vault-token", &self.token), ("x-vault-namespace", &self.namespace)] {
            if let Some(value) = value {
                request = request.header(name, value);
            }
        }
        let reply = await_io(receive_reply(request)).await;
        reply.map_err(|error| error.reword(|cause| format!("Vault, `{path}`: {cause}")))
    }
}

async fn receive_reply(request: RequestBuilder) -> Result<Value> {
    let mut response = request.send().await.map_err(translate_request_error)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(translate_request_error)? {
        body.extend_from_slice(&chunk);
        if body.len() > REPLY_BYTES_MAX {
            return Err(MeshError::invalid_resource(format!("the reply is larger than {REPLY_BYTES_MAX} bytes")));
        }
    }
    let reply = serde_json::from_slice(&body);
    match response.status() {
        StatusCode::OK => reply.map_err(|_| MeshError::source_unreachable("the reply is not JSON")),
        StatusCode::NO_CONTENT => Ok(Value::Null),
        status => Err(explain_status(status.as_u16(), &reply.unwrap_or_default())),
    }
}

fn explain_status(status: u16, reply: &Value) -> MeshError {
    let errors = reply["errors"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let words: Vec<&str> = errors.flat_map(str::split_whitespace).collect();
    let explanation: String = words.join(" ").chars().take(EXPLANATION_CHARS_MAX).collect();
    let advice = match status {
        300..400 => "; redirects are not followed, so name the active server or its load balancer in `vault.url`",
        403 | 404 => "; check the node's token and policy, and the path, which for KV version 2 is `MOUNT/data/NAME`",
        _ => "",
    };
    let message = format!("status {status} {explanation}").trim_end().to_owned() + advice;
    // Other statuses may pass: a sealed Vault (503), a rate limit (429), and a replica that lags (412).
    let is_refusal = matches!(status, 400 | 401 | 403 | 404 | 405);
    if is_refusal { MeshError::invalid_resource(message) } else { MeshError::source_unreachable(message) }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use greylag_protocol::vault::VaultReference;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_accepted_path_is_the_path_of_its_url(path in r"(a|b/|/|\.|\.\./|%2e|\\|\?|@| |ä){1,4}") {
            if let Ok(reference) = VaultReference::parse(&format!("vault:{path}#field")) {
                let url = Url::parse(&format!("https://vault.example/v1/{}", reference.path)).unwrap();
                prop_assert_eq!(url.path(), format!("/v1/{path}"));
            }
        }
    }
}
