//! Streams opened by peers: reads the tag, serves the cluster's own requests, and passes all other streams to the
//! component that serves their tag.
//!
//! INVARIANT: for each stream the peer is checked against the membership, so that a removed node gets no further one,
//! and against its join token (see `protocol::authorization`), before anything but the tag is read.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    authorization::{self, Requirement},
    frame::StreamTag,
    level::Level,
    messages::forward::{ForwardReply, ForwardRequest},
};
use parking_lot::Mutex;
use quinn::{Connection, ReadToEndError, RecvStream, SendStream};
use tokio::{sync::mpsc, time::Instant};

use super::{REMOVED, Switchboard, alpn, calls, membership::PeerStatus, propose, refusal, rpc};
use crate::raft::{ProposeError, RAFT_CALL_BYTES_MAX};

/// Queued streams per tag; beyond that, peers wait.
const STREAMS_WAITING_MAX: usize = 256;
/// Tags served by other components.
const SERVED_ABOVE: [StreamTag; 11] = [
    StreamTag::Actor,
    StreamTag::Data,
    StreamTag::Control,
    StreamTag::Authority,
    StreamTag::Health,
    StreamTag::Statement,
    StreamTag::Stage,
    StreamTag::History,
    StreamTag::Chaos,
    StreamTag::Relay,
    StreamTag::Pool,
];

/// A stream opened by a peer. Its tag was read and the peer was checked against the membership.
#[derive(Debug)]
pub struct Incoming {
    pub peer: NodeId,
    pub send: SendStream,
    pub recv: RecvStream,
}

/// Channels to the components that serve streams outside the transport.
pub(super) struct Channels {
    senders: BTreeMap<StreamTag, mpsc::Sender<Incoming>>,
    receivers: Mutex<BTreeMap<StreamTag, mpsc::Receiver<Incoming>>>,
}

impl Channels {
    pub(super) fn new() -> Self {
        let (mut senders, mut receivers) = (BTreeMap::new(), BTreeMap::new());
        for tag in SERVED_ABOVE {
            let (send, receive) = mpsc::channel(STREAMS_WAITING_MAX);
            senders.insert(tag, send);
            receivers.insert(tag, receive);
        }
        Self { senders, receivers: Mutex::new(receivers) }
    }

    pub(super) fn take(&self, tag: StreamTag) -> Result<mpsc::Receiver<Incoming>> {
        let mut receivers = self.receivers.lock();
        receivers.remove(&tag).ok_or_else(|| MeshError::internal(format!("streams of {tag:?} already have a receiver")))
    }
}

impl Switchboard {
    /// Serves a connection until it closes. QUIC's stream credit limits the number of concurrent streams.
    pub(super) async fn serve_streams(self: std::sync::Arc<Self>, connection: Connection, peer: NodeId) {
        let Ok((_, level)) = alpn::read_agreement(&connection) else { return };
        while let Ok((send, recv)) = connection.accept_bi().await {
            if self.membership.peer_status(peer) != PeerStatus::Member {
                connection.close(refusal::code(ErrorCode::NotAMember), REMOVED.as_bytes());
                return;
            }
            let board = self.clone();
            tokio::spawn(async move {
                if let Err(error) = board.serve_stream(peer, level, send, recv).await {
                    tracing::debug!(%peer, %error, "a peer's stream failed");
                }
            });
        }
    }

