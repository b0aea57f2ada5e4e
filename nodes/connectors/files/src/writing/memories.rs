//! Commits changes to the table of memories. Changes that arrive during a commit share the next one (group commit).
//!
//! This table has no scheduled runs. Where the commit of a view stores its run, a commit of memories stores its *time
//! bound*: a time in microseconds that no `created` value given out so far exceeds. The next commit gives out only
//! later times.
//!
//! INVARIANT: a change is answered only after its commit. Time bounds and `created` values grow in the order of the
//! commits, whatever the clocks of the edges say.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::{Duration, UNIX_EPOCH},
};

use datafusion::common::ScalarValue;
use delta_kernel::Snapshot;
use greylag_connectors_base::threads::get_io_runtime;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    memories::{Erasure, Reassignment, build_memory_schema},
    messages::write::MemoryChange,
    state::MEMORIES,
};
use tokio::sync::{Mutex, oneshot};

use super::{
    clean::{CHECKPOINT_EVERY, clean_table},
    definition::FINGERPRINT,
    errors::report_conflict,
    features::{Effect, refuse_demand},
    folder::TableFolder,
    log::{Commit, TableLog, TableVersion},
    pruning::{FileBounds, SoughtValues},
    segments::{CREATED_COLUMN, Rewrite, TimedChange, is_segment, refuse_type},
};
use crate::{Context, store::join_path, table::Wanted};

/// The application id of all commits. It names no mesh: unlike a view's table, this one cannot be computed again, so a
/// new mesh has to be able to take it over.
const APPLICATION: &str = "greylag/memories";
/// Longest time for which replaced versions stay. Commits are frequent, and forgotten memories have to leave the disk.
const RETENTION_MAX: Duration = Duration::from_secs(300);
const CLEANING_PAUSE_MIN: Duration = Duration::from_secs(1);
const CLEANING_PAUSE_MAX: Duration = Duration::from_secs(60);

pub(crate) struct MemoryTable {
    log: TableLog,
    /// The changes for the next commit. The queue is bounded, because coordinators limit how many they send at a time.
    waiting: parking_lot::Mutex<Vec<WaitingChange>>,
    /// The lock of the one task that commits or cleans.
    turn: Mutex<()>,
}

struct WaitingChange {
    change: MemoryChange,
    /// The channel for the number of deleted memories.
    reply: oneshot::Sender<Result<u64>>,
}

impl MemoryTable {
    /// Opens the table, or creates it if there is none, and starts the task that cleans it.
    pub(crate) async fn open(context: &Arc<Context>) -> Result<Arc<Self>> {
        let folder = TableFolder { context: context.clone(), path: join_path(context.store.get_path(), MEMORIES) };
        let retention = context.settings.retention.unwrap_or_default().min(RETENTION_MAX);
        let log = TableLog { folder, application: APPLICATION.into(), retention, has_one_writer: true };
        let table = Arc::new(Self { log, waiting: Default::default(), turn: Mutex::new(()) });
        table.read_or_create().await?;
        let pause = retention
            .min(context.settings.memory_ttl.unwrap_or(retention))
            .clamp(CLEANING_PAUSE_MIN, CLEANING_PAUSE_MAX);
        get_io_runtime()?.spawn(keep_clean(Arc::downgrade(&table), pause));
        Ok(table)
    }

    /// Commits a change, and returns how many memories it has deleted. After GL3017 it is unknown whether the change
    /// was made.
    pub(crate) async fn apply_change(&self, change: MemoryChange) -> Result<u64> {
        let (reply, mut outcome) = oneshot::channel();
        self.waiting.lock().push(WaitingChange { change, reply });
        // Either another caller commits this change with its own, or this caller gets the turn and commits for all. The
        // channel closes without a reply if the committing caller is cancelled.
        tokio::select! {
            biased;
            outcome = &mut outcome => return outcome.map_err(|_| report_conflict())?,
            _turn = self.turn.lock() => self.commit_waiting().await,
        }
        outcome.await.map_err(|_| report_conflict())?
    }

    /// Gives memories to the subjects of an issuer, with one commit for each segment. Returns how many have moved.
    pub(crate) async fn reassign(&self, reassignment: &Reassignment) -> Result<u64> {
        let _turn = self.turn.lock().await;
        let mut latest = self.split_foreign_files(self.read_or_create().await?).await?;
        let mut moved = 0;
        for segment in latest.files.clone() {
            let mut rewrite = self.begin_rewrite(&latest, get_time_bound(&latest) + 1)?;
            moved += rewrite.reassign_segment(&segment, &latest.files, reassignment).await?;
            if !rewrite.is_empty() {
                latest = self.commit_rewrite(&latest, rewrite).await?;
            }
        }
        Ok(moved)
    }

