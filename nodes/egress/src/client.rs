//! Makes HTTP clients that keep to a route.

use std::sync::Arc;

use reqwest::{Client, ClientBuilder, Proxy, redirect::Policy};
use rustls::ClientConfig;

use crate::{
    resolver::Resolver,
    route::{CONNECT_MAX, Route, Server},
};

impl Route {
    /// Starts a client that follows no redirect. Each URL must pass [`Self::check`] before it is requested, because the
    /// client resolves neither an address nor a name that it hands to the proxy.
    pub fn start_client(&self, tls: ClientConfig) -> ClientBuilder {
        let builder = Client::builder()
            .tls_backend_preconfigured(tls)
            .dns_resolver(Arc::new(Resolver(self.clone())))
            .redirect(Policy::none())
            .connect_timeout(CONNECT_MAX)
            .user_agent(concat!("greylag/", env!("CARGO_PKG_VERSION")));
        if self.has_proxy() {
            let route = self.clone();
            return builder.no_proxy().proxy(Proxy::custom(move |url| route.find_proxy(url).cloned()));
        }
        // The clients of stores follow `HTTPS_PROXY` and its like, as the stores' own tools do.
        let follows_variables = self.get_server() == Server::Store && !self.is_limited();
        if follows_variables { builder } else { builder.no_proxy() }
    }
}
