//! All connections of an edge to one source: for sub-queries, snapshots, the catalog and pings.
//!
//! The server may allow fewer than `connections_max`. Callers then queue for the connections that exist.
//!
//! INVARIANT: a connection is opened only with a lease, and only if none is idle.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use greylag_connectors_base::pool::{LEASE_WAIT_MAX, Lease, Pool};
use greylag_ports::bounds::Bound;
use greylag_protocol::{ErrorCode, MeshError, Result, SourceName};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::{failover::Failover, session::Session, target::Target};
use crate::server::Reloading;

/// An older connection is replaced, so that changes of the account's settings and of the servers' roles take effect.
const LIFETIME_MAX: Duration = Duration::from_secs(600);
/// How long it is remembered that the server had no connection left.
const FULL_FOR: Duration = Duration::from_secs(60);
/// Time between two attempts to connect to such a server.
const RECONNECT_AFTER: Duration = Duration::from_millis(500);
/// How often a waiting ping checks whether it only waits for this source's own statements.
const PING_CHECK_EVERY: Duration = Duration::from_millis(200);

pub(super) struct Connections {
    pub target: Reloading<Target>,
    pub pool: Arc<Pool<Session>>,
    /// Counts the transactions to which a pooler has assigned a server connection.
    pub assigned: Arc<Bound>,
    /// Counts the sessions, idle or not.
    open: Arc<Bound>,
    failover: Failover,
    /// `connections_max`, or the limit of the role or database if that is lower.
    capacity: AtomicU64,
    /// When the server last had no connection left.
    full_at: Mutex<Option<Instant>>,
    /// Orders those who have a lease and wait for a connection.
    queue: tokio::sync::Mutex<()>,
    returned: Notify,
    /// Whether the last contact with the server succeeded.
    answers: AtomicBool,
}

impl Connections {
    pub(super) fn new(source: &SourceName, target: Reloading<Target>, connections_max: usize) -> Arc<Self> {
        Arc::new(Self {
            target,
            pool: Pool::new(source, connections_max),
            assigned: Arc::new(Bound::of(u64::MAX)),
            open: Arc::new(Bound::of(u64::MAX)),
            failover: Failover::default(),
            capacity: AtomicU64::new(connections_max as u64),
            full_at: Mutex::default(),
            queue: tokio::sync::Mutex::default(),
            returned: Notify::new(),
            answers: AtomicBool::new(false),
        })
    }

    pub(super) fn put_back(&self, lease: Lease<Session>, mut session: Session) {
        session.wire.shrink();
        lease.put_back(session);
        self.returned.notify_one();
    }

    pub(super) fn record_contact(&self, has_answered: bool) {
        self.answers.store(has_answered, Relaxed);
    }

    pub(super) fn capacity(&self) -> u64 {
        self.capacity.load(Relaxed)
    }

    pub(super) fn is_server_full(&self) -> bool {
        self.full_at.lock().is_some_and(|at| at.elapsed() < FULL_FOR)
    }

    /// Whether a lease does not promise a connection.
    fn is_scarce(&self) -> bool {
        self.capacity() < self.pool.bound().max() || self.is_server_full()
    }

    /// Asks the server. While this source's own statements use every connection, their last contact stands in.
    pub(super) async fn ping(&self) -> Result<()> {
        self.target.retire_outdated(&self.pool);
        let lease = loop {
            match self.pool.try_lease() {
                Some(lease) => break lease,
                None if self.answers.load(Relaxed) => return Ok(()),
                None => sleep(PING_CHECK_EVERY).await,
            }
        };
        let mut verdict = Verdict { connections: self, has_answered: false };
        let has_session = AtomicBool::new(false);
        // If this is dropped, the connection is closed: a server that does not answer would not confirm a cancel.
        let mut asking = std::pin::pin!(async {
            let mut session = self.find_session(&lease).await?;
            has_session.store(true, Relaxed);
            session.text_rows("SELECT 1").await?;
            self.put_back(lease, session);
            Ok(())
        });
        let outcome: Result<()> = loop {
            if let Ok(outcome) = timeout(PING_CHECK_EVERY, &mut asking).await {
                break outcome;
            }
            let is_queued = !has_session.load(Relaxed) && self.is_scarce() && self.open.used() > 0;
            if self.answers.load(Relaxed) && (is_queued || self.assigned.used() > 0) {
                break Ok(());
            }
        };
        verdict.has_answered = outcome.is_ok();
        outcome
    }

    /// A working session for this lease, idle or new. GL3010 if the server has no connection left.
    pub(super) async fn find_session(&self, lease: &Lease<Session>) -> Result<Session> {
        if !self.is_scarce() {
            if let Some(session) = take_idle(lease).await {
                return Ok(session);
            }
            match self.connect().await {
                Err(error) if error.code == ErrorCode::SourceBusy => {}
                outcome => return outcome,
            }
        }
        let deadline = Instant::now() + LEASE_WAIT_MAX;
        let _first = self.queue.lock().await;
        loop {
            if let Some(session) = take_idle(lease).await {
                return Ok(session);
            }
            let may_retry = self.full_at.lock().is_none_or(|at| at.elapsed() >= RECONNECT_AFTER);
            if may_retry && self.open.used() < self.capacity() {
                match self.connect().await {
                    Err(error) if error.code == ErrorCode::SourceBusy && self.open.used() > 0 => {}
                    outcome => return outcome,
                }
            }
            if Instant::now() >= deadline {
                let message = "all connections that the server allows stayed in use; see its `CONNECTION LIMIT`";
                return Err(MeshError::new(ErrorCode::SourceBusy, message));
            }
            _ = timeout(RECONNECT_AFTER, self.returned.notified()).await;
        }
    }

    async fn connect(&self) -> Result<Session> {
        let target = self.target.reload_target()?;
        // Boxed, so that the future of a look-up stays small.
        let mut session = Box::pin(self.failover.connect(&target)).await.inspect_err(|error| match error.code {
            ErrorCode::SourceBusy => *self.full_at.lock() = Some(Instant::now()),
            _ => self.record_contact(false),
        })?;
        let limit = session.profile.connection_limit.unwrap_or(u64::MAX);
        self.capacity.store(limit.clamp(1, self.pool.bound().max()), Relaxed);
        self.record_contact(true);
        session.counted = Some(self.open.taken());
        Ok(session)
    }
}

async fn take_idle(lease: &Lease<Session>) -> Option<Session> {
    while let Some(mut session) = lease.take_idle() {
        if session.opened.elapsed() < LIFETIME_MAX && session.wire.is_quiet().await {
            return Some(session);
        }
    }
    None
}

/// Records the outcome of a ping, also if its caller gives up.
struct Verdict<'a> {
    connections: &'a Connections,
    has_answered: bool,
}

impl Drop for Verdict<'_> {
    fn drop(&mut self) {
        self.connections.record_contact(self.has_answered);
    }
}
