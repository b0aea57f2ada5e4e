//! Where files lie: on the edge's disk (`local`) or in an object store (`remote`). Lists them, and reads their bytes.
//!
//! INVARIANT: every byte that is read belongs to the file as it was listed; otherwise the read fails with GL3014. And
//! nothing outside the source's folder is read.

mod client;
mod history;
mod identity;
mod listing_guard;
mod local;
mod odd_keys;
mod options;
mod place;
mod reader;
mod remote;
mod transport;

use std::{collections::BTreeMap, fmt::Debug, ops::Range, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use greylag_config::Sources;
use greylag_connectors_base::threads::{await_io, blocking, get_io_runtime};
use greylag_egress::Route;
use greylag_protocol::{ErrorCode, MeshError, Result};
use object_store::{ObjectStore, aws::AwsCredential, path::Path as ObjectPath};

use self::remote::Remote;
use crate::format::Format;

pub use self::history::{open_history_store, open_node_store, open_node_store_on};
pub(crate) use self::{
    client::translate_store_error,
    options::{OPTIONS, StoreOptions, parse_address},
    place::{Place, Selection},
    reader::FileReader,
};

/// Maximum depth of nested folders.
const DEPTH_MAX: usize = 32;

/// One file, as it was when it was listed.
#[derive(Debug)]
pub(crate) struct FileFacts {
    /// The file's path or URL, for error messages.
    pub name: String,
    pub bytes: u64,
    /// Digest of its name and of all that changes with its content.
    pub stamp: u128,
    location: Location,
    /// This is set for an object that is not read with its source's own client.
    vendor: Option<Arc<dyn KeyVendor>>,
}

/// Has the client for the objects of one table, and renews its keys.
#[async_trait]
pub(crate) trait KeyVendor: Debug + Send + Sync {
    async fn get_client(&self) -> Result<Arc<dyn ObjectStore>>;
}

/// Like [`Store::locate`], for an object that is read with the client of `vendor`.
pub(crate) fn locate_vended(
    place: &Place,
    url: &str,
    bytes: u64,
    vendor: &Arc<dyn KeyVendor>,
) -> Result<Arc<FileFacts>> {
    Ok(Arc::new(FileFacts { vendor: Some(vendor.clone()), ..remote::locate(&place.folder, url, bytes)? }))
}

#[derive(Debug)]
enum Location {
    /// The file's path with links resolved, and its identity when it was listed.
    Local(PathBuf, local::Identity),
    Remote(ObjectPath, Option<String>),
}

impl FileFacts {
    fn check_size(&self, bytes: u64, bytes_max: u64) -> Result<()> {
        if bytes > bytes_max {
            return Err(MeshError::source_refused(format!("`{}` has more than {bytes_max} bytes", self.name)));
        }
        Ok(())
    }

    fn report_change(&self) -> MeshError {
        MeshError::new(ErrorCode::SnapshotLost, format!("`{}` has changed while it was being read", self.name))
    }
}

/// Something below the source's folder.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    /// From that folder on; empty for the folder itself.
    pub path: String,
    pub kind: EntryKind,
}

#[derive(Debug, Clone)]
pub(crate) enum EntryKind {
    File(Arc<FileFacts>),
    /// A file or folder whose name begins with `.` or `_`.
    Hidden,
    /// The folder of a table in this format.
    Lake(Format),
    BadFile(MeshError),
    BadFolder(MeshError),
}

#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Sorted by path.
    pub entries: Vec<Entry>,
    /// When a local file or folder last changed, Unix milliseconds.
    pub changed_ms: Option<i64>,
}

/// Whether jobs and tools keep something under this name that is not data. `_day=1` is a partition.
fn is_hidden(name: &str) -> bool {
    name.starts_with('.') || (name.starts_with('_') && !name.contains('='))
}

pub(crate) fn is_iceberg_metadata(name: &str) -> bool {
    !is_hidden(name) && (name.ends_with(".metadata.json") || name.ends_with(".metadata.json.gz"))
}

