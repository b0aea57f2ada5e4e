//! An HTTP client for one origin that a declared resource has named.
//!
//! INVARIANT: it connects only along its route, and follows no redirect.

use std::path::Path;

use greylag_config::{Egress, Sources};
use greylag_egress::{Route, Server};
use greylag_protocol::{MeshError, Result};
use reqwest::Client;
use url::{Host, Url};

use crate::{
    errors::{find_cause, list_causes},
    tls::{TlsMode, build_client, build_system_client},
};

pub use greylag_egress::CONNECT_MAX;

#[derive(Debug, Clone)]
pub struct Origin {
    /// The client's requests must go to [`Self::url`]'s origin, on the runtime of `await_io`.
    pub client: Client,
    pub url: Url,
    route: Route,
}

impl Origin {
    /// Opens the origin of an API or a webhook. GL6002 if the node does not allow the address.
    pub async fn open(url: Url, ca: Option<&Path>, egress: &Egress) -> Result<Self> {
        Self::open_on(url, ca, &Route::new(egress, Server::Api)).await
    }

    /// Opens an origin along any route. Without `ca`, a store's route also trusts the authorities of the system.
    pub async fn open_on(url: Url, ca: Option<&Path>, route: &Route) -> Result<Self> {
        let tls = match ca {
            None if route.get_server() == Server::Store => build_system_client()?,
            _ => build_client(TlsMode::Verify, ca, None, rustls::DEFAULT_VERSIONS)?,
        };
        let client = route.start_client(tls).build();
        let client = client.map_err(|error| MeshError::internal(format!("no HTTP client: {error}")))?;
        route.check(&url).await?;
        Ok(Self { client, url, route: route.clone() })
    }

    /// Only connects: a request would count against the server's rate limit.
    pub async fn ping(&self) -> Result<()> {
        self.route.ping(&self.url).await
    }
}

/// GL6002 for a URL without TLS beyond loopback, unless the node allows that.
pub fn check_encryption(key: &str, url: &Url, permissions: Sources) -> Result<()> {
    match url.host() {
        Some(Host::Domain("localhost")) => Ok(()),
        Some(Host::Ipv4(address)) if address.is_loopback() => Ok(()),
        Some(Host::Ipv6(address)) if address.is_loopback() => Ok(()),
        _ => check_transport(key, url.as_str(), permissions),
    }
}

/// Without the URL, which may contain a key.
pub fn translate_request_error(error: reqwest::Error) -> MeshError {
    let error = error.without_url();
    find_cause(&error).unwrap_or_else(|| MeshError::source_unreachable(write_root(&error)))
}

/// The innermost cause.
pub fn write_root(error: &(dyn std::error::Error + 'static)) -> String {
    list_causes(error).last().map(ToString::to_string).unwrap_or_default()
}

/// GL6002 if the address has no TLS, and the node's configuration does not allow that.
pub fn check_transport(key: &str, address: &str, permissions: Sources) -> Result<()> {
    if permissions.allow_http || Url::parse(address).is_ok_and(|url| url.scheme() == "https") {
        return Ok(());
    }
    let message = format!("option `{key}` has no TLS: use `https://`, or set `sources.allow_http` on the edge's node");
    Err(MeshError::invalid_resource(message))
}
