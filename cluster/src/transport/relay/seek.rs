//! Looks for a relay while this node has no link to a peer.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use greylag_protocol::{
    Backoff, MeshError, NodeId, Result,
    frame::StreamTag,
    messages::relay::{RelayReply, RelayRequest},
    state::MemberStatus,
};
use rand::{Rng, SeedableRng, rngs::StdRng, seq::SliceRandom};

use super::{is_valid_path, request_tunnel};
use crate::{
    raft::LinkState,
    transport::{
        Switchboard, calls,
        dial::{YIELD, check_peer},
        link::Carrier,
        rpc,
        switchboard::Dialling,
        tunnel::Tunnel,
    },
};

/// Pauses between two searches.
const SEARCH: Backoff = Backoff { min: Duration::from_millis(50), max: Duration::from_secs(1) };
/// Pause between two searches for a member that the leader has lost too. Such a member searches from its side as soon
/// as it has a link, and a mesh may have hundreds of edges that are switched off.
const DOWN_PAUSE: Duration = Duration::from_secs(8);
/// Most peers that one search asks.
const ASKED_MAX: usize = 8;
/// Time limit for a peer's reply to `FindPath`.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// A path to the peer.
struct Path {
    /// The link to the relay that has offered it.
    carrier: Carrier,
    relay_count: usize,
}

/// Keeps one task for each peer. Runs until it is dropped.
pub(super) async fn seek_relays(board: Arc<Switchboard>) {
    let mut states = board.links.watch();
    let mut tasks: BTreeMap<NodeId, Dialling> = BTreeMap::new();
    loop {
        let peers = states.borrow_and_update().clone();
        tasks.retain(|peer, _| peers.contains_key(peer));
        for peer in peers.into_keys() {
            tasks
                .entry(peer)
                .or_insert_with(|| Dialling(tokio::spawn(keep_relayed(board.clone(), peer)).abort_handle()));
        }
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Runs until it is aborted.
async fn keep_relayed(board: Arc<Switchboard>, peer: NodeId) {
    let mut states = board.links.watch();
    let mut random = StdRng::seed_from_u64(!(board.seed ^ peer.0));
    loop {
        let is_lost = states.wait_for(|states| states.get(&peer) != Some(&LinkState::Connected)).await.is_ok();
        if !is_lost {
            return;
        }
        // A peer that has closed its link can probably be dialled, and only one of the two needs to search.
        let goes_first = board.links.was_cut(peer) && board.preferred_dialler(peer) == board.me;
        let mut pause = if goes_first { Duration::ZERO } else { YIELD };
        for failures in 1.. {
            let comes_up = states.wait_for(|states| states.get(&peer) == Some(&LinkState::Connected));
            let has_come_up = tokio::time::timeout(pause, comes_up).await.is_ok();
            if has_come_up {
                break;
            }
            if let Err(error) = link_through_relay(&board, peer, &mut random).await {
                tracing::debug!(%peer, %error, "found no relay to a member");
            }
            let is_down = board.raft.state().member(peer).is_some_and(|member| member.status == MemberStatus::Down);
            pause = SEARCH.jittered(failures, random.random());
            if is_down && SEARCH.delay(failures) == SEARCH.max {
                pause = DOWN_PAUSE;
            }
        }
    }
}

async fn link_through_relay(board: &Arc<Switchboard>, peer: NodeId, random: &mut StdRng) -> Result<()> {
    let path = find_path(board, peer, random).await;
    let carrier = path.ok_or_else(|| MeshError::peer_unreachable("no peer has a link to it"))?.carrier;
    let request = RelayRequest::Connect { to: peer, via: carrier.via };
    let stream = request_tunnel(&carrier.connection, &request).await?;
    if !stream.via.contains(&carrier.peer) || !is_valid_path(board, board.me, &stream.via, peer) {
        return Err(MeshError::peer_unreachable("the relay has named a path that may not be used"));
    }
    let connection = Tunnel::open(&board.endpoint, stream.send, stream.recv)?.dial().await?;
    check_peer(board, &connection, peer)?;
    board.clone().attach(connection, peer, board.me, stream.via).await
}

/// Returns the first path with a single relay that is offered, or else the shortest one.
async fn find_path(board: &Switchboard, peer: NodeId, random: &mut StdRng) -> Option<Path> {
    let mut carriers = board.links.list_carriers();
    carriers.retain(|carrier| is_valid_path(board, board.me, &list_relays(carrier, &[]), peer));
    carriers.shuffle(random);
    carriers.sort_by_key(|carrier| carrier.via.len());
    carriers.truncate(ASKED_MAX);
    let mut replies: FuturesUnordered<_> = carriers.into_iter().map(|carrier| ask(board, carrier, peer)).collect();
    let mut paths = Vec::new();
    while let Some(reply) = replies.next().await {
        match reply {
            Some(path) if path.relay_count == 1 => return Some(path),
            longer => paths.extend(longer),
        }
    }
    paths.into_iter().min_by_key(|path| path.relay_count)
}

async fn ask(board: &Switchboard, carrier: Carrier, peer: NodeId) -> Option<Path> {
    let opening = calls::open(&carrier.connection, StreamTag::Relay);
    let reply = rpc::call(opening, &RelayRequest::FindPath { to: peer }, ASK_TIMEOUT).await;
    let Ok(RelayReply::Path { via }) = reply else { return None };
    let relays = list_relays(&carrier, &via);
    is_valid_path(board, board.me, &relays, peer).then_some(Path { carrier, relay_count: relays.len() })
}

/// Lists the relays of a path that goes over this link, and then through these further relays.
fn list_relays(carrier: &Carrier, further: &[NodeId]) -> Vec<NodeId> {
    [&carrier.via[..], &[carrier.peer], further].concat()
}
