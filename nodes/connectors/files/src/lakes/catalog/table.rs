//! One table of a catalog: its current metadata, and the client that reads its files.

use std::{fmt, sync::Arc};

use async_trait::async_trait;
use greylag_connectors_base::threads::blocking;
use greylag_macros::outline_futures;
use greylag_protocol::{MeshError, Result};
use iceberg::spec::TableMetadata;
use object_store::ObjectStore;
use parking_lot::Mutex;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use super::{
    client::{Client, LoadedTable},
    vended::{VendedKeys, read_keys},
};
use crate::{
    lakes::iceberg::{MetadataSource, Storage, parse_metadata},
    store::{KeyVendor, Place},
};

pub(super) struct CatalogTable(Arc<Shared>);

struct Shared {
    client: Arc<Client>,
    namespace: Vec<String>,
    name: String,
    /// The latest metadata, with a digest of its text.
    metadata: Mutex<Option<(u128, Arc<TableMetadata>)>>,
    /// The table's own client of the store, and when its keys have to be renewed.
    store: Mutex<Option<(Arc<dyn ObjectStore>, Instant)>>,
    /// One request renews the keys for all readers.
    renewal: tokio::sync::Mutex<()>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl CatalogTable {
    pub(super) fn new(client: &Arc<Client>, namespace: Vec<String>, name: String) -> Self {
        Self(Arc::new(Shared {
            client: client.clone(),
            namespace,
            name,
            metadata: Mutex::default(),
            store: Mutex::default(),
            renewal: Default::default(),
        }))
    }
}

impl Shared {
    fn has_own_store(&self) -> bool {
        self.client.settings.takes_vended_keys || self.client.context.store.has_any_bucket()
    }

    /// Asks the catalog for the table, and takes up its keys. Returns `None` if the table is gone.
    async fn load(&self) -> Result<Option<Arc<TableMetadata>>> {
        let asked = Instant::now();
        let Some(loaded) = self.client.load_table(&self.namespace, &self.name).await? else { return Ok(None) };
        let loaded = Arc::new(loaded);
        let metadata = self.parse(loaded.clone()).await?;
        if self.has_own_store() {
            let location = metadata.location();
            let is_vended = self.client.settings.takes_vended_keys;
            let keys = if is_vended { read_keys(&loaded, location)? } else { VendedKeys::default() };
            let store = self.client.context.store.build_table_client(location, keys.options)?;
            *self.store.lock() = Some((store, asked + keys.kept_for));
        }
        Ok(Some(metadata))
    }

    async fn parse(&self, loaded: Arc<LoadedTable>) -> Result<Arc<TableMetadata>> {
        let digest = xxh3_128(loaded.metadata.get().as_bytes());
        if let Some((_, known)) = self.metadata.lock().as_ref().filter(|(known, _)| *known == digest) {
            return Ok(known.clone());
        }
        let name = loaded.metadata_location.clone().unwrap_or_else(|| self.name.clone());
        let metadata = Arc::new(blocking(move || parse_metadata(&name, loaded.metadata.get().as_bytes())).await?);
        *self.metadata.lock() = Some((digest, metadata.clone()));
        Ok(metadata)
    }
}

#[async_trait]
#[outline_futures]
impl MetadataSource for CatalogTable {
    async fn load_metadata(&self) -> Result<Option<(Arc<TableMetadata>, Storage)>> {
        let Some(metadata) = self.0.load().await? else { return Ok(None) };
        let context = self.0.client.context.clone();
        let has_any_bucket = context.store.has_any_bucket();
        let place =
            Arc::new(Place::of_folder(if has_any_bucket { metadata.location() } else { context.store.get_path() }));
        let vendor = self.0.has_own_store().then(|| self.0.clone() as Arc<dyn KeyVendor>);
        Ok(Some((metadata, Storage { context, place, moved: None, vendor })))
    }
}

#[async_trait]
#[outline_futures]
impl KeyVendor for Shared {
    async fn get_client(&self) -> Result<Arc<dyn ObjectStore>> {
        let _only_one = self.renewal.lock().await;
        let is_due = self.store.lock().as_ref().is_none_or(|(_, due)| *due <= Instant::now());
        if is_due && self.client.settings.takes_vended_keys {
            self.load().await?;
        }
        let store = self.store.lock().as_ref().map(|(store, _)| store.clone());
        store.ok_or_else(|| MeshError::source_refused(format!("the catalog no longer has the table `{}`", self.name)))
    }
}
