//! The source's store as the `iceberg` crate wants it: read-only, and confined to the source's folder.

use std::{ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use greylag_macros::outline_futures;
use greylag_protocol::MeshError;
use iceberg::{
    Error, ErrorKind, Result,
    io::{FileMetadata, FileRead, FileWrite, InputFile, OutputFile, Storage, StorageConfig, StorageFactory},
};
use parquet::file::metadata::ParquetMetaData;
use serde::{Deserialize, Serialize};

use crate::{
    Context,
    store::{OpenFile, Place},
};

/// Maximum bytes of a file that is read whole: metadata and manifests.
pub(super) const WHOLE_BYTES_MAX: u64 = 1 << 30;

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
    fn get_source(&self) -> greylag_protocol::Result<&(Arc<Context>, Arc<Place>)> {
        self.source.as_ref().ok_or_else(|| MeshError::internal("Iceberg's storage has no source"))
    }

    async fn open(&self, path: &str) -> greylag_protocol::Result<OpenFile> {
        let (context, place) = self.get_source()?;
        let moved = self.moved.as_ref().and_then(|(stated, folder)| {
            // Spark keeps the `./` of a relative location, but not that of its files.
            let path = path.trim_start_matches("./");
            let stated = stated.trim_start_matches("./");
            Some(format!("{folder}/{}", path.strip_prefix(stated.trim_end_matches('/'))?.strip_prefix('/')?))
        });
        let facts = context.store.look_up(place, moved.as_deref().unwrap_or(path)).await?;
        context.store.open(&facts)
    }

    pub(super) async fn fetch_footer(&self, path: &str) -> greylag_protocol::Result<Arc<ParquetMetaData>> {
        self.get_source()?.0.footers.fetch(&self.open(path).await?).await
    }
}

#[async_trait]
#[outline_futures]
impl FileRead for OpenFile {
    async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        self.read_range(range).await.map_err(wrap)
    }
}

#[async_trait]
#[typetag::serde]
impl Storage for SourceStorage {
    async fn exists(&self, path: &str) -> Result<bool> {
        self.open(path).await.map(|_| true).map_err(wrap)
    }

    async fn metadata(&self, path: &str) -> Result<FileMetadata> {
        Ok(FileMetadata { size: self.open(path).await.map_err(wrap)?.facts.bytes })
    }

    async fn read(&self, path: &str) -> Result<Bytes> {
        let file = self.open(path).await.map_err(wrap)?;
        if file.facts.bytes > WHOLE_BYTES_MAX {
            return Err(Error::new(ErrorKind::DataInvalid, format!("`{path}` has more than {WHOLE_BYTES_MAX} bytes")));
        }
        file.read(0..file.facts.bytes).await
    }

    async fn reader(&self, path: &str) -> Result<Box<dyn FileRead>> {
        Ok(Box::new(self.open(path).await.map_err(wrap)?))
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
