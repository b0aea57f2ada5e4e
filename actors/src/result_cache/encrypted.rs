//! The tiers outside the process: foyer's blocks on disk, and an object store.
//!
//! The name and the cipher of an entry are derived from its key and a secret of the mesh. So nobody else can read an
//! entry, test for a statement, or pass one entry off as another. The store has a folder for even days and one for odd
//! days, and a node empties the one that is not in use.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use foyer::{BlockEngineConfig, DeviceBuilder, FsDeviceBuilder, HybridCache, HybridCachePolicy, Load, RecoverMode};
use futures::{StreamExt, TryStreamExt, stream};
use greylag_cluster::{
    Mesh,
    cipher::{Cipher, KEY_BYTES_MIN},
};
use greylag_protocol::{ErrorCode, MeshError, Result, duration::DAY_MS};
use parking_lot::Mutex;
use ring::hmac;
use tokio::{
    sync::{OnceCell, Semaphore},
    time::{Instant, timeout},
};

use super::{CacheParts, Hit, Key, Tier, entry::CachedResult};
use crate::ports::history::HistoryStore;

/// The longest time that a statement waits for one tier.
const READ_MAX: Duration = Duration::from_secs(2);
/// A store that has failed is not used for this long.
const STORE_PAUSE: Duration = Duration::from_secs(10);
/// The most bytes that may be on their way to the tiers. Further results are left out.
const WRITING_BYTES_MAX: u32 = 64 << 20;
/// A smaller entry counts as this large, so that the limits on bytes also limit the number of entries.
const ENTRY_BYTES_MIN: usize = 128 << 10;
/// A larger object of the store is not read.
const ENTRY_BYTES_MAX: u64 = 16 << 20;
/// The most objects that are deleted at a time.
const DELETIONS_MAX: usize = 8;

pub(super) struct EncryptedTiers {
    mesh: Mesh,
    /// The value of `cache.key`, or an empty string.
    given_key: String,
    secret: OnceCell<hmac::Key>,
    disk: Option<HybridCache<String, Bytes>>,
    store: Option<Arc<dyn HistoryStore>>,
    /// The most bytes that this node uploads in a day.
    store_bytes_max: u64,
    writing_bytes: Arc<Semaphore>,
    uploads: Mutex<DailyUploads>,
    store_paused_until: Mutex<Instant>,
}

/// The tiers that a result is written to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    Disk,
    DiskAndStore,
}

/// What this node has offered to the store on the day of its last upload.
#[derive(Default)]
struct DailyUploads {
    day: u64,
    bytes: u64,
}

/// How one result is named and encrypted.
struct EntryKeys {
    name: String,
    cipher: Cipher,
}

impl EntryKeys {
    /// Returns `None` if the message is damaged, or was not made for this entry.
    fn open(&self, message: Bytes) -> Option<CachedResult> {
        let encoded = self.cipher.decrypt(0, message.into())?;
        CachedResult::decode(encoded.into())
    }
}

impl EncryptedTiers {
    /// Returns `None` if neither tier is configured, and GL6001 for a short key.
    pub(super) async fn open(parts: CacheParts, mesh: Mesh) -> Result<Option<Self>> {
        if parts.key.as_ref().is_some_and(|key| key.len() < KEY_BYTES_MIN) {
            let message = format!("`cache.key` must have at least {KEY_BYTES_MIN} bytes");
            return Err(MeshError::invalid_config(message));
        }
        let mut disk = None;
        if parts.config.disk_bytes_max > 0 {
            match open_disk(&parts).await {
                Ok(opened) => disk = Some(opened),
                Err(error) => tracing::warn!(%error, "the result cache has no disk tier"),
            }
        }
        let store_bytes_max = parts.config.store_bytes_max;
        let store = if store_bytes_max > 0 { parts.store } else { None };
        if disk.is_none() && store.is_none() {
            return Ok(None);
        }
        Ok(Some(Self {
            mesh,
            given_key: parts.key.unwrap_or_default(),
            secret: OnceCell::new(),
            disk,
            store,
            store_bytes_max,
            writing_bytes: Arc::new(Semaphore::new(WRITING_BYTES_MAX as usize)),
            uploads: Mutex::default(),
            store_paused_until: Mutex::new(Instant::now()),
        }))
    }

    /// Asks the disk, and then the store.
    pub(super) async fn find(&self, key: &Key, is_fresh: impl Fn(&CachedResult) -> bool) -> Option<Hit> {
        let entry = self.derive_entry_keys(key).await?;
        if let Some(message) = self.read_disk(&entry.name).await
            && let Some(result) = entry.open(message)
            && is_fresh(&result)
        {
            return Some(Hit { tier: Tier::Disk, result: Arc::new(result) });
        }
        let message = self.read_store(&entry.name).await?;
        let result = entry.open(message)?;
        is_fresh(&result).then(|| Hit { tier: Tier::Store, result: Arc::new(result) })
    }

    async fn read_disk(&self, name: &String) -> Option<Bytes> {
        let loading = self.disk.as_ref()?.storage().load(name);
        match timeout(READ_MAX, loading).await {
            Ok(Ok(Load::Entry { value, .. })) => Some(value),
            Ok(Ok(Load::Piece { piece, .. })) => Some(piece.value().clone()),
            Ok(Ok(Load::Throttled | Load::Miss) | Err(_)) | Err(_) => None,
        }
    }

