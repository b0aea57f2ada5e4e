//! One request: who sends it, whether a browser may have been tricked into it, and its body within the limits.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use greylag_client::wire::REQUEST_BYTES_MAX;
use greylag_governance::identity::CREDENTIAL_BYTES_MAX;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    principal::Principal,
    statement::{Session, SessionOptions},
};
use hyper::{
    HeaderMap, Request,
    header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HOST},
};
use parking_lot::Mutex;
use reqwest::Url;
use tokio::time::{Instant, timeout_at};

use super::{Server, browser::CREDENTIAL, routes::Access};
use crate::{
    front,
    identity::Need,
    listener::{Charge, Client},
    session::{choice_of, cookie, find_user, header_text, with_headers},
};

/// The part of a credential that one cookie holds, bytes.
pub(super) const CREDENTIAL_PIECE_BYTES: usize = 3_800;
const CREDENTIAL_PIECES_MAX: usize = CREDENTIAL_BYTES_MAX.div_ceil(CREDENTIAL_PIECE_BYTES);
/// Names of this machine, which nobody else can have.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

pub(super) struct Call {
    pub(super) server: Arc<Server>,
    pub(super) headers: HeaderMap,
    /// Parameters by name. Handlers get them as inputs.
    pub(super) path: BTreeMap<String, String>,
    pub(super) query: BTreeMap<String, String>,
    client: Client,
    /// In a lock only because `Body` is not `Sync`.
    body: Mutex<Body>,
    /// The memory of the body, until the response has ended.
    pub(super) charge: Option<Arc<Charge>>,
}

impl Call {
    /// GL2011 for a request that another site may have caused.
    pub(super) fn of(
        server: Arc<Server>,
        access: Access,
        request: Request<Body>,
        path: BTreeMap<String, String>,
    ) -> Result<Self> {
        let (head, body) = request.into_parts();
        let client = head.extensions.get::<Client>().cloned();
        let client = client.ok_or_else(|| MeshError::internal("the call has no connection info"))?;
        let pairs = head.uri.query().and_then(|query| Url::parse(&format!("http://local/?{query}")).ok());
        let query = pairs.map(|url| url.query_pairs().into_owned().collect()).unwrap_or_default();
        let call = Self { server, headers: head.headers, path, query, client, body: Mutex::new(body), charge: None };
        call.check_origin(access)?;
        Ok(call)
    }

    fn check_origin(&self, access: Access) -> Result<()> {
        let refused = |why: String| Err(MeshError::new(ErrorCode::ForeignSite, why));
        let site = header_text(&self.headers, "sec-fetch-site")?;
        if access != Access::Linked
            && let Some(site @ ("cross-site" | "same-site")) = site
        {
            return refused(format!("a page of another site has caused this request (`sec-fetch-site: {site}`)"));
        }
        // A name that an attacker points at 127.0.0.1 would otherwise make this server part of the attacker's site.
        let name = self.host()?.1;
        let hosts = &self.server.parts.hosts;
        if self.server.is_local && !LOCAL.contains(&name) && !hosts.iter().any(|own| own.eq_ignore_ascii_case(name)) {
            let section = self.server.gateway;
            return refused(format!("this server is not called `{name}`: list its names in `{section}.hosts`"));
        }
        Ok(())
    }

