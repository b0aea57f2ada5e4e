//! Serves the `Relay` streams of peers: offers paths, carries the links of others, and accepts the links that a relay
//! brings.
//!
//! INVARIANT: a relay carries at most one tunnel from one member to another, so no member can use up the streams
//! between two others.

use std::{collections::BTreeMap, sync::Arc};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    authorization::Requirement,
    messages::relay::{RelayReply, RelayRequest},
    request::Request,
    state::Member,
};
use parking_lot::Mutex;
use quinn::{RecvStream, SendStream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{CONNECT_TIMEOUT, is_valid_path, request_tunnel, take_stream};
use crate::transport::{
    FrameReader, FrameWriter, Incoming, Switchboard,
    alpn::{self, Protocol},
    dial::check_peer,
    link::Carrier,
    refusal,
    tunnel::Tunnel,
};

/// Most tunnels that one node carries.
const CARRIED_MAX: usize = 128;

/// The tunnels that this node carries, by the members at their ends. A token ends its tunnel, and is cancelled when
/// the tunnel has ended.
type Carried = Mutex<BTreeMap<(NodeId, NodeId), CancellationToken>>;

/// Runs until the streams end.
pub(super) async fn serve_relays(board: Arc<Switchboard>, mut streams: mpsc::Receiver<Incoming>) {
    let carried = Arc::new(Carried::default());
    while let Some(incoming) = streams.recv().await {
        let board = board.clone();
        let carried = carried.clone();
        // QUIC limits the streams of each peer, and thereby these tasks.
        tokio::spawn(async move {
            let peer = incoming.peer;
            if let Err(error) = serve_stream(board, &carried, incoming).await {
                tracing::debug!(%peer, %error, "a peer's request to a relay failed");
            }
        });
    }
}

async fn serve_stream(board: Arc<Switchboard>, carried: &Carried, incoming: Incoming) -> Result<()> {
    let peer = incoming.peer;
    let mut writer = FrameWriter::new(incoming.send);
    let mut reader = FrameReader::new(incoming.recv);
    let late = |_| MeshError::new(ErrorCode::Deadline, "a peer did not send its request in time");
    let request = tokio::time::timeout(CONNECT_TIMEOUT, reader.expect(RelayRequest::FRAME)).await.map_err(late)??;
    match RelayRequest::decode(&request)? {
        RelayRequest::FindPath { to } => {
            let onward = find_onward_link(&board, peer, to).inspect_err(|error| writer.reset(error.code))?;
            writer.send(RelayRequest::FRAME, &RelayReply::Path { via: onward.via }).await?;
            writer.finish()
        }
        RelayRequest::Connect { to, via } => {
            let onward = find_onward_link(&board, peer, to).inspect_err(|error| writer.reset(error.code))?;
            let via = [via, vec![board.me], onward.via.clone()].concat();
            if !is_valid_path(&board, peer, &via, to) {
                return Err(refuse_path(&mut writer));
            }
            let stop = reserve_tunnel(carried, peer, to).inspect_err(|error| writer.reset(error.code))?;
            let _ends = stop.clone().drop_guard();
            // The mesh can stop while others still use the tunnel.
            drop(board);
            stop.run_until_cancelled(carry(peer, via, &onward, writer, reader)).await.unwrap_or(Ok(()))
        }
        RelayRequest::Accept { from, via } => {
            board.check(peer, Requirement::Coordinator).inspect_err(|error| writer.reset(error.code))?;
            let is_peer = board.membership.peers().contains_key(&from);
            if !is_peer || !via.contains(&peer) || !is_valid_path(&board, from, &via, board.me) {
                return Err(refuse_path(&mut writer));
            }
            accept(board, from, via, writer, reader).await
        }
        _ => Err(MeshError::malformed_frame("unknown request to a relay")),
    }
}

fn refuse_path(writer: &mut FrameWriter) -> MeshError {
    let error = MeshError::peer_unreachable("a link may not take this path");
    writer.reset(error.code);
    error
}

/// Returns the link on which this node would pass on the packets of `from`. All refusals look alike, so that an edge
/// learns nothing about other edges.
fn find_onward_link(board: &Switchboard, from: NodeId, to: NodeId) -> Result<Carrier> {
    let state = board.raft.state();
    let may_relay = board.relays && is_valid_path(board, from, &[board.me], to);
    let are_apart = match [from, to].map(|node| state.member(node)) {
        [Some(one), Some(other)] => !one.may_link(other),
        // A member that this node does not know yet may be a restricted edge.
        ends => ends.into_iter().flatten().all(Member::is_restricted),
    };
    match board.links.find_carrier(to) {
        Some(onward) if may_relay && !are_apart => Ok(onward),
        _ => Err(MeshError::peer_unreachable("this node carries no link to that member")),
    }
}

/// Ends the former tunnel between the two, if there is one: a node asks for a tunnel only while it has no link.
fn reserve_tunnel(carried: &Carried, from: NodeId, to: NodeId) -> Result<CancellationToken> {
    let mut carried = carried.lock();
    if let Some(former) = carried.get(&(from, to)) {
        former.cancel();
    }
    carried.retain(|_, stop| !stop.is_cancelled());
    if carried.len() >= CARRIED_MAX {
        return Err(MeshError::new(ErrorCode::QueueFull, format!("this node carries {CARRIED_MAX} links already")));
    }
    Ok(carried.entry((from, to)).or_default().clone())
}

/// Connects the caller's stream to the far end, and copies until one of the two ends.
async fn carry(
    from: NodeId,
    via: Vec<NodeId>,
    onward: &Carrier,
    mut writer: FrameWriter,
    reader: FrameReader,
) -> Result<()> {
    let far = request_tunnel(&onward.connection, &RelayRequest::Accept { from, via: via.clone() }).await?;
    writer.send(RelayRequest::FRAME, &RelayReply::Connected { via }).await?;
    let near_send = take_stream(writer)?;
    tokio::select! {
        biased;
        copied = copy(reader.into_inner(), far.send) => copied,
        copied = copy(far.recv, near_send) => copied,
    }
}

async fn copy(mut from: RecvStream, mut to: SendStream) -> Result<()> {
    while let Some(chunk) = from.read_chunk(usize::MAX, true).await.map_err(|error| refusal::of_read(&error))? {
        to.write_chunk(chunk.bytes).await.map_err(|error| refusal::of_write(&error))?;
    }
    Ok(())
}

/// Makes the tunnel this node's link to `from`, if its handshake proves that `from` is at the other end.
async fn accept(
    board: Arc<Switchboard>,
    from: NodeId,
    mut via: Vec<NodeId>,
    mut writer: FrameWriter,
    reader: FrameReader,
) -> Result<()> {
    writer.send(RelayRequest::FRAME, &RelayReply::Connected { via: via.clone() }).await?;
    let connection = Tunnel::open(&board.endpoint, take_stream(writer)?, reader.into_inner())?.accept().await?;
    if alpn::read_agreement(&connection)?.0 != Protocol::Mesh {
        connection.close(refusal::code(ErrorCode::NotAllowed), b"a node cannot join through a relay");
        return Err(MeshError::new(ErrorCode::NotAllowed, "a node tried to join through a relay"));
    }
    check_peer(&board, &connection, from)?;
    board.endpoint.trust(&connection);
    via.reverse();
    board.attach(connection, from, from, via).await
}
