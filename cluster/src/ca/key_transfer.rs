//! Transfers the CA keys to new voters, so that nodes can still join after the founders are lost. A voter without the
//! keys requests them from a CA holder. They travel over a link on which both ends have shown their certificates, and
//! are never in the log. A node that stops voting keeps its copy, since it could have saved one anyway.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    Backoff, MeshError, Result,
    messages::{
        authority::{AuthorityBody, AuthorityReply},
        join::Authority,
    },
};
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::{ask, core};
use crate::{
    identity::{Keyring, keyring::AUTHORITIES_MAX, store::IdentityStore},
    transport::Proposer,
};

/// Pauses between two attempts.
const RETRY: Backoff = Backoff { min: Duration::from_millis(200), max: Duration::from_secs(30) };

pub(crate) struct KeyTransfer {
    pub keyring: Arc<Keyring>,
    pub store: IdentityStore,
    pub proposer: Proposer,
}

impl KeyTransfer {
    /// Runs until dropped. Acts whenever this node votes and lacks the keys of the current CA.
    pub(crate) async fn run(self) {
        let me = self.proposer.me;
        let (mut states, mut held) = (self.proposer.raft.watch(), self.keyring.watch());
        let (mut failures, mut jitter) = (0, StdRng::seed_from_u64(self.proposer.seed ^ me.0));
        loop {
            let lacks = held.wait_for(Option::is_none).await.is_ok();
            let votes = states.wait_for(|state| state.member(me).is_some_and(|member| member.voter)).await.is_ok();
            if !lacks || !votes {
                // The log is closed.
                return;
            }
            match self.succeed().await {
                Ok(()) => {
                    failures = 0;
                    tracing::info!(node = %me, "this node now holds the CA keys");
                }
                Err(error) => {
                    tracing::warn!(%error, "could not get the CA keys yet; retrying");
                    failures += 1;
                    tokio::time::sleep(RETRY.jittered(failures, jitter.random())).await;
                }
            }
        }
    }

    async fn succeed(&self) -> Result<()> {
        let ca = self.keyring.ca_certificate();
        let keys = self.ask().await?;
        core::check_keys(&keys, &ca, &self.proposer.state())?;
        keep(&self.keyring, &self.store, keys, &ca).await
    }

    async fn ask(&self) -> Result<Authority> {
        let mut last = MeshError::peer_unreachable("no member that holds the CA keys can be reached");
        let others = self.proposer.board.addresses().into_keys();
        for ca_holder in core::whom_to_ask(&self.proposer.state(), others) {
            match ask::member(&self.proposer.board, ca_holder, AuthorityBody::Keys).await {
                Ok(AuthorityReply::Keys(keys)) => return Ok(keys),
                Ok(AuthorityReply::Refused(error)) | Err(error) => last = error.at_node(ca_holder),
                Ok(_) => {}
            }
        }
        Err(last)
    }
}

/// Stores the keys on disk before using them.
pub(super) async fn keep(keyring: &Keyring, store: &IdentityStore, keys: Authority, ca: &[u8]) -> Result<()> {
    let mut known = keyring.known();
    known.retain(|(_, known)| known != ca);
    known.push((keys.clone(), ca.to_vec()));
    let excess = known.len().saturating_sub(AUTHORITIES_MAX);
    let signs = keyring.ca_certificate();
    if let Some(oldest) = known.iter().position(|(_, known)| *known != signs).filter(|_| excess > 0) {
        known.remove(oldest);
    }
    store.keep_authorities(known).await?;
    keyring.put(keys, ca)
}
