//! The statements that this gateway is streaming, by ticket. `CancelFlightInfo` finds them here.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use greylag_protocol::{ErrorCode, MeshError, QueryId, Result};
use parking_lot::Mutex;
use uuid::Uuid;

/// Maximum number of statements that one gateway streams at the same time.
pub const RUNNING_MAX: usize = 4096;

/// A ticket's nonce, and a counter that distinguishes repeated use of the ticket.
type Key = (Uuid, u64);

#[derive(Clone, Default)]
pub(super) struct Running {
    queries: Arc<Mutex<BTreeMap<Key, QueryId>>>,
    next: Arc<AtomicU64>,
}

/// Removes the statement from the list when dropped.
pub(super) struct RunningGuard {
    running: Running,
    key: Key,
}

impl Running {
    /// Adds a statement. GL5001 if the gateway has reached its limit.
    pub(super) fn enter(&self, ticket: Uuid, query: QueryId) -> Result<RunningGuard> {
        let mut queries = self.queries.lock();
        if queries.len() >= RUNNING_MAX {
            return Err(MeshError::new(
                ErrorCode::QueueFull,
                format!("this gateway already streams {RUNNING_MAX} statements"),
            ));
        }
        let key = (ticket, self.next.fetch_add(1, Ordering::Relaxed));
        queries.insert(key, query);
        Ok(RunningGuard { running: self.clone(), key })
    }

    /// Statements running on this ticket. There are several if it was redeemed more than once.
    pub(super) fn of(&self, ticket: Uuid) -> Vec<QueryId> {
        self.queries.lock().range((ticket, 0)..=(ticket, u64::MAX)).map(|(_, query)| *query).collect()
    }
}

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.running.queries.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn what_has_ended_is_not_listed() {
        let running = Running::default();
        let (ticket, query) = (Uuid::from_u128(1), QueryId(Uuid::from_u128(2)));
        let first = running.enter(ticket, query).unwrap();
        let second = running.enter(ticket, query).unwrap();
        let _other = running.enter(Uuid::from_u128(3), query).unwrap();
        assert_eq!(running.of(ticket).len(), 2);
        drop(first);
        assert_eq!(running.of(ticket), [query]);
        drop(second);
        assert!(running.of(ticket).is_empty() && running.queries.lock().len() == 1);
    }

    #[test]
    fn there_is_a_most() {
        let running = Running::default();
        let enter = |n| running.enter(Uuid::from_u128(n), QueryId(Uuid::nil()));
        let _all: Vec<_> = (0..RUNNING_MAX as u128).map(|n| enter(n).unwrap()).collect();
        assert_eq!(enter(u128::MAX).err().map(|e| e.code), Some(ErrorCode::QueueFull));
    }
}
