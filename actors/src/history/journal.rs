//! A node's history on its disk: a queue of records, and files of blocks for each kind. All calls but [`Journal::add`]
//! block.
//!
//! INVARIANT: a process appends only to files that it has begun, and to none after a failed write. So a block that is
//! cut off is the last of its file.

use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::Arc,
};

use greylag_config::History as HistoryConfig;
use greylag_governance::audit::AuditStorage;
use greylag_protocol::{
    NodeId,
    messages::history::{Cursor, HistoryKind, HistoryPage, Span},
};
use parking_lot::Mutex;

use super::{
    FileName,
    block::{BlockWriter, split_blocks},
    records::Waiting,
};
use crate::audit::AuditPlace;

/// Records that wait to be written; further ones are dropped.
const WAITING_MAX: usize = 100_000;
/// Size at which a new file is begun, if the retention allows for many of them, bytes.
const FILE_BYTES: u64 = 4 << 20;
/// Size at which a page ends, bytes.
pub const PAGE_BYTES: usize = 512 << 10;
/// A page also ends after this many files, so that a request takes a limited time.
const PAGE_FILES_MAX: usize = 32;

pub struct Journal {
    config: HistoryConfig,
    place: Arc<dyn AuditPlace>,
    node: NodeId,
    queue: Mutex<Queue>,
    /// `None` until the folder is open.
    folder: Mutex<Option<Folder>>,
}

#[derive(Default)]
struct Queue {
    waiting: Vec<Arc<dyn Waiting>>,
    /// Since they were last counted.
    dropped: u64,
}

struct Folder {
    storage: Box<dyn AuditStorage>,
    files: BTreeMap<FileName, File>,
    /// The file of each kind that may be appended to.
    open: BTreeMap<HistoryKind, FileName>,
}

struct File {
    bytes: u64,
    /// The times of its records. `None` for a file of an earlier process that has not been read yet.
    span: Option<Span>,
}

impl Journal {
    pub fn new(config: HistoryConfig, place: Arc<dyn AuditPlace>, node: NodeId) -> Self {
        Self { config, place, node, queue: Mutex::default(), folder: Mutex::default() }
    }

    pub fn is_on(&self) -> bool {
        self.config.keep_days > 0
    }

    pub fn add(&self, record: Arc<dyn Waiting>) {
        if self.is_on() {
            let mut queue = self.queue.lock();
            if queue.waiting.len() < WAITING_MAX { queue.waiting.push(record) } else { queue.dropped += 1 }
        }
    }

    /// How many records were dropped since the last call.
    pub fn take_dropped(&self) -> u64 {
        std::mem::take(&mut self.queue.lock().dropped)
    }

    /// Writes the waiting records, and removes the files beyond the retention. After an error, those of them that were
    /// not written are dropped.
    pub fn flush(&self, now_unix_ms: u64) -> io::Result<()> {
        self.with_folder(|folder| {
            // Under the folder's lock, so that a reader finds every record either in the queue or in a file.
            let waiting = std::mem::take(&mut self.queue.lock().waiting);
            let mut outcome = self.retire(folder, now_unix_ms);
            for (kind, _) in FileName::KINDS {
                let records = || waiting.iter().filter(|record| record.get_kind() == kind);
                if let Err(error) = self.write_records(folder, kind, records(), now_unix_ms) {
                    self.queue.lock().dropped += records().count() as u64;
                    outcome = Err(error);
                }
            }
            outcome
        })
    }

    /// Makes what was written durable. Otherwise a power failure can lose the last seconds.
    pub fn sync(&self) -> io::Result<()> {
        self.with_folder(|folder| folder.open.values().try_for_each(|name| folder.storage.sync(&name.to_string())))
    }

    /// With their lengths, by kind and then the oldest first.
    pub fn list_files(&self) -> io::Result<Vec<(FileName, u64)>> {
        self.with_folder(|folder| Ok(folder.files.iter().map(|(name, file)| (*name, file.bytes)).collect()))
    }

    /// Empty if it has been removed.
    pub fn read_file(&self, name: FileName) -> io::Result<Vec<u8>> {
        self.with_folder(|folder| folder.read(name))
    }

