//! The source's store as the `iceberg` crate wants it: read-only, and confined to the source's folder.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use greylag_protocol::MeshError;
use iceberg::{
    Error, ErrorKind, Result,
    io::{FileMetadata, FileRead, FileWrite, InputFile, OutputFile, Storage, StorageConfig, StorageFactory},
};
use serde::{Deserialize, Serialize};

use crate::files::{
    Context,
    store::{OpenFile, Place},
};

/// Maximum bytes of a file that is read whole: metadata and manifests.
const WHOLE_BYTES_MAX: u64 = 1 << 30;

/// The crate demands that it can be serialised, but never does so here.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct SourceStorage {
    #[serde(skip)]
    pub source: Option<(Arc<Context>, Arc<Place>)>,
    /// The location that the metadata states, and the folder that the table is in. They differ if it has been copied.
    #[serde(skip)]
    pub moved: Option<(String, String)>,
}

fn wrap(error: MeshError) -> Error {
    Error::new(ErrorKind::Unexpected, "a file cannot be read").with_source(error)
}

fn refuse<T>() -> Result<T> {
    Err(Error::new(ErrorKind::FeatureUnsupported, "sources are only read"))
}

impl SourceStorage {
    async fn open(&self, path: &str) -> Result<OpenFile> {
        let Some((context, place)) = &self.source else { return refuse() };
        let moved = self.moved.as_ref().and_then(|(stated, folder)| {
            Some(format!("{folder}/{}", path.strip_prefix(stated.trim_end_matches('/'))?.strip_prefix('/')?))
        });
        let facts = context.store.look_up(place, moved.as_deref().unwrap_or(path)).await.map_err(wrap)?;
        context.store.open(&facts).map_err(wrap)
    }
}

#[async_trait]
impl FileRead for OpenFile {
    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        self.read_range(range).await.map_err(wrap)
    }
}

#[async_trait]
#[typetag::serde]
impl Storage for SourceStorage {
    async fn exists(&self, path: &str) -> Result<bool> {
        self.open(path).await.map(|_| true)
    }

    async fn metadata(&self, path: &str) -> Result<FileMetadata> {
        Ok(FileMetadata { size: self.open(path).await?.facts.bytes })
    }

    async fn read(&self, path: &str) -> Result<Bytes> {
        let file = self.open(path).await?;
        if file.facts.bytes > WHOLE_BYTES_MAX {
            return Err(Error::new(ErrorKind::DataInvalid, format!("`{path}` has more than {WHOLE_BYTES_MAX} bytes")));
        }
        file.read(0..file.facts.bytes).await
    }

    async fn reader(&self, path: &str) -> Result<Box<dyn FileRead>> {
        Ok(Box::new(self.open(path).await?))
    }

    async fn write(&self, _: &str, _: Bytes) -> Result<()> {
        refuse()
    }

    async fn writer(&self, _: &str) -> Result<Box<dyn FileWrite>> {
        refuse()
    }

    async fn delete(&self, _: &str) -> Result<()> {
        refuse()
    }

    async fn delete_prefix(&self, _: &str) -> Result<()> {
        refuse()
    }

    async fn delete_stream(&self, _: BoxStream<'static, String>) -> Result<()> {
        refuse()
    }

    fn new_input(&self, path: &str) -> Result<InputFile> {
        Ok(InputFile::new(Arc::new(self.clone()), path.to_owned()))
    }

    fn new_output(&self, _: &str) -> Result<OutputFile> {
        refuse()
    }
}

#[typetag::serde]
impl StorageFactory for SourceStorage {
    /// Keys and endpoints that a catalog sends are ignored.
    fn build(&self, _: &StorageConfig) -> Result<Arc<dyn Storage>> {
        Ok(Arc::new(self.clone()))
    }
}
