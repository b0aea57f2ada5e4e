//! The folder of a written table, on disk or in an object store.
//!
//! INVARIANT: a file appears whole and durable, and never replaces another.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write},
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_connectors_base::{
    errors::refused,
    threads::{await_io, blocking},
};
use greylag_protocol::{ErrorCode, MeshError, Result};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, PutMode};

use super::report_conflict;
use crate::{Context, store::translate_store_error};

const DELETIONS_MAX: usize = 8;

#[derive(Clone)]
pub(super) struct TableFolder {
    pub context: Arc<Context>,
    pub path: String,
}

impl TableFolder {
    /// GL3017 if it exists, GL5006 if the disk is full.
    pub(super) async fn create_file(&self, name: String, content: Vec<u8>) -> Result<()> {
        if self.context.store.is_remote() {
            return self
                .request(async move |store| {
                    store.put_opts(&name.into(), content.into(), PutMode::Create.into()).await.map(drop)
                })
                .await;
        }
        let path = Path::new(&self.path).join(name);
        blocking(move || {
            create_durably(&path, &content).map_err(|error| match error.kind() {
                ErrorKind::AlreadyExists => report_conflict(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                    MeshError::new(ErrorCode::DiskFull, format!("there is no room for `{}`", path.display()))
                }
                _ => refused(format!("`{}` cannot be written: {error}", path.display())),
            })
        })
        .await
    }

    /// GL3003 if this folder is a link, or a step from it to `name`. It could lead to the table of somebody else.
    pub(super) fn check_unlinked(&self, name: &str) -> Result<()> {
        let whole = Path::new(&self.path).join(name.trim_start_matches('/'));
        let mut steps = whole.ancestors().take_while(|step| step.starts_with(&self.path));
        match steps.find(|step| !self.context.store.is_remote() && step.is_symlink()) {
            Some(link) => Err(refused(format!("`{}` is a link, which a written table cannot have", link.display()))),
            None => Ok(()),
        }
    }

    /// GL3017 if it is gone.
    pub(super) async fn read_file(&self, name: String) -> Result<Bytes> {
        self.check_unlinked(&name)?;
        self.request(async move |store| store.get(&name.into()).await?.bytes().await).await
    }

    /// The files directly in one of its folders, or with `""` in itself.
    pub(super) async fn list_files(&self, below: &'static str) -> Result<Vec<ObjectMeta>> {
        self.request(async move |store| Ok(store.list_with_delimiter(Some(&below.into())).await?.objects)).await
    }

    /// In about this order.
    pub(super) async fn delete_files(&self, files: Vec<ObjectMeta>) -> Result<()> {
        let delete = async |store: Arc<dyn ObjectStore>, file: ObjectMeta| match store.delete(&file.location).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => deleted,
        };
        self.request(|store| {
            stream::iter(files).map(Ok).try_for_each_concurrent(DELETIONS_MAX, move |file| delete(store.clone(), file))
        })
        .await
    }

    pub(super) async fn request<T: Send + 'static, F>(&self, call: impl FnOnce(Arc<dyn ObjectStore>) -> F) -> Result<T>
    where
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        use object_store::Error::{AlreadyExists, NotFound, Precondition};
        let called = call(self.context.store.confine_to(&self.path)?);
        await_io(async { Ok(called.await) }).await?.map_err(|error| match error {
            AlreadyExists { .. } | Precondition { .. } | NotFound { .. } => report_conflict(),
            error => translate_store_error(&self.path, &error),
        })
    }
}

/// object_store's own files are not synchronised. A link, unlike a rename, fails if its name is taken.
fn create_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension(format!("{:016x}.tmp", rand::random::<u64>()));
    path.parent().map(fs::create_dir_all).transpose()?;
    let written =
        File::create_new(&temporary).and_then(|mut file| file.write_all(content).and_then(|()| file.sync_all()));
    let linked = written.and_then(|()| fs::hard_link(&temporary, path));
    // What a crash leaves is cleaned with the files of its run or version.
    let _ = fs::remove_file(temporary);
    linked?;
    let folders = if path.parent().is_some_and(|folder| folder.ends_with(super::log::LOG)) { 3 } else { 1 };
    path.ancestors().skip(1).take(folders).try_for_each(|folder| File::open(folder)?.sync_all())
}