    async fn read_store(&self, name: &str) -> Option<Bytes> {
        let store = self.find_usable_store()?;
        let path = format!("{}/{name}", self.name_folder(self.today()));
        let error = match timeout(READ_MAX, store.get(&path, ENTRY_BYTES_MAX)).await {
            Ok(Ok(message)) => return message,
            Ok(Err(error)) => error,
            Err(_) => MeshError::new(ErrorCode::Deadline, "it does not answer in time"),
        };
        self.pause_store(&error);
        None
    }

    /// Writes a result in the background, unless too many bytes are on their way already.
    pub(super) fn keep_later(self: &Arc<Self>, key: Key, result: Arc<CachedResult>, destination: Destination) {
        let bytes = result.encoded.len().max(ENTRY_BYTES_MIN);
        let Ok(permit) = self.writing_bytes.clone().try_acquire_many_owned(bytes as u32) else { return };
        let tiers = self.clone();
        self.mesh.environment().queries.spawn(Box::pin(async move {
            tiers.write(&key, &result, destination).await;
            drop(permit);
        }));
    }

    async fn write(&self, key: &Key, result: &CachedResult, destination: Destination) {
        let Some(entry) = self.derive_entry_keys(key).await else { return };
        let Ok(message) = entry.cipher.encrypt(0, result.encoded.to_vec()) else { return };
        let message = Bytes::from(message);
        if let Some(disk) = &self.disk {
            disk.insert(entry.name.clone(), message.clone());
        }
        if destination == Destination::DiskAndStore
            && let Err(error) = self.upload(&entry.name, message).await
        {
            self.pause_store(&error);
        }
    }

    /// Uploads an entry if today's limit allows it. The first upload of a day also empties the folder of the next.
    async fn upload(&self, name: &str, message: Bytes) -> Result<()> {
        let Some(store) = self.find_usable_store() else { return Ok(()) };
        let today = self.today();
        let is_first_of_day;
        let is_within_limit;
        {
            let mut uploads = self.uploads.lock();
            is_first_of_day = uploads.day != today;
            if is_first_of_day {
                *uploads = DailyUploads { day: today, bytes: 0 };
            }
            uploads.bytes += message.len().max(ENTRY_BYTES_MIN) as u64;
            is_within_limit = uploads.bytes <= self.store_bytes_max;
        }
        let path = format!("{}/{name}", self.name_folder(today));
        let uploaded = if is_within_limit { store.put(&path, message).await } else { Ok(()) };
        // No later upload of this day would empty the folder, so a failure above must not prevent it.
        if is_first_of_day {
            empty_folder(store, &self.name_folder(today + 1)).await?;
        }
        uploaded
    }

    /// Returns `None` while the secret of the mesh cannot be had.
    async fn derive_entry_keys(&self, key: &Key) -> Option<EntryKeys> {
        let secret = self.secret.get_or_try_init(|| self.derive_secret()).await.ok()?;
        let tag = hmac::sign(secret, key);
        let (name, entry_secret) = tag.as_ref().split_at(key.len());
        let cipher = Cipher::derive(entry_secret, b"result").ok()?;
        Some(EntryKeys { name: hex::encode(name), cipher })
    }

    async fn derive_secret(&self) -> Result<hmac::Key> {
        let too_late = |_| MeshError::new(ErrorCode::Deadline, "the secret of the mesh did not arrive in time");
        let salt = timeout(READ_MAX, self.mesh.mask_salt()).await.map_err(too_late)??.0;
        let material = [b"results", &salt[..], self.given_key.as_bytes()].concat();
        Ok(hmac::Key::new(hmac::HMAC_SHA512, &material))
    }

    /// Returns the number of days since 1970.
    fn today(&self) -> u64 {
        self.mesh.environment().clock.unix_ms() / DAY_MS
    }

    fn name_folder(&self, day: u64) -> String {
        format!("results-{}/{}", self.mesh.id(), day % 2)
    }

    fn find_usable_store(&self) -> Option<&dyn HistoryStore> {
        let is_paused = Instant::now() < *self.store_paused_until.lock();
        if is_paused { None } else { self.store.as_deref() }
    }

    fn pause_store(&self, error: &MeshError) {
        let now = Instant::now();
        let was_paused_until = std::mem::replace(&mut *self.store_paused_until.lock(), now + STORE_PAUSE);
        if was_paused_until <= now {
            tracing::warn!(%error, "the store of the result cache fails, and is left out for a while");
        }
    }

    /// Waits a moment for the results on their way. One that is not written in time is a miss after the restart.
    pub(super) async fn close(&self) {
        let _ = timeout(READ_MAX, self.writing_bytes.acquire_many(WRITING_BYTES_MAX)).await;
        if let Some(disk) = &self.disk {
            let _ = timeout(READ_MAX, disk.close()).await;
        }
    }
}

/// The disk tier gets no memory of its own, because the memory tier keeps results decoded.
async fn open_disk(parts: &CacheParts) -> foyer::Result<HybridCache<String, Bytes>> {
    let device = FsDeviceBuilder::new(&parts.folder).with_capacity(parts.config.disk_bytes_max as usize).build()?;
    HybridCache::builder()
        .with_policy(HybridCachePolicy::WriteOnInsertion)
        .memory(1)
        .with_shards(1)
        .storage()
        .with_engine_config(BlockEngineConfig::new(device))
        .with_recover_mode(RecoverMode::Quiet)
        .build()
        .await
}

async fn empty_folder(store: &dyn HistoryStore, folder: &str) -> Result<()> {
    let objects = store.list(folder).await?;
    let paths = stream::iter(objects).map(|(name, _)| Ok(format!("{folder}/{name}")));
    paths.try_for_each_concurrent(DELETIONS_MAX, |path| async move { store.delete(&path).await }).await
}
