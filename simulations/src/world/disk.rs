//! A disk that can lose power. Synced data survives; of unsynced writes each 512-byte sector survives at random, so
//! writes are torn and out of order. Handles from before the power cut no longer work.
//!
//! The power must go off before the software stops: redb writes and syncs in its destructor.

use std::{collections::BTreeMap, io, sync::Arc};

use greylag_cluster::environment::Disk;
use greylag_protocol::NodeId;
use parking_lot::Mutex;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::trace;

const SECTOR_BYTES: usize = 512;
const FREE_BYTES: u64 = 1 << 40;

#[derive(Debug, Clone)]
enum Change {
    Write(u64, Vec<u8>),
    SetLen(u64),
}

#[derive(Debug, Default)]
struct File {
    /// What survives a power cut.
    durable: Vec<u8>,
    /// What reads return.
    view: Vec<u8>,
    /// Changes since the last sync.
    pending: Vec<Change>,
}

#[derive(Debug)]
struct Inner {
    name: String,
    files: BTreeMap<String, File>,
    on: bool,
    /// Incremented each time the power returns.
    generation: u64,
    chance: ChaCha8Rng,
    /// The power goes off at the next sync, before it has any effect.
    is_cut_armed: bool,
    /// Faults that keep the disk full.
    fillers: u32,
}

/// All files of one host. They survive the host's crashes.
#[derive(Debug, Clone)]
pub struct SimDisk(Arc<Mutex<Inner>>);

impl SimDisk {
    pub fn new(name: &str, seed: u64) -> Self {
        let chance = ChaCha8Rng::seed_from_u64(seed);
        Self(Arc::new(Mutex::new(Inner {
            name: name.into(),
            files: BTreeMap::new(),
            on: true,
            generation: 0,
            chance,
            is_cut_armed: false,
            fillers: 0,
        })))
    }

    /// Makes every operation fail from now on. Must be called before the host is crashed.
    pub fn power_off(&self) {
        self.0.lock().on = false;
    }

    /// Turns the power on. Each sector of each unsynced write survives with probability `survive`. Returns how many
    /// were lost.
    pub fn power_on(&self, survive: f64) -> u64 {
        let mut inner = self.0.lock();
        let Inner { files, chance, .. } = &mut *inner;
        let mut torn = 0;
        for file in files.values_mut() {
            for change in std::mem::take(&mut file.pending) {
                torn += survive_in_part(&mut file.durable, &change, survive, chance);
            }
            file.view.clone_from(&file.durable);
        }
        inner.generation += 1;
        (inner.on, inner.is_cut_armed) = (true, false);
        torn
    }

    /// As [`Self::power_on`] after only the process has ended: unsynced writes are still in the page cache.
    pub(crate) fn reopen(&self) {
        let mut inner = self.0.lock();
        inner.generation += 1;
        inner.on = true;
    }

    pub(crate) fn is_on(&self) -> bool {
        self.0.lock().on
    }

    pub(crate) fn arm_power_cut(&self) {
        self.0.lock().is_cut_armed = true;
    }

    pub(crate) fn erase(&self) {
        self.0.lock().files.clear();
    }

    /// Calls nest.
    pub(crate) fn set_full(&self, is_full: bool) {
        let mut inner = self.0.lock();
        inner.fillers = if is_full { inner.fillers + 1 } else { inner.fillers - 1 };
    }

    pub(super) fn check_power(&self) -> io::Result<()> {
        if self.is_on() { Ok(()) } else { Err(off()) }
    }

