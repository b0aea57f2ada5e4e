//! The tiers outside the process: foyer's blocks on disk, and an object store.
//!
//! Name and cipher of an entry are derived from its key and a secret of the mesh, so nobody else can read an entry,
//! test for a statement, or pass one entry off as another. The store has a folder for even days and one for odd days; a
//! node empties the one that is not in use.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use foyer::{BlockEngineConfig, DeviceBuilder, FsDeviceBuilder, HybridCache, HybridCachePolicy, Load, RecoverMode};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_cluster::{
    Mesh,
    cipher::{Cipher, KEY_BYTES_MIN},
};
use greylag_protocol::{ErrorCode, MeshError, Result};
use parking_lot::Mutex;
use ring::hmac;
use tokio::{
    sync::{OnceCell, Semaphore},
    time::{Instant, timeout},
};

use super::{CacheParts, CachedResult, Hit, Key, Tier};
use crate::ports::history::HistoryStore;

/// Longest time that a statement waits for one tier.
const READ_MAX: Duration = Duration::from_secs(2);
/// How long a store that has failed is left alone.
const PAUSE: Duration = Duration::from_secs(10);
/// Results on their way to the tiers; further ones are left out. Each counts as at least `ENTRY_BYTES_MIN`.
const WRITING_BYTES_MAX: u32 = 64 << 20;
const ENTRY_BYTES_MIN: usize = 128 << 10;
const ENTRY_BYTES_MAX: u64 = 16 << 20;
const DELETIONS_MAX: usize = 8;
const DAY_MS: u64 = 86_400_000;

pub(super) struct SealedTiers {
    mesh: Mesh,
    given_key: String,
    secret: OnceCell<hmac::Key>,
    disk: Option<HybridCache<String, Bytes>>,
    store: Option<Arc<dyn HistoryStore>>,
    store_bytes_max: u64,
    writing: Arc<Semaphore>,
    /// The day of the last upload, and the bytes of that day.
    uploaded: Mutex<(u64, u64)>,
    paused_until: Mutex<Instant>,
}

impl SealedTiers {
    /// `None` if neither is configured. GL6001 for a short key.
    pub(super) async fn open(parts: CacheParts, mesh: Mesh) -> Result<Option<Self>> {
        if parts.key.as_ref().is_some_and(|key| key.len() < KEY_BYTES_MIN) {
            return Err(MeshError::new(
                ErrorCode::InvalidConfig,
                format!("`cache.key` must have at least {KEY_BYTES_MIN} bytes"),
            ));
        }
        let disk = if parts.config.disk_bytes_max > 0 { Some(open_disk(&parts).await) } else { None };
        let disk = disk.and_then(|disk| {
            disk.inspect_err(|error| tracing::warn!(%error, "the result cache has no disk tier")).ok()
        });
        let (store_bytes_max, given_key) = (parts.config.store_bytes_max, parts.key.unwrap_or_default());
        let store = parts.store.filter(|_| store_bytes_max > 0);
        Ok((disk.is_some() || store.is_some()).then(|| Self {
            mesh,
            given_key,
            secret: OnceCell::new(),
            disk,
            store,
            store_bytes_max,
            writing: Arc::new(Semaphore::new(WRITING_BYTES_MAX as usize)),
            uploaded: Mutex::default(),
            paused_until: Mutex::new(Instant::now()),
        }))
    }

    pub(super) async fn find(&self, key: &Key, is_fresh: impl Fn(&CachedResult) -> bool) -> Option<Hit> {
        let (name, cipher) = self.derive_entry(key).await?;
        let open = |message: Bytes| {
            CachedResult::decode(cipher.decrypt(0, message.into())?.into()).filter(&is_fresh).map(Arc::new)
        };
        if let Some(result) = self.read_disk(&name).await.and_then(open) {
            return Some((Tier::Disk, result));
        }
        let path = format!("{}/{name}", self.name_folder(self.count_days()));
        let late = |_| Err(MeshError::new(ErrorCode::Deadline, "it does not answer in time"));
        let read = timeout(READ_MAX, self.find_store()?.get(&path, ENTRY_BYTES_MAX)).await.unwrap_or_else(late);
        Some((Tier::Store, open(read.inspect_err(|error| self.pause_store(error)).ok()??)?))
    }

