//! Snapshots that several sub-queries read, of two kinds.
//!
//! An *exported* snapshot is held by a transaction that does nothing else. Other connections import it, at the same
//! time and through any edge. At most half of the connections hold such snapshots, so readers always get one. While
//! those are in use, the transaction begun last also holds the next snapshot, and stays open until the last one ends.
//!
//! A *pinned* snapshot is read on the connection that holds it, by one sub-query after the other. It is taken wherever
//! a second connection to the same server is not certain: with few connections, or behind a pooler, whose size is
//! unknown.
//!
//! INVARIANT: a transaction that holds snapshots ends with the last of them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use greylag_connectors_base::pool::LEASE_WAIT_MAX;
use greylag_ports::edge::HeldSnapshot;
use greylag_protocol::{ErrorCode, MeshError, Result, messages::edge::SharedSnapshot};
use tokio::{sync::Mutex, time::timeout};

use super::{
    connections::Connections,
    held::{BORROWED, Held, READ_COMMITTED, REPEATABLE_READ},
    session::first_field,
};

/// Connections that hold exported snapshots: a quarter of all, within these limits. A single one might never get to
/// end its transaction.
const EXPORTERS_MIN: u64 = 2;
const EXPORTERS_MAX: u64 = 4;
/// The server must not end the transaction as idle, but must soon notice if the edge's machine is lost.
const KEEP_OPEN: &str = "SET LOCAL idle_in_transaction_session_timeout = 0; SET LOCAL tcp_keepalives_idle = 10; \
    SET LOCAL tcp_keepalives_interval = 5; SET LOCAL tcp_keepalives_count = 3";
/// In a `READ COMMITTED` transaction, each call exports a new snapshot.
const EXPORT: &str = "SELECT pg_catalog.pg_export_snapshot()";
/// Begins the name of a pinned snapshot.
const PINNED: &str = "pinned-";

type Holder = Mutex<Held>;

#[derive(Default)]
pub(super) struct Snapshots {
    /// Oldest first.
    exporters: Mutex<Vec<Weak<Holder>>>,
    pinned: parking_lot::Mutex<BTreeMap<String, Weak<Holder>>>,
}

/// Whether several connections like this one can read one snapshot at the same time.
pub(super) fn can_export(held: &Held) -> bool {
    held.session.as_ref().is_some_and(|session| !session.profile.is_pooled)
        && held.connections.capacity() >= 2 * EXPORTERS_MIN
        && !held.connections.target.get_last().shuffles_hosts
}

impl Snapshots {
    pub(super) async fn take(self: &Arc<Self>, connections: &Arc<Connections>) -> Result<HeldSnapshot> {
        let mut held = Held::acquire(connections, LEASE_WAIT_MAX).await?;
        if can_export(&held) && !connections.is_server_full() {
            // Runs in its own task: if dropped halfway, it would leave a reply that the next call takes for its own.
            let snapshots = self.clone();
            match tokio::spawn(async move { snapshots.export(held).await }).await {
                Ok(Ok(snapshot)) => return Ok(snapshot),
                Ok(Err(error)) => tracing::debug!(%error, "the source did not export a snapshot"),
                Err(error) => return Err(MeshError::internal(format!("a snapshot was not taken: {error}"))),
            }
            held = Held::acquire(connections, LEASE_WAIT_MAX).await?;
        }
        self.pin(held).await
    }

    /// Waits for the connection of a pinned snapshot; `None` for an exported one. GL3014 if the snapshot is lost.
    pub(super) async fn borrow_pinned(&self, name: &str) -> Result<Option<Held>> {
        if !name.starts_with(PINNED) {
            return Ok(None);
        }
        let holder = self.pinned.lock().get(name).and_then(Weak::upgrade);
        let holder = holder.ok_or_else(|| MeshError::new(ErrorCode::SnapshotLost, "the snapshot is no longer held"))?;
        Held::borrow_from(holder.lock_owned().await).await.map(Some)
    }

    async fn pin(&self, mut held: Held) -> Result<HeldSnapshot> {
        // The first query takes the snapshot.
        held.begin(REPEATABLE_READ, &format!("{KEEP_OPEN}; SELECT 1; SAVEPOINT {BORROWED}")).await?;
        let name = format!("{PINNED}{:032x}", rand::random::<u128>());
        let holder = Arc::new(Mutex::new(held));
        let mut pinned = self.pinned.lock();
        pinned.retain(|_, holder| holder.strong_count() > 0);
        pinned.insert(name.clone(), Arc::downgrade(&holder));
        Ok(HeldSnapshot { shared: SharedSnapshot { name, one_by_one: true }, held: Box::new(holder) })
    }

    /// Exports on `spare` if another connection may hold snapshots, otherwise in the transaction begun last.
    async fn export(&self, spare: Held) -> Result<HeldSnapshot> {
        let most = (spare.connections.capacity() / 4).clamp(EXPORTERS_MIN, EXPORTERS_MAX);
        let mut exporters = self.exporters.lock().await;
        exporters.retain(|holder| holder.strong_count() > 0);
        // The latest exporter is listed again only if it still works.
        let latest = if exporters.len() as u64 >= most { exporters.pop() } else { None };
        let holder = latest.and_then(|latest| latest.upgrade()).unwrap_or_else(|| Arc::new(Mutex::new(spare)));
        let exporting = async {
            let mut held = holder.lock().await;
            match held.session()? {
                session if session.in_transaction => session.text_rows(EXPORT).await,
                _ => held.begin(READ_COMMITTED, &format!("{KEEP_OPEN}; {EXPORT}")).await,
            }
        };
        let name = timeout(LEASE_WAIT_MAX, exporting).await.ok().transpose()?.and_then(first_field);
        let name = name.ok_or_else(|| MeshError::source_unreachable("the server did not answer"))?;
        exporters.push(Arc::downgrade(&holder));
        Ok(HeldSnapshot { shared: SharedSnapshot { name, one_by_one: false }, held: Box::new(holder) })
    }
}
