//! The tables of a log file of any format, with their values as bytes. redb writes to every file that it opens, so it
//! gets a copy in memory.

use std::{collections::BTreeMap, io, sync::Arc};

use greylag_protocol::{MeshError, NodeId, Result};
use redb::{Database, ReadableDatabase, ReadableTable, StorageBackend, backends::InMemoryBackend};

use super::report_damage;
use crate::{
    digest::unchanged,
    environment::Disk,
    raft::database::{self, Change, FILE, LOG, META, SNAPSHOT},
};

#[derive(Default)]
pub(super) struct LogImage {
    pub meta: BTreeMap<String, Vec<u8>>,
    pub snapshot: BTreeMap<String, Vec<u8>>,
    pub entries: Vec<Vec<u8>>,
}

impl LogImage {
    /// `None` if the file is empty.
    pub(super) fn read(disk: &dyn Disk) -> Result<Option<Self>> {
        let bytes = disk.database(FILE).and_then(|file| read_whole(file.as_ref()));
        let bytes = bytes.map_err(|error| MeshError::internal(error.to_string()))?;
        if bytes.is_empty() { Ok(None) } else { Self::read_tables(bytes).map(Some).map_err(report_damage) }
    }

    fn read_tables(bytes: Vec<u8>) -> Result<Self, redb::Error> {
        let copy = InMemoryBackend::new();
        copy.set_len(bytes.len() as u64)?;
        copy.write(0, &bytes)?;
        drop(bytes);
        let database = Database::builder().create_with_backend(copy)?;
        let (read, mut image) = (database.begin_read()?, Self::default());
        for (table, values) in [(META, &mut image.meta), (SNAPSHOT, &mut image.snapshot)] {
            for row in read.open_table(table)?.iter()? {
                let (key, value) = row?;
                values.insert(key.value().to_owned(), value.value().to_vec());
            }
        }
        for row in read.open_table(LOG)?.iter()? {
            image.entries.push(row?.1.value().to_vec());
        }
        Ok(image)
    }

    /// `format` or `node`, which all formats store alike.
    pub(super) fn read_number(&self, key: &str) -> Result<u64> {
        let bytes = self.meta.get(key).and_then(|bytes| bytes.as_slice().try_into().ok());
        bytes.map(u64::from_le_bytes).ok_or_else(|| report_damage(format_args!("it has no valid {key}")))
    }

    /// The version of the snapshot in a log of today's format.
    pub(super) fn find_state_version(&self) -> Option<u16> {
        unchanged(self.snapshot.get("data")?)?.first_chunk().copied().map(u16::from_le_bytes)
    }
}

/// A log of today's format that is not written yet.
pub(super) struct NewLog {
    pub node: NodeId,
    pub changes: Vec<Change>,
}

impl NewLog {
    /// The bytes of its file, once they have been loaded as a node would.
    pub(super) fn build_file(self) -> Result<Vec<u8>> {
        let memory = SharedMemory::default();
        let (created, _) = database::open_file(Box::new(memory.clone()), self.node)?;
        database::commit(&created, &self.changes).map_err(|error| MeshError::internal(error.to_string()))?;
        drop(created);
        drop(database::open_file(Box::new(memory.clone()), self.node)?);
        read_whole(&memory).map_err(|error| MeshError::internal(error.to_string()))
    }
}

fn read_whole(file: &dyn StorageBackend) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(file.len()?).map_err(io::Error::other)?];
    file.read(0, &mut bytes)?;
    Ok(bytes)
}

/// Outlives the database that takes it.
#[derive(Debug, Clone, Default)]
struct SharedMemory(Arc<InMemoryBackend>);

impl StorageBackend for SharedMemory {
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }
    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }
}
