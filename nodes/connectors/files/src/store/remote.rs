//! Files in an object store. An object is read only while it has the ETag that it was listed with.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_config::Sources;
use greylag_connectors_base::threads::await_io;
use greylag_protocol::{MeshError, Result};
use object_store::{
    Error::{NotFound, PermissionDenied, Precondition},
    GetOptions, ListResult, OBJECT_STORE_COALESCE_DEFAULT, ObjectMeta, ObjectStore, ObjectStoreExt, coalesce_ranges,
    path::Path as ObjectPath,
    prefix::PrefixStore,
};
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_128;

use super::{
    Entry, EntryKind, FileFacts, Listing, Location, Place,
    client::{build_client, translate_store_error},
    is_hidden, is_iceberg_metadata, join_path,
    options::{Bucket, StoreOptions},
    place::is_pattern,
    refuse_count,
};
use crate::format::Format;

/// Folders that are listed at a time.
const LISTINGS_MAX: usize = 16;
/// Down to this depth, folders are listed one by one, so that the many files of a lake table need not be.
const LAKE_DEPTH_MAX: usize = 2;

pub(super) struct Remote {
    bucket: Bucket,
    permissions: Sources,
    client: Mutex<(StoreOptions, Arc<dyn ObjectStore>)>,
}

impl Remote {
    pub(super) fn new(bucket: &Bucket, options: &StoreOptions, permissions: Sources) -> Result<Self> {
        let client = Mutex::new((options.clone(), build_client(bucket, options, permissions)?));
        Ok(Self { bucket: bucket.clone(), permissions, client })
    }

    pub(super) fn update_keys(&self, options: &StoreOptions) -> Result<()> {
        if self.client.lock().0 != *options {
            *self.client.lock() = (options.clone(), build_client(&self.bucket, options, self.permissions)?);
        }
        Ok(())
    }

    pub(super) fn get_client(&self) -> Arc<dyn ObjectStore> {
        self.client.lock().1.clone()
    }

    /// GL3003 for a URL of another bucket.
    fn parse_key(&self, url: &str) -> Result<ObjectPath> {
        let is_own = |(other, _): &(Bucket, &str)| other.cloud == self.bucket.cloud && other.name == self.bucket.name;
        let key = Bucket::split_url(url).filter(is_own).and_then(|(_, key)| ObjectPath::parse(key).ok());
        key.ok_or_else(|| MeshError::source_refused(format!("`{url}` lies outside of `path`, or is not a valid key")))
    }

    /// Makes one request about a URL.
    pub(super) async fn request<T: Send + 'static, F: Future<Output = object_store::Result<T>> + Send + 'static>(
        &self,
        url: &str,
        make: impl FnOnce(Arc<dyn ObjectStore>, ObjectPath) -> F,
    ) -> Result<T> {
        let request = make(self.get_client(), self.parse_key(url)?);
        let url = url.to_owned();
        await_io(async move { request.await.map_err(|error| translate_store_error(&url, &error)) }).await
    }

