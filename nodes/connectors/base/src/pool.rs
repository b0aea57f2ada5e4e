//! A bounded set of connections to one source. A lease is the right to hold one connection. If none is free, a caller
//! waits for a bounded time, and then gets an error that the source is busy. The pool neither opens nor checks
//! connections: its user does.
//!
//! INVARIANT: never more than `connections_max` leases at a time, and every connection belongs to one of them or is
//! idle.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use greylag_ports::bounds::Bound;
use greylag_protocol::{ErrorCode, MeshError, Result, SourceName};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::permits::{Permit, Permits};

/// An idle connection older than this is closed rather than used.
const IDLE_MAX: Duration = Duration::from_secs(300);
/// Maximum wait for a lease, whatever the statement's own time limit.
pub const LEASE_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Pool<C> {
    permits: Permits,
    idle: Mutex<Vec<(C, Instant)>>,
    /// Connections that were leased in an earlier generation are not taken back.
    generation: AtomicU64,
}

/// The right to hold one connection. Dropping it frees the place in the pool, and closes the connection unless it was
/// put back.
#[derive(Debug)]
pub struct Lease<C> {
    _permit: Permit,
    pool: Arc<Pool<C>>,
    generation: u64,
}

impl<C> Pool<C> {
    pub fn new(source: &SourceName, connections_max: usize) -> Arc<Self> {
        Arc::new(Self {
            permits: Permits::new("source.connections_max", source, connections_max),
            idle: Mutex::new(Vec::new()),
            generation: AtomicU64::new(0),
        })
    }

    pub fn bound(&self) -> Arc<Bound> {
        self.permits.bound()
    }

    /// GL3010 when every connection stays in use for `wait` (at most [`LEASE_WAIT_MAX`]).
    pub async fn lease(self: &Arc<Self>, wait: Duration) -> Result<Lease<C>> {
        let wait = wait.min(LEASE_WAIT_MAX);
        let Some(permit) = self.permits.acquire(wait).await else {
            let all = self.bound().max();
            let waited = wait.as_millis();
            let message = format!("all {all} connections stayed in use for {waited} ms; see option `connections_max`");
            return Err(MeshError::new(ErrorCode::SourceBusy, message));
        };
        Ok(self.grant_lease(permit))
    }

    /// A lease, if one is free now.
    pub fn try_lease(self: &Arc<Self>) -> Option<Lease<C>> {
        let permit = self.permits.try_acquire()?;
        Some(self.grant_lease(permit))
    }

    fn grant_lease(self: &Arc<Self>, permit: Permit) -> Lease<C> {
        let generation = self.generation.load(Ordering::Relaxed);
        Lease { _permit: permit, pool: self.clone(), generation }
    }

    /// Closes idle connections now, and the others when they are put back.
    pub fn retire_connections(&self) {
        let mut idle = self.idle.lock();
        self.generation.fetch_add(1, Ordering::Relaxed);
        idle.clear();
    }

    /// Closes all idle connections: after one was found dead, the others may be too.
    pub fn forget_idle(&self) {
        self.idle.lock().clear();
    }
}

impl<C> Lease<C> {
    /// The connection used last, if one is idle. It may have been lost meanwhile.
    pub fn take_idle(&self) -> Option<C> {
        let mut idle = self.pool.idle.lock();
        idle.retain(|(_, since)| since.elapsed() < IDLE_MAX);
        idle.pop().map(|(connection, _)| connection)
    }

    /// Returns the connection to the pool, and frees the lease.
    pub fn put_back(self, connection: C) {
        let mut idle = self.pool.idle.lock();
        if self.generation == self.pool.generation.load(Ordering::Relaxed) {
            idle.push((connection, Instant::now()));
        }
    }

    pub fn pool(&self) -> &Pool<C> {
        &self.pool
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_ports::bounds::Bounds;
    use greylag_protocol::NodeId;

    use super::*;

    fn shop() -> SourceName {
        SourceName::new("shop").unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn the_bound_holds_and_the_wait_ends() {
        let pool: Arc<Pool<u32>> = Pool::new(&shop(), 2);
        let first = pool.lease(Duration::from_secs(1)).await.unwrap();
        let second = pool.lease(Duration::from_secs(1)).await.unwrap();
        let error = pool.lease(Duration::from_secs(1)).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::SourceBusy);
        assert!(pool.try_lease().is_none());
        let listed = Bounds::default();
        listed.list(&pool.bound());
        let row = || listed.rows(NodeId(1)).remove(0);
        assert_eq!((row().name.as_str(), row().of.as_str()), ("source.connections_max", "shop"));
        assert_eq!((row().max, row().used, row().peak, row().refused), (2, 2, 2, 1));
        first.put_back(7);
        assert_eq!((row().used, row().peak), (1, 2));
        let third = pool.lease(Duration::from_secs(1)).await.unwrap();
        assert_eq!(third.take_idle(), Some(7));
        assert_eq!(third.take_idle(), None);
        drop(second);
        assert_eq!(pool.lease(Duration::ZERO).await.unwrap().take_idle(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn old_and_distrusted_connections_are_closed() {
        let pool: Arc<Pool<u32>> = Pool::new(&shop(), 1);
        pool.lease(Duration::ZERO).await.unwrap().put_back(1);
        tokio::time::advance(IDLE_MAX).await;
        pool.lease(Duration::ZERO).await.unwrap().put_back(2);
        let lease = pool.lease(Duration::ZERO).await.unwrap();
        assert_eq!(lease.take_idle(), Some(2));
        assert_eq!(lease.take_idle(), None, "the first one had been idle for too long");
        lease.put_back(3);
        pool.forget_idle();
        assert_eq!(pool.lease(Duration::ZERO).await.unwrap().take_idle(), None);
    }
}
