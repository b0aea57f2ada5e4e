//! Carries the requests of object_store over the node's own HTTP client, so that `[egress]` applies to them.

use std::{error::Error, io, time::Duration};

use async_trait::async_trait;
use greylag_config::Sources;
use greylag_connectors_base::{
    errors::{find_cause, list_causes},
    tls::build_system_client,
};
use greylag_egress::{Route, Server};
use greylag_protocol::{ErrorCode, MeshError, Result};
use http_body_util::BodyExt;
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
    },
};
use reqwest::{Body, Client, Request, redirect::Policy};
use url::Url;

use super::listing_guard::GuardedClient;

/// Longest request, with its body.
pub(super) const REQUEST_MAX: Duration = Duration::from_secs(120);

/// All clients of one source share their connections.
#[derive(Debug, Clone)]
pub(super) struct Transport {
    store: Way,
    /// The servers that give this machine or pod its keys, and the way to them.
    identity: Option<(Vec<url::Origin>, Way)>,
}

#[derive(Debug, Clone)]
struct Way {
    route: Route,
    client: Client,
}

impl Way {
    fn new(route: Route, allows_http: bool) -> Result<Self> {
        // The target of a redirect could not be checked.
        let redirects = if route.is_limited() { Policy::none() } else { Policy::default() };
        let builder = route.start_client(build_system_client()?).redirect(redirects).https_only(!allows_http);
        let client = builder.timeout(REQUEST_MAX).http1_only().build();
        Ok(Self { client: client.map_err(|error| MeshError::internal(format!("no HTTP client: {error}")))?, route })
    }
}

impl Transport {
    /// `identity_servers` are named by the node's environment, so they need no entry in `egress.allow`.
    pub(super) fn new(route: &Route, permissions: Sources, identity_servers: Vec<url::Origin>) -> Result<Self> {
        let mut identity = None;
        if !identity_servers.is_empty() {
            identity = Some((identity_servers, Way::new(route.lead_to(Server::Configured), true)?));
        }
        Ok(Self { store: Way::new(route.clone(), permissions.allow_http)?, identity })
    }

    fn choose_way(&self, url: &Url) -> &Way {
        match &self.identity {
            Some((servers, way)) if servers.contains(&url.origin()) => way,
            _ => &self.store,
        }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(GuardedClient(HttpClient::new(self.clone()))))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> std::result::Result<HttpResponse, HttpError> {
        let request = Request::try_from(request.map(Body::wrap)).map_err(translate)?;
        let way = self.choose_way(request.url());
        way.route.check(request.url()).await.map_err(wrap_own)?;
        let response = http::Response::from(way.client.execute(request).await.map_err(translate)?);
        Ok(response.map(|body: Body| HttpResponseBody::new(body.map_err(translate))))
    }
}

fn wrap_own(error: MeshError) -> HttpError {
    let kind = if error.code == ErrorCode::SourceUnreachable { HttpErrorKind::Connect } else { HttpErrorKind::Unknown };
    HttpError::new(kind, error)
}

/// The kind tells object_store whether it may repeat the request. It repeats an interrupted one only if that is safe.
fn translate(error: reqwest::Error) -> HttpError {
    if let Some(own) = find_cause(&error) {
        return wrap_own(own);
    }
    let is_of_network = |cause: &(dyn Error + 'static)| cause.is::<io::Error>();
    let kind = match &error {
        _ if error.is_timeout() => HttpErrorKind::Timeout,
        _ if error.is_connect() => HttpErrorKind::Connect,
        _ if error.is_request() || error.is_body() || list_causes(&error).any(is_of_network) => {
            HttpErrorKind::Interrupted
        }
        _ => HttpErrorKind::Unknown,
    };
    HttpError::new(kind, error.without_url())
}
