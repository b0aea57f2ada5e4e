//! The connections of one source: limits how many are in use, and keeps idle ones for the next sub-query.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use greylag_connectors_base::permits::{Permit, Permits};
use greylag_ports::bounds::Bound;
use greylag_protocol::{ErrorCode, MeshError, Result, SourceName};
use parking_lot::Mutex;

use super::session::{FileIdentity, Session};

/// Maximum threads, and so connections, that one source uses at once. This is above the default `edge_subqueries_max`:
/// the readers of one plan may wait for each other, and must not wait for a thread too.
pub(super) const THREADS_MAX: usize = 64;
/// Maximum idle connections that are kept open.
const IDLE_MAX: usize = 8;
/// How long a sub-query waits for a thread before the source counts as busy.
const THREAD_WAIT: Duration = Duration::from_secs(5);

pub(super) struct Pool {
    path: PathBuf,
    idle: Mutex<Vec<Session>>,
    threads: Permits,
}

impl Pool {
    pub(super) fn new(source: &SourceName, path: PathBuf) -> Self {
        Self { path, idle: Mutex::default(), threads: Permits::new("source.threads_max", source, THREADS_MAX) }
    }

    pub(super) fn bound(&self) -> Arc<Bound> {
        self.threads.bound()
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Waits for a permit to use one of the source's threads; GL3010 if none becomes free in time.
    pub(super) async fn thread(&self) -> Result<Permit> {
        let permit = self.threads.acquire(THREAD_WAIT).await;
        permit.ok_or_else(|| MeshError::new(ErrorCode::SourceBusy, format!("all {THREADS_MAX} threads are in use")))
    }

    /// Threads in use.
    #[cfg(test)]
    pub(super) fn busy(&self) -> usize {
        self.threads.bound().used() as usize
    }

    /// A connection to the file that the path names now. Blocks.
    pub(super) fn checkout(&self) -> Result<Session> {
        let identity = FileIdentity::of(&self.path)?;
        loop {
            let Some(session) = self.idle.lock().pop() else { return Session::open(&self.path) };
            // If the file was replaced, idle connections still read the old one.
            if session.identity() == identity {
                return Ok(session);
            }
        }
    }

    /// Takes back a connection that has no statement and no transaction open.
    pub(super) fn checkin(&self, session: Session) {
        session.disarm();
        let mut idle = self.idle.lock();
        if session.connection().is_autocommit() && idle.len() < IDLE_MAX {
            idle.push(session);
        }
    }
}
