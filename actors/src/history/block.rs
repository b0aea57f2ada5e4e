//! The unit in which history is stored and sent: lines of JSON, compressed, behind a header that says which times they
//! cover. A reader skips the blocks that it does not need, and stops at one that a crash has cut off.
//!
//! The header is a skippable frame of Zstandard (RFC 8878, section 3.1.2), so a file of blocks is a valid `.zst` file.

use std::io;

use greylag_protocol::messages::history::Span;

/// The magic number of a skippable frame, and the length of its content: two times and two lengths.
const MARK: [u8; 8] = [0x50, 0x2a, 0x4d, 0x18, 24, 0, 0, 0];
const HEAD_BYTES: usize = MARK.len() + 24;
/// A block is finished when its lines are this long, bytes.
const LINES_BYTES: usize = 256 << 10;
/// Longest lines of a block that is read, bytes.
const LINES_BYTES_MAX: usize = 1 << 20;
const COMPRESSION_LEVEL: i32 = 1;

pub struct Block<'a> {
    pub span: Span,
    /// With its header.
    pub bytes: &'a [u8],
    lines_bytes: usize,
}

impl Block<'_> {
    /// `None` if it is damaged.
    pub fn inflate(&self) -> Option<Vec<u8>> {
        zstd::bulk::decompress(&self.bytes[HEAD_BYTES..], self.lines_bytes).ok()
    }
}

/// The whole blocks with which these bytes begin.
pub fn split_blocks(mut rest: &[u8]) -> impl Iterator<Item = Block<'_>> {
    std::iter::from_fn(move || {
        let (first, head) = rest.strip_prefix(&MARK)?.split_first_chunk()?;
        let (last, head) = head.split_first_chunk()?;
        let (packed, head) = head.split_first_chunk()?;
        let lines_bytes = Some(u32::from_le_bytes(*head.first_chunk()?) as usize).filter(|n| *n <= LINES_BYTES_MAX)?;
        let (bytes, after) = rest.split_at_checked(HEAD_BYTES + u32::from_le_bytes(*packed) as usize)?;
        rest = after;
        Some(Block {
            span: Span { first: u64::from_le_bytes(*first), last: u64::from_le_bytes(*last) },
            bytes,
            lines_bytes,
        })
    })
}

/// Collects lines into blocks.
pub struct BlockWriter {
    blocks: Vec<u8>,
    lines: Vec<u8>,
    span: Span,
}

impl Default for BlockWriter {
    fn default() -> Self {
        Self { blocks: Vec::new(), lines: Vec::new(), span: Span::EMPTY }
    }
}

impl BlockWriter {
    /// Adds the line that `write` appends, unless it is too long for any block.
    pub fn add_line(&mut self, unix_ms: u64, write: impl FnOnce(&mut Vec<u8>) -> io::Result<()>) -> io::Result<()> {
        let before = self.lines.len();
        if write(&mut self.lines).is_err() || self.lines.len() >= LINES_BYTES_MAX {
            self.lines.truncate(before);
            return Ok(());
        }
        self.lines.push(b'\n');
        self.span = self.span.cover(Span { first: unix_ms, last: unix_ms });
        if self.lines.len() >= LINES_BYTES { self.finish_block() } else { Ok(()) }
    }

    /// Bytes of the finished blocks.
    pub fn count_bytes(&self) -> usize {
        self.blocks.len()
    }

    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        self.finish_block()?;
        Ok(self.blocks)
    }

    fn finish_block(&mut self) -> io::Result<()> {
        if self.lines.is_empty() {
            return Ok(());
        }
        let mut compressor = zstd::bulk::Compressor::new(COMPRESSION_LEVEL)?;
        compressor.include_checksum(true)?;
        let packed = compressor.compress(&self.lines)?;
        self.blocks.extend(MARK);
        self.blocks.extend([self.span.first, self.span.last].map(u64::to_le_bytes).as_flattened());
        self.blocks.extend([packed.len(), self.lines.len()].map(|bytes| (bytes as u32).to_le_bytes()).as_flattened());
        self.blocks.extend(packed);
        self.lines.clear();
        self.span = Span::EMPTY;
        Ok(())
    }
}
