//! Keeps a direct link to one peer: dials while there is none, with growing pauses.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{Backoff, ErrorCode, MeshError, NodeId, Result};
use quinn::Connection;
use rand::{Rng, SeedableRng, rngs::StdRng};
use rustls::pki_types::CertificateDer;
use tokio::time::Instant;

use super::{Switchboard, membership::Peer, refusal};
use crate::{
    identity::certificate::{node_of, public_key_of},
    raft::LinkState,
};

/// Pauses between two dials.
const REDIAL: Backoff = Backoff { min: Duration::from_millis(50), max: Duration::from_millis(1000) };
/// How long the node that is not supposed to dial waits for the other to do so. After that it dials anyway, because the
/// other may still use an old address.
pub(super) const YIELD: Duration = Duration::from_millis(500);
/// A link that lasted less counts as a failure, so that a node that is refused after every dial does not dial again at
/// once.
const STABLE: Duration = Duration::from_secs(1);

/// Runs until aborted.
pub(super) async fn keep_linked(board: Arc<Switchboard>, peer: Peer) {
    if !peer.can_be_dialled() {
        return;
    }
    let mut states = board.links.watch_direct();
    let (mut failures, mut jitter) = (0, StdRng::seed_from_u64(board.seed ^ peer.id.0));
    let mut last_code = None;
    loop {
        let Ok(_) = states.wait_for(|states| states.get(&peer.id) != Some(&LinkState::Connected)).await else { return };
        let mut watched = states.clone();
        let comes_up = watched.wait_for(|states| states.get(&peer.id) == Some(&LinkState::Connected));
        tokio::pin!(comes_up);
        let yields = board.preferred_dialler(peer.id) != board.me;
        if yields && tokio::time::timeout(YIELD, &mut comes_up).await.is_ok() {
            continue;
        }
        let started = Instant::now();
        match dial(&board, &peer).await {
            Ok(connection) => {
                last_code = None;
                connection.closed().await;
            }
            Err(error) => {
                if last_code.replace(error.code) != Some(error.code) {
                    tracing::warn!(peer = %peer.id, address = %peer.address, %error, "cannot reach a member");
                }
                board.links.failed(peer.id, error);
            }
        }
        if started.elapsed() >= STABLE + board.endpoint.dial_timeout() {
            failures = 0;
        }
        failures += 1;
        // A link dialled by the peer in the meantime ends the pause.
        let _ = tokio::time::timeout(REDIAL.jittered(failures, jitter.random()), &mut comes_up).await;
    }
}

/// Tries each address of a peer once.
async fn dial(board: &Arc<Switchboard>, peer: &Peer) -> Result<Connection> {
    let mut last = MeshError::peer_unreachable("the peer has no address");
    let addresses = board.endpoint.resolve(&board.address_of(peer)).await?;
    board.links.dialled(peer.id, &addresses);
    for address in addresses {
        let connection = match board.endpoint.dial(address).await {
            Ok(connection) => connection,
            Err(error) => {
                last = error;
                continue;
            }
        };
        let answered = match check_peer(board, &connection, peer.id) {
            Ok(()) => board.clone().attach(connection.clone(), peer.id, board.me, Vec::new()).await,
            Err(error) => Err(error),
        };
        match answered {
            Ok(()) => return Ok(connection),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Checks that this member is at the other end, and closes the connection if not.
pub(super) fn check_peer(board: &Switchboard, connection: &Connection, expected: NodeId) -> Result<()> {
    let checked = identified(connection).and_then(|found| {
        if found.node == expected && !board.has_other_key(&found) {
            return Ok(());
        }
        Err(MeshError::peer_unreachable(format!("its address belongs to another node, {}", found.node)))
    });
    checked.inspect_err(|_| connection.close(refusal::CODE_BYE.into(), b"this is not the expected node"))
}

/// What a certificate of the mesh's CA says about its holder.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PeerIdentity {
    pub node: NodeId,
    pub public_key: [u8; 32],
}

/// The member at the other end, according to the certificate that TLS has verified. GL4003 if there is none.
pub(crate) fn identified(connection: &Connection) -> Result<PeerIdentity> {
    let chain = connection.peer_identity().and_then(|any| any.downcast::<Vec<CertificateDer<'static>>>().ok());
    match chain.as_deref().and_then(|chain| chain.first()) {
        Some(certificate) => Ok(PeerIdentity { node: node_of(certificate)?, public_key: public_key_of(certificate)? }),
        None => Err(MeshError::new(ErrorCode::NoCertificate, "the mesh protocol needs a client certificate")),
    }
}
