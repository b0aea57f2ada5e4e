//! Requests to servers that the node's configuration names: a model's endpoint, a collector of traces. No redirect is
//! followed, so credentials and text reach only that server. They go through the proxy of `[egress]`,
//! and not through one of the environment.

use std::{path::Path, time::Duration};

use bytes::{Bytes, BytesMut};
use greylag_client::with_causes;
use greylag_egress::Route;
use greylag_protocol::{MeshError, Result, host::is_loopback};
use hyper::{HeaderMap, Response};
use reqwest::{Client, Url};

use crate::tls;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// One URL that takes `POST`.
#[derive(Debug, Clone)]
pub struct Endpoint {
    client: Client,
    url: Url,
}

impl Endpoint {
    /// `path` is added to `base` unless it ends with it. Trusts the CAs in `ca`, or the public ones. GL6001 naming the
    /// key of this `section` of the configuration.
    pub fn new(section: &str, address: [&str; 2], ca: Option<&Path>, allow_http: bool) -> Result<Self> {
        Self::on_route(&Route::default(), section, address, ca, allow_http)
    }

    /// Like [`Self::new`], along a route that may lead through the node's proxy.
    pub fn on_route(
        route: &Route,
        section: &str,
        [base, path]: [&str; 2],
        ca: Option<&Path>,
        allow_http: bool,
    ) -> Result<Self> {
        let wrong = |why: &str| MeshError::invalid_config(format!("`{section}.url` {why}"));
        let mut url = Url::parse(base).map_err(|_| wrong("is not a URL"))?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let is_local = is_loopback(host);
        if !(url.scheme() == "https" || url.scheme() == "http" && (is_local || allow_http)) {
            return Err(wrong(&format!(
                "must begin with `https://` beyond loopback, unless `{section}.allow_http` is set"
            )));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(wrong("must not contain a user name or password"));
        }
        let own = url.path().trim_end_matches('/').to_owned();
        url.set_path(&format!("{}{path}", own.strip_suffix(path).unwrap_or(&own)));
        let client = route.start_client(tls::outbound(ca)?).connect_timeout(CONNECT_TIMEOUT).build();
        Ok(Self { client: client.map_err(|error| MeshError::internal(format!("no HTTP client: {error}")))?, url })
    }

    /// The whole response, or why there is none. The reason does not name the server.
    pub async fn post(&self, headers: HeaderMap, body: Bytes, timeout: Duration) -> Result<Response<Bytes>, String> {
        let explain = |error: reqwest::Error| match error.is_timeout() {
            true => format!("no reply within {} ms", timeout.as_millis()),
            false => with_causes(&error.without_url()),
        };
        let request = self.client.post(self.url.clone()).headers(headers).body(body).timeout(timeout);
        let (mut response, mut body) = (request.send().await.map_err(explain)?, BytesMut::new());
        while let Some(piece) = response.chunk().await.map_err(explain)? {
            if body.len() + piece.len() > RESPONSE_BYTES_MAX {
                return Err(format!("the reply is longer than {RESPONSE_BYTES_MAX} bytes"));
            }
            body.extend_from_slice(&piece);
        }
        let mut whole = Response::new(body.freeze());
        (*whole.status_mut(), *whole.headers_mut()) = (response.status(), response.headers().clone());
        Ok(whole)
    }
}

#[cfg(test)]
mod tests {
    use greylag_protocol::ErrorCode;

    use super::*;

    #[test]
    fn plain_http_stays_on_this_machine_unless_it_is_allowed() {
        let open =
            |base, allow_http| Endpoint::new("model", [base, "/chat"], None, allow_http).map(|e| e.url.to_string());
        for (base, allow_http, url) in [
            ("http://127.0.0.1:1/v1/", false, "http://127.0.0.1:1/v1/chat"),
            ("http://[::1]:1/v1/chat", false, "http://[::1]:1/v1/chat"),
            ("https://model.example/v1?version=2", false, "https://model.example/v1/chat?version=2"),
            ("http://model.example", true, "http://model.example/chat"),
        ] {
            assert_eq!(open(base, allow_http), Ok(url.to_owned()));
        }
        for base in ["http://model.example", "ftp://127.0.0.1", "https://a:b@model.example", "model.example"] {
            assert_eq!(open(base, false).map_err(|error| error.code), Err(ErrorCode::InvalidConfig), "{base}");
        }
    }
}
