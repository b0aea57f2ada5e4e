//! Records which statements are running, in a file beside the chain: a line is added before any work is done for a
//! statement, and another when it has ended. Statements that are still open when the node starts were running when its
//! process died, and are then written to the chain. So the chain has one record for a statement that ends normally, and
//! still names the one that crashed its node.
//!
//! The file proves nothing: only the chain does. If the process is killed, nothing in it is lost; a power cut loses
//! what was not synced.
//!
//! INVARIANT: a statement is open in the file from the return of the [`Running::write`] that begins it until the return
//! of the one that ends it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Read},
};

use greylag_protocol::{QueryId, Result};

use super::{
    cut,
    log::refused,
    record::{AuditRecord, Began},
    storage::AuditStorage,
};

/// Used in turn: each starts with the statements still open in the other.
const NAMES: [&str; 2] = ["running-0.ndjson", "running-1.ndjson"];
/// From this size on the file is rewritten without the statements that have ended.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// See the module.
#[derive(Debug)]
pub struct Running {
    storage: Box<dyn AuditStorage>,
    /// Lines of the running statements.
    open: BTreeMap<QueryId, Vec<u8>>,
    /// Generation of the current file; 0 before the first.
    generation: u64,
    bytes: u64,
}

/// Parsed content of a file.
#[derive(Debug, Default)]
struct Content {
    /// `None`: the file was not completed, and the other one counts.
    generation: Option<u64>,
    begun: Vec<(AuditRecord, Vec<u8>)>,
    ended: BTreeSet<QueryId>,
}

impl Content {
    /// Skips lines that cannot be read: they are remains of failed writes.
    fn read(bytes: &[u8]) -> Self {
        let mut content = Self::default();
        let text = |bytes| std::str::from_utf8(bytes).unwrap_or_default();
        for line in bytes.split(|byte| *byte == b'\n') {
            match line.split_first() {
                Some((b'+', line)) => {
                    content.begun.extend(serde_json::from_slice(line).ok().map(|record| (record, line.to_vec())));
                }
                Some((b'-', query)) => content.ended.extend(text(query).parse::<QueryId>().ok()),
                Some((b'=', generation)) => content.generation = text(generation).parse().ok(),
                _ => {}
            }
        }
        content
    }
}

/// Starts with a line break, because a failed write may have left an incomplete line.
fn line(kind: u8, content: &[u8]) -> Vec<u8> {
    [&[b'\n', kind], content, b"\n"].concat()
}

impl Running {
    /// Opens or creates the file. Returns the statements that were running at its last write; they stay open in it.
    pub fn open(storage: Box<dyn AuditStorage>) -> Result<(Self, Vec<AuditRecord>)> {
        let mut latest = Content::default();
        for name in NAMES {
            let mut bytes = Vec::new();
            match storage.open(name).and_then(|mut file| file.read_to_end(&mut bytes)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(refused("read", name, &error)),
                _ => {}
            }
            let content = Content::read(&bytes);
            if content.generation > latest.generation {
                latest = content;
            }
        }
        let generation = latest.generation.unwrap_or_default();
        let mut running = Self { storage, open: BTreeMap::new(), generation, bytes: 0 };
        let mut left = Vec::new();
        for (record, line) in latest.begun {
            let query = record.facts().map(|facts| facts.query);
            if let Some(query) = query.filter(|query| !latest.ended.contains(query)) {
                running.open.insert(query, line);
                left.push(record);
            }
        }
        running.begin_anew()?;
        Ok((running, left))
    }

    /// Adds statements that begin and statements that have ended. With `durable` the file is synced on return. After an
    /// error, the new statements are not open.
    ///
    /// # Errors
    /// GL5006 if the disk is full, GL5008 for any other reason.
    pub fn write(&mut self, begin: Vec<Began>, ended: &[QueryId], durable: bool) -> Result<()> {
        if self.bytes > FILE_BYTES_MAX {
            self.begin_anew()?;
        }
        let (mut lines, mut begun) = (Vec::new(), Vec::new());
        for began in begin {
            let query = began.facts.query;
            let record = cut::encode(AuditRecord::Began(Box::new(began)))?;
            lines.extend(line(b'+', &record));
            begun.push((query, record));
        }
        // A statement may have been dropped before its beginning was written.
        let is_open = |query: &&QueryId| self.open.contains_key(query) || begun.iter().any(|(id, _)| id == *query);
        for query in ended.iter().filter(is_open) {
            lines.extend(line(b'-', query.to_string().as_bytes()));
        }
        if !lines.is_empty() {
            self.append(self.generation, &lines, durable).inspect_err(|_| {
                // The new statements do not run. If this write fails too, the next start reports them by mistake.
                let ends = begun.iter().flat_map(|(query, _)| line(b'-', query.to_string().as_bytes()));
                let _ = self.storage.append(name_of(self.generation), &ends.collect::<Vec<u8>>());
            })?;
        }
        self.open.extend(begun);
        ended.iter().for_each(|query| drop(self.open.remove(query)));
        Ok(())
    }

