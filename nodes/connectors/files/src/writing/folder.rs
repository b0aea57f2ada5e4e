//! The folder of a written table, on disk or in an object store.
//!
//! INVARIANT: a file appears complete and durable, and never replaces another file.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_connectors_base::threads::{await_io, blocking};
use greylag_protocol::{ErrorCode, MeshError, Result};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, path::Path as ObjectPath};

use super::{errors::report_conflict, names::LOG_FOLDER};
use crate::{Context, store::translate_store_error};

/// Most files that are deleted at a time.
const DELETIONS_MAX: usize = 8;

/// A table's folder. The names in all methods are relative to it.
#[derive(Clone)]
pub(super) struct TableFolder {
    pub context: Arc<Context>,
    pub path: String,
}

impl TableFolder {
    /// Creates a file. Fails with GL3017 if it exists, and with GL5006 if the disk is full.
    pub(super) async fn create_file(&self, name: String, content: Vec<u8>) -> Result<()> {
        if self.context.store.is_remote() {
            self.request(async move |store| store.put_opts(&name.into(), content.into(), PutMode::Create.into()).await)
                .await?;
            return Ok(());
        }
        let path = Path::new(&self.path).join(name);
        blocking(move || create_durably(&path, &content).map_err(|error| translate_write_error(&path, &error))).await
    }

    /// Fails with GL3003 if this folder, or any step from it to `name`, is a symbolic link. A link could lead to the
    /// table of another owner.
    pub(super) fn check_unlinked(&self, name: &str) -> Result<()> {
        if self.context.store.is_remote() {
            return Ok(());
        }
        let whole = Path::new(&self.path).join(name.trim_start_matches('/'));
        let mut steps = whole.ancestors().take_while(|step| step.starts_with(&self.path));
        if let Some(link) = steps.find(|step| step.is_symlink()) {
            let message = format!("`{}` is a link, which a written table cannot have", link.display());
            return Err(MeshError::source_refused(message));
        }
        Ok(())
    }

    /// Reads a whole file. Fails with GL3017 if it is gone.
    pub(super) async fn read_file(&self, name: String) -> Result<Bytes> {
        self.check_unlinked(&name)?;
        self.request(async move |store| store.get(&name.into()).await?.bytes().await).await
    }

    /// Lists the files that lie directly in this folder.
    pub(super) async fn list_files(&self) -> Result<Vec<ObjectMeta>> {
        self.list_subfolder("").await
    }

    /// Lists the files of the Delta log.
    pub(super) async fn list_log_files(&self) -> Result<Vec<ObjectMeta>> {
        self.list_subfolder(LOG_FOLDER).await
    }

    /// Deletes files concurrently, in roughly the given order. A file that is already gone is no error.
    pub(super) async fn delete_files(&self, files: Vec<ObjectPath>) -> Result<()> {
        self.request(|store| {
            let files = stream::iter(files).map(Ok);
            files.try_for_each_concurrent(DELETIONS_MAX, move |file| delete_if_present(store.clone(), file))
        })
        .await
    }

    /// Makes a call on an object store that is confined to this folder. A file that exists or is missing against the
    /// call's expectation means that another writer was faster, and becomes GL3017.
    pub(super) async fn request<T: Send + 'static, F>(&self, call: impl FnOnce(Arc<dyn ObjectStore>) -> F) -> Result<T>
    where
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        use object_store::Error::{AlreadyExists, NotFound, Precondition};
        let pending = call(self.context.store.confine_to(&self.path)?);
        let outcome = await_io(async { Ok(pending.await) }).await?;
        outcome.map_err(|error| match error {
            AlreadyExists { .. } | Precondition { .. } | NotFound { .. } => report_conflict(),
            error => translate_store_error(&self.path, &error),
        })
    }

    async fn list_subfolder(&self, name: &'static str) -> Result<Vec<ObjectMeta>> {
        self.request(async move |store| Ok(store.list_with_delimiter(Some(&name.into())).await?.objects)).await
    }
}

async fn delete_if_present(store: Arc<dyn ObjectStore>, file: ObjectPath) -> object_store::Result<()> {
    match store.delete(&file).await {
        Err(object_store::Error::NotFound { .. }) => Ok(()),
        deleted => deleted,
    }
}

/// Creates a local file without object_store, which does not sync its files. The content is written to a temporary file
/// that is then hard-linked: unlike a rename, a link fails if its name is taken.
fn create_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension(format!("{:016x}.tmp", rand::random::<u64>()));
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    let linked = write_and_sync(&temporary, content).and_then(|()| fs::hard_link(&temporary, path));
    // A temporary file that is left behind is cleaned together with the files of its run or version.
    let _ = fs::remove_file(temporary);
    linked?;
    sync_folders(path)
}

fn write_and_sync(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(content)?;
    file.sync_all()
}

/// Makes the name of a new file durable. A commit may have created the log's folder and the table's folder too, so it
/// syncs those two, and the two above them.
fn sync_folders(file: &Path) -> io::Result<()> {
    let is_commit = file.parent().is_some_and(|folder| folder.ends_with(LOG_FOLDER));
    let folder_count = if is_commit { 4 } else { 1 };
    for folder in file.ancestors().skip(1).take(folder_count) {
        match File::open(folder) {
            // The folder above the source's need not be readable.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
            opened => opened?.sync_all()?,
        }
    }
    Ok(())
}

fn translate_write_error(path: &Path, error: &io::Error) -> MeshError {
    match error.kind() {
        ErrorKind::AlreadyExists => report_conflict(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            MeshError::new(ErrorCode::DiskFull, format!("there is no room for `{}`", path.display()))
        }
        _ => MeshError::source_refused(format!("`{}` cannot be written: {error}", path.display())),
    }
}
