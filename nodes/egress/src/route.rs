//! Decides whether a URL may be called and whether through the proxy.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use greylag_config::Egress;
use greylag_protocol::{MeshError, Result};
use tokio::{
    net::{TcpStream, lookup_host},
    time::{Instant, timeout},
};
use url::Url;

pub const CONNECT_MAX: Duration = Duration::from_secs(10);
/// A host that has passed the check is not looked up for it again during this time.
const CHECKED_FOR: Duration = Duration::from_secs(60);

/// The kind of server that a client calls, which decides whether `egress.allow` limits it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Server {
    /// A REST source or a webhook is always limited.
    Api,
    /// An object store, a catalog or a Flight SQL server of a source is limited as [`Egress::limits_stores`] says.
    Store,
    /// A server that the node's own configuration or environment names needs no second entry there.
    Configured,
}

#[derive(Debug, Clone)]
pub struct Route(Arc<Rules>);

#[derive(Debug)]
struct Rules {
    egress: Egress,
    server: Server,
    proxy: Option<Url>,
    /// The host that has last passed the check, and when.
    checked: Mutex<Option<(String, Instant)>>,
}

/// The default route is direct, and has no limits.
impl Default for Route {
    fn default() -> Self {
        Self::new(&Egress::default(), Server::Configured)
    }
}

fn read_host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

fn refuse_host(host: &str) -> MeshError {
    let message = format!("the node may not call `{host}`; add it to `egress.allow` in the node's configuration");
    MeshError::invalid_resource(message)
}

async fn look_up(host: &str, port: u16) -> Result<Vec<SocketAddr>> {
    let found = lookup_host((host, port)).await.map(Iterator::collect);
    found.map_err(|error| MeshError::source_unreachable(format!("`{host}` cannot be resolved: {error}")))
}

impl Route {
    pub fn new(egress: &Egress, server: Server) -> Self {
        let proxy = egress.proxy.as_deref().and_then(|proxy| Url::parse(proxy).ok());
        Self(Arc::new(Rules { egress: egress.clone(), server, proxy, checked: Mutex::default() }))
    }

    /// Returns the route of the same node to another kind of server.
    pub fn lead_to(&self, server: Server) -> Self {
        Self::new(&self.0.egress, server)
    }

    pub fn get_server(&self) -> Server {
        self.0.server
    }

    pub fn is_limited(&self) -> bool {
        match self.0.server {
            Server::Api => true,
            Server::Store => self.0.egress.limits_stores(),
            Server::Configured => false,
        }
    }

    pub(crate) fn has_proxy(&self) -> bool {
        self.0.proxy.is_some()
    }

    /// Returns the configured proxy, unless the URL is called directly.
    pub(crate) fn find_proxy(&self, url: &Url) -> Option<&Url> {
        let proxy = self.0.proxy.as_ref()?;
        if self.0.egress.bypasses_proxy(read_host(url)) { None } else { Some(proxy) }
    }

    /// Fails with GL6002 if the node may not call the URL's host.
    pub async fn check(&self, url: &Url) -> Result<()> {
        let Rules { egress, checked, .. } = self.0.as_ref();
        let host = read_host(url);
        let lock = || checked.lock().unwrap_or_else(PoisonError::into_inner);
        let has_passed = || lock().as_ref().is_some_and(|(known, at)| known == host && at.elapsed() < CHECKED_FOR);
        if !self.is_limited() || egress.lists(host) || has_passed() {
            return Ok(());
        }
        let allows = |address: &SocketAddr| egress.allows(host, address.ip());
        let is_allowed = match (look_up(host, 0).await, self.find_proxy(url)) {
            (found, None) => found?.iter().any(allows),
            // The proxy may choose any of the addresses.
            (Ok(found), Some(_)) => found.iter().all(allows),
            // A network with a proxy often resolves no public names.
            (Err(_), Some(_)) => egress.allows_public(),
        };
        if !is_allowed {
            return Err(refuse_host(host));
        }
        *lock() = Some((host.to_owned(), Instant::now()));
        Ok(())
    }

    /// Returns the addresses of a host that a connection may use.
    pub(crate) async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>> {
        let mut found = look_up(host, port).await?;
        let is_proxy = self.0.proxy.as_ref().is_some_and(|proxy| read_host(proxy) == host);
        let allows = |address: IpAddr| !self.is_limited() || is_proxy || self.0.egress.allows(host, address);
        found.retain(|address| allows(address.ip()));
        if found.is_empty() { Err(refuse_host(host)) } else { Ok(found) }
    }

    /// Connects to the server of a URL or to its proxy, and sends nothing.
    pub async fn ping(&self, url: &Url) -> Result<()> {
        let target = self.find_proxy(url).unwrap_or(url);
        let addresses = self.resolve(read_host(target), target.port_or_known_default().unwrap_or_default()).await?;
        match timeout(CONNECT_MAX, TcpStream::connect(&*addresses)).await {
            Ok(connected) => connected.map(drop).map_err(|error| MeshError::source_unreachable(error.to_string())),
            Err(_) => Err(MeshError::source_unreachable(format!("no connection within {} s", CONNECT_MAX.as_secs()))),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    async fn allows(egress: &Egress, server: Server, url: &str) -> bool {
        Route::new(egress, server).check(&Url::parse(url).unwrap()).await.is_ok()
    }

    #[tokio::test]
    async fn a_list_of_its_own_limits_stores_too() {
        let listed = Egress { allow: vec!["10.0.0.0/8".into()], ..Egress::default() };
        let proxied = Egress { proxy: Some("http://10.0.0.1:3128".into()), ..listed.clone() };
        let strict = Egress { limit_stores: Some(true), ..Egress::default() };
        let lax = Egress { limit_stores: Some(false), ..listed.clone() };
        for (egress, store) in
            [(&Egress::default(), true), (&listed, false), (&proxied, false), (&strict, false), (&lax, true)]
        {
            assert!(!allows(egress, Server::Api, "http://192.168.0.1").await);
            assert_eq!(allows(egress, Server::Store, "http://192.168.0.1").await, store, "{egress:?}");
            assert!(allows(egress, Server::Configured, "http://192.168.0.1").await);
        }
        assert!(allows(&listed, Server::Store, "http://10.1.2.3").await);
        assert!(allows(&proxied, Server::Api, "http://10.1.2.3").await);
    }
}
