//! Reads the chain's files for others: whole, for administrators who cannot reach the node's disk, and line by line,
//! for `system.audit_history`.

use std::{
    io::{self, BufRead, BufReader, Read},
    sync::Arc,
};

use greylag_config::AuditMode;
use greylag_governance::audit::{AuditFiles, segment_files};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    messages::history::{Cursor, Selection},
};
use memchr::memmem;

use super::Audit;

/// Most bytes of one piece of a copy.
pub(crate) const PIECE_BYTES_MAX: u64 = 512 << 10;
/// Bytes of lines that one search returns, and that it looks through.
const FOUND_BYTES: usize = 2 << 20;
const SEARCHED_BYTES: u64 = 64 << 20;
/// Longer than any line, bytes.
const LINE_BYTES_MAX: u64 = 256 << 10;
/// A record may be written this long before its time if the clock is set back, milliseconds.
const CLOCK_STEP_MS_MAX: u64 = 60_000;

/// Lines with their times, and where to search on.
pub(crate) type FoundLines = (Vec<(u64, Vec<u8>)>, Option<Cursor>);

impl Audit {
    /// Names and lengths of the chain's files, each up to the end of a line. GL5008 if nothing is recorded or they cannot
    /// be read.
    pub(crate) async fn list_files(self: &Arc<Self>) -> Result<Vec<(String, u64)>> {
        if self.mode() == AuditMode::Off {
            let message = "this node records nothing: `audit.mode` is `off`";
            return Err(MeshError::new(ErrorCode::AuditUnavailable, message).at_node(self.node()));
        }
        self.read_disk(|audit| audit.with_files(measure_files)).await
    }

    pub(crate) async fn read_piece(self: &Arc<Self>, from: Cursor, bytes: u64) -> Result<Vec<u8>> {
        self.read_disk(move |audit| {
            let mut piece = Vec::new();
            audit.open_file(&from)?.take(bytes.min(PIECE_BYTES_MAX)).read_to_end(&mut piece)?;
            Ok(piece)
        })
        .await
    }

    /// The next lines that may be selected.
    pub(crate) async fn search(self: &Arc<Self>, selection: Selection, from: Option<Cursor>) -> Result<FoundLines> {
        if self.mode() == AuditMode::Off {
            return Ok((Vec::new(), None));
        }
        self.read_disk(move |audit| {
            let files = audit.with_files(measure_files)?;
            let from = match from {
                Some(from) => from,
                None => Cursor { file: audit.find_first_file(&files, selection.span.first), offset: 0 },
            };
            // The file may have been retired meanwhile.
            let mut rest = files.iter().skip_while(|(name, _)| *name < from.file);
            let Some((file, bytes)) = rest.next().cloned() else { return Ok((Vec::new(), None)) };
            let from = Cursor { offset: if file == from.file { from.offset } else { 0 }, file };
            let (lines, read) =
                select_lines(audit.open_file(&from)?.take(bytes.saturating_sub(from.offset)), selection)?;
            let next = match read > 0 && from.offset + read < bytes {
                true => Some(Cursor { offset: from.offset + read, ..from }),
                false => rest.next().map(|(file, _)| Cursor { file: file.clone(), offset: 0 }),
            };
            Ok((lines, next))
        })
        .await
    }

    /// The last file that was begun before this time.
    fn find_first_file(&self, files: &[(String, u64)], unix_ms: u64) -> String {
        let is_earlier = |(file, _): &&(String, u64)| {
            let mut line = Vec::new();
            let opened = self.open_file(&Cursor { file: file.clone(), offset: 0 });
            let read = opened.and_then(|file| BufReader::new(file).take(LINE_BYTES_MAX).read_until(b'\n', &mut line));
            read.is_ok() && find_time(&line).is_some_and(|begun| begun.saturating_add(CLOCK_STEP_MS_MAX) < unix_ms)
        };
        files.iter().rev().find(is_earlier).map(|(file, _)| file.clone()).unwrap_or_default()
    }

    /// Only a file of the chain can be named.
    fn open_file(&self, from: &Cursor) -> io::Result<Box<dyn Read + Send>> {
        self.with_files(|files| match segment_files(files)?.iter().any(|(_, name)| *name == from.file) {
            true => files.open_at(&from.file, from.offset),
            false => Err(io::ErrorKind::NotFound.into()),
        })
    }

    /// Nothing is written meanwhile. A chain that the node refuses to open can be read too: that is when it is wanted.
    fn with_files<T>(&self, work: impl FnOnce(&dyn AuditFiles) -> io::Result<T>) -> io::Result<T> {
        match self.chain.lock().as_ref() {
            Some(log) => work(log.files()),
            None => work(self.place.storage()?.as_ref()),
        }
    }

    async fn read_disk<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let read = self.on_disk(work).await.unwrap_or_else(|| Err(io::ErrorKind::Interrupted.into()));
        read.map_err(|error| {
            let message = format!("the audit log cannot be read: {error}");
            MeshError::new(ErrorCode::AuditUnavailable, message).at_node(self.node())
        })
    }
}

fn measure_files(files: &dyn AuditFiles) -> io::Result<Vec<(String, u64)>> {
    segment_files(files)?.into_iter().map(|(_, name)| files.bytes(&name).map(|bytes| (name, bytes))).collect()
}

/// A line with its record's time.
type TimedLine = (u64, Vec<u8>);

/// Also returns how many bytes it has read.
fn select_lines(file: impl Read, selection: Selection) -> io::Result<(Vec<TimedLine>, u64)> {
    let query = selection.query.map(|query| query.to_string()).unwrap_or_default();
    let (query, mut file) = (memmem::Finder::new(&query), BufReader::with_capacity(64 << 10, file));
    let (mut lines, mut line, mut found, mut read) = (Vec::new(), Vec::new(), 0, 0);
    while found < FOUND_BYTES && read < SEARCHED_BYTES {
        line.clear();
        if file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
            break;
        }
        read += line.len() as u64;
        if let Some(at) = find_time(&line).filter(|at| selection.span.contains(*at) && query.find(&line).is_some()) {
            found += line.len();
            lines.push((at, line.trim_ascii_end().to_vec()));
        }
    }
    Ok((lines, read))
}

/// The time of a record, without parsing it: its first field after the kind.
fn find_time(line: &[u8]) -> Option<u64> {
    const FIELD: &[u8] = b"\"at_unix_ms\":";
    let rest = &line[memmem::find(line, FIELD)? + FIELD.len()..];
    str::from_utf8(&rest[..rest.iter().take_while(|byte| byte.is_ascii_digit()).count()]).ok()?.parse().ok()
}
