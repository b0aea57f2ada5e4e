//! Opens the connections of a gRPC client along a route: directly, or through a tunnel of the proxy (`CONNECT`).

use std::{
    error::Error,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use http::Uri;
use hyper_util::{
    client::{
        legacy::connect::{HttpConnector, proxy::Tunnel},
        proxy::matcher::Matcher,
    },
    rt::TokioIo,
};
use tokio::net::TcpStream;
use tower_service::Service;
use url::Url;

use crate::{
    resolver::Resolver,
    route::{CONNECT_MAX, Route},
};

/// The interval of TCP keep-alive. gRPC's own pings are not used: servers close a connection that sends them this
/// often.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

type Connected = Result<TokioIo<TcpStream>, Box<dyn Error + Send + Sync>>;

#[derive(Debug, Clone)]
pub struct Connector(Route);

impl Connector {
    pub fn new(route: Route) -> Self {
        Self(route)
    }

    async fn connect(self, target: Uri) -> Connected {
        let url = Url::parse(&target.to_string())?;
        self.0.check(&url).await?;
        let mut direct = HttpConnector::new_with_resolver(Resolver(self.0.clone()));
        direct.enforce_http(false);
        direct.set_nodelay(true);
        direct.set_connect_timeout(Some(CONNECT_MAX));
        direct.set_keepalive(Some(KEEP_ALIVE));
        direct.set_keepalive_interval(Some(KEEP_ALIVE / 5));
        let Some(proxy) = self.0.find_proxy(&url) else { return Ok(direct.call(target).await?) };
        // The matcher separates the proxy's address from the credentials in its URL.
        let proxy =
            Matcher::builder().all(proxy.to_string()).build().intercept(&target).ok_or("the proxy is invalid")?;
        let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(tunnel.call(target).await?)
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<TcpStream>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Pin<Box<dyn Future<Output = Connected> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, target: Uri) -> Self::Future {
        Box::pin(self.clone().connect(target))
    }
}
