//! Sends requests to the current leader: locally if this node leads, otherwise over a `Forward` stream.
//!
//! INVARIANT: a request is retried until its time limit has passed or it can never succeed.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use greylag_protocol::{
    Backoff, ErrorClass, ErrorCode, MeshError, NodeId, Result,
    frame::StreamTag,
    messages::forward::{ForwardReply, ForwardRequest},
    state::{Command, ControlState, Outcome},
};
use rand::{Rng, SeedableRng, rngs::StdRng};
use tokio::time::Instant;

use super::{Switchboard, rpc};
use crate::raft::{ProposeError, RaftNode};

/// Pauses between attempts while there is no leader or it does not reply.
const RETRY: Backoff = Backoff { min: Duration::from_millis(10), max: Duration::from_millis(250) };

/// Most addresses of members in one reply.
const ADDRESSES_MAX: usize = 16;

#[derive(Clone)]
pub(crate) struct Proposer {
    pub me: NodeId,
    pub raft: RaftNode,
    pub board: Arc<Switchboard>,
    /// Time limit of a call, including all attempts.
    pub limit: Duration,
    pub seed: u64,
}

enum Failure {
    /// Nothing was written.
    NotMade(MeshError),
    /// The change may have been made, or may still be made.
    Unknown(MeshError),
}

impl Proposer {
    pub(crate) fn state(&self) -> Arc<ControlState> {
        self.raft.state()
    }

    pub(crate) async fn propose(&self, command: Command) -> Result<Outcome> {
        // The leader checks this too, but may be too old to decode the command.
        if command.level() > self.state().level {
            self.catch_up().await?;
            self.state().check_command_level(&command)?;
        }
        match self.ask_leader(ForwardRequest::Propose(Box::new(command))).await? {
            ForwardReply::Committed(Outcome::Refused(error)) => Err(error),
            ForwardReply::Committed(outcome) => Ok(outcome),
            _ => Err(MeshError::internal("unexpected reply of the leader")),
        }
    }

    /// Waits until this node has applied everything committed before the call.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        match self.ask_leader(ForwardRequest::ReadIndex).await? {
            ForwardReply::ReadIndex(index) => self.raft.wait_applied(index, self.limit).await,
            _ => Err(MeshError::internal("unexpected reply of the leader")),
        }
    }

    /// Boxed: callers' futures would otherwise contain this one, too deep for the compiler.
    fn ask_leader(&self, request: ForwardRequest) -> BoxFuture<'_, Result<ForwardReply>> {
        Box::pin(self.try_leaders(request))
    }

    async fn try_leaders(&self, request: ForwardRequest) -> Result<ForwardReply> {
        let deadline = Instant::now() + self.limit;
        let (mut failures, mut jitter) = (0, StdRng::seed_from_u64(self.seed));
        let (mut hint, mut maybe_made) = (None, false);
        let mut last = MeshError::new(ErrorCode::NoLeader, "no leader is known");
        while let Some(left) = deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero()) {
            let requested = hint.take().or_else(|| self.raft.leader().0);
            let tried = match requested {
                Some(leader) => self.ask(leader, request.clone(), left).await,
                None => Ok(ForwardReply::NotLeader(None)),
            };
            match tried {
                Ok(ForwardReply::NotLeader(next)) => hint = next.filter(|next| Some(*next) != requested),
                Ok(ForwardReply::Failed(error)) => {
                    maybe_made |= error.code == ErrorCode::NoLeader;
                    if error.class() == ErrorClass::Permanent {
                        return Err(error);
                    }
                    last = error;
                }
                Ok(reply) => return Ok(reply),
                Err(Failure::NotMade(error)) if error.class() == ErrorClass::Permanent => return Err(error),
                Err(Failure::NotMade(error)) => last = error,
                Err(Failure::Unknown(error)) => {
                    maybe_made = true;
                    last = error;
                }
            }
            if hint.is_none() {
                failures += 1;
                tokio::time::sleep(RETRY.jittered(failures, jitter.random()).min(left)).await;
            }
        }
        let may = if maybe_made { "; the change may have been made, or may still be made" } else { "" };
        let message = format!("no leader replied within {} ms: {}{may}", self.limit.as_millis(), last.message);
        Err(MeshError::new(ErrorCode::NoLeader, message).at_node(self.me))
    }

    async fn ask(&self, leader: NodeId, request: ForwardRequest, left: Duration) -> Result<ForwardReply, Failure> {
        if leader == self.me {
            return tokio::time::timeout(left, self.lead(request)).await.unwrap_or_else(|_| {
                Err(Failure::Unknown(MeshError::new(ErrorCode::NoLeader, "no majority replied in time")))
            });
        }
        let stream = self.board.open(leader, StreamTag::Forward).await.map_err(Failure::NotMade)?;
        rpc::call(async { Ok(stream) }, &request, left).await.map_err(|error| match error.code {
            // The request was not sent or not decoded. (Replies are far below the size limit.)
            ErrorCode::FrameTooLarge | ErrorCode::ProtocolVersion => Failure::NotMade(error.at_node(leader)),
            _ => Failure::Unknown(error.at_node(leader)),
        })
    }

    async fn lead(&self, request: ForwardRequest) -> Result<ForwardReply, Failure> {
        match lead(&self.raft, self.me, request).await {
            Ok(reply) => Ok(reply),
            Err(ProposeError::Forward(to)) => Ok(ForwardReply::NotLeader(to)),
            Err(ProposeError::Failed(error)) => Ok(ForwardReply::Failed(error)),
        }
    }
}

/// Handles a request of the member `by`. All but `Addresses` and `Voters` require that this node leads.
pub(super) async fn lead(raft: &RaftNode, by: NodeId, request: ForwardRequest) -> Result<ForwardReply, ProposeError> {
    match request {
        ForwardRequest::Propose(command) => raft.propose_for(by, *command).await.map(ForwardReply::Committed),
        ForwardRequest::ReadIndex => raft.read_index().await.map(ForwardReply::ReadIndex),
        ForwardRequest::Voters => {
            let members = crate::state::part_for(by, &raft.state()).members.into_values();
            Ok(ForwardReply::Voters(members.filter(|member| member.voter).collect()))
        }
        ForwardRequest::Addresses => {
            let state = raft.state();
            let dialled = state.members.values().filter(|member| member.may_vote() && !member.outbound_only);
            let (voters, learners): (Vec<_>, Vec<_>) = dialled.partition(|member| member.voter);
            let addresses = voters.into_iter().chain(learners).map(|member| member.address.clone());
            Ok(ForwardReply::Addresses(addresses.take(ADDRESSES_MAX).collect()))
        }
    }
}
