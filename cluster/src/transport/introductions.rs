//! Asks other members for the voters while no leader is heard. The leader may have joined while this node was away:
//! only its log would name it, and an unknown node is refused.
//!
//! A certificate alone admits no peer, because it does not say what the join token allows.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    NodeId,
    authorization::Requirement,
    frame::StreamTag,
    level::Level,
    messages::forward::{ForwardReply, ForwardRequest},
};

use super::{Switchboard, alpn};

/// Pause between two questions, and the time limit of a reply.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until dropped.
pub(super) async fn seek_introductions(board: Arc<Switchboard>) {
    for turn in 0_usize.. {
        tokio::time::sleep(PAUSE).await;
        if board.raft.hears_leader(PAUSE).await {
            continue;
        }
        let peers: Vec<NodeId> =
            board.membership.peers().into_keys().filter(|peer| can_introduce(&board, *peer)).collect();
        let Some(&peer) = peers.get(turn % peers.len().max(1)) else { continue };
        if let Ok(ForwardReply::Voters(voters)) =
            board.call(peer, StreamTag::Forward, &ForwardRequest::Voters, PAUSE).await
        {
            board.membership.introduce_voters(peer, voters);
        }
    }
}

/// By the level of the link: the one in this node's state may be outdated too.
fn can_introduce(board: &Switchboard, peer: NodeId) -> bool {
    let agreement = board.links.connection(peer).and_then(|link| alpn::read_agreement(&link).ok());
    agreement.is_some_and(|(_, level)| level >= Level::CHAOS)
        && board.membership.check(peer, Requirement::Voter).is_ok()
}
