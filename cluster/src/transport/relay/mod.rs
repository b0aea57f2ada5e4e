//! Links through other members. If two members cannot reach each other, one of them asks its peers for a path, and the
//! best of them copies the packets of a `tunnel` between the two. The result is a link like any other: Raft, sub-queries
//! and all other streams use it, with the same checks. Both keep dialling, and a direct link replaces the relayed one.
//!
//! A relay's own link may be relayed too, so a path can have several relays.
//!
//! | file | what |
//! |---|---|
//! | `seek` | the node that has no link |
//! | `serve` | the relay, and the node at the far end |
//!
//! INVARIANT: only members that may coordinate relay, and the nodes on both sides of a relay check that. Edge-only
//! members get no link to each other.

mod seek;
mod serve;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    authorization::Requirement,
    frame::StreamTag,
    messages::relay::{RelayReply, RelayRequest},
    request::Request,
};
use quinn::{Connection, RecvStream, SendStream};
use tokio::sync::mpsc;

use super::{FrameReader, FrameWriter, Incoming, Switchboard, calls};

/// Most relays between the two ends of a link.
const RELAYS_MAX: usize = 3;
/// Time limit for setting up a stream through a relay, before the handshake of the two ends.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Looks for relays to the peers that this node has no link to, and serves the `Relay` streams of others. Runs until it
/// is dropped.
pub(crate) async fn attend_relays(board: Arc<Switchboard>, streams: mpsc::Receiver<Incoming>) {
    futures::future::join(seek::seek_relays(board.clone()), serve::serve_relays(board, streams)).await;
}

/// A stream on which packets follow.
struct Connected {
    send: SendStream,
    recv: RecvStream,
    /// All relays of the path, beginning at the node that has asked for it.
    via: Vec<NodeId>,
}

/// Sends `Connect` or `Accept`, and returns the stream if the peer agrees.
async fn request_tunnel(connection: &Connection, request: &RelayRequest) -> Result<Connected> {
    let requesting = async {
        let (send, recv) = calls::open(connection, StreamTag::Relay).await?;
        let mut writer = FrameWriter::new(send);
        let mut reader = FrameReader::new(recv);
        writer.write_frame(RelayRequest::FRAME, request.encode()?.into()).await?;
        let RelayReply::Connected { via } = reader.recv(RelayRequest::FRAME).await? else {
            return Err(MeshError::malformed_frame("unexpected reply to a request for a relayed link"));
        };
        Ok(Connected { send: take_stream(writer)?, recv: reader.into_inner(), via })
    };
    let late = |_| MeshError::new(ErrorCode::Deadline, "a relay did not reply in time");
    tokio::time::timeout(CONNECT_TIMEOUT, requesting).await.map_err(late)?
}

fn take_stream(writer: FrameWriter) -> Result<SendStream> {
    writer.into_inner().ok_or_else(|| MeshError::internal("a stream was taken twice"))
}

/// Returns whether these relays make a path between the two nodes: not too long, without a circle, and only through
/// members that may relay.
fn is_valid_path(board: &Switchboard, from: NodeId, via: &[NodeId], to: NodeId) -> bool {
    let nodes: BTreeSet<&NodeId> = via.iter().chain([&from, &to]).collect();
    let has_circle = nodes.len() < via.len() + 2;
    let may_relay = |relay: &NodeId| board.membership.check(*relay, Requirement::Coordinator).is_ok();
    (1..=RELAYS_MAX).contains(&via.len()) && !has_circle && via.iter().all(may_relay)
}
