//! The CAs that this node trusts, and the CA keys that it holds, if any. A node can get keys later, when it becomes a
//! voter, and before their CA takes over.
//!
//! INVARIANT: the keys returned here are those of the current CA, or none.

use std::sync::Arc;

use greylag_protocol::{Result, messages::join::Authority};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Trust, authority::CertificateAuthority, certificate::Validity};

pub(crate) struct Keyring {
    inner: Mutex<Inner>,
    held: watch::Sender<Option<Arc<Held>>>,
}

struct Inner {
    trust: Trust,
    /// Keys of the current CA and of CAs that may take over.
    known: Vec<Arc<Held>>,
    /// The dates of the certificate that this node uses.
    own_validity: Option<Validity>,
}

pub(crate) struct Held {
    pub keys: Arc<Authority>,
    pub ca: CertificateAuthority,
}

/// Most CAs whose keys are kept: the current one, and proposed ones, of which one succeeds.
pub(crate) const AUTHORITIES_MAX: usize = 4;

impl Keyring {
    pub(crate) fn new(trust: Trust) -> Self {
        let inner = Inner { trust, known: Vec::new(), own_validity: None };
        Self { inner: Mutex::new(inner), held: watch::Sender::new(None) }
    }

    /// Adds the keys of the current CA or of one that may take over. GL4002 if they do not match the certificate.
    pub(crate) fn put(&self, keys: Authority, ca_certificate: &[u8]) -> Result<()> {
        let ca = CertificateAuthority::open(&keys, ca_certificate)?;
        let mut inner = self.inner.lock();
        inner.known.retain(|held| held.ca.certificate() != ca_certificate);
        inner.known.push(Arc::new(Held { keys: Arc::new(keys), ca }));
        let signs = inner.trust.ca_certificate.clone();
        let excess = inner.known.len().saturating_sub(AUTHORITIES_MAX);
        let oldest = inner.known.iter().position(|held| held.ca.certificate() != signs);
        if let Some(oldest) = oldest.filter(|_| excess > 0) {
            inner.known.remove(oldest);
        }
        self.publish(&inner);
        Ok(())
    }

    /// All keys, each with its CA certificate; the newest last.
    pub(crate) fn known(&self) -> Vec<(Authority, Vec<u8>)> {
        let inner = self.inner.lock();
        inner.known.iter().map(|held| ((*held.keys).clone(), held.ca.certificate().to_vec())).collect()
    }

    /// Replaces the trusted CAs.
    pub(crate) fn believe(&self, trust: Trust) {
        let mut inner = self.inner.lock();
        inner.trust = trust;
        self.publish(&inner);
    }

    pub(crate) fn trust(&self) -> Trust {
        self.inner.lock().trust.clone()
    }

    /// Certificate of the current CA, DER.
    pub(crate) fn ca_certificate(&self) -> Vec<u8> {
        self.inner.lock().trust.ca_certificate.clone()
    }

    pub(crate) fn note_own_validity(&self, validity: Option<Validity>) {
        self.inner.lock().own_validity = validity;
    }

    /// The dates of the certificate that this node uses, if they can be read.
    pub(crate) fn get_own_validity(&self) -> Option<Validity> {
        self.inner.lock().own_validity
    }

    pub(crate) fn held(&self) -> Option<Arc<Held>> {
        self.held.borrow().clone()
    }

    /// Notifies when this node gets or loses the current CA's keys.
    pub(crate) fn watch(&self) -> watch::Receiver<Option<Arc<Held>>> {
        self.held.subscribe()
    }

    /// Resolves once this node holds the CA keys.
    pub(crate) async fn given(&self) -> Arc<Held> {
        let mut held = self.watch();
        loop {
            if let Some(held) = held.borrow_and_update().clone() {
                return held;
            }
            if held.changed().await.is_err() {
                // Cannot happen: this keyring owns the sender.
                std::future::pending::<()>().await;
            }
        }
    }

    fn publish(&self, inner: &Inner) {
        let signs = |held: &&Arc<Held>| held.ca.certificate() == inner.trust.ca_certificate;
        self.held.send_replace(inner.known.iter().find(signs).cloned());
    }
}
