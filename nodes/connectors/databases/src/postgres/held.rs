//! A session in use. Dropping it stops what the server is doing, ends the transaction and returns the session.
//!
//! INVARIANT: a session in the pool has no transaction and awaits no reply.

use std::{sync::Arc, time::Duration};

use greylag_connectors_base::pool::Lease;
use greylag_protocol::{ErrorCode, MeshError, Result};
use tokio::{runtime::Handle, sync::OwnedMutexGuard, time::timeout};

use super::{
    abandon::stop_statement,
    connections::Connections,
    session::{Session, TextRow},
};

/// Maximum time to recover a connection; then it is closed.
const RECOVERY_MAX: Duration = Duration::from_secs(10);
/// The savepoint to which a borrowed session returns. That frees its locks, and undoes an error.
pub(super) const BORROWED: &str = "borrowed";

pub(super) const READ_COMMITTED: &str = "BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY";
pub(super) const REPEATABLE_READ: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

pub(super) struct Held {
    pub connections: Arc<Connections>,
    /// `None` once it is released, and while it is lent.
    pub session: Option<Session>,
    /// Whether the server has reported an error, so that nothing is left to cancel.
    pub has_failed: bool,
    owner: Option<Owner>,
    runtime: Handle,
}

enum Owner {
    Pool(Lease<Session>),
    /// A transaction that goes on.
    Lender(OwnedMutexGuard<Held>),
}

impl Held {
    /// Takes a working connection, idle or new. GL3010 if none becomes free.
    pub(super) async fn acquire(connections: &Arc<Connections>, wait: Duration) -> Result<Self> {
        let lease = connections.pool.lease(wait).await?;
        let session = connections.find_session(&lease).await?;
        Ok(Self {
            connections: connections.clone(),
            session: Some(session),
            has_failed: false,
            owner: Some(Owner::Pool(lease)),
            runtime: Handle::current(),
        })
    }

    /// Borrows the session of a transaction that has the savepoint [`BORROWED`]. GL3014 if it is lost.
    pub(super) async fn borrow_from(mut lender: OwnedMutexGuard<Self>) -> Result<Self> {
        let lost = || MeshError::new(ErrorCode::SnapshotLost, "the connection that held the snapshot was lost");
        let mut session = lender.session.take().ok_or_else(lost)?;
        if !session.wire.is_quiet().await {
            return Err(lost());
        }
        let connections = lender.connections.clone();
        let runtime = lender.runtime.clone();
        Ok(Self { connections, session: Some(session), has_failed: false, owner: Some(Owner::Lender(lender)), runtime })
    }

    pub(super) fn session(&mut self) -> Result<&mut Session> {
        self.session.as_mut().ok_or_else(|| MeshError::internal("a statement has no session"))
    }

    /// Begins a transaction with `begin`, and returns the rows of `sql`, which may be empty, in it.
    pub(super) async fn begin(&mut self, begin: &str, sql: &str) -> Result<Vec<TextRow>> {
        let assigned = self.connections.assigned.clone();
        let session = self.session()?;
        session.in_transaction = true;
        if !session.profile.is_pooled {
            return session.text_rows(&format!("{begin}; {sql}")).await;
        }
        // Nothing else is sent before the reply: only from then on is the server process ours, to use and to cancel.
        session.text_rows(&format!("{begin}; {}", session.profile.local_settings)).await?;
        session.assigned = Some(assigned.taken());
        if sql.is_empty() { Ok(Vec::new()) } else { session.text_rows(sql).await }
    }

    /// Returns the session; in the background if the server has to be asked for anything.
    pub(super) fn release(&mut self) {
        let session = self.session.take();
        // The owner is given up even if the session was lost.
        let Some(owner) = self.owner.take() else { return };
        let Some(session) = session else { return };
        match owner {
            Owner::Pool(lease) if !session.wire.is_owed() && !session.in_transaction => {
                self.connections.put_back(lease, session);
            }
            owner => drop(self.runtime.spawn(recover(self.connections.clone(), owner, session, self.has_failed))),
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.release();
    }
}

async fn recover(connections: Arc<Connections>, owner: Owner, mut session: Session, has_failed: bool) {
    let is_borrowed = matches!(owner, Owner::Lender(_));
    let recovering = async {
        stop_statement(&connections.target.get_last(), &mut session, has_failed).await?;
        if is_borrowed {
            return session.text_rows(&format!("ROLLBACK TO {BORROWED}")).await.map(drop);
        }
        session.end_transaction().await
    };
    let recovered = timeout(RECOVERY_MAX, recovering).await;
    match (recovered, owner) {
        (Ok(Ok(())), Owner::Pool(lease)) => connections.put_back(lease, session),
        (Ok(Ok(())), Owner::Lender(mut lender)) => lender.session = Some(session),
        (Ok(Err(error)), _) => tracing::debug!(%error, "an abandoned statement's connection was closed"),
        (Err(_), _) => {
            connections.record_contact(false);
            tracing::debug!("an abandoned statement did not stop in time; its connection was closed");
        }
    }
}
