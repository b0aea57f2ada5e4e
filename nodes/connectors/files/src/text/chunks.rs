//! Cuts a text into chunks of whole rows, so that threads can parse them side by side.
//!
//! INVARIANT: the cuts depend only on the text, and no row is much longer than [`ROW_BYTES_MAX`].

use std::io::Read;

use greylag_protocol::{MeshError, Result};

use super::{Chunk, csv::Dialect, decode::Input, json};
use crate::fault::translate_io_error;

pub(super) const CHUNK_BYTES: usize = 1 << 20;
const ROW_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Csv(Dialect),
    Json { is_array: bool },
}

pub(super) struct Chunks {
    /// `None` after the end.
    input: Option<Input>,
    name: String,
    syntax: Syntax,
    /// What has been read after the last cut.
    rest: Vec<u8>,
    line: u64,
    is_first: bool,
}

impl Chunks {
    /// `input` begins with the first row, on this line.
    pub(super) fn new(input: Input, name: &str, syntax: Syntax, line: u64) -> Self {
        Self { input: Some(input), name: name.to_owned(), syntax, rest: Vec::new(), line, is_first: true }
    }

    fn read_chunk(&mut self, mut input: Input) -> Result<Chunk> {
        let mut bytes = std::mem::take(&mut self.rest);
        let name = &self.name;
        let line = self.line;
        let cut = loop {
            let wanted = CHUNK_BYTES.max(bytes.len());
            bytes.reserve(if self.is_first { 0 } else { wanted });
            let read = input.by_ref().take(wanted as u64).read_to_end(&mut bytes);
            if read.map_err(|error| translate_io_error(name, &error))? < wanted {
                break bytes.len();
            }
            let cut = match self.syntax {
                Syntax::Csv(dialect) => dialect.find_last_end(&bytes),
                Syntax::Json { is_array } => json::find_last_end(&bytes, usize::from(is_array && self.is_first)),
            };
            if let Some(cut) = cut {
                self.input = Some(input);
                break cut;
            }
            if bytes.len() >= ROW_BYTES_MAX {
                let what = format!("a row of more than {ROW_BYTES_MAX} bytes; perhaps a quote is not closed");
                return Err(MeshError::source_refused(format!("`{name}` line {line} begins {what}")));
            }
        };
        self.rest = bytes.split_off(cut);
        let line_end = if let Syntax::Csv(dialect) = self.syntax { dialect.line_end } else { b'\n' };
        self.line += memchr::memchr_iter(line_end, &bytes).count() as u64;
        Ok(Chunk { bytes, line, is_first: std::mem::take(&mut self.is_first), is_last: self.input.is_none() })
    }
}

impl Iterator for Chunks {
    type Item = Result<Chunk>;

    fn next(&mut self) -> Option<Self::Item> {
        self.input.take().map(|input| self.read_chunk(input))
    }
}
