//! What all gateways of a node share: the service that runs statements, authentication, TLS, limits on clients, and
//! shutdown. A gateway adds a protocol.
//!
//! INVARIANT: sessions are created only here, from an authenticated principal whose credential covers the call.

use std::{io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use futures::{Stream, StreamExt};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    claims::Choice,
    principal::{Principal, PrincipalKind},
    statement::{Session, SessionOptions, StatementService},
};
use tokio::{net::TcpListener, task::JoinSet, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    identity::{Authenticator, Need},
    listener::{Client, Connection, Connections},
    model::Model,
    session::CLAIM_BYTES_MAX,
    tls::ServerTls,
};

/// How long shutdown waits for open calls. They end immediately with GL5005; the wait is for clients that do not read
/// it.
pub(crate) const CLOSING_GRACE: Duration = Duration::from_secs(3);

/// See the module.
#[derive(Clone)]
pub struct Front {
    pub service: Arc<dyn StatementService>,
    pub authenticator: Arc<Authenticator>,
    /// `None`: plaintext, allowed on loopback only.
    pub tls: Option<Arc<ServerTls>>,
    /// Enforces the limits on clients. Shared by all gateways of a node.
    pub connections: Arc<Connections>,
    /// `None` unless the node's configuration names one.
    pub model: Option<Arc<Model>>,
}

impl Front {
    /// The listener's address. GL6001, naming the configuration `key`, if it is not on loopback and there is no TLS.
    pub(crate) fn address(&self, listener: &TcpListener, key: &str) -> Result<SocketAddr> {
        let address =
            listener.local_addr().map_err(|e| MeshError::internal(format!("the listener has no address: {e}")))?;
        if self.tls.is_none() && !address.ip().is_loopback() {
            let message = format!("`{key}` = `{address}`: listening beyond loopback requires TLS");
            return Err(MeshError::invalid_config(message));
        }
        Ok(address)
    }
}

/// Serves each connection in a task of its own until `closing`, and then waits for clients to read their last message.
pub(crate) async fn serve_each<F>(
    accepted: impl Stream<Item = io::Result<Connection>>,
    closing: &CancellationToken,
    serve: impl Fn(Connection) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let (mut accepted, mut clients) = (pin!(accepted), JoinSet::new());
    loop {
        tokio::select! {
            () = closing.cancelled() => break,
            // A failed accept is followed by a pause, and then by others.
            Some(connection) = accepted.next() => if let Ok(connection) = connection {
                clients.spawn(serve(connection));
            },
            Some(_) = clients.join_next() => {}
        }
    }
    let ended = async { while clients.join_next().await.is_some() {} };
    // Clients that do not read it are disconnected.
    let _ = timeout(CLOSING_GRACE, ended).await;
}

/// The session of one call through the gateway with this name. GL2007 if the caller's credential does not cover the
/// call, GL2003 if it does not permit the caller's choice.
pub(crate) fn session(
    gateway: &'static str,
    principal: Principal,
    need: Need,
    choice: Choice,
    options: impl FnOnce(&Principal) -> Result<SessionOptions>,
    client: Option<&Client>,
) -> Result<Session> {
    need.check(&principal)?;
    let principal = principal.narrowed(&choice)?;
    let options = options(&principal)?;
    let client = client.map(|client| client.address.ip().to_canonical());
    Ok(Session { principal, client, gateway: gateway.into(), options, claims: choice.claims })
}

/// The principal of a call whose caller may have asked to run it as another `user`. GL2003 unless a policy permits
/// that.
pub(crate) async fn choose_principal(
    service: &dyn StatementService,
    gateway: &'static str,
    caller: Principal,
    user: Option<&str>,
    choice: &Choice,
    client: Option<&Client>,
) -> Result<Principal> {
    let Some(user) = user else { return Ok(caller) };
    if caller.kind == PrincipalKind::Person && caller.id == user {
        return Ok(caller);
    }
    // A tool that has failed to fill in a name must not get its own rights instead.
    if user.is_empty() || user.len() > CLAIM_BYTES_MAX {
        return Err(MeshError::invalid_resource(format!("the name of a user has 1 to {CLAIM_BYTES_MAX} bytes")));
    }
    let own = session(gateway, caller, Need::DESCRIBE, choice.clone(), |_| Ok(SessionOptions::default()), client)?;
    service.impersonate(&own, user).await
}

/// Stands for a client that has not authenticated yet.
pub(crate) fn nobody() -> Principal {
    Principal { id: String::new(), kind: PrincipalKind::Person, roles: Vec::new(), attributes: Default::default() }
}

pub(crate) fn shutting_down() -> MeshError {
    MeshError::new(ErrorCode::ShuttingDown, "the gateway is shutting down")
}