    /// Deletes the memories of the owners that an administrator has named, and returns how many there were.
    pub(crate) async fn erase(&self, erasure: &Erasure) -> Result<u64> {
        let _turn = self.turn.lock().await;
        let latest = self.split_foreign_files(self.read_or_create().await?).await?;
        let mut rewrite = self.begin_rewrite(&latest, get_time_bound(&latest) + 1)?;
        for segment in &latest.files {
            let owner: Vec<Option<String>> =
                serde_json::from_str(&rewrite.read_owner(segment).await?).unwrap_or_default();
            if erasure.covers(&owner) {
                rewrite.removed.push(segment.clone());
            }
        }
        let erased = rewrite.removed.iter().map(|segment| segment.rows).sum();
        if !rewrite.is_empty() {
            self.commit_rewrite(&latest, rewrite).await?;
        }
        Ok(erased)
    }

    /// Deletes the memories that are older than `memory_ttl`. The caller must hold the turn.
    async fn expire_memories(&self, latest: TableVersion) -> Result<()> {
        let Some(ttl) = self.log.folder.context.settings.memory_ttl else { return Ok(()) };
        let latest = self.split_foreign_files(latest).await?;
        let oldest_unix_us = UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(ttl).as_micros() as i64;
        let created =
            latest.definition.columns.field_with_name(CREATED_COLUMN).map_err(|_| refuse_type(CREATED_COLUMN))?;
        let greatest = ScalarValue::from(oldest_unix_us).cast_to(created.data_type()).ok();
        let bounds = FileBounds::read(&self.log, &latest).await?;
        let mut segments = latest.files.iter().collect();
        bounds.narrow(&mut segments, created, &SoughtValues { greatest, has_values: true, ..SoughtValues::default() });

        let mut rewrite = self.begin_rewrite(&latest, get_time_bound(&latest) + 1)?;
        for segment in segments {
            // A damaged segment must not keep the others from expiring.
            if let Err(error) =
                rewrite.expire_segment(segment, oldest_unix_us, !bounds.describes(segment, created)).await
            {
                tracing::warn!(%error, "expired memories could not be deleted");
            }
        }
        if !rewrite.is_empty() {
            self.commit_rewrite(&latest, rewrite).await?;
        }
        Ok(())
    }

    /// Commits the changes whose callers still wait, and answers each. The caller must hold the turn.
    async fn commit_waiting(&self) {
        let mut waiting = std::mem::take(&mut *self.waiting.lock());
        waiting.retain(|waiting| !waiting.reply.is_closed());
        let changes: Vec<&MemoryChange> = waiting.iter().map(|waiting| &waiting.change).collect();
        let outcomes = match self.commit_changes(&changes).await {
            Ok(outcomes) => outcomes,
            Err(error) => vec![Err(error); changes.len()],
        };
        for (waiting, outcome) in waiting.into_iter().zip(outcomes) {
            // The caller may have left during the commit.
            let _ = waiting.reply.send(outcome);
        }
    }

    /// Applies the changes in one commit, and returns the outcome of each in the same order.
    async fn commit_changes(&self, changes: &[&MemoryChange]) -> Result<Vec<Result<u64>>> {
        let base = self.split_foreign_files(self.read_or_create().await?).await?;
        let now_unix_us = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        let first_unix_us = now_unix_us.max(get_time_bound(&base) + 1);
        let mut rewrite = self.begin_rewrite(&base, first_unix_us + changes.len() as u64)?;
        let mut outcomes_by_time = BTreeMap::new();
        for (owner, own_changes) in group_by_owner(changes, first_unix_us) {
            let outcomes = match rewrite.apply_changes(&base.files, owner, &own_changes).await {
                Ok(outcomes) => outcomes,
                // A damaged file fails only the changes of its owner.
                Err(error) => vec![Err(error); own_changes.len()],
            };
            for (change, outcome) in own_changes.iter().zip(outcomes) {
                outcomes_by_time.insert(change.created_unix_us, outcome);
            }
        }
        if !rewrite.is_empty() {
            let latest = self.commit_rewrite(&base, rewrite).await?;
            if latest.version.number % CHECKPOINT_EVERY == 0 {
                self.clean_files(&latest).await;
            }
        }
        Ok(outcomes_by_time.into_values().collect())
    }

