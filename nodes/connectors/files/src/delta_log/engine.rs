//! The engine with which Delta's kernel reads: the default one, over a store whose root is the table's folder.
//!
//! INVARIANT: a log cannot send the edge to another host. The default engine would fetch a sidecar or a deletion
//! vector from any URL that looks signed.

use std::sync::Arc;

use bytes::Bytes;
use delta_kernel::{
    Engine, EngineData, EvaluationHandler, FileDataReadResultIterator, FileMeta, FileSize, FileSlice, JsonHandler,
    KernelError, KernelResult, KernelResultIteratorStatic, ParquetFooter, ParquetHandler, PredicateRef, StorageHandler,
    schema::SchemaRef,
};
use delta_kernel_default_engine::{DefaultEngine, executor::tokio::TokioMultiThreadExecutor};
use greylag_connectors_base::threads::get_io_runtime;
use greylag_protocol::Result;
use url::Url;

use crate::store::Store;

/// With this scheme, the kernel sorts listings, which disks and some stores return in any order.
pub(crate) const ROOT: &str = "file:///";

#[derive(Clone)]
pub(crate) struct ConfinedEngine(pub Arc<dyn Engine>);

impl ConfinedEngine {
    pub(crate) fn new(store: &Store, folder: &str) -> Result<Self> {
        let executor = Arc::new(TokioMultiThreadExecutor::new(get_io_runtime()?.handle().clone()));
        Ok(Self(Arc::new(DefaultEngine::builder(store.confine_to(folder)?).with_task_executor(executor).build())))
    }
}

impl Engine for ConfinedEngine {
    fn evaluation_handler(&self) -> Arc<dyn EvaluationHandler> {
        self.0.evaluation_handler()
    }

    fn storage_handler(&self) -> Arc<dyn StorageHandler> {
        Arc::new(self.clone())
    }

    fn json_handler(&self) -> Arc<dyn JsonHandler> {
        self.0.json_handler()
    }

    fn parquet_handler(&self) -> Arc<dyn ParquetHandler> {
        Arc::new(self.clone())
    }
}

fn refuse_writing<T>() -> KernelResult<T> {
    Err(KernelError::unsupported("sources are read-only"))
}

fn check_location(location: &Url) -> KernelResult<()> {
    match location.as_str().starts_with(ROOT) {
        true => Ok(()),
        false => Err(KernelError::unsupported("its log names a file by an absolute URL")),
    }
}

impl ParquetHandler for ConfinedEngine {
    fn read_parquet_files(
        &self,
        files: &[FileMeta],
        schema: SchemaRef,
        predicate: Option<PredicateRef>,
    ) -> KernelResult<FileDataReadResultIterator> {
        files.iter().try_for_each(|file| check_location(&file.location))?;
        self.0.parquet_handler().read_parquet_files(files, schema, predicate)
    }

    fn read_parquet_footer(&self, file: &FileMeta) -> KernelResult<ParquetFooter> {
        check_location(&file.location)?;
        self.0.parquet_handler().read_parquet_footer(file)
    }

    fn write_parquet_file(&self, _: Url, _: KernelResultIteratorStatic<Box<dyn EngineData>>) -> KernelResult<FileSize> {
        refuse_writing()
    }
}

impl StorageHandler for ConfinedEngine {
    fn list_from(&self, path: &Url) -> KernelResult<KernelResultIteratorStatic<FileMeta>> {
        self.0.storage_handler().list_from(path)
    }

    fn read_files(&self, files: Vec<FileSlice>) -> KernelResult<KernelResultIteratorStatic<Bytes>> {
        files.iter().try_for_each(|(location, _)| check_location(location))?;
        self.0.storage_handler().read_files(files)
    }

    fn head(&self, path: &Url) -> KernelResult<FileMeta> {
        self.0.storage_handler().head(path)
    }

    fn copy_atomic(&self, _: &Url, _: &Url) -> KernelResult<()> {
        refuse_writing()
    }

    fn put(&self, _: &Url, _: Bytes, _: bool) -> KernelResult<()> {
        refuse_writing()
    }

    fn delete(&self, _: &Url) -> KernelResult<()> {
        refuse_writing()
    }
}
