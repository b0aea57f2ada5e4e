//! A file of any store as `Read` and `Seek`, for threads that may block.

use std::io::{self, BufRead, Read, Seek, SeekFrom};

use bytes::{Buf, Bytes};

use super::{Handle, OpenFile};

/// Bytes of the first read. Those that follow it in an object double, since each is a request.
const BLOCK_BYTES: u64 = 256 << 10;
const OBJECT_BLOCK_BYTES_MAX: u64 = 8 << 20;

pub(crate) struct FileReader {
    file: OpenFile,
    /// What has been read from `position` on.
    block: Bytes,
    position: u64,
    block_bytes: u64,
}

impl FileReader {
    pub(crate) fn new(file: OpenFile) -> Self {
        Self { file, block: Bytes::new(), position: 0, block_bytes: BLOCK_BYTES }
    }
}

impl BufRead for FileReader {
    /// The errors of this reader wrap a `MeshError`.
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let end = self.file.facts.bytes.min(self.position.saturating_add(self.block_bytes));
        if self.block.is_empty() && self.position < end {
            self.block = self.file.read_blocking(self.position..end).map_err(io::Error::other)?;
            if matches!(self.file.handle, Handle::Remote(_)) {
                self.block_bytes = OBJECT_BLOCK_BYTES_MAX.min(2 * self.block_bytes);
            }
        }
        Ok(&self.block)
    }

    fn consume(&mut self, bytes: usize) {
        self.block.advance(bytes);
        self.position += bytes as u64;
    }
}

impl Read for FileReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(into)?;
        self.consume(count);
        Ok(count)
    }
}

impl Seek for FileReader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
            SeekFrom::End(distance) => self.file.facts.bytes.checked_add_signed(distance),
        };
        let position = position.ok_or(io::ErrorKind::InvalidInput)?;
        match position.checked_sub(self.position).filter(|ahead| *ahead <= self.block.len() as u64) {
            Some(ahead) => self.consume(ahead as usize),
            None => (self.block, self.position, self.block_bytes) = (Bytes::new(), position, BLOCK_BYTES),
        }
        Ok(position)
    }
}