pub(crate) fn join_path(folder: &str, name: &str) -> String {
    match (folder.is_empty(), name.is_empty()) {
        (false, false) => format!("{}/{name}", folder.trim_end_matches('/')),
        _ => format!("{folder}{name}"),
    }
}

pub(crate) fn refuse_count(most: usize) -> MeshError {
    let message = format!("there are more than {most} files; choose a narrower `path`, or raise option `files_max`");
    MeshError::source_refused(message)
}

pub(crate) struct Store {
    /// The option `path`.
    path: String,
    remote: Option<Remote>,
}

/// Clients would show their keys.
impl Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.path)
    }
}

/// A file that is being read.
pub(crate) struct OpenFile {
    pub facts: Arc<FileFacts>,
    handle: Handle,
}

enum Handle {
    Local(std::fs::File),
    Remote(Arc<dyn ObjectStore>),
}

impl Store {
    pub(crate) fn new(options: &StoreOptions, permissions: Sources, route: &Route) -> Result<Self> {
        let remote =
            options.bucket.as_ref().map(|bucket| Remote::new(bucket, options, permissions, route)).transpose()?;
        Ok(Self { path: options.path.clone(), remote })
    }

    /// Uses these keys from now on.
    pub(crate) fn update_keys(&self, options: &StoreOptions) -> Result<()> {
        self.remote.as_ref().map_or(Ok(()), |remote| remote.update_keys(options))
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.remote.is_some()
    }

    /// Returns whether `path` leaves the bucket of each table to its catalog.
    pub(crate) fn has_any_bucket(&self) -> bool {
        self.remote.as_ref().is_some_and(Remote::has_any_bucket)
    }

    /// Builds a client for the table at `location`, with the options that its catalog has vended.
    pub(crate) fn build_table_client(
        &self,
        location: &str,
        vended: BTreeMap<&'static str, String>,
    ) -> Result<Arc<dyn ObjectStore>> {
        let local = || MeshError::invalid_resource("option `vended_credentials` needs a `path` in an object store");
        self.remote.as_ref().ok_or_else(local)?.build_table_client(location, vended)
    }

    /// Returns the current keys for AWS, and their region.
    pub(crate) async fn fetch_aws_keys(&self) -> Result<(Arc<AwsCredential>, String)> {
        self.remote.as_ref().ok_or_else(remote::refuse_signing)?.fetch_aws_keys().await
    }

    pub(crate) fn get_path(&self) -> &str {
        &self.path
    }

    /// What `path` is now. GL3002 if it does not exist.
    pub(crate) async fn find_place(&self) -> Result<Place> {
        let path = self.path.clone();
        match &self.remote {
            Some(remote) => remote.find_place(&path).await,
            None => blocking(move || local::find_place(&path)).await,
        }
    }

    pub(crate) async fn ping(&self) -> Result<()> {
        match &self.remote {
            Some(remote) => remote.ping(&self.path).await,
            None => self.find_place().await.map(drop),
        }
    }

    /// Lists the whole place, or only the file or folder of this name in it.
    pub(crate) async fn list(&self, place: &Arc<Place>, only: Option<&str>, most: usize) -> Result<Listing> {
        let only = only.or(place.get_file());
        let mut listing = match &self.remote {
            Some(remote) => remote.list(place, only, most).await?,
            None => {
                let place = place.clone();
                let only = only.map(str::to_owned);
                blocking(move || local::list(&place, only.as_deref(), most)).await?
            }
        };
        listing.entries.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(listing)
    }

    /// Names and stamps of the files in one folder, sorted; none if it does not exist.
    pub(crate) async fn list_folder(&self, folder: &str) -> Result<Vec<(String, u128)>> {
        let folder = folder.to_owned();
        let mut files = match &self.remote {
            Some(remote) => remote.list_folder(&folder).await?,
            None => blocking(move || local::list_folder(&folder)).await?,
        };
        files.sort();
        Ok(files)
    }

