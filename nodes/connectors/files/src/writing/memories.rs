//! Commits to the table of memories. Changes that arrive during a commit share the next one: group commit.
//!
//! INVARIANT: a change is answered after its commit. A commit's run is the last `created` that it has given out, so
//! both grow in the order of commits, whatever the clocks of the edges say.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::{Duration, UNIX_EPOCH},
};

use delta_kernel::Snapshot;
use greylag_connectors_base::{errors::refused, threads::get_io_runtime};
use greylag_protocol::{
    ErrorCode, Result,
    memories::build_memory_schema,
    messages::write::MemoryChange,
    state::{MEMORIES, StoredVersion},
};
use tokio::sync::{Mutex, oneshot};

use super::{
    clean::{CHECKPOINT_EVERY, clean_table},
    folder::TableFolder,
    log::{FINGERPRINT, TableLog, TableVersion},
    report_conflict,
    segments::{Rewrite, is_segment},
};
use crate::{Context, store::join_path};

/// Unlike a view's table, this one cannot be computed again, so a new mesh takes it over.
const APPLICATION: &str = "greylag/memories";
/// Commits are frequent, and what is forgotten has to go.
const RETENTION_MAX: Duration = Duration::from_secs(300);
const CLEANING_PAUSE_MAX: Duration = Duration::from_secs(60);

type Waiting = (MemoryChange, oneshot::Sender<Result<u64>>);

pub(crate) struct MemoryTable {
    log: TableLog,
    /// Coordinators limit how many they send at a time.
    waiting: parking_lot::Mutex<Vec<Waiting>>,
    turn: Mutex<()>,
}

impl MemoryTable {
    /// Creates the table if there is none.
    pub(crate) async fn open(context: &Arc<Context>) -> Result<Arc<Self>> {
        let folder = TableFolder { context: context.clone(), path: join_path(context.store.get_path(), MEMORIES) };
        let retention = context.settings.retention.unwrap_or_default().min(RETENTION_MAX);
        let log = TableLog { folder, application: APPLICATION.into(), retention };
        let table = Arc::new(Self { log, waiting: Default::default(), turn: Mutex::new(()) });
        table.read_base().await?;
        let pause = retention.clamp(Duration::from_secs(1), CLEANING_PAUSE_MAX);
        get_io_runtime()?.spawn(keep_clean(Arc::downgrade(&table), pause));
        Ok(table)
    }

    /// Returns the number of deleted memories. After GL3017 it may or may not have been made.
    pub(crate) async fn apply_change(&self, change: MemoryChange) -> Result<u64> {
        let (sender, mut outcome) = oneshot::channel();
        self.waiting.lock().push((change, sender));
        tokio::select! {
            biased;
            outcome = &mut outcome => return outcome.map_err(|_| report_conflict())?,
            _turn = self.turn.lock() => self.commit_waiting().await,
        }
        outcome.await.map_err(|_| report_conflict())?
    }

    async fn commit_waiting(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let (changes, senders): (Vec<_>, Vec<_>) = waiting.into_iter().filter(|(_, to)| !to.is_closed()).unzip();
        let outcomes = self.commit_changes(&changes).await.unwrap_or_else(|error| vec![Err(error); changes.len()]);
        // A caller may have left.
        senders.into_iter().zip(outcomes).for_each(|(sender, outcome)| drop(sender.send(outcome)));
    }

    async fn commit_changes(&self, changes: &[MemoryChange]) -> Result<Vec<Result<u64>>> {
        let mut base = self.read_base().await?;
        while let Some(foreign) = base.files.iter().find(|file| !is_segment(file)) {
            let mut rewrite = Rewrite::new(&self.log.folder, base.version.run + 1);
            rewrite.split_by_owner(foreign).await?;
            base = self.commit_rewrite(&base, rewrite).await?;
        }
        let first = (UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64).max(base.version.run + 1);
        let mut rewrite = Rewrite::new(&self.log.folder, first + changes.len() as u64);
        let (mut owners, mut outcomes) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        (first..).zip(changes).for_each(|timed| owners.entry(&timed.1.owner).or_default().push(timed));
        for (owner, own) in owners {
            // A damaged file fails only its owner.
            let applied = rewrite.apply_changes(&base.files, owner, &own).await;
            let applied = applied.unwrap_or_else(|error| vec![Err(error); own.len()]);
            outcomes.extend(own.iter().map(|(created, _)| *created).zip(applied));
        }
        if !rewrite.added.is_empty() || !rewrite.removed.is_empty() {
            let latest = self.commit_rewrite(&base, rewrite).await?;
            if latest.version.number % CHECKPOINT_EVERY == 0 {
                self.clean_files(&latest).await;
            }
        }
        Ok(outcomes.into_values().collect())
    }

    async fn commit_rewrite(&self, base: &TableVersion, rewrite: Rewrite<'_>) -> Result<TableVersion> {
        let version = StoredVersion { number: base.version.number + 1, run: rewrite.run, ..base.version.clone() };
        let actions = self.log.write_actions(&version, &build_memory_schema(), &rewrite.removed, &rewrite.added)?;
        self.log.commit(version.number, actions).await
    }

    async fn read_base(&self) -> Result<TableVersion> {
        if let Some(latest) = self.log.read_latest().await? {
            return Ok(latest);
        }
        match self.log.create_table(&build_memory_schema(), MEMORIES.into()).await {
            Err(error) if error.code == ErrorCode::WriteConflict => self.log.read_version(None).await,
            created => created,
        }
    }

    async fn clean_files(&self, latest: &TableVersion) {
        if let Err(error) = clean_table(&self.log, latest, latest.version.number).await {
            tracing::warn!(%error, "former files of memories could not be deleted");
        }
    }
}

/// GL3003 for memories in any other place than that for which decisions add the owner's filter.
pub(crate) fn check_privacy(context: &Context, folder: &str, table: &Snapshot) -> Result<()> {
    let has_memories = table.table_properties().unknown_properties.get(FINGERPRINT).is_some_and(|of| of == MEMORIES);
    if has_memories && !(context.settings.has_memories && folder == join_path(context.store.get_path(), MEMORIES)) {
        return Err(refused("the table has private memories, which only a source with `memories: true` shows"));
    }
    Ok(())
}

/// What was forgotten goes even if nobody writes again. Ends with the table.
async fn keep_clean(table: Weak<MemoryTable>, pause: Duration) {
    loop {
        tokio::time::sleep(pause).await;
        let Some(table) = table.upgrade() else { return };
        let _turn = table.turn.lock().await;
        if let Ok(Some(latest)) = table.log.read_latest().await {
            table.clean_files(&latest).await;
        }
    }
}
