//! Cancel requests. They arrive over another connection, with the random key that the client was given for this one,
//! or as a call of `pg_cancel_backend` by its owner or an administrator.

use std::{collections::BTreeMap, sync::Arc};

use greylag_protocol::{MeshError, Result, owner::Owner, principal::Principal};
use parking_lot::Mutex;
use pgwire::messages::{cancel::CancelRequest, startup::SecretKey};
use ring::rand::{SecureRandom, SystemRandom};
use tokio_util::sync::CancellationToken;

/// What clients know as the process id of their connection, with what belongs to it.
type Known = Arc<Mutex<BTreeMap<i32, ([u8; 4], Running)>>>;
/// The last statement of a connection, and whose it is once it has a session.
type Running = Arc<Mutex<(CancellationToken, Option<Owner>)>>;

/// The keys of all connections.
#[derive(Clone, Default)]
pub(super) struct CancelKeys(Known);

/// One connection's key, which is forgotten when this is dropped.
pub(super) struct CancelKey {
    pub(super) id: i32,
    secret: [u8; 4],
    running: Running,
    known: Known,
}

impl CancelKeys {
    pub(super) fn issue(&self) -> Result<CancelKey> {
        let random = || {
            let mut bytes = [0; 4];
            let filled = SystemRandom::new().fill(&mut bytes);
            filled.map(|()| bytes).map_err(|_| MeshError::internal("the system returned no random bytes for a key"))
        };
        let (secret, running) = (random()?, Running::default());
        loop {
            let id = i32::from_be_bytes(random()?) & i32::MAX;
            let mut known = self.0.lock();
            if id != 0 && !known.contains_key(&id) {
                known.insert(id, (secret, running.clone()));
                return Ok(CancelKey { id, secret, running, known: self.0.clone() });
            }
        }
    }

    /// Cancels what the connection with this key is running. The client gets no answer either way.
    pub(super) fn cancel(&self, request: &CancelRequest) {
        let running = match self.0.lock().get(&request.pid) {
            Some((secret, running)) if Some(i32::from_be_bytes(*secret)) == request.secret_key.as_i32() => {
                running.clone()
            }
            _ => return,
        };
        running.lock().0.cancel();
    }
}

impl CancelKey {
    pub(super) fn secret(&self) -> SecretKey {
        SecretKey::I32(i32::from_be_bytes(self.secret))
    }

    /// Begins a statement. A request that arrived before has no effect on it.
    pub(super) fn begin(&self) -> CancellationToken {
        let token = CancellationToken::new();
        self.running.lock().0 = token.clone();
        token
    }

    pub(super) fn assign_owner(&self, principal: &Principal) {
        let (_, owner) = &mut *self.running.lock();
        if !owner.as_ref().is_some_and(|owner| owner.is(principal)) {
            *owner = Some(Owner::from(principal));
        }
    }

    /// Whether there is a connection with this id that `caller` may cancel.
    pub(super) fn cancel_other(&self, caller: &Principal, id: i32) -> bool {
        let Some(running) = self.known.lock().get(&id).map(|(_, running)| running.clone()) else { return false };
        let (token, owner) = &*running.lock();
        let is_allowed = owner.as_ref().is_some_and(|owner| owner.admits(caller));
        if is_allowed {
            token.cancel();
        }
        is_allowed
    }
}

/// Without the secret.
impl std::fmt::Debug for CancelKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("CancelKey").field(&self.id).finish()
    }
}

impl Drop for CancelKey {
    fn drop(&mut self) {
        self.known.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_key_cancels_one_connections_statement_and_nothing_later() {
        let keys = CancelKeys::default();
        let (one, other) = (keys.issue().unwrap(), keys.issue().unwrap());
        let (running, untouched) = (one.begin(), other.begin());
        keys.cancel(&CancelRequest::new(one.id, SecretKey::I32(!one.secret().as_i32().unwrap())));
        keys.cancel(&CancelRequest::new(other.id ^ 1, other.secret()));
        assert!(!running.is_cancelled() && !untouched.is_cancelled());
        keys.cancel(&CancelRequest::new(one.id, one.secret()));
        assert!(running.is_cancelled() && !untouched.is_cancelled() && !one.begin().is_cancelled());
        drop((one, other));
        assert!(keys.0.lock().is_empty());
    }
}
