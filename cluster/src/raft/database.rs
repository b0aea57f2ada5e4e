//! The redb file of a node's log: its tables, how it is opened and loaded, and how a group of writes becomes one
//! durable transaction. Everything here blocks; nothing here waits for a task.
//!
//! | table | key | value |
//! |---|---|---|
//! | `log` | index | entry |
//! | `meta` | `format`, `node`, `vote`, `committed`, `purged` | that value |
//! | `snapshot` | `meta`, `data` | the one current snapshot |
//!
//! Values are stored with their digest, except `format` and `node`.
//!
//! INVARIANT: the entries are consecutive and start right after `purged`. `committed` may be older than what was
//! committed, never newer.

use std::{collections::BTreeMap, fmt::Display, io, ops::Bound};

use greylag_protocol::{ErrorCode, MeshError, NodeId, Result, wire};
use redb::{BackendError, Database, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition};
use serde::de::DeserializeOwned;

use super::types::{ENTRY_BYTES_MAX, Entry, LogId, SnapshotMeta, Vote};
use crate::{
    digest::{unchanged, with_digest},
    environment::Disk,
    state::SNAPSHOT_BYTES_MAX,
};

pub(crate) const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
pub(crate) const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
pub(crate) const SNAPSHOT: TableDefinition<&str, &[u8]> = TableDefinition::new("snapshot");

pub(crate) const META_KEYS: [&str; 5] = ["format", "node", "vote", "committed", "purged"];

pub(crate) const FILE: &str = "raft.redb";
/// Format of the file.
pub(crate) const FORMAT: u64 = 4;
/// Length of redb's magic number at the start of each file, which is never all zero.
const HEAD_BYTES: usize = 9;
/// redb's page cache, bytes. Entries are read from memory, so the cache only helps writes.
const CACHE_BYTES: usize = 4 << 20;
/// Largest value of `meta`, and of a snapshot's description (which names every member), bytes.
pub(super) const META_BYTES_MAX: usize = 1 << 20;

/// The contents of a log file.
#[derive(Debug, Default)]
pub(crate) struct Content {
    /// Entries with their encoded sizes.
    pub entries: BTreeMap<u64, (Entry, usize)>,
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub snapshot: Option<(SnapshotMeta, Vec<u8>)>,
}

/// One encoded write.
#[derive(Debug)]
pub(crate) enum Change {
    Append(Vec<(u64, Vec<u8>)>),
    Vote(Vec<u8>),
    Committed(Vec<u8>),
    /// Deletes the entries from this index on.
    TruncateFrom(u64),
    /// Deletes the entries up to this index, and stores the id of the last one.
    Purge(u64, Vec<u8>),
    Snapshot {
        meta: Vec<u8>,
        data: Vec<u8>,
    },
}

/// Opens or creates the log file of `node` and loads it. Repairs what a crash has left.
///
/// An empty second file marks the log file as completely created. Without the mark, a log file without a header comes
/// from an interrupted creation and is created again; with the mark it is damaged, which is an error.
pub(super) fn open(disk: &dyn Disk, name: &str, node: NodeId) -> Result<(Database, Content)> {
    let failed = |e: io::Error| broken(format!("`{name}` could not be opened: {e}"));
    let mark = name_mark(name);
    let made = disk.read(&mark).map_err(failed)?.is_some();
    let backend = disk.database(name).map_err(failed)?;
    if !made {
        clear_unmade(backend.as_ref()).map_err(failed)?;
    }
    let opened = open_file(backend, node)?;
    if !made {
        disk.write(&mark, b"", false).map_err(failed)?;
    }
    Ok(opened)
}

pub(crate) fn name_mark(name: &str) -> String {
    format!("{name}.made")
}

/// Reopens the file after a write to it has failed.
pub(super) fn reopen(disk: &dyn Disk, name: &str) -> Result<Database, redb::Error> {
    Ok(Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(Backend(disk.database(name)?))?)
}