    /// `None` if there is no such object, or if it only marks a folder.
    async fn head(&self, url: &str) -> Result<Option<ObjectMeta>> {
        self.request(url, |client, key| async move {
            if key.as_ref().is_empty() {
                return Ok(None);
            }
            match client.head(&key).await {
                Ok(object) => Ok(Some(object).filter(|object| object.size > 0)),
                // Without the right to list the whole bucket, S3 does not say that a key is missing.
                Err(NotFound { .. } | PermissionDenied { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        })
        .await
    }

    async fn list_level(&self, url: &str) -> Result<ListResult> {
        self.request(url, |client, key| async move { client.list_with_delimiter(Some(&key)).await }).await
    }

    /// At most so many objects, at any depth.
    async fn list_below(&self, url: &str, most: usize) -> Result<Vec<ObjectMeta>> {
        self.request(url, |client, key| client.list(Some(&key)).take(most).try_collect()).await
    }

    pub(super) async fn find_place(&self, path: &str) -> Result<Place> {
        match path {
            _ if is_pattern(path) => Place::of_pattern(path),
            _ if !path.ends_with('/') && self.head(path).await?.is_some() => Ok(Place::of_file(path)),
            _ => Ok(Place::of_folder(path)),
        }
    }

    pub(super) async fn ping(&self, path: &str) -> Result<()> {
        let place = self.find_place(path).await?;
        if place.get_file().is_none() {
            self.list_below(&place.folder, 1).await?;
        }
        Ok(())
    }

    pub(super) async fn list(&self, place: &Place, only: Option<&str>, most: usize) -> Result<Listing> {
        let mut objects = Vec::new();
        let mut lakes = BTreeMap::new();
        if let Some(url) = only.map(|name| join_path(&place.folder, name)) {
            if place.get_file().is_none() {
                objects = self.list_below(&url, most + 1).await?;
            }
            if objects.is_empty() {
                objects.extend(self.head(&url).await?);
            }
        }
        let mut folders = Vec::from_iter(only.is_none().then(String::new));
        while !folders.is_empty() && objects.len() <= most {
            let levels: Vec<_> = folders.drain(..).map(|folder| self.visit(place, folder, most)).collect();
            let mut levels = stream::iter(levels).buffered(LISTINGS_MAX);
            while let Some(level) = levels.try_next().await?
                && objects.len() <= most
            {
                match level {
                    Level::Lake(folder, format) => _ = lakes.insert(folder, format),
                    Level::Content(more, below) => {
                        objects.extend(more);
                        folders.extend(below);
                    }
                }
            }
        }
        if objects.len() > most {
            return Err(refuse_count(most));
        }
        Ok(Listing { entries: make_entries(place, &self.parse_key(&place.folder)?, objects, lakes), changed_ms: None })
    }

    async fn visit(&self, place: &Place, folder: String, most: usize) -> Result<Level> {
        let url = join_path(&place.folder, &folder);
        let ListResult { common_prefixes, objects } = self.list_level(&url).await?;
        let names: Vec<&str> = common_prefixes.iter().filter_map(ObjectPath::filename).collect();
        // Some stores keep a folder after its last object is gone.
        for (log, format) in [("_delta_log", Format::Delta), ("metadata", Format::Iceberg)] {
            if place.heeds_lakes() && names.contains(&log) {
                let files = self.list_folder(&join_path(&url, log)).await?;
                if files.iter().any(|(name, _)| format == Format::Delta || is_iceberg_metadata(name)) {
                    return Ok(Level::Lake(folder, format));
                }
            }
        }
        let below = names.iter().filter(|name| !is_hidden(name)).map(|name| join_path(&folder, name));
        let below: Vec<String> = below.filter(|path| place.may_enter(path)).collect();
        let is_deep = folder.split('/').count() >= LAKE_DEPTH_MAX || names.iter().any(|name| name.contains('='));
        Ok(match is_deep && !below.is_empty() {
            true => Level::Content(self.list_below(&url, most + 1).await?, Vec::new()),
            false => Level::Content(objects, below),
        })
    }

    pub(super) async fn list_folder(&self, url: &str) -> Result<Vec<(String, u128)>> {
        let describe = |object: ObjectMeta| {
            let name = object.location.filename().unwrap_or_default().to_owned();
            (name.clone(), make_facts(name, object).stamp)
        };
        Ok(self.list_level(url).await?.objects.into_iter().map(describe).collect())
    }

    /// A lake never changes its files, so they need no ETag.
    pub(super) fn locate(&self, folder: &str, url: &str, bytes: u64) -> Result<FileFacts> {
        let key = self.parse_key(url)?;
        if !key.prefix_matches(&self.parse_key(folder)?) {
            return Err(MeshError::source_refused(format!("`{url}` lies outside of `path`")));
        }
        let stamp = xxh3_128(format!("{url} {bytes}").as_bytes());
        Ok(FileFacts { name: url.to_owned(), bytes, stamp, location: Location::Remote(key, None) })
    }

    pub(super) async fn measure(&self, file: &FileFacts) -> Result<u64> {
        self.request(&file.name, |client, key| async move { Ok(client.head(&key).await?.size) }).await
    }

    pub(super) fn confine_to(&self, url: &str) -> Result<Arc<dyn ObjectStore>> {
        Ok(Arc::new(PrefixStore::new(self.get_client(), self.parse_key(url)?)))
    }
}

/// What one folder has.
enum Level {
    Lake(String, Format),
    /// Objects, and folders that are still to be listed.
    Content(Vec<ObjectMeta>, Vec<String>),
}

/// Puts each lake and each hidden folder in the place of its objects.
fn make_entries(
    place: &Place,
    root: &ObjectPath,
    objects: Vec<ObjectMeta>,
    mut lakes: BTreeMap<String, Format>,
) -> Vec<Entry> {
    let shorten = |key: &ObjectPath| {
        key.as_ref().get(root.as_ref().len()..).unwrap_or_default().trim_start_matches('/').to_owned()
    };
    let objects: Vec<(String, ObjectMeta)> =
        objects.into_iter().map(|object| (shorten(&object.location), object)).collect();
    if place.heeds_lakes() {
        for (path, _) in &objects {
            let (folder, name) = path.rsplit_once('/').unwrap_or_default();
            let (table, log) = folder.rsplit_once('/').unwrap_or(("", folder));
            match log {
                _ if table.split('/').any(is_hidden) || !(table.is_empty() || place.may_enter(table)) => {}
                "_delta_log" => _ = lakes.insert(table.to_owned(), Format::Delta),
                "metadata" if is_iceberg_metadata(name) && !lakes.contains_key(table) => {
                    _ = lakes.insert(table.to_owned(), Format::Iceberg)
                }
                _ => {}
            }
        }
    }
    let is_in_lake =
        |path: &str| lakes.contains_key("") || path.match_indices('/').any(|(at, _)| lakes.contains_key(&path[..at]));
    let mut entries = BTreeMap::new();
    for (path, object) in objects.into_iter().filter(|(path, _)| !path.is_empty() && !is_in_lake(path)) {
        let (path, kind) = match path.split('/').position(is_hidden) {
            Some(depth) if place.get_file().is_none() => {
                (path.split('/').take(depth + 1).collect::<Vec<_>>().join("/"), EntryKind::Hidden)
            }
            _ => (path.clone(), EntryKind::File(Arc::new(make_facts(join_path(&place.folder, &path), object)))),
        };
        entries.extend(place.has_file(&path).then_some((path, kind)));
    }
    entries.extend(lakes.into_iter().map(|(path, format)| (path, EntryKind::Lake(format))));
    entries.into_iter().map(|(path, kind)| Entry { path, kind }).collect()
}

fn make_facts(name: String, object: ObjectMeta) -> FileFacts {
    // Some stores put it in quotes only in some answers.
    let version = object.e_tag.as_ref().map_or_else(|| object.last_modified.to_string(), |tag| tag.replace('"', ""));
    let stamp = xxh3_128(format!("{name} {} {version}", object.size).as_bytes());
    FileFacts { name, bytes: object.size, stamp, location: Location::Remote(object.location, object.e_tag) }
}

pub(super) async fn read_ranges(
    client: Arc<dyn ObjectStore>,
    facts: Arc<FileFacts>,
    ranges: Vec<Range<u64>>,
) -> Result<Vec<Bytes>> {
    let Location::Remote(key, e_tag) = &facts.location else { return Err(MeshError::internal("a file is no object")) };
    let client = &client;
    let facts = &facts;
    let translate = move |error| match error {
        NotFound { .. } | Precondition { .. } if e_tag.is_some() => facts.report_change(),
        error => translate_store_error(&facts.name, &error),
    };
    let read = |range: Range<u64>| async move {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let options = GetOptions { if_match: e_tag.clone(), range: Some(range.into()), ..GetOptions::default() };
        let answer = client.get_opts(key, options).await.map_err(translate)?;
        // Not every store heeds `If-Match`.
        let differs = |(now, then): (&String, &String)| now.trim_matches('"') != then.trim_matches('"');
        if answer.meta.e_tag.as_ref().zip(e_tag.as_ref()).is_some_and(differs) {
            return Err(facts.report_change());
        }
        answer.bytes().await.map_err(translate)
    };
    coalesce_ranges(&ranges, read, OBJECT_STORE_COALESCE_DEFAULT).await
}
