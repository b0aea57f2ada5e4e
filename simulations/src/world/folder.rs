//! The audit folder, the history folder and the scratch files of a machine. They share the power and the free space of
//! its disk.

use std::io::{self, Read};

use greylag_actors::audit::AuditPlace;
use greylag_cluster::environment::{MemoryScratch, Scratch, ScratchFile};
use greylag_governance::audit::{AuditFiles, AuditStorage, MemoryStorage};

use super::SimDisk;

#[derive(Debug, Clone)]
pub struct SimFolder {
    pub files: MemoryStorage,
    disk: SimDisk,
}

impl SimFolder {
    pub fn new(disk: &SimDisk) -> Self {
        Self { files: MemoryStorage::default(), disk: disk.clone() }
    }

    pub fn erase(&self) {
        self.files.list().unwrap_or_default().iter().for_each(|name| self.files.put(name, None));
    }
}

impl AuditPlace for SimFolder {
    fn storage(&self) -> io::Result<Box<dyn AuditStorage>> {
        Ok(Box::new(self.clone()))
    }
}

impl AuditFiles for SimFolder {
    fn list(&self) -> io::Result<Vec<String>> {
        self.files.list()
    }

    fn bytes(&self, name: &str) -> io::Result<u64> {
        self.files.bytes(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        self.files.open(name)
    }
}

impl AuditStorage for SimFolder {
    fn create(&mut self, name: &str) -> io::Result<()> {
        self.disk.check_space()?;
        self.files.create(name)
    }

    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.disk.check_power()?;
        let space = self.disk.check_space();
        // The last block of a file on a full disk still takes a part.
        self.files.append(name, if space.is_ok() { bytes } else { &bytes[..bytes.len() / 3] })?;
        space
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        self.disk.begin_sync()?;
        self.files.sync(name)
    }

    fn truncate(&mut self, name: &str, bytes: u64) -> io::Result<()> {
        self.disk.check_power()?;
        self.files.truncate(name, bytes)
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.disk.check_power()?;
        self.files.remove(name)
    }
}

impl Scratch for SimDisk {
    fn file(&self) -> io::Result<Box<dyn ScratchFile>> {
        self.check_space()?;
        MemoryScratch.file()
    }
}
