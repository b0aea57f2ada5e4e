//! The object store in which stages keep their output, if the node has one: the names of its objects, and their deletion.
//! `kept` writes and reads them.
//!
//! An object is named `MESH/stages/NODE/NODE.EXPIRY.QUERY.RUN.REST`, after the coordinator of its run and the end of the
//! statement's time limit. The coordinator deletes the objects of every run that it does not have any more, so also
//! those from before a crash. Any node deletes the expired objects of a coordinator that does not come back.

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use futures::{StreamExt, TryStreamExt, stream};
use greylag_cluster::Mesh;
use greylag_protocol::{NodeId, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Notify, SetOnce},
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use crate::ports::{history::HistoryStore, worker::RunId};

/// The pause between two searches for the objects of all coordinators.
const SWEEP_INTERVAL: Duration = Duration::from_secs(300);
/// An upload of a cancelled attempt may arrive this long after the end of its run.
const LATE_UPLOAD_MAX: Duration = Duration::from_secs(5);
/// Objects are deleted this long after their expiry, because the clocks of nodes differ.
const EXPIRY_GRACE_MS: u64 = 60_000;
/// Longest time for which a stopping node deletes its objects.
const CLOSING_MAX: Duration = Duration::from_secs(3);
/// Most objects that are deleted at the same time.
const DELETIONS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct StageStore {
    store: SetOnce<Arc<dyn HistoryStore>>,
    /// The names of this node's runs that use the store.
    running: Mutex<BTreeSet<String>>,
    has_ended: Notify,
}

/// What the nodes of a run need to write and read its objects.
#[derive(Clone, Serialize, Deserialize)]
pub struct StoreAccess {
    /// The keys of the run's objects begin with this.
    pub prefix: String,
    /// The keys for encryption derive from this. It is never stored.
    pub secret: [u8; 32],
}

impl fmt::Debug for StoreAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreAccess").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

/// Keeps the objects of a run from being deleted, until it is dropped.
pub(crate) struct StoreLease {
    store: Arc<StageStore>,
    name: String,
    pub(crate) access: StoreAccess,
}

impl Drop for StoreLease {
    fn drop(&mut self) {
        self.store.running.lock().remove(&self.name);
        self.store.has_ended.notify_one();
    }
}

impl StageStore {
    /// The first store counts.
    pub(crate) fn set(&self, store: Arc<dyn HistoryStore>) {
        let _ = self.store.set(store);
    }

    pub(crate) fn get(&self) -> Option<&Arc<dyn HistoryStore>> {
        self.store.get()
    }

    /// Begins a run of this node that ends within `time_left`.
    pub(crate) fn lease(self: &Arc<Self>, mesh: &Mesh, run: RunId, time_left: Duration) -> StoreLease {
        let expiry_unix_ms = mesh.environment().clock.unix_ms().saturating_add(time_left.as_millis() as u64);
        let name = format!("{}.{expiry_unix_ms}.{}.{}", mesh.node().0, run.query.0, run.run);
        let prefix = format!("{}/{name}", name_own_folder(mesh));
        self.running.lock().insert(name.clone());
        StoreLease { store: self.clone(), name, access: StoreAccess { prefix, secret: rand::random() } }
    }

    /// Deletes what is not needed any more: at the start, after each run, and at intervals. It never returns.
    pub(crate) async fn keep_sweeping(self: Arc<Self>, mesh: Mesh) -> Result<()> {
        let store = self.store.wait().await;
        let all = name_folder(&mesh);
        let own = name_own_folder(&mesh);
        let mut ticks = interval(SWEEP_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut expects_late_uploads = false;
        loop {
            let folder = tokio::select! {
                biased;
                _ = ticks.tick() => &all,
                () = self.has_ended.notified() => {
                    expects_late_uploads = true;
                    &own
                }
                () = sleep(LATE_UPLOAD_MAX), if expects_late_uploads => {
                    expects_late_uploads = false;
                    &own
                }
            };
            if let Err(error) = self.sweep(store.as_ref(), &mesh, folder).await {
                tracing::warn!(%error, "the output of ended statements could not be deleted from `stages.store`");
            }
        }
    }

    /// Deletes the objects of all runs of this node, which is stopping and has ended its statements.
    pub(crate) async fn close(&self, mesh: &Mesh) {
        let Some(store) = self.get() else { return };
        self.running.lock().clear();
        let swept = timeout(CLOSING_MAX, self.sweep(store.as_ref(), mesh, &name_own_folder(mesh))).await;
        if !matches!(swept, Ok(Ok(()))) {
            tracing::warn!("the output of ended statements may remain in `stages.store` until it expires");
        }
    }

    async fn sweep(&self, store: &dyn HistoryStore, mesh: &Mesh, folder: &str) -> Result<()> {
        let objects = store.list(folder).await?;
        // The runs are read after the list is made, so a listed object of a run that is not among them is unused.
        let running = self.running.lock().clone();
        let now_unix_ms = mesh.environment().clock.unix_ms();
        let mut keys = Vec::new();
        for (file, _) in &objects {
            if let Some(name) = ObjectName::parse(file)
                && name.is_unused(mesh.node(), &running, now_unix_ms)
            {
                keys.push(format!("{}/{}/{file}", name_folder(mesh), name.coordinator.0));
            }
        }
        let delete = |key: String| async move { store.delete(&key).await };
        stream::iter(keys).map(Ok).try_for_each_concurrent(DELETIONS_MAX, delete).await
    }
}

fn name_folder(mesh: &Mesh) -> String {
    format!("{}/stages", mesh.id())
}

fn name_own_folder(mesh: &Mesh) -> String {
    format!("{}/{}", name_folder(mesh), mesh.node().0)
}

/// What the last segment of an object's key says.
struct ObjectName {
    coordinator: NodeId,
    expiry_unix_ms: u64,
    run: String,
}

impl ObjectName {
    /// Returns `None` for the objects of others, which are left alone.
    fn parse(file: &str) -> Option<Self> {
        let fields: Vec<&str> = file.splitn(5, '.').collect();
        let [coordinator, expiry, query, run, _] = fields[..] else { return None };
        query.parse::<uuid::Uuid>().ok()?;
        Some(Self {
            coordinator: NodeId(coordinator.parse().ok()?),
            expiry_unix_ms: expiry.parse().ok()?,
            run: [coordinator, expiry, query, run].join("."),
        })
    }

    fn is_unused(&self, own: NodeId, running: &BTreeSet<String>, now_unix_ms: u64) -> bool {
        if self.coordinator == own {
            return !running.contains(&self.run);
        }
        self.expiry_unix_ms.saturating_add(EXPIRY_GRACE_MS) < now_unix_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_of_ended_or_expired_runs_are_unused() {
        let query = uuid::Uuid::nil();
        let running = BTreeSet::from([format!("1.5000.{query}.1")]);
        let late = 5_001 + EXPIRY_GRACE_MS;
        for (file, now_unix_ms, is_unused) in [
            (format!("1.5000.{query}.1.2-0-1.index"), late, false),
            (format!("1.5000.{query}.2.2-0-1.index"), 0, true),
            (format!("2.5000.{query}.1.2-0-1.0"), late - 1, false),
            (format!("2.5000.{query}.1.2-0-1.0"), late, true),
            ("1.5000.notes.1.txt".to_owned(), late, false),
            (format!("1.5000.{query}.2"), late, false),
        ] {
            let found = ObjectName::parse(&file).is_some_and(|name| name.is_unused(NodeId(1), &running, now_unix_ms));
            assert_eq!(found, is_unused, "{file} at {now_unix_ms}");
        }
    }
}
