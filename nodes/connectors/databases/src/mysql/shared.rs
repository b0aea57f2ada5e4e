//! Snapshots that several sub-queries read. The server cannot share one between connections, so these sub-queries run
//! on the connection that holds it, one after the other.
//!
//! INVARIANT: a connection that holds a snapshot is used by one sub-query at a time, and returns to the pool only when
//! its transaction has ended.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use greylag_connectors_base::pool::Lease;
use greylag_ports::edge::HeldSnapshot;
use greylag_protocol::{ErrorCode, MeshError, Result, messages::edge::SharedSnapshot};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{Mutex as AsyncMutex, OwnedMutexGuard},
};

use super::session::Session;

/// The connection of one snapshot. Without a session the snapshot is lost.
pub(super) struct Place {
    pub session: Option<Session>,
    pub lease: Option<Lease<Session>>,
}

/// Exclusive use of a snapshot's connection.
pub(super) type Turn = OwnedMutexGuard<Place>;

/// The snapshots that are held now, by name.
#[derive(Default)]
pub(super) struct Snapshots(Mutex<BTreeMap<String, Weak<AsyncMutex<Place>>>>);

impl Snapshots {
    /// Takes a snapshot on this connection, and holds it until the returned value is dropped.
    pub(super) async fn take(
        self: &Arc<Self>,
        lease: Lease<Session>,
        mut session: Session,
    ) -> Result<Option<HeldSnapshot>> {
        let name = session.begin_snapshot().await?;
        let place = Arc::new(AsyncMutex::new(Place { session: Some(session), lease: Some(lease) }));
        self.0.lock().insert(name.clone(), Arc::downgrade(&place));
        let held = Held { snapshots: self.clone(), name: name.clone(), place, runtime: Handle::current() };
        let shared = SharedSnapshot { name, one_by_one: true };
        Ok(Some(HeldSnapshot { shared, held: Box::new(held) }))
    }

    /// Waits until the connection of a snapshot is free. GL3014 if the snapshot is lost.
    pub(super) async fn turn(&self, name: &str) -> Result<Turn> {
        let lost = || MeshError::new(ErrorCode::SnapshotLost, "the connection that held the snapshot was lost");
        let place = self.0.lock().get(name).and_then(Weak::upgrade).ok_or_else(lost)?;
        let turn = place.lock_owned().await;
        if turn.session.is_some() { Ok(turn) } else { Err(lost()) }
    }
}

struct Held {
    snapshots: Arc<Snapshots>,
    name: String,
    place: Arc<AsyncMutex<Place>>,
    runtime: Handle,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.snapshots.0.lock().remove(&self.name);
        let place = self.place.clone();
        // Waits for a sub-query that still uses the connection; it ends with the statement, too.
        self.runtime.spawn(async move {
            let mut place = place.lock_owned().await;
            let session = place.session.take();
            let Some(lease) = place.lease.take() else { return };
            let Some(session) = session else { return };
            session.release(lease).await;
        });
    }
}
