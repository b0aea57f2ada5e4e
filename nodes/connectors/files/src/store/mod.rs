//! Where files lie: on the edge's disk (`local`) or in an object store (`remote`). Lists them, and reads their bytes.
//!
//! INVARIANT: every byte that is read belongs to the file as it was listed; otherwise the read fails with GL3014. And
//! nothing outside the source's folder is read.

mod client;
mod history;
mod local;
mod options;
mod place;
mod reader;
mod remote;
mod xml_guard;

use std::{ops::Range, path::PathBuf, sync::Arc};

use bytes::Bytes;
use greylag_config::Sources;
use greylag_connectors_base::threads::{await_io, blocking, get_io_runtime};
use greylag_protocol::{ErrorCode, MeshError, Result};
use object_store::{ObjectStore, path::Path as ObjectPath};

use self::remote::Remote;
use crate::format::Format;

pub use self::history::{open_history_store, open_node_store};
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
}

#[derive(Debug)]
enum Location {
    /// The file's path with links resolved, and its identity when it was listed.
    Local(PathBuf, local::Identity),
    Remote(ObjectPath, Option<String>),
}

impl FileFacts {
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
impl std::fmt::Debug for Store {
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
    pub(crate) fn new(options: &StoreOptions, permissions: Sources) -> Result<Self> {
        let remote = options.bucket.as_ref().map(|bucket| Remote::new(bucket, options, permissions)).transpose()?;
        Ok(Self { path: options.path.clone(), remote })
    }

    /// Uses these keys from now on.
    pub(crate) fn update_keys(&self, options: &StoreOptions) -> Result<()> {
        self.remote.as_ref().map_or(Ok(()), |remote| remote.update_keys(options))
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.remote.is_some()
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
            Some(remote) => remote.locate(&place.folder, location, bytes),
            None => local::locate(&place.folder, location),
        };
        facts.map(Arc::new)
    }

    /// The same if the size is not known.
    pub(crate) async fn look_up(&self, place: &Place, location: &str) -> Result<Arc<FileFacts>> {
        let facts = self.locate(place, location, 0)?;
        match &self.remote {
            Some(remote) => self.locate(place, location, remote.measure(&facts).await?),
            None => Ok(facts),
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
            Handle::Remote(client) => await_io(remote::read_ranges(client.clone(), self.facts.clone(), ranges)).await,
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
