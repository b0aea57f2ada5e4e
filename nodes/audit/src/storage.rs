//! Storage of a chain's files. Calls block: a node makes them on threads for blocking work.
//!
//! It knows nothing about records. Each method says what is durable on return; [`super::AuditLog`] relies on nothing
//! else.

use std::{
    fmt::Debug,
    io::{self, Read},
};

/// Read access to the files of a folder.
pub trait AuditFiles: Debug + Send {
    /// Names of all files, in any order.
    fn list(&self) -> io::Result<Vec<String>>;
    fn bytes(&self, name: &str) -> io::Result<u64>;
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>>;
    /// Reads from this byte on.
    fn open_at(&self, name: &str, offset: u64) -> io::Result<Box<dyn Read + Send>> {
        let mut file = self.open(name)?;
        io::copy(&mut file.by_ref().take(offset), &mut io::sink())?;
        Ok(file)
    }
}

/// Write access to a folder. Only one log writes to it.
pub trait AuditStorage: AuditFiles {
    /// Creates an empty file, durable on return.
    fn create(&mut self, name: &str) -> io::Result<()>;
    /// Appends to a file. After an error any part of the bytes may have been written.
    fn append(&mut self, name: &str, bytes: &[u8]) -> io::Result<()>;
    /// On return everything appended is durable. After an error, any of the bytes not synced before may be lost.
    fn sync(&mut self, name: &str) -> io::Result<()>;
    /// Truncates a file to this length, durable on return.
    fn truncate(&mut self, name: &str, bytes: u64) -> io::Result<()>;
    /// Removes a file, durable on return.
    fn remove(&mut self, name: &str) -> io::Result<()>;
}
