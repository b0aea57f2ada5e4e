//! A folder in memory that can simulate disk faults: a full disk, failing calls, and a power cut that keeps any part of
//! the unsynced bytes.
//!
//! Used by nodes on a simulated disk, and by the tests of the log.

use std::{
    collections::BTreeMap,
    io::{self, Cursor, Read},
    ops::Range,
    sync::Arc,
};

use parking_lot::Mutex;

use super::storage::{AuditFiles, AuditStorage};

/// Faults of the disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// Bytes that still fit; `None`: no limit. A larger write is incomplete.
    pub room: Option<u64>,
    /// Syncing fails.
    pub sync_fails: bool,
    /// Truncating fails.
    pub truncate_fails: bool,
}

#[derive(Debug, Default)]
struct State {
    files: BTreeMap<String, Content>,
    faults: DiskFaults,
    syncs: u64,
}

#[derive(Debug, Default, Clone)]
struct Content {
    bytes: Vec<u8>,
    /// Bytes that survive a power cut.
    synced: usize,
}

/// Clones share one folder.
#[derive(Debug, Clone, Default)]
pub struct MemoryStorage(Arc<Mutex<State>>);

impl MemoryStorage {
    pub fn set_faults(&self, faults: DiskFaults) {
        self.0.lock().faults = faults;
    }

    /// Number of syncs.
    pub fn syncs(&self) -> u64 {
        self.0.lock().syncs
    }

    /// Simulates a power cut after which this many unsynced bytes of each file are left.
    pub fn cut_power(&self, kept: usize) {
        for content in self.0.lock().files.values_mut() {
            let length = content.bytes.len().min(content.synced + kept);
            content.bytes.truncate(length);
            content.synced = length;
        }
    }

    /// Simulates a power cut after which each file has its full length, but zeros in this range of its unsynced bytes.
    pub fn tear(&self, hole: Range<usize>) {
        for content in self.0.lock().files.values_mut() {
            let end = &mut content.bytes[content.synced..];
            let (from, to) = (hole.start.min(end.len()), hole.end.min(end.len()));
            end[from..to].fill(0);
            content.synced = content.bytes.len();
        }
    }

    pub fn content(&self, name: &str) -> Option<Vec<u8>> {
        self.0.lock().files.get(name).map(|c| c.bytes.clone())
    }

    /// Replaces a file, whatever its content; `None` removes it.
    pub fn put(&self, name: &str, content: Option<Vec<u8>>) {
        let mut state = self.0.lock();
        match content {
            Some(bytes) => {
                let synced = bytes.len();
                state.files.insert(name.into(), Content { bytes, synced });
            }
            None => {
                state.files.remove(name);
            }
        }
    }

    /// A copy of the folder, on a healthy disk.
    pub fn copied(&self) -> Self {
        let files = self.0.lock().files.clone();
        Self(Arc::new(Mutex::new(State { files, ..State::default() })))
    }
}

impl State {
    fn file(&mut self, name: &str) -> io::Result<&mut Content> {
        self.files.get_mut(name).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl AuditFiles for MemoryStorage {
    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().files.keys().cloned().collect())
    }

    fn bytes(&self, name: &str) -> io::Result<u64> {
        Ok(self.0.lock().file(name)?.bytes.len() as u64)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(Cursor::new(self.0.lock().file(name)?.bytes.clone())))
    }
}

impl AuditStorage for MemoryStorage {
    fn create(&mut self, name: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        if state.faults.room == Some(0) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if state.files.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        state.files.insert(name.into(), Content::default());
        Ok(())
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.0.lock();
        let fits = state.faults.room.map_or(bytes.len(), |room| bytes.len().min(room as usize));
        if let Some(room) = &mut state.faults.room {
            *room -= fits as u64;
        }
        state.file(name)?.bytes.extend_from_slice(&bytes[..fits]);
        if fits < bytes.len() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let mut state = self.0.lock();
        if state.faults.sync_fails {
            return Err(io::Error::other("the disk does not sync"));
        }
        state.syncs += 1;
        let content = state.file(name)?;
        content.synced = content.bytes.len();
        Ok(())
    }

    fn truncate(&mut self, name: &str, bytes: u64) -> io::Result<()> {
        let mut state = self.0.lock();
        if state.faults.truncate_fails {
            return Err(io::Error::other("the disk does not truncate"));
        }
        let content = state.file(name)?;
        content.bytes.truncate(bytes as usize);
        content.synced = content.synced.min(content.bytes.len());
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.0.lock().file(name)?;
        self.0.lock().files.remove(name);
        Ok(())
    }
}
