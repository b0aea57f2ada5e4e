//! What a transaction at `REPEATABLE READ` keeps: each lake table and each database as its first statement found it.
//!
//! INVARIANT: a snapshot occupies a connection and holds back the database's clean-up, so their number and age are
//! limited.

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use greylag_protocol::{ErrorCode, MeshError, Result, SourceName, messages::control::TableName};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

use super::{asking::Asker, snapshots::take, state::Query};
use crate::{ports::coordinator::Snapshot, task::TaskGuard};

/// Counts the snapshots that the transactions of one coordinator hold, by source.
#[derive(Default)]
pub struct SnapshotPermits(Mutex<BTreeMap<SourceName, Arc<Semaphore>>>);

impl SnapshotPermits {
    fn acquire(&self, source: &SourceName, most: u32) -> Result<OwnedSemaphorePermit> {
        let mut all = self.0.lock();
        all.retain(|_, permits| Arc::strong_count(permits) > 1);
        let permits = all.entry(source.clone()).or_insert_with(|| Arc::new(Semaphore::new(most as usize)));
        permits.clone().try_acquire_owned().map_err(|_| {
            let message = format!("{most} transactions hold a snapshot of it (`limits.transaction_snapshots_max`)");
            MeshError::new(ErrorCode::SourceBusy, message).of_source(source.clone())
        })
    }
}

type Guards = Arc<Mutex<Vec<Box<dyn Any + Send>>>>;

pub struct Kept {
    expires: Instant,
    versions: Mutex<BTreeMap<TableName, String>>,
    /// `None`: the source has no snapshots.
    databases: tokio::sync::Mutex<BTreeMap<SourceName, Option<Snapshot>>>,
    /// What keeps their snapshots alive.
    guards: Guards,
    /// Sources and tables of which the client knows that they are not pinned.
    told: Mutex<BTreeSet<String>>,
    _expiry: TaskGuard,
}

impl Kept {
    /// That of the statement's transaction, if it has one. GL3014 if it is too old.
    pub fn find(query: &Query) -> Result<Option<Arc<Self>>> {
        let Some(transaction) = query.session.options.transaction.0.upgrade() else { return Ok(None) };
        let age_ms = query.ctx().timing.transaction_age_ms;
        let kept = transaction.pinned.get_or_init(|| Arc::new(Self::begin(Duration::from_millis(age_ms)))).clone();
        let kept = kept.downcast::<Self>().map_err(|_| MeshError::internal("a transaction of another service"))?;
        if Instant::now() >= kept.expires {
            let message =
                format!("the transaction is older than {age_ms} ms (`timing.transaction_age_ms`); begin it again");
            return Err(MeshError::new(ErrorCode::SnapshotLost, message));
        }
        Ok(Some(kept))
    }

    fn begin(age: Duration) -> Self {
        let expires = Instant::now() + age;
        let guards = Guards::default();
        let held = Arc::downgrade(&guards);
        let expiry = TaskGuard::control(async move {
            sleep_until(expires).await;
            held.upgrade().iter().for_each(|guards| guards.lock().clear());
        });
        let (versions, databases, told) = Default::default();
        Self { expires, versions, databases, guards, told, _expiry: expiry }
    }

    /// Returns the version of a table that the session's transaction has read, if it is at `REPEATABLE READ`.
    pub fn find_version_read(session: &greylag_protocol::statement::Session, table: &TableName) -> Option<String> {
        session.options.transaction.0.upgrade()?.pinned.get()?.downcast_ref::<Self>()?.get_version(table)
    }

    pub fn get_version(&self, table: &TableName) -> Option<String> {
        self.versions.lock().get(table).cloned()
    }

    pub fn keep_version(&self, table: &TableName, version: &str) {
        self.versions.lock().entry(table.clone()).or_insert_with(|| version.to_owned());
    }

    /// The transaction's snapshot of a database, which the first call takes.
    pub async fn pin_database(&self, query: &Query, asker: Asker<'_>, source: &SourceName) -> Result<Option<Snapshot>> {
        let mut databases = self.databases.lock().await;
        if let Some(known) = databases.get(source) {
            return Ok(known.clone());
        }
        let permit = query.coordinator.snapshot_permits.acquire(source, asker.ctx.limits.transaction_snapshots_max)?;
        let snapshot = take(asker, source, self.expires).await?.map(|(snapshot, guard)| {
            self.guards.lock().push(Box::new((guard, permit)));
            snapshot
        });
        if snapshot.is_none() {
            self.note_unpinned(query, source.as_str());
        }
        databases.insert(source.clone(), snapshot.clone());
        Ok(snapshot)
    }

    /// Tells the client, once for each name.
    pub fn note_unpinned(&self, query: &Query, name: &str) {
        if self.told.lock().insert(name.to_owned())
            && let Some(transaction) = query.session.options.transaction.0.upgrade()
        {
            transaction.add_notice(format!("`{name}` cannot be pinned: each statement reads it as it is then"));
        }
    }
}
