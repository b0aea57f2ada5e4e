//! Accepts incoming connections: members by certificate, joining nodes by token, no others.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    level::Level,
    messages::{
        authority::{AuthorityReply, AuthorityRequest},
        join::{JoinReply, JoinRequest},
    },
};
use quinn::Connection;
use tokio::time::Instant;

use super::{
    Endpoint, PeerIdentity, PeerStatus, REMOVED, Switchboard,
    alpn::{self, Protocol},
    dial,
    handshakes::{Admission, Handshakes},
    joiners::Joiners,
    refusal,
};
use crate::identity::proof::Channel;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long an unknown node may wait for the log to name it, since it may have just been admitted.
const UNKNOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Handles the join protocol.
#[async_trait]
pub(crate) trait Joins: Send + Sync + 'static {
    /// `level` is the newest that both nodes support.
    async fn answer(&self, request: JoinRequest, channel: Channel, level: Level) -> JoinReply;
    /// Handles a renewal request of a member whose certificate has expired.
    async fn renew(&self, request: AuthorityRequest) -> AuthorityReply;
}

/// Accepts until the endpoint is closed. `members` is set once this node is a member.
pub(crate) async fn accept_all(endpoint: Endpoint, joins: Arc<dyn Joins>, members: Arc<OnceLock<Arc<Switchboard>>>) {
    let handshakes = Arc::new(Handshakes::default());
    let joiners = Arc::new(Joiners::new(joins));
    while let Some(incoming) = endpoint.accept().await {
        if let Some(board) = members.get() {
            board.links.heard(incoming.remote_address(), Instant::now());
        }
        let handshake = match handshakes.begin(incoming.remote_address().ip(), incoming.remote_address_validated()) {
            Admission::Begin(handshake) => handshake,
            Admission::ProveAddress => {
                // An error means that the client has already proved its address.
                let _ = incoming.retry();
                continue;
            }
            Admission::Refuse => {
                incoming.refuse();
                continue;
            }
        };
        let (joiners, members) = (joiners.clone(), members.clone());
        tokio::spawn(async move {
            let Some(connection) = shake_hands(incoming).await else { return };
            drop(handshake);
            match alpn::read_agreement(&connection) {
                Ok((Protocol::Join, level)) => joiners.serve(&connection, level).await,
                Ok((Protocol::Mesh, _)) => match members.get() {
                    Some(board) => serve_member(board.clone(), connection).await,
                    None => connection.close(refusal::code(ErrorCode::NoLeader), b"the node is starting"),
                },
                Err(error) => note_old_peer(members.get(), &connection, error),
            }
        });
    }
}

async fn shake_hands(incoming: quinn::Incoming) -> Option<Connection> {
    let address = incoming.remote_address();
    let connecting = incoming.accept().ok()?;
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, connecting).await {
        Ok(Ok(connection)) => Some(connection),
        Ok(Err(error)) => {
            let error = refusal::of_connection(&error);
            if error.code == ErrorCode::ForeignCertificate {
                tracing::warn!(%address, %error, "a certificate was refused: a clock is wrong, or it is of another mesh");
            } else {
                tracing::debug!(%address, %error, "a handshake failed");
            }
            None
        }
        Err(_) => None,
    }
}

/// Keeps the reason for `greylag status`: a member that only dials out is never dialled from here.
fn note_old_peer(board: Option<&Arc<Switchboard>>, connection: &Connection, error: MeshError) {
    match board.zip(dial::identified(connection).ok()) {
        Some((board, peer)) => board.note_too_old(peer.node, error),
        None => tracing::debug!(address = %connection.remote_address(), %error, "refused a node"),
    }
}

async fn serve_member(board: Arc<Switchboard>, connection: Connection) {
    let address = connection.remote_address();
    let admitted = match dial::identified(&connection) {
        Ok(peer) => admit(&board, &peer).await.map(|()| peer.node),
        Err(error) => Err(error),
    };
    match admitted {
        Ok(peer) if peer == board.me => {
            board.endpoint.trust(&connection);
            board.serve_streams(connection, peer).await;
        }
        Ok(peer) => {
            board.endpoint.trust(&connection);
            if let Err(error) = board.attach(connection, peer, peer, Vec::new()).await {
                tracing::debug!(%peer, %address, %error, "a member's connection did not become its link");
            }
        }
        Err(error) => {
            tracing::warn!(%address, %error, "refused a node");
            connection.close(refusal::code(error.code), error.message.as_bytes());
        }
    }
}

/// Whether a node may connect. GL4001 if it was removed, or if the log does not name it with its key in time.
async fn admit(board: &Switchboard, identity: &PeerIdentity) -> Result<()> {
    let peer = identity.node;
    let mut changes = board.membership.watch();
    let naming = async {
        loop {
            match board.membership.peer_status(peer) {
                PeerStatus::Member if board.has_other_key(identity) => {
                    return Err(MeshError::new(
                        ErrorCode::NotAMember,
                        format!("the id {peer} belongs to another node"),
                    ));
                }
                PeerStatus::Member => return Ok(()),
                PeerStatus::Removed => return Err(MeshError::new(ErrorCode::NotAMember, REMOVED)),
                PeerStatus::Unknown => {}
            }
            if changes.changed().await.is_err() {
                return Err(MeshError::new(ErrorCode::ShuttingDown, "the node is shutting down"));
            }
        }
    };
    tokio::time::timeout(UNKNOWN_TIMEOUT, naming).await.unwrap_or_else(|_| {
        Err(MeshError::new(ErrorCode::NotAMember, format!("{peer} is not a member, as far as this node knows")))
    })
}
