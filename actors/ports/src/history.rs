//! What a node's history needs from outside the actors: an object store, and figures of the operating system.

use async_trait::async_trait;
use bytes::Bytes;
use greylag_protocol::Result;

/// Objects below one prefix. Keys are relative to it.
#[async_trait]
pub trait HistoryStore: Send + Sync + 'static {
    /// Names and lengths of the objects in a folder.
    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>>;
    /// `None` if there is no such object. An error if it is longer than `bytes_max`.
    async fn get(&self, key: &str, bytes_max: u64) -> Result<Option<Bytes>>;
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
