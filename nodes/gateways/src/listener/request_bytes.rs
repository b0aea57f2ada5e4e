//! Limits the memory of requests being received or processed, over all gateways. A request is charged with its
//! announced length before any of it is buffered, until its response has ended.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    sync::Arc,
};

use greylag_protocol::{Result, principal::Principal};
use parking_lot::Mutex;

use super::{Limit, connections::full};

/// Requests up to this size are always accepted: the limit on open calls per connection bounds their total. This way,
/// large requests never block the statements of other clients.
const SMALL_BYTES: u64 = 4 << 10;
/// One principal may hold at most `1 / SHARE` of the limit.
const SHARE: u64 = 4;

pub(crate) struct RequestBytes {
    limit: Arc<dyn Limit>,
    /// Bytes by the hash of the principal's identity.
    held: Mutex<BTreeMap<u64, u64>>,
    hasher: RandomState,
}

/// The bytes charged to one request, released when dropped.
pub(crate) struct Charge {
    of: Arc<RequestBytes>,
    principal: u64,
    bytes: Mutex<u64>,
}

impl RequestBytes {
    pub fn new(limit: Arc<dyn Limit>) -> Self {
        Self { limit, held: Mutex::default(), hasher: RandomState::new() }
    }

    /// Starts a request of this principal, with nothing charged yet.
    pub fn open(self: &Arc<Self>, principal: &Principal) -> Charge {
        let kind = std::mem::discriminant(&principal.kind);
        let principal = self.hasher.hash_one((principal.issuer(), principal.organisation(), kind, &principal.id));
        Charge { of: self.clone(), principal, bytes: Mutex::default() }
    }
}

impl Charge {
    /// Whether nothing is charged.
    pub fn is_free(&self) -> bool {
        *self.bytes.lock() == 0
    }

    /// Charges `bytes` more to the request. GL5009 if they do not fit.
    pub fn grow(&self, bytes: u64) -> Result<()> {
        if bytes <= SMALL_BYTES {
            return Ok(());
        }
        let max = self.of.limit.max();
        let mut held = self.of.held.lock();
        let own = held.get(&self.principal).copied().unwrap_or_default() + bytes;
        if own > max / SHARE {
            return Err(full(format!(
                "your current requests would take {own} bytes; the limit per principal is {} (a quarter of \
                 `limits.request_bytes_max`)",
                max / SHARE
            )));
        }
        if !self.of.limit.take(bytes) {
            return Err(full(format!("the limit of {max} bytes for requests is reached (`limits.request_bytes_max`)")));
        }
        held.insert(self.principal, own);
        *self.bytes.lock() += bytes;
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let bytes = *self.bytes.get_mut();
        if bytes == 0 {
            return;
        }
        self.of.limit.release(bytes);
        let mut held = self.of.held.lock();
        let left = held.get(&self.principal).copied().unwrap_or_default().saturating_sub(bytes);
        match left {
            0 => drop(held.remove(&self.principal)),
            left => drop(held.insert(self.principal, left)),
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use std::sync::atomic::{AtomicU64, Ordering};

    use greylag_protocol::{ErrorCode, principal::PrincipalKind};

    use super::*;

    struct Counted(AtomicU64);

    impl Limit for Counted {
        fn max(&self) -> u64 {
            400_000
        }
        fn take(&self, amount: u64) -> bool {
            let fits = |used: u64| (used + amount <= self.max()).then_some(used + amount);
            self.0.fetch_update(Ordering::SeqCst, Ordering::SeqCst, fits).is_ok()
        }
        fn release(&self, amount: u64) {
            self.0.fetch_sub(amount, Ordering::SeqCst);
        }
    }

    #[test]
    fn one_principal_holds_a_quarter_and_all_together_the_whole() {
        let limit = Arc::new(Counted(AtomicU64::new(0)));
        let requests = Arc::new(RequestBytes::new(limit.clone()));
        let open = |id: &str| {
            let attributes = BTreeMap::new();
            requests.open(&Principal { id: id.into(), kind: PrincipalKind::Person, roles: vec![], attributes })
        };
        let mut open_requests = Vec::new();
        for id in ["a", "b", "c", "d"] {
            for _ in 0..2 {
                let request = open(id);
                request.grow(50_000).unwrap();
                open_requests.push(request);
            }
            assert_eq!(open(id).grow(50_000).unwrap_err().code, ErrorCode::GatewayFull, "{id}");
        }
        assert_eq!(open("e").grow(50_000).unwrap_err().code, ErrorCode::GatewayFull);
        assert!(open("e").grow(SMALL_BYTES).is_ok(), "a statement of usual length is always accepted");
        open_requests.pop();
        assert!(open("e").grow(50_000).is_ok() && open("d").grow(50_000).is_ok());
        drop(open_requests);
        assert!(limit.0.load(Ordering::SeqCst) == 0 && requests.held.lock().is_empty());
    }
}
