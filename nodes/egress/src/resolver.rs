//! Resolves names for both kinds of client, and leaves out the addresses that their route does not allow.

use std::{
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
    vec::IntoIter,
};

use greylag_protocol::{MeshError, Result};
use hyper_util::client::legacy::connect::dns::Name;
use reqwest::dns::{Addrs, Resolve, Resolving};
use tower_service::Service;

use crate::route::Route;

#[derive(Clone)]
pub(crate) struct Resolver(pub Route);

impl Resolve for Resolver {
    fn resolve(&self, name: reqwest::dns::Name) -> Resolving {
        let route = self.0.clone();
        Box::pin(async move { Ok(Box::new(route.resolve(name.as_str(), 0).await?.into_iter()) as Addrs) })
    }
}

impl Service<Name> for Resolver {
    type Response = IntoIter<SocketAddr>;
    type Error = MeshError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let route = self.0.clone();
        Box::pin(async move { Ok(route.resolve(name.as_str(), 0).await?.into_iter()) })
    }
}
