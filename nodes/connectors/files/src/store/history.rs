//! The object store of a node's history, result cache or stages, with the options, keys and rules of a `files` source.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use greylag_config::Sources;
use greylag_connectors_base::{options::OptionReader, secrets::resolve_options};
use greylag_egress::Route;
use greylag_ports::{edge::Secrets, history::HistoryStore};
use greylag_protocol::{ErrorCode, MeshError, Result, SourceName, state::SourceSpec};
use object_store::ObjectStoreExt;

use super::{OPTIONS, StoreOptions, join_path, remote::Remote};

/// Objects of one folder; further ones are not listed.
const OBJECTS_MAX: usize = 200_000;

struct Bucket {
    spec: SourceSpec,
    secrets: Arc<dyn Secrets>,
    path: String,
    remote: Remote,
}

/// `None` without options. GL6001 if they are invalid; no request is made.
pub fn open_history_store(
    options: &BTreeMap<String, String>,
    secrets: Arc<dyn Secrets>,
    permissions: Sources,
) -> Result<Option<Arc<dyn HistoryStore>>> {
    open_node_store("history", options, secrets, permissions)
}

/// The same for the `store` of any section of the configuration.
pub fn open_node_store(
    section: &str,
    options: &BTreeMap<String, String>,
    secrets: Arc<dyn Secrets>,
    permissions: Sources,
) -> Result<Option<Arc<dyn HistoryStore>>> {
    open_node_store_on(&Route::default(), section, options, secrets, permissions)
}

/// The same along a route, which may lead through the node's proxy.
pub fn open_node_store_on(
    route: &Route,
    section: &str,
    options: &BTreeMap<String, String>,
    secrets: Arc<dyn Secrets>,
    permissions: Sources,
) -> Result<Option<Arc<dyn HistoryStore>>> {
    if options.is_empty() {
        return Ok(None);
    }
    let name = SourceName::new(section)?;
    let kind = "files".to_owned();
    let labels = BTreeMap::new();
    let spec = SourceSpec { name, kind, options: options.clone(), labels, replicas: 1 };
    let invalid = |why: &str| MeshError::invalid_config(format!("`{section}.store`: {why}"));
    let parsed = parse_options(&spec, secrets.as_ref()).map_err(|error| invalid(&error.message))?;
    let bucket = parsed.bucket.as_ref().ok_or_else(|| invalid("`path` must be a URL such as `s3://bucket/prefix`"))?;
    let remote = Remote::new(bucket, &parsed, permissions, route).map_err(|error| invalid(&error.message))?;
    Ok(Some(Arc::new(Bucket { spec, secrets, path: parsed.path, remote })))
}

fn parse_options(spec: &SourceSpec, secrets: &dyn Secrets) -> Result<StoreOptions> {
    let options = resolve_options(spec, secrets)?;
    StoreOptions::parse(&OptionReader::new(spec, &options, &[&OPTIONS[..], &["path"]].concat())?)
}

impl Bucket {
    /// Also takes up keys that have been rotated in their files.
    fn locate(&self, key: &str) -> Result<String> {
        self.remote.update_keys(&parse_options(&self.spec, self.secrets.as_ref())?)?;
        Ok(join_path(&self.path, key))
    }
}

#[async_trait]
impl HistoryStore for Bucket {
    async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        let list =
            |client: Arc<dyn object_store::ObjectStore>, key| client.list(Some(&key)).take(OBJECTS_MAX).try_collect();
        let objects: Vec<_> = self.remote.request(&self.locate(folder)?, list).await?;
        Ok(objects.iter().filter_map(|object| Some((object.location.filename()?.to_owned(), object.size))).collect())
    }

    async fn get(&self, key: &str, bytes_max: u64) -> Result<Option<Bytes>> {
        let url = self.locate(key)?;
        let read = self.remote.request(&url, |client, key| async move {
            match client.get(&key).await {
                Ok(object) if object.meta.size > bytes_max => Ok(Err(())),
                Ok(object) => object.bytes().await.map(|content| Ok(Some(content))),
                Err(object_store::Error::NotFound { .. }) => Ok(Ok(None)),
                Err(error) => Err(error),
            }
        });
        let too_long = |()| MeshError::new(ErrorCode::FrameTooLarge, format!("`{key}` is over {bytes_max} bytes"));
        read.await?.map_err(too_long)
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        self.remote.request(&self.locate(key)?, |client, key| async move { client.get_range(&key, range).await }).await
    }

    async fn put(&self, key: &str, content: Bytes) -> Result<()> {
        let url = self.locate(key)?;
        self.remote.request(&url, |client, key| async move { client.put(&key, content.into()).await.map(drop) }).await
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.remote.request(&self.locate(key)?, |client, key| async move { client.delete(&key).await }).await
    }
}