    /// A file that a lake names by its path or URL. GL3003 if it lies outside of the source's folder. The size of an
    /// object must be given. Blocks briefly.
    pub(crate) fn locate(&self, place: &Place, location: &str, bytes: u64) -> Result<Arc<FileFacts>> {
        let facts = match &self.remote {
            Some(_) => remote::locate(&place.folder, location, bytes),
            None => local::locate(&place.folder, location),
        };
        facts.map(Arc::new)
    }

    /// Returns the stamp that [`Self::list_folder`] gives a file, or `None` if it is missing. Blocks briefly.
    pub(crate) async fn read_stamp(&self, folder: &str, name: &str) -> Result<Option<u128>> {
        match &self.remote {
            Some(remote) => remote.read_stamp(folder, name).await,
            None => Ok(local::read_stamp(folder, name)),
        }
    }

    /// A store whose root is this folder.
    pub(crate) fn confine_to(&self, folder: &str) -> Result<Arc<dyn ObjectStore>> {
        match &self.remote {
            Some(remote) => remote.confine_to(folder),
            None => local::confine_to(folder),
        }
    }

    /// Blocks briefly.
    pub(crate) fn open(&self, facts: &Arc<FileFacts>) -> Result<OpenFile> {
        let handle = match (&facts.location, &self.remote) {
            (Location::Local(path, _), _) => Handle::Local(local::open(facts, path)?),
            (Location::Remote(..), Some(remote)) => Handle::Remote(remote.get_client()),
            (Location::Remote(..), None) => return Err(MeshError::internal("an object without its store")),
        };
        Ok(OpenFile { facts: facts.clone(), handle })
    }
}

impl OpenFile {
    /// Reads a local file on the calling thread, which has to be one that may compute.
    pub(crate) async fn read_ranges(&self, ranges: Vec<Range<u64>>) -> Result<Vec<Bytes>> {
        if ranges.iter().any(|range| range.start > range.end || range.end > self.facts.bytes) {
            let message = format!("`{}` is damaged: it refers to bytes after its end", self.facts.name);
            return Err(MeshError::source_refused(message));
        }
        match &self.handle {
            Handle::Local(file) => local::read_ranges(file, &self.facts, &ranges),
            Handle::Remote(own) => {
                await_io(remote::read_ranges(self.choose_client(own).await?, self.facts.clone(), ranges)).await
            }
        }
    }

    /// Reads the whole file. The size of an object need not be known.
    pub(crate) async fn read_whole(&self, bytes_max: u64) -> Result<Bytes> {
        if let Handle::Remote(own) = &self.handle {
            return await_io(remote::read_whole(self.choose_client(own).await?, self.facts.clone(), bytes_max)).await;
        }
        self.facts.check_size(self.facts.bytes, bytes_max)?;
        self.read_range(0..self.facts.bytes).await
    }

    async fn choose_client(&self, own: &Arc<dyn ObjectStore>) -> Result<Arc<dyn ObjectStore>> {
        match &self.facts.vendor {
            Some(vendor) => vendor.get_client().await,
            None => Ok(own.clone()),
        }
    }

    pub(crate) async fn read_range(&self, range: Range<u64>) -> Result<Bytes> {
        Ok(self.read_ranges(Vec::from([range])).await?.pop().unwrap_or_default())
    }

    /// Reads a range on a thread that may block.
    pub(crate) fn read_blocking(&self, range: Range<u64>) -> Result<Bytes> {
        self.block_on(self.read_range(range))
    }

    /// Runs work that awaits nothing but reads of this file, on a thread that may block.
    pub(crate) fn block_on<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        match &self.handle {
            Handle::Local(_) => futures::FutureExt::now_or_never(work)
                .unwrap_or_else(|| Err(MeshError::internal("a local read has waited"))),
            Handle::Remote(_) => get_io_runtime()?.block_on(work),
        }
    }
}