    /// The next blocks that may have records in this span.
    pub fn read_page(&self, kind: HistoryKind, span: Span, from: Option<&Cursor>) -> io::Result<HistoryPage> {
        let first = from.and_then(|from| Some((FileName::parse(&from.file)?, from.offset as usize)));
        let mut page = HistoryPage::default();
        let names = self.with_folder(|folder| {
            let of_kind = || folder.files.iter().filter(|(name, _)| name.kind == kind);
            page.oldest_unix_ms.extend(of_kind().rev().map(|(name, _)| (name.node, name.begun_unix_ms)));
            let needed = of_kind().filter(|(name, file)| {
                let possible = file.span.unwrap_or(Span { first: 0, ..name.get_writing_span() });
                possible.overlaps(span) && first.is_none_or(|(first, _)| **name >= first)
            });
            Ok(needed.map(|(name, _)| *name).take(PAGE_FILES_MAX + 1).collect::<Vec<_>>())
        })?;
        for (count, name) in names.into_iter().enumerate() {
            let mut offset = first.filter(|(first, _)| *first == name).map_or(0, |(_, offset)| offset);
            let end_page = |page, offset: usize| {
                Ok(HistoryPage { next: Some(Cursor { file: name.to_string(), offset: offset as u64 }), ..page })
            };
            if count == PAGE_FILES_MAX {
                return end_page(page, offset);
            }
            for block in split_blocks(self.read_file(name)?.get(offset..).unwrap_or_default()) {
                if page.blocks.len() >= PAGE_BYTES {
                    return end_page(page, offset);
                }
                page.blocks.extend(if block.span.overlaps(span) { block.bytes } else { &[] });
                offset += block.bytes.len();
            }
        }
        Ok(page)
    }

    fn with_folder<T>(&self, work: impl FnOnce(&mut Folder) -> io::Result<T>) -> io::Result<T> {
        let mut folder = self.folder.lock();
        match &mut *folder {
            Some(folder) => work(folder),
            None => work(folder.insert(Folder::open(self.place.storage()?)?)),
        }
    }

    fn write_records<'a>(
        &self,
        folder: &mut Folder,
        kind: HistoryKind,
        records: impl Iterator<Item = &'a Arc<dyn Waiting>>,
        now_unix_ms: u64,
    ) -> io::Result<()> {
        let mut writer = BlockWriter::default();
        for record in records {
            writer.add_line(record.get_time(), |out| record.write_json(out))?;
        }
        for block in split_blocks(&writer.finish()?) {
            let name = self.choose_file(folder, kind, now_unix_ms)?;
            let appended = folder.storage.append(&name.to_string(), block.bytes);
            let Some(file) = folder.files.get_mut(&name) else { continue };
            // After a full disk the file can go on, so that no new one is begun every second.
            if appended.is_err() && folder.storage.truncate(&name.to_string(), file.bytes).is_err() {
                folder.open.remove(&kind);
            }
            appended?;
            file.bytes += block.bytes.len() as u64;
            file.span = file.span.map(|span| span.cover(block.span));
        }
        Ok(())
    }

    fn choose_file(&self, folder: &mut Folder, kind: HistoryKind, now_unix_ms: u64) -> io::Result<FileName> {
        let bytes_max = FILE_BYTES.min(self.config.keep_bytes_max / 16);
        if let Some(name) = folder.open.get(&kind).copied() {
            let has_room = folder.files.get(&name).is_some_and(|file| file.bytes < bytes_max);
            if has_room && now_unix_ms <= name.get_writing_span().last {
                return Ok(name);
            }
        }
        // Later than all others, also if the clock was set back.
        let after = folder.files.keys().rev().find(|name| name.kind == kind).map_or(0, |last| last.begun_unix_ms + 1);
        let name = FileName { kind, begun_unix_ms: now_unix_ms.max(after), node: self.node };
        folder.storage.create(&name.to_string())?;
        folder.files.insert(name, File { bytes: 0, span: Some(Span::EMPTY) });
        folder.open.insert(kind, name);
        Ok(name)
    }

    /// Over the size, the kind that takes most gives way: a flood of statements must not displace events and load.
    fn retire(&self, folder: &mut Folder, now_unix_ms: u64) -> io::Result<()> {
        loop {
            let mut sizes: BTreeMap<HistoryKind, u64> = BTreeMap::new();
            folder.files.iter().for_each(|(name, file)| *sizes.entry(name.kind).or_default() += file.bytes);
            let is_over = sizes.values().sum::<u64>() > self.config.keep_bytes_max;
            let largest = sizes.iter().max_by_key(|(_, bytes)| **bytes).map(|(kind, _)| *kind).filter(|_| is_over);
            let mut names = folder.files.keys().copied();
            let expired = names.clone().find(|name| name.has_expired(self.config.keep_days, now_unix_ms));
            let Some(name) = expired.or_else(|| names.find(|name| Some(name.kind) == largest)) else { return Ok(()) };
            folder.files.remove(&name);
            match folder.storage.remove(&name.to_string()) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
    }
}

impl Folder {
    fn open(storage: Box<dyn AuditStorage>) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        for text in storage.list()? {
            if let Some(name) = FileName::parse(&text) {
                files.insert(name, File { bytes: storage.bytes(&text)?, span: None });
            }
        }
        Ok(Self { storage, files, open: BTreeMap::new() })
    }

    fn read(&mut self, name: FileName) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        let Some(file) = self.files.get_mut(&name) else { return Ok(content) };
        match self.storage.open(&name.to_string()) {
            Ok(reader) => drop(reader.take(file.bytes.min(2 * FILE_BYTES)).read_to_end(&mut content)?),
            // An operator may delete history at any time.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        file.span.get_or_insert_with(|| split_blocks(&content).fold(Span::EMPTY, |all, block| all.cover(block.span)));
        Ok(content)
    }
}