    /// A full disk refuses every write, as a copy-on-write file system does.
    pub(super) fn check_space(&self) -> io::Result<()> {
        self.check_power()?;
        if self.0.lock().fillers > 0 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    pub(super) fn begin_sync(&self) -> io::Result<()> {
        if self.0.lock().is_cut_armed {
            self.power_off();
        }
        self.check_power()
    }

    /// Hash of everything that would survive a power cut now.
    pub fn hash(&self) -> u64 {
        let inner = self.0.lock();
        inner.files.iter().fold(0, |h, (name, file)| trace::fold(trace::fold(h, name.as_bytes()), &file.durable))
    }
}

fn survive_in_part(durable: &mut Vec<u8>, change: &Change, survive: f64, chance: &mut ChaCha8Rng) -> u64 {
    let mut torn = 0;
    match change {
        Change::SetLen(len) => {
            if chance.random_bool(survive) {
                durable.resize(usize::try_from(*len).unwrap_or(0), 0);
            } else {
                torn += 1;
            }
        }
        Change::Write(offset, data) => {
            let mut at = 0;
            while at < data.len() {
                let absolute = usize::try_from(*offset).unwrap_or(0) + at;
                let sector = (SECTOR_BYTES - absolute % SECTOR_BYTES).min(data.len() - at);
                let fits = absolute + sector <= durable.len();
                if chance.random_bool(survive) && fits {
                    durable[absolute..absolute + sector].copy_from_slice(&data[at..at + sector]);
                } else {
                    torn += 1;
                }
                at += sector;
            }
        }
    }
    torn
}

fn apply(bytes: &mut Vec<u8>, change: &Change) {
    match change {
        Change::SetLen(len) => bytes.resize(usize::try_from(*len).unwrap_or(0), 0),
        Change::Write(offset, data) => {
            let start = usize::try_from(*offset).unwrap_or(0);
            let end = start + data.len();
            if bytes.len() < end {
                bytes.resize(end, 0);
            }
            bytes[start..end].copy_from_slice(data);
        }
    }
}

fn off() -> io::Error {
    io::Error::other("the power is off")
}

impl Inner {
    /// The file, if the handle is of the current generation.
    fn file(&mut self, name: &str, generation: u64) -> io::Result<&mut File> {
        if !self.on || generation != self.generation {
            return Err(off());
        }
        Ok(self.files.entry(name.to_owned()).or_default())
    }
}

impl Disk for SimDisk {
    fn database(&self, name: &str) -> io::Result<Box<dyn redb::StorageBackend>> {
        let generation = self.0.lock().generation;
        self.0.lock().file(name, generation)?;
        Ok(Box::new(Backend { disk: self.clone(), file: name.to_owned(), generation }))
    }

    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let inner = self.0.lock();
        if inner.on { Ok(inner.files.get(name).map(|f| f.view.clone())) } else { Err(off()) }
    }

    /// Nothing in a simulation reads the files of a former member, so they are not kept.
    fn replace_identity(&self, _former: Option<NodeId>, files: &[(&str, Vec<u8>)]) -> io::Result<()> {
        self.check_space()?;
        self.begin_sync()?;
        let make_file =
            |content: &Vec<u8>| File { durable: content.clone(), view: content.clone(), pending: Vec::new() };
        self.0.lock().files = files.iter().map(|(name, content)| (name.to_string(), make_file(content))).collect();
        Ok(())
    }

    fn write(&self, name: &str, content: &[u8], _secret: bool) -> io::Result<()> {
        self.check_space()?;
        self.begin_sync()?;
        let mut inner = self.0.lock();
        let generation = inner.generation;
        let host = inner.name.clone();
        let file = inner.file(name, generation)?;
        *file = File { durable: content.to_vec(), view: content.to_vec(), pending: Vec::new() };
        trace::disk(&format!("{host} replaces {name}"), content);
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        self.check_space().map(|()| Some(FREE_BYTES))
    }
}

#[derive(Debug)]
struct Backend {
    disk: SimDisk,
    file: String,
    generation: u64,
}

impl Backend {
    fn with<T>(&self, work: impl FnOnce(&mut File) -> io::Result<T>) -> io::Result<T> {
        work(self.disk.0.lock().file(&self.file, self.generation)?)
    }
}

impl redb::StorageBackend for Backend {
    fn len(&self) -> io::Result<u64> {
        self.with(|f| Ok(f.view.len() as u64))
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.with(|f| {
            let start = usize::try_from(offset).map_err(io::Error::other)?;
            let bytes = f.view.get(start..start + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
            out.copy_from_slice(bytes);
            Ok(())
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|f| {
            let change = Change::SetLen(len);
            apply(&mut f.view, &change);
            f.pending.push(change);
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.begin_sync()?;
        let host = self.disk.0.lock().name.clone();
        self.with(|f| {
            for change in std::mem::take(&mut f.pending) {
                if let Change::Write(offset, data) = &change {
                    trace::disk(&format!("{host} syncs {offset}"), data);
                }
                apply(&mut f.durable, &change);
            }
            Ok(())
        })
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.disk.check_space()?;
        self.with(|f| {
            let change = Change::Write(offset, data.to_vec());
            apply(&mut f.view, &change);
            f.pending.push(change);
            Ok(())
        })
    }
}
