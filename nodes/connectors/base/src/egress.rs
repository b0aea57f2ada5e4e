//! An HTTP client for one origin that a declared resource has named.
//!
//! INVARIANT: it connects only to addresses that `[egress]` allows. They are checked where the connection resolves the
//! name, so a name cannot change its address in between. It follows no redirect and uses no proxy.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use greylag_config::{Egress, Sources};
use greylag_protocol::{MeshError, Result};
use reqwest::{
    Client,
    dns::{Addrs, Name, Resolve, Resolving},
    redirect::Policy,
};
use tokio::{net::TcpStream, time::timeout};
use url::{Host, Url};

use crate::{
    errors::{find_cause, list_causes},
    tls::{TlsMode, build_client},
};

pub const CONNECT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub struct Origin {
    /// The client's requests must go to [`Self::url`]'s origin, on the runtime of `await_io`.
    pub client: Client,
    pub url: Url,
    egress: Arc<Egress>,
}

impl Origin {
    /// GL6002 if the node does not allow the address.
    pub async fn open(url: Url, ca: Option<&Path>, egress: &Egress) -> Result<Self> {
        let egress = Arc::new(egress.clone());
        let client = Client::builder()
            .tls_backend_preconfigured(build_client(TlsMode::Verify, ca, None, rustls::DEFAULT_VERSIONS)?)
            .dns_resolver(Arc::new(CheckedResolver(egress.clone())))
            .redirect(Policy::none())
            .no_proxy()
            .connect_timeout(CONNECT_MAX)
            .user_agent(concat!("greylag/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(|error| MeshError::internal(format!("no HTTP client: {error}")))?;
        let origin = Self { client, url, egress };
        // The client asks no resolver about an address.
        origin.list_addresses().await?;
        Ok(origin)
    }

    /// Only connects: a request would count against the server's rate limit.
    pub async fn ping(&self) -> Result<()> {
        match timeout(CONNECT_MAX, TcpStream::connect(&*self.list_addresses().await?)).await {
            Ok(connected) => connected.map(drop).map_err(|error| MeshError::source_unreachable(error.to_string())),
            Err(_) => Err(MeshError::source_unreachable(format!("no connection within {} s", CONNECT_MAX.as_secs()))),
        }
    }

    async fn list_addresses(&self) -> Result<Vec<SocketAddr>> {
        let host = self.url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        resolve_allowed(&self.egress, host, self.url.port_or_known_default().unwrap_or_default()).await
    }
}

struct CheckedResolver(Arc<Egress>);

impl Resolve for CheckedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let egress = self.0.clone();
        Box::pin(async move { Ok(Box::new(resolve_allowed(&egress, name.as_str(), 0).await?.into_iter()) as Addrs) })
    }
}

async fn resolve_allowed(egress: &Egress, host: &str, port: u16) -> Result<Vec<SocketAddr>> {
    let found = tokio::net::lookup_host((host, port)).await;
    let found =
        found.map_err(|error| MeshError::source_unreachable(format!("`{host}` cannot be resolved: {error}")))?;
    let allowed: Vec<SocketAddr> = found.filter(|address| egress.allows(host, address.ip())).collect();
    if allowed.is_empty() {
        let message = format!("the node may not call `{host}`; add it to `egress.allow` in the node's configuration");
        return Err(MeshError::invalid_resource(message));
    }
    Ok(allowed)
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