/// Empties a file whose creation redb did not finish: redb writes the header last.
fn clear_unmade(backend: &dyn StorageBackend) -> io::Result<()> {
    let mut head = [0; HEAD_BYTES];
    if backend.len()? >= HEAD_BYTES as u64 {
        backend.read(0, &mut head)?;
    }
    if backend.len()? > 0 && head == [0; HEAD_BYTES] {
        backend.set_len(0)?;
        backend.sync_data()?;
    }
    Ok(())
}

pub(crate) fn open_file(backend: Box<dyn StorageBackend>, node: NodeId) -> Result<(Database, Content)> {
    let database = Database::builder()
        .set_cache_size(CACHE_BYTES)
        .create_with_backend(Backend(backend))
        .map_err(|e| unusable("the log could not be opened", e.into()))?;
    prepare(&database, node)?;
    let content = read(&database)?;
    Ok((database, checked(content)?))
}

/// Creates the tables, and checks that the file belongs to this node and has a known format.
fn prepare(database: &Database, node: NodeId) -> Result<()> {
    // In fixed width, so that other formats are recognised.
    let number = |value: &[u8]| value.try_into().map(u64::from_le_bytes).map_err(|_| damaged("it has no valid format"));
    let failed = |e: redb::Error| unusable("cannot initialize the log", e);
    let write = database.begin_write().map_err(|e| failed(e.into()))?;
    {
        write.open_table(LOG).map_err(|e| failed(e.into()))?;
        write.open_table(SNAPSHOT).map_err(|e| failed(e.into()))?;
        let mut meta = write.open_table(META).map_err(|e| failed(e.into()))?;
        for (key, expected, otherwise) in
            [("format", FORMAT, "another release wrote it"), ("node", node.0, "it is another node's log")]
        {
            let known = meta.get(key).map_err(|e| failed(e.into()))?.map(|v| number(v.value())).transpose()?;
            match known {
                None => drop(meta.insert(key, &expected.to_le_bytes()[..]).map_err(|e| failed(e.into()))?),
                Some(known) if known == expected => {}
                Some(known) => {
                    return Err(MeshError::invalid_config(format!(
                        "the log has {key} {known}, not {expected}: {otherwise}"
                    )));
                }
            }
        }
    }
    write.commit().map_err(|e| failed(e.into()))
}

fn read(database: &Database) -> Result<Content> {
    let failed = |e: redb::Error| unusable("cannot read the log", e);
    let read = database.begin_read().map_err(|e| failed(e.into()))?;
    let meta = read.open_table(META).map_err(|e| failed(e.into()))?;
    let snapshot = read.open_table(SNAPSHOT).map_err(|e| failed(e.into()))?;
    let log = read.open_table(LOG).map_err(|e| failed(e.into()))?;
    // A vote whose key has changed would be missing without a trace.
    for row in meta.iter().map_err(|e| failed(e.into()))? {
        let (key, _) = row.map_err(|e| failed(e.into()))?;
        if !META_KEYS.contains(&key.value()) {
            return Err(damaged("a key has changed since it was written"));
        }
    }

    let mut content = Content {
        vote: value(&meta, "vote")?,
        committed: value(&meta, "committed")?,
        purged: value(&meta, "purged")?,
        ..Content::default()
    };
    if let Some(described) = value(&snapshot, "meta")? {
        let data = snapshot.get("data").map_err(|e| failed(e.into()))?;
        let data = data.ok_or_else(|| damaged("a snapshot has a description but no data"))?;
        content.snapshot = Some((described, stored(data.value())?.to_vec()));
    }
    for row in log.iter().map_err(|e| failed(e.into()))? {
        let (index, entry) = row.map_err(|e| failed(e.into()))?;
        let bytes = stored(entry.value())?;
        content.entries.insert(index.value(), (decoded(bytes, ENTRY_BYTES_MAX)?, bytes.len()));
    }
    Ok(content)
}

fn value<T: DeserializeOwned>(table: &impl ReadableTable<&'static str, &'static [u8]>, key: &str) -> Result<Option<T>> {
    let found = table.get(key).map_err(|e| unusable("cannot read the log", e.into()))?;
    found.map(|bytes| decoded(stored(bytes.value())?, META_BYTES_MAX)).transpose()
}

