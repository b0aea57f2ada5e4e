//! Encodes Raft calls: one byte that names the call, then the request in the control codec; the reply has no prefix. A
//! call that failed at the peer has no reply: the link reports it as a failed call.
//!
//! INVARIANT: a member whose join token does not allow it to vote cannot end a leadership, whatever it replies. (The
//! transport checks who may send these calls.)

use std::{io, sync::Arc, time::Duration};

use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    state::{ControlState, Member},
    wire,
};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::watch;

use super::{
    RAFT_CALL_BYTES_MAX, RaftLink,
    ballot::Ballot,
    machine::Machine,
    part::Parts,
    types::{Reader, Snapshot, SnapshotData, SnapshotMeta, TypeConfig, Vote},
};

/// Least time for a peer to make entries durable. openraft allows one heartbeat, which a busy disk can exceed: the
/// leader would then resend the same entries forever.
const APPEND_TIME_MIN: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    Append = 1,
    Vote = 2,
    PreVote = 3,
    Snapshot = 4,
    TransferLeader = 5,
}

impl TryFrom<u8> for Call {
    type Error = MeshError;
    fn try_from(call: u8) -> Result<Self> {
        Ok(match call {
            1 => Self::Append,
            2 => Self::Vote,
            3 => Self::PreVote,
            4 => Self::Snapshot,
            5 => Self::TransferLeader,
            _ => return Err(MeshError::malformed_frame(format!("unknown raft call {call}"))),
        })
    }
}

/// Creates the client for each peer.
pub(super) struct Network {
    pub me: NodeId,
    pub link: Arc<dyn RaftLink>,
    pub machine: Machine,
}

pub(super) struct Peer {
    me: NodeId,
    to: NodeId,
    link: Arc<dyn RaftLink>,
    state: watch::Receiver<Arc<ControlState>>,
    /// Set for an edge-only member, which receives only its part of the state.
    parts: Option<Parts>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, reader: &Reader) -> Peer {
        let (to, machine) = (NodeId(target), &self.machine);
        let parts = (*reader == Reader::Part).then(|| Parts::new(to, machine.clone()));
        Peer { me: self.me, to, link: self.link.clone(), state: machine.watch(), parts }
    }
}

