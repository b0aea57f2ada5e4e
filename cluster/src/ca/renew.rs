//! Renews this node's certificate for as long as the node runs. A CA holder issues its own.
//!
//! A renewed certificate has the same key. The log identifies a member by its key, so a node whose certificate has
//! expired can get a new one without a token.

use std::{sync::Arc, time::Duration};

use greylag_protocol::{
    Backoff, MeshError, NodeId, Result,
    messages::authority::{AuthorityBody, AuthorityReply},
    state::{Command, ControlState},
};
use rand::{Rng, SeedableRng, rngs::StdRng};
use tokio::sync::watch;

use super::{ask, core};
use crate::{
    environment::Clock,
    identity::{
        Keyring, NodeKey, Trust,
        certificate::{fingerprint, validity_of},
        store::{IdentityStore, Membership},
    },
    transport::{Credentials, Endpoint, Proposer},
};

/// Longest time between two looks at the wall clock, which may jump.
const LOOK_PAUSE_MAX: Duration = Duration::from_secs(2);
/// Pauses after a failure.
const RETRY: Backoff = Backoff { min: Duration::from_millis(200), max: Duration::from_secs(10) };

pub(crate) struct Renewal {
    pub me: NodeId,
    pub key: Arc<NodeKey>,
    pub keyring: Arc<Keyring>,
    pub store: IdentityStore,
    pub endpoint: Endpoint,
    pub clock: Arc<dyn Clock>,
    /// Validity of issued certificates.
    pub life: Duration,
    pub seed: u64,
}

impl Renewal {
    /// The membership, with a renewed certificate if one is due and this node holds the CA keys. Contacts no other
    /// node.
    pub(crate) async fn at_home(&self, membership: Membership) -> Result<Membership> {
        match self.keyring.held() {
            Some(_) if self.due_unix_ms(&membership)? <= self.clock.unix_ms() => self.take(self.issue()?).await,
            _ => Ok(membership),
        }
    }