    /// Replaces each file that another program has written by segments, with one commit for each file. Returns the
    /// version that has only segments.
    async fn split_foreign_files(&self, mut latest: TableVersion) -> Result<TableVersion> {
        while let Some(foreign) = latest.files.iter().find(|file| !is_segment(file)) {
            let mut rewrite = self.begin_rewrite(&latest, get_time_bound(&latest) + 1)?;
            rewrite.split_by_owner(foreign).await?;
            latest = self.commit_rewrite(&latest, rewrite).await?;
        }
        Ok(latest)
    }

    fn begin_rewrite(&self, base: &TableVersion, time_bound_unix_us: u64) -> Result<Rewrite<'_>> {
        let definition = &base.definition;
        if !definition.get_partition_columns().is_empty() {
            return refuse_demand(&self.log.folder.path, "partitions");
        }
        let own_columns = build_memory_schema();
        if let Some(lost) = own_columns.fields().iter().find(|own| definition.columns.index_of(own.name()).is_err()) {
            return Err(refuse_type(lost.name()));
        }
        Ok(Rewrite::new(&self.log.folder, definition.columns.clone(), time_bound_unix_us))
    }

    async fn commit_rewrite(&self, base: &TableVersion, rewrite: Rewrite<'_>) -> Result<TableVersion> {
        let effect = match (rewrite.removed.is_empty(), rewrite.added.is_empty()) {
            (true, _) => Effect::Keeps,
            (false, true) => Effect::DropsFiles,
            (false, false) => Effect::RewritesFiles,
        };
        let commit = Commit {
            run: rewrite.time_bound_unix_us,
            definition: &base.definition,
            removed: &rewrite.removed,
            added: &rewrite.added,
            effect,
            is_compaction: false,
        };
        self.log.commit(base, &commit).await
    }

    /// Returns the latest version, after creating the table if there is none.
    async fn read_or_create(&self) -> Result<TableVersion> {
        if let Some(latest) = self.log.read_latest().await? {
            return Ok(latest);
        }
        match self.log.create_table(&build_memory_schema(), &[], MEMORIES.into()).await {
            // Another edge has created the table in the meantime.
            Err(error) if error.code == ErrorCode::WriteConflict => self.log.read_wanted(Wanted::Latest).await,
            created => created,
        }
    }

    async fn clean_files(&self, latest: &TableVersion) {
        if let Err(error) = clean_table(&self.log, latest, latest.version.number).await {
            tracing::warn!(%error, "former files of memories could not be deleted");
        }
    }
}

/// Fails with GL3003 for a table of memories that is read through any other source or folder than its own. Only there
/// do policy decisions add the filter on the owner.
pub(crate) fn check_privacy(context: &Context, folder: &str, table: &Snapshot) -> Result<()> {
    if table.table_properties().unknown_properties.get(FINGERPRINT).is_none_or(|fingerprint| fingerprint != MEMORIES) {
        return Ok(());
    }
    if context.settings.has_memories && folder == join_path(context.store.get_path(), MEMORIES) {
        return Ok(());
    }
    Err(MeshError::source_refused("the table has private memories, which only a source with `memories: true` shows"))
}

/// Returns the time bound of a version, which is stored as its run.
fn get_time_bound(table: &TableVersion) -> u64 {
    table.version.run
}

/// Gives the changes consecutive times from `first_unix_us` on, and groups them by owner.
fn group_by_owner<'a>(changes: &[&'a MemoryChange], first_unix_us: u64) -> BTreeMap<&'a str, Vec<TimedChange<'a>>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (created_unix_us, change) in (first_unix_us..).zip(changes.iter().copied()) {
        groups.entry(change.owner.as_str()).or_default().push(TimedChange { created_unix_us, change });
    }
    groups
}

/// Cleans the table regularly, so that forgotten and expired memories leave the disk even if nobody writes again. The
/// task ends when the table is dropped.
async fn keep_clean(table: Weak<MemoryTable>, pause: Duration) {
    loop {
        tokio::time::sleep(pause).await;
        let Some(table) = table.upgrade() else { return };
        let _turn = table.turn.lock().await;
        let Ok(Some(latest)) = table.log.read_latest().await else { continue };
        table.clean_files(&latest).await;
        if let Err(error) = table.expire_memories(latest).await {
            tracing::warn!(%error, "expired memories could not be deleted");
        }
    }
}
