//! The salt of hash masks, derived from a key that only voters hold. It is not in the log: nodes that only serve a
//! source could read it there and reverse masks by trying values. Members that may coordinate request it once and keep
//! it in memory.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    MeshError, Result,
    messages::{
        authority::{AuthorityBody, AuthorityReply},
        join::Authority,
    },
    obligation::MaskSalt,
};
use tokio::sync::OnceCell;

use super::{ask, core};
use crate::{identity::Keyring, transport::Proposer};

pub(crate) struct MaskSalts {
    pub keyring: Arc<Keyring>,
    pub proposer: Proposer,
    known: OnceCell<MaskSalt>,
}

/// Derived from the bearer token key, which survives CA rotation and restoring a mesh; so the salt does too.
pub(super) fn mask_salt(authority: &Authority) -> MaskSalt {
    let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &authority.bearer_key);
    MaskSalt(ring::hmac::sign(&key, b"greylag mask salt").as_ref().to_vec())
}

impl MaskSalts {
    pub(crate) fn new(keyring: Arc<Keyring>, proposer: Proposer) -> Self {
        Self { keyring, proposer, known: OnceCell::new() }
    }

    /// GL4013 if the salt is not known here and no CA holder replies, GL4016 if this node may not have it.
    pub(crate) async fn get(&self) -> Result<MaskSalt> {
        self.known.get_or_try_init(|| self.find()).await.cloned()
    }

    async fn find(&self) -> Result<MaskSalt> {
        if let Some(held) = self.keyring.held() {
            return Ok(mask_salt(&held.keys));
        }
        let limit = self.proposer.limit.max(Duration::from_millis(1));
        let late = || unknown("no CA holder replied in time");
        tokio::time::timeout(limit, self.ask()).await.unwrap_or_else(|_| Err(late()))
    }

    async fn ask(&self) -> Result<MaskSalt> {
        let mut last = unknown("no CA holder can be reached");
        let others = self.proposer.board.addresses().into_keys();
        for ca_holder in core::whom_to_ask(&self.proposer.state(), others) {
            match ask::member(&self.proposer.board, ca_holder, AuthorityBody::MaskSalt).await {
                Ok(AuthorityReply::MaskSalt(salt)) => return Ok(salt),
                Ok(AuthorityReply::Refused(error)) => return Err(error.at_node(ca_holder)),
                Ok(_) => {}
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}

fn unknown(why: &str) -> MeshError {
    MeshError::peer_unreachable(format!("the salt of hash masks is not available yet: {why}"))
}