    /// Under which name the caller has reached this server, with its port and without.
    fn host(&self) -> Result<(&str, &str)> {
        let host = header_text(&self.headers, HOST.as_str())?.unwrap_or_default();
        let port = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|b| b.is_ascii_digit()));
        Ok((host, port.map_or(host, |(name, _)| name)))
    }

    /// The URL of a path for this caller. Without TLS of its own, a server that is not called `localhost` is behind a
    /// proxy that has it.
    pub(super) fn own_url(&self, path: &str) -> Result<String> {
        let (host, name) = self.host()?;
        let scheme = if self.server.is_secure() || !LOCAL.contains(&name) { "https" } else { "http" };
        Ok(format!("{scheme}://{host}{path}"))
    }

    /// What the caller presents: a header, or the cookie of a browser that has signed in.
    pub(super) fn credential(&self) -> Result<Option<String>> {
        if let Some(header) = header_text(&self.headers, AUTHORIZATION.as_str())? {
            return Ok(Some(header.to_owned()));
        }
        let token: String = self.list_credential_pieces().collect();
        Ok((!token.is_empty()).then(|| format!("Bearer {token}")))
    }

    /// A credential with many groups is too long for one cookie.
    pub(super) fn list_credential_pieces(&self) -> impl Iterator<Item = &str> {
        (0..CREDENTIAL_PIECES_MAX)
            .map_while(|index| cookie(&self.headers, &self.server.cookie(&name_credential_piece(index))))
    }

    pub(super) async fn authenticate(&self, credential: Option<&str>) -> Result<Principal> {
        self.client.authenticate(&self.server.parts.front.authenticator, credential).await
    }

    /// See [`Authenticator::exchange`](crate::identity::Authenticator).
    pub(super) async fn exchange(&self, code: &str, exchanged: impl Future<Output = Result<String>>) -> Result<String> {
        self.server.parts.front.authenticator.exchange(self.client.address.ip(), code, exchanged).await
    }

    /// The caller's session, if its credential covers `need`.
    pub(super) async fn session(&self, need: Need) -> Result<Session> {
        self.session_of(self.credential()?.as_deref(), need).await
    }

    /// The session of whoever this credential names.
    pub(super) async fn session_of(&self, credential: Option<&str>, need: Need) -> Result<Session> {
        self.open_session(self.server.gateway, credential, need).await
    }

    /// The caller's session at another gateway that this server hosts.
    pub(super) async fn session_at(&self, gateway: &'static str, need: Need) -> Result<Session> {
        self.open_session(gateway, self.credential()?.as_deref(), need).await
    }

    async fn open_session(&self, gateway: &'static str, credential: Option<&str>, need: Need) -> Result<Session> {
        let caller = self.authenticate(credential).await?;
        let service = self.server.parts.front.service.as_ref();
        let choice = choice_of(&self.headers)?;
        let user = find_user(&self.headers)?;
        let principal = front::choose_principal(service, gateway, caller, user, &choice, Some(&self.client)).await?;
        let options = |_: &Principal| with_headers(SessionOptions::default(), &self.headers);
        front::session(gateway, principal, need, choice, options, Some(&self.client))
    }

    /// The whole body. GL4012 if it is too long, GL5002 if it takes too long to arrive.
    pub(super) async fn read_body(&mut self, principal: &Principal) -> Result<Bytes> {
        let connections = self.client.connections().clone();
        let charge = connections.request_bytes.open(principal);
        let too_long = || {
            let message = format!("the request is over the limit of {REQUEST_BYTES_MAX} bytes");
            MeshError::new(ErrorCode::FrameTooLarge, message)
        };
        let announced =
            header_text(&self.headers, CONTENT_LENGTH.as_str())?.and_then(|length| length.parse::<usize>().ok());
        if announced.is_some_and(|length| length > REQUEST_BYTES_MAX) {
            return Err(too_long());
        }
        charge.grow(announced.unwrap_or_default() as u64)?;
        let until = Instant::now() + connections.request_timeout();
        let mut pieces = std::mem::take(self.body.get_mut()).into_data_stream();
        let mut body = BytesMut::new();
        while let Some(piece) =
            timeout_at(until, pieces.next()).await.map_err(|_| late(connections.request_timeout()))?
        {
            let piece =
                piece.map_err(|e| MeshError::malformed_frame(format!("the request's body cannot be read: {e}")))?;
            if body.len() + piece.len() > REQUEST_BYTES_MAX {
                return Err(too_long());
            }
            if announced.is_none() {
                charge.grow(piece.len() as u64)?;
            }
            body.extend_from_slice(&piece);
        }
        self.charge = Some(Arc::new(charge));
        Ok(body.freeze())
    }

    pub(super) fn is_json(&self) -> bool {
        let kind = self.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
        kind.is_some_and(|kind| kind.trim().to_ascii_lowercase().starts_with("application/json"))
    }
}

/// The name of the cookie with this piece of the credential.
pub(super) fn name_credential_piece(index: usize) -> String {
    if index == 0 { CREDENTIAL.to_owned() } else { format!("{CREDENTIAL}_{index}") }
}

fn late(after: Duration) -> MeshError {
    let message = format!("the request did not arrive within {} ms (`timing.request_ms`)", after.as_millis());
    MeshError::new(ErrorCode::Deadline, message)
}