    async fn serve_stream(&self, peer: NodeId, level: Level, mut send: SendStream, mut recv: RecvStream) -> Result<()> {
        let mut tag = [0];
        let reading = async { recv.read_exact(&mut tag).await.map_err(|error| refusal::of_read_exact(&error)) };
        let tag = within(self.call_timeout, reading).await.and_then(|()| StreamTag::try_from(tag[0]));
        let tag = tag.and_then(|tag| self.check(peer, authorization::of_stream(tag)).map(|()| tag));
        if let Ok(tag) = tag {
            calls::prioritise(&send, tag);
        }
        let served = match tag {
            Ok(StreamTag::Raft) => self.serve_raft(&mut send, &mut recv).await,
            Ok(StreamTag::Beat) => answer(&mut send, &calls::answer_beat(self.process, level)).await,
            Ok(StreamTag::Forward) => {
                let lead = |request| self.lead(peer, request);
                return rpc::answer(Incoming { peer, send, recv }, self.call_timeout, lead).await;
            }
            Ok(tag) => return self.pass_on(tag, Incoming { peer, send, recv }).await,
            Err(error) => Err(error),
        };
        served.inspect_err(|error| break_off(&mut send, &mut recv, error.code))
    }

    async fn serve_raft(&self, send: &mut SendStream, recv: &mut RecvStream) -> Result<()> {
        let reading = async {
            recv.read_to_end(RAFT_CALL_BYTES_MAX).await.map_err(|error| match error {
                ReadToEndError::Read(error) => refusal::of_read(&error),
                ReadToEndError::TooLong => MeshError::new(ErrorCode::FrameTooLarge, "a Raft call is over the limit"),
            })
        };
        let request = within(self.call_timeout, reading).await?;
        let reply = self.raft.serve(&request).await?;
        answer(send, &reply).await
    }

    /// Handles a request if this node leads. It never forwards requests, so they cannot go in circles.
    async fn lead(&self, peer: NodeId, request: ForwardRequest) -> ForwardReply {
        let leading = async {
            if matches!(request, ForwardRequest::Propose(_)) {
                self.wait_for_turn(peer).await.map_err(ProposeError::Failed)?;
            }
            propose::lead(&self.raft, peer, request).await
        };
        match tokio::time::timeout(self.call_timeout, leading).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(ProposeError::Forward(to))) => ForwardReply::NotLeader(to),
            Ok(Err(ProposeError::Failed(error))) => {
                self.warn_of(peer, &error);
                ForwardReply::Failed(error.at_node(self.me))
            }
            Err(_) => {
                let message = "the leader could not commit in time: it may have lost its majority";
                ForwardReply::Failed(MeshError::new(ErrorCode::NoLeader, message).at_node(self.me))
            }
        }
    }

    /// Members that may coordinate propose on behalf of clients, so they are not delayed.
    async fn wait_for_turn(&self, peer: NodeId) -> Result<()> {
        if self.membership.check(peer, Requirement::Coordinator).is_ok() {
            return Ok(());
        }
        let busy =
            || MeshError::new(ErrorCode::QueueFull, format!("{peer} exceeds the rate of proposals for one member"));
        let turn = self.pace.turn(peer, Instant::now()).ok_or_else(busy)?;
        tokio::time::sleep_until(turn).await;
        Ok(())
    }

    async fn pass_on(&self, tag: StreamTag, incoming: Incoming) -> Result<()> {
        let Some(channel) = self.channels.senders.get(&tag) else {
            return Err(MeshError::internal(format!("no component serves streams of {tag:?}")));
        };
        channel.send(incoming).await.map_err(|refused| {
            let Incoming { mut send, mut recv, .. } = refused.0;
            break_off(&mut send, &mut recv, ErrorCode::ShuttingDown);
            MeshError::new(ErrorCode::ShuttingDown, format!("streams of {tag:?} are no longer served"))
        })
    }
}

async fn answer(send: &mut SendStream, bytes: &[u8]) -> Result<()> {
    send.write_all(bytes).await.map_err(|error| refusal::of_write(&error))?;
    send.finish().map_err(|_| MeshError::internal("a stream was finished twice"))
}

fn break_off(send: &mut SendStream, recv: &mut RecvStream, code: ErrorCode) {
    // Errors mean that the stream has already ended.
    let _ = send.reset(refusal::code(code));
    let _ = recv.stop(refusal::code(code));
}

async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(limit, work)
        .await
        .unwrap_or_else(|_| Err(MeshError::new(ErrorCode::Deadline, "a peer did not send its request in time")))
}