    fn append(&mut self, generation: u64, lines: &[u8], durable: bool) -> Result<()> {
        let name = name_of(generation);
        let added = self.storage.append(name, lines);
        let written = added.and_then(|()| if durable { self.storage.sync(name) } else { Ok(()) });
        self.bytes += lines.len() as u64;
        written.map_err(|error| refused("write", name, &error))
    }

    /// Switches to the other file, which starts with the open statements only.
    fn begin_anew(&mut self) -> Result<()> {
        let (old, next) = (name_of(self.generation), self.generation + 1);
        let name = name_of(next);
        let mut lines: Vec<u8> = self.open.values().flat_map(|record| line(b'+', record)).collect();
        lines.extend(line(b'=', next.to_string().as_bytes()));
        match self.storage.remove(name) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(refused("remove", name, &error)),
            _ => {}
        }
        self.storage.create(name).map_err(|error| refused("create", name, &error))?;
        self.append(next, &lines, true)?;
        (self.generation, self.bytes) = (next, lines.len() as u64);
        // The old file is ignored from now on, whether it can be removed or not.
        let _ = self.storage.remove(old);
        Ok(())
    }
}

fn name_of(generation: u64) -> &'static str {
    NAMES[(generation % 2) as usize]
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use greylag_protocol::ErrorCode;

    use super::*;
    use crate::{DiskFaults, MemoryStorage, fixture};

    fn began(n: u64) -> Began {
        Began { at_unix_ms: 5, facts: fixture::facts(n, "SELECT ?"), cut: false }
    }

    fn open(disk: &MemoryStorage) -> (Running, Vec<QueryId>) {
        let (running, left) = Running::open(Box::new(disk.clone())).unwrap();
        (running, left.iter().map(|record| record.facts().unwrap().query).collect())
    }

    fn id(n: u64) -> QueryId {
        began(n).facts.query
    }

    #[test]
    fn what_was_under_way_when_the_process_died_is_told_at_its_next_start_until_it_is_ended() {
        let disk = MemoryStorage::default();
        let (mut running, left) = open(&disk);
        assert!(left.is_empty());
        running.write(vec![began(1), began(2)], &[], false).unwrap();
        running.write(vec![began(3)], &[id(1)], false).unwrap();
        drop(running);
        for _ in 0..3 {
            assert_eq!(open(&disk).1, [id(2), id(3)]);
        }
        let (mut running, _) = open(&disk);
        running.write(vec![], &[id(2), id(3)], false).unwrap();
        assert!(open(&disk).1.is_empty());
    }

    #[test]
    fn what_was_made_durable_survives_a_power_cut_and_half_a_line_spoils_nothing() {
        for kept in [0, 40, 100] {
            let disk = MemoryStorage::default();
            let (mut running, _) = open(&disk);
            running.write(vec![began(1)], &[], true).unwrap();
            running.write(vec![began(2)], &[], false).unwrap();
            disk.cut_power(kept);
            drop(running);
            let (mut running, left) = open(&disk);
            assert_eq!(left, [id(1)], "{kept} bytes of the second line are left");
            running.write(vec![began(3)], &[], true).unwrap();
            assert_eq!(open(&disk).1, [id(1), id(3)]);
        }
    }

    #[test]
    fn it_stays_small_however_many_statements_there_are() {
        let disk = MemoryStorage::default();
        let (mut running, _) = open(&disk);
        running.write(vec![began(0)], &[], false).unwrap();
        for n in 1..20_000 {
            running.write(vec![began(n)], &[id(n)], false).unwrap();
        }
        let bytes: usize = NAMES.iter().filter_map(|name| disk.content(name)).map(|content| content.len()).sum();
        assert!(bytes < 5 << 20, "{bytes} bytes");
        assert_eq!(open(&disk).1, [id(0)]);
    }

    #[test]
    fn a_disk_that_refuses_is_told() {
        let disk = MemoryStorage::default();
        let (mut running, _) = open(&disk);
        disk.set_faults(DiskFaults { sync_fails: true, ..DiskFaults::default() });
        let error = running.write(vec![began(1)], &[], true).unwrap_err();
        assert_eq!(error.code, ErrorCode::AuditUnavailable);
        disk.set_faults(DiskFaults::default());
        running.write(vec![began(2)], &[], true).unwrap();
    }
}