    async fn read_disk(&self, name: &String) -> Option<Bytes> {
        match timeout(READ_MAX, self.disk.as_ref()?.storage().load(name)).await.ok()?.ok()? {
            Load::Entry { value, .. } => Some(value),
            Load::Piece { piece, .. } => Some(piece.value().clone()),
            Load::Throttled | Load::Miss => None,
        }
    }

    pub(super) fn keep_later(self: &Arc<Self>, key: Key, result: Arc<CachedResult>, uploads: bool) {
        let bytes = result.encoded.len().max(ENTRY_BYTES_MIN);
        let (Ok(permit), tiers) = (self.writing.clone().try_acquire_many_owned(bytes as u32), self.clone()) else {
            return;
        };
        self.mesh.environment().queries.spawn(Box::pin(async move {
            let Some((name, cipher)) = tiers.derive_entry(&key).await else { return };
            let Ok(message) = cipher.encrypt(0, result.encoded.to_vec()).map(Bytes::from) else { return };
            if let Some(disk) = &tiers.disk {
                disk.insert(name.clone(), message.clone());
            }
            if uploads && let Err(error) = tiers.upload(&name, message).await {
                tiers.pause_store(&error);
            }
            drop(permit);
        }));
    }

    async fn upload(&self, name: &str, message: Bytes) -> Result<()> {
        let (Some(store), today) = (self.find_store(), self.count_days()) else { return Ok(()) };
        let (is_new_day, bytes) = {
            let mut uploaded = self.uploaded.lock();
            let is_new_day = uploaded.0 != today;
            *uploaded = (today, message.len().max(ENTRY_BYTES_MIN) as u64 + if is_new_day { 0 } else { uploaded.1 });
            (is_new_day, uploaded.1)
        };
        let path = format!("{}/{name}", self.name_folder(today));
        let put = if bytes <= self.store_bytes_max { store.put(&path, message).await } else { Ok(()) };
        if is_new_day {
            empty_folder(store, &self.name_folder(today + 1)).await?;
        }
        put
    }

    async fn derive_entry(&self, key: &Key) -> Option<(String, Cipher)> {
        let derive = async || {
            let salt = timeout(READ_MAX, self.mesh.mask_salt()).await.map_err(drop)?.map_err(drop)?.0;
            Ok::<_, ()>(hmac::Key::new(hmac::HMAC_SHA512, &[b"results", &salt[..], self.given_key.as_bytes()].concat()))
        };
        let tag = hmac::sign(self.secret.get_or_try_init(derive).await.ok()?, key);
        let (name, secret) = tag.as_ref().split_at(key.len());
        Some((hex::encode(name), Cipher::derive(secret, b"result").ok()?))
    }

    fn count_days(&self) -> u64 {
        self.mesh.environment().clock.unix_ms() / DAY_MS
    }

    fn name_folder(&self, day: u64) -> String {
        format!("results-{}/{}", self.mesh.id(), day % 2)
    }

    fn find_store(&self) -> Option<&dyn HistoryStore> {
        self.store.as_deref().filter(|_| *self.paused_until.lock() <= Instant::now())
    }

    fn pause_store(&self, error: &MeshError) {
        if std::mem::replace(&mut *self.paused_until.lock(), Instant::now() + PAUSE) <= Instant::now() {
            tracing::warn!(%error, "the store of the result cache fails, and is left out for a while");
        }
    }

    /// What is not written in time is a miss after the restart.
    pub(super) async fn close(&self) {
        let _ = timeout(READ_MAX, self.writing.acquire_many(WRITING_BYTES_MAX)).await;
        if let Some(disk) = &self.disk {
            let _ = timeout(READ_MAX, disk.close()).await;
        }
    }
}

/// Without memory of its own: that tier keeps results decoded.
async fn open_disk(parts: &CacheParts) -> foyer::Result<HybridCache<String, Bytes>> {
    let device = FsDeviceBuilder::new(&parts.folder).with_capacity(parts.config.disk_bytes_max as usize).build()?;
    let builder =
        HybridCache::builder().with_policy(HybridCachePolicy::WriteOnInsertion).memory(1).with_shards(1).storage();
    builder.with_engine_config(BlockEngineConfig::new(device)).with_recover_mode(RecoverMode::Quiet).build().await
}

async fn empty_folder(store: &dyn HistoryStore, folder: &str) -> Result<()> {
    let paths = stream::iter(store.list(folder).await?).map(|(name, _)| Ok(format!("{folder}/{name}")));
    paths.try_for_each_concurrent(DELETIONS_MAX, |path| async move { store.delete(&path).await }).await
}