    /// Runs until dropped.
    pub(crate) async fn keep(self, mut membership: Membership, proposer: Proposer) {
        let (mut failures, mut jitter) = (0, self.jitter());
        let mut states = proposer.raft.watch();
        loop {
            self.keyring.note_own_validity(validity_of(&membership.certificate).ok());
            let state = states.borrow_and_update().clone();
            let step = match self.follow(&state, &membership).await {
                Ok(()) => self.step(&state, &mut membership, &proposer).await,
                Err(error) => Err(error),
            };
            let pause = match step {
                Ok(pause) => {
                    failures = 0;
                    pause
                }
                Err(error) => {
                    tracing::warn!(%error, "could not renew this node's certificate yet; retrying");
                    failures += 1;
                    RETRY.jittered(failures, jitter.random())
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                // A CA rotation may have begun or ended.
                () = concerns(&mut states, |state| self.is_concerned(state, &membership)) => {}
            }
        }
    }

    /// Updates the trusted CAs from the replicated state.
    async fn follow(&self, state: &ControlState, membership: &Membership) -> Result<()> {
        let Some(trust) = newer(state, &self.keyring.trust()) else { return Ok(()) };
        // On disk first: after a restart with outdated trust, other nodes might reject this one.
        self.store.keep_trust(trust.clone()).await?;
        self.keyring.believe(trust);
        self.endpoint.serve_member(&credentials(membership, &self.keyring.trust(), &self.key))?;
        tracing::info!(node = %self.me, rotating = state.rotation.is_some(), "the mesh's trusted CAs have changed");
        Ok(())
    }

    /// Does what is due, and returns how long to wait before the next check.
    async fn step(&self, state: &ControlState, membership: &mut Membership, proposer: &Proposer) -> Result<Duration> {
        let now = self.clock.unix_ms();
        // A certificate with unreadable dates is replaced at once.
        let due = self.due_unix_ms(membership).unwrap_or(now);
        if due <= now {
            *membership = self.renew(membership, proposer).await?;
            return Ok(Duration::ZERO);
        }
        if self.has_to_tell(state, membership) {
            let authority = fingerprint(&membership.ca_certificate).to_vec();
            proposer.propose(Command::Certified { node: self.me, authority }).await?;
        }
        Ok(Duration::from_millis(due - now).min(LOOK_PAUSE_MAX))
    }

    /// Whether the mesh waits for this node to report which CA signed its certificate.
    fn has_to_tell(&self, state: &ControlState, membership: &Membership) -> bool {
        let by = fingerprint(&membership.ca_certificate);
        let reported = state.member(self.me).is_none_or(|member| member.certified_by == by);
        state.rotation.is_some() && !reported
    }

    fn is_concerned(&self, state: &ControlState, membership: &Membership) -> bool {
        newer(state, &self.keyring.trust()).is_some() || self.has_to_tell(state, membership)
    }

    /// The same numbers at each call.
    fn jitter(&self) -> StdRng {
        StdRng::seed_from_u64(self.seed ^ self.me.0)
    }

    /// Due at once if the current CA has not signed the certificate, as after a rotation, or if it is not valid yet.
    fn due_unix_ms(&self, membership: &Membership) -> Result<u64> {
        let validity = validity_of(&membership.certificate)?;
        if validity.is_in_future(self.clock.unix_ms())
            || !core::is_signed_by(&membership.certificate, &self.keyring.ca_certificate())
        {
            return Ok(0);
        }
        Ok(core::due_unix_ms(validity, self.jitter().random()))
    }

    /// Gets a new certificate, stores it and starts using it.
    async fn renew(&self, membership: &Membership, proposer: &Proposer) -> Result<Membership> {
        let certificate = match self.keyring.held() {
            Some(_) => self.issue()?,
            None => self.ask(membership, proposer).await?,
        };
        let renewed = self.take(certificate).await?;
        self.endpoint.serve_member(&credentials(&renewed, &self.keyring.trust(), &self.key))?;
        Ok(renewed)
    }

    fn issue(&self) -> Result<Vec<u8>> {
        let held = self.keyring.held().ok_or_else(|| MeshError::internal("this node does not hold the CA keys"))?;
        Ok(held.ca.issue(self.me, &self.key.certificate_request()?, self.clock.unix_ms(), self.life)?.certificate)
    }

    /// Asks one CA holder after the other.
    async fn ask(&self, membership: &Membership, proposer: &Proposer) -> Result<Vec<u8>> {
        let body = AuthorityBody::Renew { csr: self.key.certificate_request()? };
        let now = self.clock.unix_ms();
        let invalid = validity_of(&membership.certificate)
            .is_ok_and(|validity| validity.expires_unix_ms <= now || validity.is_in_future(now));
        let state = proposer.state();
        let mut last = MeshError::peer_unreachable("no member that holds the CA keys can be reached");
        let addresses = proposer.board.addresses();
        for ca_holder in core::whom_to_ask(&state, addresses.keys().copied()) {
            let address = addresses.get(&ca_holder).filter(|address| invalid && !address.is_empty());
            let reply = match address {
                Some(address) => {
                    let ca = self.keyring.ca_certificate();
                    ask::as_unknown_peer(&self.endpoint, address, &ca, self.me, body.clone()).await
                }
                None => ask::member(&proposer.board, ca_holder, body.clone()).await,
            };
            match reply {
                Ok(AuthorityReply::Certificate(certificate)) => return Ok(certificate),
                Ok(AuthorityReply::Refused(error)) => {
                    // Recorded like any refusal by a peer: a node that was removed stops because of it.
                    proposer.board.links().failed(ca_holder, error.clone());
                    last = error.at_node(ca_holder);
                }
                Ok(_) => {}
                Err(error) => last = error.at_node(ca_holder),
            }
        }
        Err(last)
    }

    /// Stores a certificate after checking that it is the requested one.
    async fn take(&self, certificate: Vec<u8>) -> Result<Membership> {
        let (ca, now) = (self.keyring.ca_certificate(), self.clock.unix_ms());
        let validity = core::accept(&certificate, &ca, self.me, self.key.public_key(), now)?;
        let renewed = self.store.renew(certificate, ca).await?;
        tracing::info!(node = %self.me, expires_unix_ms = validity.expires_unix_ms, "certificate renewed");
        Ok(renewed)
    }
}

/// The trusted CAs from the state, if they are newer than the current ones and differ from them.
fn newer(state: &ControlState, trust: &Trust) -> Option<Trust> {
    Trust::of(state).filter(|reported| reported.epoch >= trust.epoch && !reported.says_the_same(trust))
}

/// Resolves at the next relevant state.
async fn concerns(states: &mut watch::Receiver<Arc<ControlState>>, is: impl Fn(&ControlState) -> bool) {
    // Skip the current state: it was handled already, or failed and is retried after a pause.
    let next = async {
        loop {
            states.changed().await?;
            if is(&states.borrow_and_update()) {
                return Ok::<_, watch::error::RecvError>(());
            }
        }
    };
    if next.await.is_err() {
        // The log is closed.
        std::future::pending::<()>().await;
    }
}

/// What a member presents in TLS handshakes.
pub(crate) fn credentials(membership: &Membership, trust: &Trust, key: &NodeKey) -> Credentials {
    Credentials { certificate: membership.certificate.clone().into(), trust: trust.clone(), key: key.tls_key() }
}
