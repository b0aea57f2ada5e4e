//! HTTPS requests to issuers of tokens. Plain HTTP is never used, not even after a redirect; the only proxy is that
//! of `[egress]`; size and duration are limited.

use std::{path::Path, time::Duration};

use async_trait::async_trait;
use greylag_client::with_causes;
use greylag_egress::Route;
use greylag_governance::identity::{KeySource, SET_BYTES_MAX};
use greylag_protocol::{ErrorCode, MeshError, Result};
use hyper::{Response, StatusCode};
use reqwest::{Client, Method, Request, Url, redirect::Policy};

use crate::tls;

/// Time limits for connecting and for the whole response. A caller with an unknown key waits for it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of redirects, all of them to `https`.
const REDIRECTS_MAX: usize = 3;

/// A client for one issuer.
#[derive(Debug, Clone)]
pub(super) struct Https(Client);

impl Https {
    /// Trusts the CAs in `ca` for the server's certificate, or the public ones. GL6001 for an invalid file.
    pub(super) fn new(route: &Route, ca: Option<&Path>, redirects: Policy) -> Result<Self> {
        let client = route
            .start_client(tls::outbound(ca)?)
            .https_only(true)
            .redirect(redirects)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(FETCH_TIMEOUT)
            // Requests are minutes apart.
            .pool_max_idle_per_host(0)
            .build();
        client.map(Self).map_err(|error| MeshError::internal(format!("an HTTPS client could not be created: {error}")))
    }

    /// The whole response, or why there is none.
    pub(super) async fn send(&self, request: Request) -> Result<Response<Vec<u8>>, String> {
        let mut response = self.0.execute(request).await.map_err(|error| with_causes(&error))?;
        let mut body = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(|error| with_causes(&error))? {
            if body.len() + piece.len() > SET_BYTES_MAX {
                return Err(format!("the response is longer than {SET_BYTES_MAX} bytes"));
            }
            body.extend_from_slice(&piece);
        }
        let mut whole = Response::new(body);
        *whole.status_mut() = response.status();
        *whole.headers_mut() = response.headers().clone();
        Ok(whole)
    }

    /// The content at a URL, which must be `200 OK`.
    pub(super) async fn get(&self, url: Url) -> Result<Vec<u8>, String> {
        let response = self.send(Request::new(Method::GET, url)).await?;
        match response.status() {
            StatusCode::OK => Ok(response.into_body()),
            status => Err(format!("the issuer returned {status}")),
        }
    }
}

/// An `https://` URL without credentials. GL6001 naming `what` for any other.
pub(super) fn url(what: &str, text: &str) -> Result<Url> {
    let wrong = |why: &str| MeshError::invalid_config(format!("{what} `{text}`: {why}"));
    let url = Url::parse(text).map_err(|_| wrong("the URL is invalid"))?;
    if url.scheme() != "https" || !url.has_host() {
        return Err(wrong("only `https://` URLs are allowed"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(wrong("the URL must not contain a user name or password"));
    }
    Ok(url)
}

/// Fetches a key set from an `https://` URL.
#[derive(Debug, Clone)]
pub struct HttpsKeys {
    client: Https,
    url: Url,
}

impl HttpsKeys {
    /// Trusts the CAs in `ca` for the server's certificate, or the public ones. GL6001 for an invalid URL or file.
    pub fn new(url: &str, ca: Option<&Path>) -> Result<Self> {
        Self::on_route(&Route::default(), url, ca)
    }

    /// Like [`Self::new`], along a route that may lead through the node's proxy.
    pub fn on_route(route: &Route, url: &str, ca: Option<&Path>) -> Result<Self> {
        Ok(Self { url: self::url("key set", url)?, client: Https::new(route, ca, Policy::limited(REDIRECTS_MAX))? })
    }

    async fn get(self) -> Result<Vec<u8>> {
        self.client.get(self.url.clone()).await.map_err(|why| {
            let message = format!("the key set `{}` cannot be fetched: {why}", self.url);
            tracing::warn!(url = %self.url, why, "an issuer's key set could not be fetched");
            MeshError::new(ErrorCode::IssuerKeysMissing, message)
        })
    }
}

#[async_trait]
impl KeySource for HttpsKeys {
    async fn fetch(&self) -> Result<Vec<u8>> {
        // A background renewal has no caller that keeps polling it, so the request runs in its own task.
        let fetched = tokio::spawn(self.clone().get()).await;
        fetched.map_err(|error| MeshError::internal(format!("the task fetching a key set failed: {error}")))?
    }
}
