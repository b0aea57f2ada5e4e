//! What a node's history needs from outside the actors: an object store, and figures of the operating system.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use greylag_protocol::{MeshError, Result};

/// Objects below one prefix. Keys are relative to it.
#[async_trait]
pub trait HistoryStore: Send + Sync + 'static {
    /// Names and lengths of the objects in a folder.
    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>>;
    /// `None` if there is no such object. An error if it is longer than `bytes_max`.
    async fn get(&self, key: &str, bytes_max: u64) -> Result<Option<Bytes>>;
    /// Returns exactly these bytes of an object, or an error.
    async fn get_range(&self, _key: &str, _range: Range<u64>) -> Result<Bytes> {
        Err(MeshError::unsupported("this store reads only whole objects"))
    }
    async fn put(&self, key: &str, content: Bytes) -> Result<()>;
    async fn delete(&self, key: &str) -> Result<()>;
}

/// `None`: the system does not tell.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProcessUse {
    /// Since the process started.
    pub cpu_ms: Option<u64>,
    pub resident_bytes: Option<u64>,
}
