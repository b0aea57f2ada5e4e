//! Files in an object store. An object is read only while it has the ETag that it was listed with.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use greylag_config::Sources;
use greylag_connectors_base::threads::await_io;
use greylag_egress::Route;
use greylag_protocol::{ErrorCode, MeshError, Result};
use object_store::{
    Error::{NotFound, PermissionDenied, Precondition},
    GetOptions, ListResult, OBJECT_STORE_COALESCE_DEFAULT, ObjectMeta, ObjectStore, ObjectStoreExt,
    aws::AwsCredential,
    coalesce_ranges,
    list::PaginatedListOptions,
    path::Path as ObjectPath,
    prefix::PrefixStore,
};
use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_128;

use super::{
    Entry, EntryKind, FileFacts, Listing, Location, Place,
    client::{Client, ClientBuilder, translate_store_error},
    is_hidden, is_iceberg_metadata, join_path,
    odd_keys::{is_marked, remove_marks},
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
    builder: ClientBuilder,
    client: Mutex<(StoreOptions, Client)>,
}

/// Returns the key of a URL. GL3003 if it is in another bucket.
fn parse_key(bucket: &Bucket, url: &str) -> Result<ObjectPath> {
    let is_own = |(other, _): &(Bucket, &str)| other.cloud == bucket.cloud && other.name == bucket.name;
    let key = Bucket::split_url(url).filter(is_own).and_then(|(_, key)| ObjectPath::parse(key).ok());
    key.ok_or_else(|| refuse_outside(url))
}

pub(super) fn refuse_signing() -> MeshError {
    MeshError::invalid_resource("option `signing_name` needs a `path` in S3, and keys or `credentials: instance`")
}

fn refuse_outside(url: &str) -> MeshError {
    MeshError::source_refused(format!("`{url}` lies outside of `path`, or is not a valid key"))
}

/// Returns the object of a lake table below a folder. A lake never changes its files, so they need no ETag.
pub(super) fn locate(folder: &str, url: &str, bytes: u64) -> Result<FileFacts> {
    let (bucket, _) = Bucket::split_url(folder).ok_or_else(|| refuse_outside(url))?;
    let key = parse_key(&bucket, url)?;
    if !key.prefix_matches(&parse_key(&bucket, folder)?) {
        return Err(refuse_outside(url));
    }
    let stamp = xxh3_128(format!("{url} {bytes}").as_bytes());
    Ok(FileFacts { name: url.to_owned(), bytes, stamp, location: Location::Remote(key, None), vendor: None })
}

impl Remote {
    pub(super) fn new(bucket: &Bucket, options: &StoreOptions, permissions: Sources, route: &Route) -> Result<Self> {
        let builder = ClientBuilder::new(bucket.cloud, options, permissions, route)?;
        let client = Mutex::new((options.clone(), builder.build(bucket, options)?));
        Ok(Self { bucket: bucket.clone(), builder, client })
    }

    pub(super) fn update_keys(&self, options: &StoreOptions) -> Result<()> {
        if self.client.lock().0 != *options {
            *self.client.lock() = (options.clone(), self.builder.build(&self.bucket, options)?);
        }
        Ok(())
    }

    pub(super) fn get_client(&self) -> Arc<dyn ObjectStore> {
        self.client.lock().1.store.clone()
    }

    pub(super) fn has_any_bucket(&self) -> bool {
        self.bucket.is_any()
    }

    /// Builds a client for the table at `location`, with the options that its catalog has vended.
    pub(super) fn build_table_client(
        &self,
        location: &str,
        vended: BTreeMap<&'static str, String>,
    ) -> Result<Arc<dyn ObjectStore>> {
        let (options, own) = self.client.lock().clone();
        let bucket = match Bucket::split_url(location) {
            _ if !self.bucket.is_any() => self.bucket.clone(),
            // A catalog may name a bucket, but no server.
            Some((bucket, _)) if bucket.cloud == self.bucket.cloud && !bucket.is_any() => {
                Bucket { endpoint: None, ..bucket }
            }
            _ => return Err(refuse_outside(location)),
        };
        let shared_keys = if vended.contains_key("access_key_id") { None } else { own.aws_keys };
        Ok(self.builder.build_with(&bucket, &options.with_vended(vended)?, shared_keys)?.store)
    }

    /// Returns the current keys for AWS, and their region.
    pub(super) async fn fetch_aws_keys(&self) -> Result<(Arc<AwsCredential>, String)> {
        let (options, client) = self.client.lock().clone();
        let provider = client.aws_keys.ok_or_else(refuse_signing)?;
        let keys =
            provider.get_credential().await.map_err(|error| translate_store_error("the node's identity", &error))?;
        Ok((keys, options.get_region().to_owned()))
    }