/// What was stored with its digest.
fn stored(bytes: &[u8]) -> Result<&[u8]> {
    unchanged(bytes).ok_or_else(|| damaged("a value has changed since it was written"))
}

fn decoded<T: DeserializeOwned>(bytes: &[u8], limit: usize) -> Result<T> {
    wire::decode(bytes, limit).map_err(|error| match error.code {
        ErrorCode::ProtocolVersion => {
            MeshError::new(error.code, format!("a later release wrote the log: {}", error.message))
        }
        _ => damaged(error.message),
    })
}

fn checked(mut content: Content) -> Result<Content> {
    let first = content.purged.map_or(0, |id| id.index + 1);
    for (expected, (index, (entry, _))) in (first..).zip(&content.entries) {
        if *index != expected || entry.log_id.index != expected {
            return Err(damaged(format_args!("entry {index} is where {expected} should be")));
        }
    }
    // After a crash, `committed` may refer to entries that were not written. An older value is always safe.
    let last = content.entries.last_key_value().map(|(_, (entry, _))| entry.log_id).or(content.purged);
    let covered = content.snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id);
    content.committed = content.committed.min(last.max(covered));
    Ok(content)
}

/// Makes all changes durable, in order, in one transaction; either all or none of them.
pub(crate) fn commit(database: &Database, changes: &[Change]) -> Result<(), redb::Error> {
    let write = database.begin_write()?;
    {
        let mut log = write.open_table(LOG)?;
        let mut meta = write.open_table(META)?;
        let mut snapshot = write.open_table(SNAPSHOT)?;
        for change in changes {
            match change {
                Change::Append(entries) => {
                    for (index, entry) in entries {
                        log.insert(*index, &*with_digest(entry))?;
                    }
                }
                Change::Vote(vote) => {
                    meta.insert("vote", &*with_digest(vote))?;
                }
                Change::Committed(committed) => {
                    meta.insert("committed", &*with_digest(committed))?;
                }
                Change::TruncateFrom(index) => log.retain_in(*index.., |_, _| false)?,
                Change::Purge(index, id) => {
                    log.retain_in(..=*index, |_, _| false)?;
                    meta.insert("purged", &*with_digest(id))?;
                }
                Change::Snapshot { meta, data } => {
                    snapshot.insert("meta", &*with_digest(meta))?;
                    snapshot.insert("data", &*with_digest(data))?;
                }
            }
        }
    }
    write.commit()?;
    Ok(())
}

/// Every peer would reject a snapshot over the limit, so report the error here.
pub(super) fn check_snapshot(data: &[u8]) -> Result<()> {
    if data.len() > SNAPSHOT_BYTES_MAX + 2 {
        return Err(broken(format!("a snapshot of {} bytes is over its limit", data.len())));
    }
    Ok(())
}

fn broken(message: String) -> MeshError {
    MeshError::internal(message)
}

fn damaged(why: impl Display) -> MeshError {
    MeshError::new(ErrorCode::DataDamaged, format!("the log is damaged: {why}"))
}

/// An error of redb, which may have found damage itself.
fn unusable(what: &str, error: redb::Error) -> MeshError {
    match error {
        redb::Error::Corrupted(why) => damaged(why),
        redb::Error::Io(error) if super::is_full(&error) => {
            MeshError::new(ErrorCode::DiskFull, format!("{what}: {error}"))
        }
        error => broken(format!("{what}: {error}")),
    }
}

/// redb takes a storage backend by value, but the environment returns a boxed one.
#[derive(Debug)]
struct Backend(Box<dyn StorageBackend>);

impl StorageBackend for Backend {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
    fn close(&self) -> io::Result<()> {
        self.0.close()
    }
    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.try_lock_range(start, end)
    }
    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.try_lock_shared_range(start, end)
    }
    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.lock_range(start, end)
    }
    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.lock_shared_range(start, end)
    }
    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.unlock_range(start, end)
    }
    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.query_lock_range(start, end)
    }
}
