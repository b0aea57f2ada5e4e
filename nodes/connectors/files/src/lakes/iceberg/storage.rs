//! Finds the files that the metadata of an Iceberg table names. Only those below one folder are read.

use std::sync::Arc;

use bytes::Bytes;
use greylag_protocol::{MeshError, Result};

use crate::{
    Context,
    store::{FileFacts, KeyVendor, Place, locate_vended},
};

/// Maximum bytes of a file that is read whole: metadata and manifests.
pub(super) const WHOLE_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, Clone)]
pub(in crate::lakes) struct Storage {
    pub context: Arc<Context>,
    pub place: Arc<Place>,
    /// The location that the metadata states, and the folder that the table is in. They differ if it has been copied.
    pub moved: Option<(String, String)>,
    /// This is set if the table is not read with the source's own client.
    pub vendor: Option<Arc<dyn KeyVendor>>,
}

impl Storage {
    /// Fails with GL3003 if a file on disk has another size than its manifest states.
    pub(super) fn locate(&self, path: &str, bytes: u64) -> Result<Arc<FileFacts>> {
        let facts = self.locate_any_size(path, bytes)?;
        if facts.bytes != bytes {
            return Err(MeshError::source_refused(format!(
                "`{path}` has {} bytes, but its manifest says {bytes}: it was replaced or is damaged",
                facts.bytes
            )));
        }
        Ok(facts)
    }

    pub(super) async fn read_whole(&self, path: &str) -> Result<Bytes> {
        self.context.store.open(&self.locate_any_size(path, 0)?)?.read_whole(WHOLE_BYTES_MAX).await
    }

    fn locate_any_size(&self, path: &str, bytes: u64) -> Result<Arc<FileFacts>> {
        let moved = self.moved.as_ref().and_then(|(stated, folder)| {
            // Spark keeps the `./` of a relative location, but not that of its files.
            let path = path.trim_start_matches("./");
            let stated = stated.trim_start_matches("./");
            Some(format!("{folder}/{}", path.strip_prefix(stated.trim_end_matches('/'))?.strip_prefix('/')?))
        });
        let path = moved.as_deref().unwrap_or(path);
        match &self.vendor {
            Some(vendor) => locate_vended(&self.place, path, bytes, vendor),
            None => self.context.store.locate(&self.place, path, bytes),
        }
    }
}
