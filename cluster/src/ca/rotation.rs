//! CA rotation: every voter that is up gets the new CA's keys, then a log command makes it the signing CA. Members
//! switch over by themselves (see `renew`), and the leader ends the rotation (see the leader tasks).
//!
//! INVARIANT: no CA takes over before every voter that is up has its keys on disk.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    MeshError, NodeId, Result,
    messages::{
        authority::{AuthorityBody, AuthorityReply},
        join::Authority,
    },
    state::{Command, Role},
};

use super::{ask, core, key_transfer::keep};
use crate::{
    environment::Clock,
    identity::{CertificateAuthority, Keyring, authority::bearer_public_key, store::IdentityStore},
    transport::Proposer,
};

#[derive(Clone)]
pub(crate) struct CaRotation {
    pub keyring: Arc<Keyring>,
    pub store: IdentityStore,
    pub proposer: Proposer,
    pub clock: Arc<dyn Clock>,
}

impl CaRotation {
    /// Rotates the CA here if this node holds the keys, otherwise through a member that does.
    pub(crate) async fn rotate(&self, overlap: Duration) -> Result<()> {
        if self.keyring.held().is_some() {
            return self.take_over(overlap).await;
        }
        let body = AuthorityBody::Rotate { overlap_ms: overlap.as_millis() as u64 };
        let mut last = MeshError::peer_unreachable("no member that holds the CA keys can be reached");
        let others = self.proposer.board.addresses().into_keys();
        for ca_holder in core::whom_to_ask(&self.proposer.state(), others) {
            match ask::member(&self.proposer.board, ca_holder, body.clone()).await {
                Ok(AuthorityReply::Rotated) => return Ok(()),
                // The rotation may have succeeded: a retry then gets the error that one is in progress.
                Ok(AuthorityReply::Refused(error)) => return Err(error.at_node(ca_holder)),
                Ok(_) => {}
                Err(error) => last = error.at_node(ca_holder),
            }
        }
        Err(last)
    }

    async fn take_over(&self, overlap: Duration) -> Result<()> {
        self.proposer.catch_up().await?;
        let state = self.proposer.state();
        let held = self.keyring.held().ok_or_else(|| MeshError::internal("this node does not hold the CA keys"))?;
        let facts = state.mesh.as_ref().ok_or_else(|| MeshError::internal("the mesh has not been formed yet"))?;
        if state.rotation.is_some() {
            let message = "a CA rotation is already in progress; wait until the former CA is no longer trusted";
            return Err(MeshError::proposal_refused(message));
        }
        let now = self.clock.unix_ms();
        let until = now.saturating_add(overlap.as_millis() as u64);
        let (keys, ca_certificate, rotation) = held.ca.succeed(&held.keys, facts.id, now, until)?;
        for heir in core::heirs(&state, self.proposer.me)? {
            let body = AuthorityBody::Keep { keys: keys.clone(), ca_certificate: ca_certificate.clone() };
            match ask::member(&self.proposer.board, heir, body).await? {
                AuthorityReply::Kept => {}
                AuthorityReply::Refused(error) => return Err(error.at_node(heir)),
                _ => return Err(MeshError::internal("unexpected reply of a voter to the new CA's keys").at_node(heir)),
            }
        }
        keep(&self.keyring, &self.store, keys, &ca_certificate).await?;
        self.proposer.propose(Command::RotateAuthority { ca_certificate, rotation: Box::new(rotation) }).await?;
        tracing::info!(node = %self.proposer.me, "CA rotated");
        Ok(())
    }

    /// Stores the keys of a proposed CA at the request of a voter. They sign nothing before the log says so.
    pub(super) async fn keep(&self, asker: NodeId, keys: Authority, ca_certificate: &[u8]) -> Result<AuthorityReply> {
        let state = self.proposer.state();
        core::check_voter(&state, asker)?;
        CertificateAuthority::open(&keys, ca_certificate)?;
        let known = state.mesh.as_ref().map(|facts| &facts.bearer_public_key);
        if known != Some(&bearer_public_key(&keys)?) {
            return Err(MeshError::foreign_certificate("the bearer token key belongs to another mesh"));
        }
        keep(&self.keyring, &self.store, keys, ca_certificate).await?;
        Ok(AuthorityReply::Kept)
    }

    /// Rotates the CA at the request of a coordinator, on behalf of an administrator.
    pub(super) async fn requested(&self, asker: NodeId, overlap: Duration) -> Result<AuthorityReply> {
        if self.keyring.held().is_none() {
            return Ok(AuthorityReply::NotKept);
        }
        if !self.proposer.state().holds(asker, &Role::Coordinator) {
            return Err(MeshError::denied(format!("{asker} is not a coordinator")));
        }
        self.take_over(overlap).await.map(|()| AuthorityReply::Rotated)
    }
}