impl Peer {
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        call: Call,
        request: &Q,
        limit: Duration,
    ) -> Result<A, RPCError<TypeConfig>> {
        let unreachable = |e: &io::Error| RPCError::Unreachable(Unreachable::new(e));
        let body = wire::encode(request, RAFT_CALL_BYTES_MAX - 1).map_err(|e| unreachable(&io::Error::other(e)))?;
        let mut bytes = Vec::with_capacity(1 + body.len());
        bytes.push(call as u8);
        bytes.extend_from_slice(&body);
        // The link applies the limit too; this enforces it even if the link does not.
        let answer = match tokio::time::timeout(limit, self.link.call(self.to, bytes, limit)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(e)) if e.kind() == io::ErrorKind::TimedOut => return Err(self.late(call, limit)),
            Ok(Err(e)) => return Err(unreachable(&e)),
            Err(_) => return Err(self.late(call, limit)),
        };
        wire::decode(&answer, RAFT_CALL_BYTES_MAX).map_err(|e| RPCError::Network(NetworkError::new(&e)))
    }

    async fn send_snapshot(
        &self,
        request: (Vote, SnapshotMeta, SnapshotData),
        limit: Duration,
    ) -> Result<SnapshotResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer: SnapshotResponse<TypeConfig> = self.call(Call::Snapshot, &request, limit).await?;
        if answer.vote != request.0 && !self.may_vote() { Err(self.disbelieved().into()) } else { Ok(answer) }
    }

    /// Whether to accept the peer's claim that there is a newer leader. A peer that may not vote could end every
    /// leadership with an invented one; a real newer leader is also known to the voters.
    fn may_vote(&self) -> bool {
        let state = self.state.borrow();
        !state.removed.contains(&self.to) && state.member(self.to).is_none_or(Member::may_vote)
    }

    fn disbelieved(&self) -> Unreachable<TypeConfig> {
        let message = format!("{} sent a reply that it may not send", self.to);
        Unreachable::new(&io::Error::other(message))
    }

    fn late(&self, call: Call, timeout: Duration) -> RPCError<TypeConfig> {
        let action = match call {
            Call::Append => RPCTypes::AppendEntries,
            Call::Vote | Call::PreVote => RPCTypes::Vote,
            Call::Snapshot => RPCTypes::InstallSnapshot,
            Call::TransferLeader => RPCTypes::TransferLeader,
        };
        RPCError::Timeout(Timeout { action, id: self.me.0, target: self.to.0, timeout })
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let limit = match request.entries.is_empty() {
            // One heartbeat interval, after which openraft gives up itself. It bounds the round trip between voters.
            true => option.hard_ttl(),
            false => option.soft_ttl().max(APPEND_TIME_MIN),
        };
        let reported = match &self.parts {
            Some(parts) => tokio::time::timeout(limit, parts.instead_of(request)).await,
            None => Ok((request, None)),
        };
        let (request, part) = reported.map_err(|_| self.late(Call::Append, limit))?;
        let answer = self.call(Call::Append, &request, limit).await?;
        if let (Some(parts), AppendEntriesResponse::Success) = (&mut self.parts, &answer) {
            parts.reported(part);
        }
        match answer {
            AppendEntriesResponse::HigherVote(_) if !self.may_vote() => Err(self.disbelieved().into()),
            // The start of the log has no previous entry that could conflict: openraft would panic.
            AppendEntriesResponse::Conflict if request.prev_log_id.is_none() => Err(self.disbelieved().into()),
            // Our nodes accept all entries of a call or none.
            AppendEntriesResponse::PartialSuccess(_) => Err(self.disbelieved().into()),
            answer => Ok(answer),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(Call::Vote, &request, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(Call::PreVote, &request, option.soft_ttl()).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(Call::TransferLeader, &request, option.soft_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let data = match &self.parts {
            Some(parts) => {
                parts.snapshot(&snapshot.meta).await.map_err(|e| StreamingError::Unreachable(Unreachable::new(&e)))?
            }
            None => snapshot.snapshot,
        };
        let sent = self.send_snapshot((vote, snapshot.meta, data), option.soft_ttl());
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            answer = sent => answer.map_err(|e| match e {
                RPCError::Timeout(e) => StreamingError::Timeout(e),
                RPCError::Unreachable(e) => StreamingError::Unreachable(e),
                RPCError::Network(e) => StreamingError::Network(e),
                RPCError::RemoteError(e) => StreamingError::Unreachable(Unreachable::new(&e)),
            }),
        }
    }
}

/// Handles a peer's call. An error is not sent as a reply.
pub(super) async fn serve(
    raft: &openraft::Raft<TypeConfig, Machine>,
    ballot: &Ballot,
    request: &[u8],
) -> Result<Vec<u8>> {
    let Some((call, body)) = request.split_first() else {
        return Err(MeshError::malformed_frame("empty raft call"));
    };
    match Call::try_from(*call)? {
        Call::Append => answer(raft.append_entries(read(body)?).await),
        Call::Vote => answer(ballot.cast_vote(raft, read(body)?).await),
        Call::PreVote => answer(raft.pre_vote(read(body)?).await),
        Call::TransferLeader => answer(raft.handle_transfer_leader(read(body)?).await),
        Call::Snapshot => {
            let (vote, meta, snapshot): (Vote, SnapshotMeta, SnapshotData) = read(body)?;
            answer(raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await)
        }
    }
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    wire::decode(body, RAFT_CALL_BYTES_MAX)
}

/// An error here always means that this node's Raft has stopped.
fn answer<A: Serialize, E: std::error::Error>(answer: Result<A, E>) -> Result<Vec<u8>> {
    match answer {
        Ok(answer) => wire::encode(&answer, RAFT_CALL_BYTES_MAX),
        Err(e) => Err(MeshError::new(ErrorCode::ShuttingDown, format!("raft has stopped on this node: {e}"))),
    }
}
