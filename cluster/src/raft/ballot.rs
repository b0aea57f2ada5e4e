//! One vote for each term. openraft orders votes by term and then by node id, so by itself it would vote again for a
//! higher id, and the term would get a second leader.
//!
//! A candidate may still give its vote to another, which settles a split vote at once. If it has already won, its log
//! is ahead, and openraft refuses.

use openraft::{
    Raft,
    errors::RaftError,
    raft::{VoteRequest, VoteResponse},
};
use tokio::sync::Mutex;

use super::{
    machine::Machine,
    types::{TypeConfig, Vote},
};

pub(super) struct Ballot {
    /// The last term in which this node has voted for another, or may have done so before it started.
    voted_term: Mutex<u64>,
}

impl Ballot {
    pub fn new(stored: Option<&Vote>) -> Self {
        Self { voted_term: Mutex::new(stored.map_or(0, |vote| vote.leader_id.term)) }
    }

    pub async fn cast_vote(
        &self,
        raft: &Raft<TypeConfig, Machine>,
        request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, RaftError<TypeConfig>> {
        let (term, mut voted_term) = (request.vote.leader_id.term, self.voted_term.lock().await);
        if term <= *voted_term {
            return Ok(raft.with_raft_state(|state| VoteResponse::new(state.vote_ref(), None, false)).await?);
        }
        let response = raft.vote(request).await?;
        if response.vote_granted {
            *voted_term = term;
        }
        Ok(response)
    }
}