    fn parse_key(&self, url: &str) -> Result<ObjectPath> {
        parse_key(&self.bucket, url)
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
            _ if !path.ends_with('/') && !is_pattern(path) && self.head(path).await?.is_some() => {
                Ok(Place::of_file(path))
            }
            _ if is_pattern(path) => self.find_pattern(path).await,
            _ => Ok(Place::of_folder(path)),
        }
    }

    /// Keys may contain brackets, so a path with them is a pattern only if nothing has that very name.
    async fn find_pattern(&self, path: &str) -> Result<Place> {
        if !path.contains(['*', '?']) {
            if !self.list_below(path, 1).await?.is_empty() {
                return Ok(Place::of_folder(path));
            }
            if self.head(path).await?.is_some() {
                return Ok(Place::of_file(path));
            }
        }
        Place::of_pattern(path)
    }

    /// Asks for a single name, since an ordinary page would have up to a thousand.
    pub(super) async fn ping(&self, path: &str) -> Result<()> {
        let place = self.find_place(path).await?;
        if place.get_file().is_some() {
            return Ok(());
        }
        let pages = self.client.lock().1.pages.clone();
        self.request(&place.folder, |_, key| async move {
            let prefix = (!key.as_ref().is_empty()).then(|| format!("{key}/"));
            let options = PaginatedListOptions { max_keys: Some(1), ..PaginatedListOptions::default() };
            pages.list_paginated(prefix.as_deref(), options).await.map(drop)
        })
        .await
    }

    pub(super) async fn list(&self, place: &Place, only: Option<&str>, most: usize) -> Result<Listing> {
        let mut objects = Vec::new();
        let mut lakes = BTreeMap::new();
        let mut denied = Vec::new();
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
                    Level::Denied(folder, error) => {
                        denied.push(Entry { path: folder, kind: EntryKind::BadFolder(error) })
                    }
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
        let mut entries = make_entries(place, &self.parse_key(&place.folder)?, objects, lakes);
        entries.extend(denied);
        Ok(Listing { entries, changed_ms: None })
    }

    /// A folder that the store refuses to list fails only its own table.
    async fn visit(&self, place: &Place, folder: String, most: usize) -> Result<Level> {
        match self.list_content(place, folder.clone(), most).await {
            Err(error) if error.code == ErrorCode::SourceRefused && !folder.is_empty() => {
                Ok(Level::Denied(folder, error))
            }
            level => level,
        }
    }

    async fn list_content(&self, place: &Place, folder: String, most: usize) -> Result<Level> {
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
        // A marked folder cannot be listed by its name.
        let is_flat = |name: &&str| name.contains('=') || is_marked(name);
        let is_deep = folder.split('/').count() >= LAKE_DEPTH_MAX || names.iter().any(is_flat);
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

    pub(super) async fn read_stamp(&self, folder: &str, name: &str) -> Result<Option<u128>> {
        Ok(self.head(&join_path(folder, name)).await?.map(|object| make_facts(name.to_owned(), object).stamp))
    }

    pub(super) fn confine_to(&self, url: &str) -> Result<Arc<dyn ObjectStore>> {
        Ok(Arc::new(PrefixStore::new(self.get_client(), self.parse_key(url)?)))
    }
}

/// What one folder has.
enum Level {
    Lake(String, Format),
    Denied(String, MeshError),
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
            _ if is_marked(&path) && object.size == 0 => continue,
            _ if is_marked(&path) => {
                (path.clone(), EntryKind::BadFile(refuse_odd_key(&join_path(&place.folder, &path))))
            }
            _ => (path.clone(), EntryKind::File(Arc::new(make_facts(join_path(&place.folder, &path), object)))),
        };
        entries.extend(place.has_file(&path).then_some((path, kind)));
    }
    entries.extend(lakes.into_iter().map(|(path, format)| (path, EntryKind::Lake(format))));
    entries.into_iter().map(|(path, kind)| Entry { path, kind }).collect()
}

fn refuse_odd_key(url: &str) -> MeshError {
    MeshError::source_refused(format!(
        "`{}` cannot be read, because its key has an empty segment, `.`, `..` or a control character; rename it, or \
         leave it out with option `ignore`",
        remove_marks(url)
    ))
}

fn make_facts(name: String, object: ObjectMeta) -> FileFacts {
    // Some stores put it in quotes only in some answers.
    let version = object.e_tag.as_ref().map_or_else(|| object.last_modified.to_string(), |tag| tag.replace('"', ""));
    let stamp = xxh3_128(format!("{name} {} {version}", object.size).as_bytes());
    FileFacts {
        name,
        bytes: object.size,
        stamp,
        location: Location::Remote(object.location, object.e_tag),
        vendor: None,
    }
}

/// Reads an object whose size is not known.
pub(super) async fn read_whole(client: Arc<dyn ObjectStore>, facts: Arc<FileFacts>, bytes_max: u64) -> Result<Bytes> {
    let Location::Remote(key, _) = &facts.location else { return Err(MeshError::internal("a file is no object")) };
    let translate = |error| translate_store_error(&facts.name, &error);
    let object = client.get(key).await.map_err(translate)?;
    facts.check_size(object.meta.size, bytes_max)?;
    object.bytes().await.map_err(translate)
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
