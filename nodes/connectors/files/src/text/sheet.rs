//! Describes one text file from a sample. A workbook has a [`Sheet`] for each of its own that is not empty, any other
//! file one.
//!
//! A sample is the first rows, and in a large file a hundred more at each of 32 places. The rest of a small table only
//! widens the types: a late `1.125` among `1.5` does not fail.

use std::{
    collections::BTreeMap,
    io::{Cursor, Read},
    sync::{Arc, atomic::Ordering},
};

use encoding_rs::{Encoding, UTF_8};
use greylag_protocol::{MeshError, Result};

use super::{
    COLUMNS_MAX, Chunk, RowSink, Value,
    chunks::{CHUNK_BYTES, Chunks, Syntax},
    csv,
    decode::{Input, advise_encoding, guess_encoding, transcode, unpack},
    dialect::{guess_dialect, is_too_wide},
    header::{HeaderGuess, find_header, find_padded, name_columns},
    json::{self, Keys},
    sample::Sampled,
    xlsx::Workbook,
};
use crate::{
    fault::translate_io_error,
    format::{Format, strip_packing},
    settings::TextOptions,
    store::{FileFacts, Store},
};

/// Default of the option `sample_rows`.
const SAMPLE_ROWS: usize = 10_000;
/// Maximum bytes of a sample, however many rows are requested.
const SAMPLE_BYTES_MAX: usize = 64 << 20;
/// Number of later places at which a large file is sampled, and the rows and bytes at each.
const PLACES: u64 = 32;
const PLACE_ROWS: usize = 100;
const PLACE_BYTES: u64 = 64 << 10;
/// Rows of a workbook's sheet among which its header is looked for.
const HEADER_ROWS_MAX: usize = 100;
pub(super) const HEADER_IN_DOUBT: &str = "its first lines may be a title or comments, or else its header and rows; set \
    option `skip_rows` to the number of lines above the header";

#[derive(Debug, Clone, Copy)]
pub(super) enum Origin {
    /// A text file. `start` is the byte position and the line of the first row.
    Text { encoding: &'static Encoding, syntax: Syntax, start: (usize, u64) },
    /// A sheet of a workbook. `start` is the number of the first row.
    Workbook { start: u64 },
}

#[derive(Debug)]
pub(crate) struct Sheet {
    /// Empty unless it is in a workbook.
    pub name: String,
    /// The columns that have a name or a value.
    pub columns: Vec<String>,
    /// The text in the header of a CSV file, for each column whose name has been trimmed.
    pub(super) padded: BTreeMap<String, String>,
    /// The positions of the columns in a row.
    pub(super) places: Vec<usize>,
    pub(super) samples: Vec<Sampled>,
    /// Fields of a row.
    pub(super) width: usize,
    pub(super) origin: Origin,
    /// Estimated if the sample has not reached the end.
    pub rows: u64,
    pub guesses: Vec<String>,
    /// A scan fails if this is set. The other sheets of a workbook are read all the same.
    pub(super) is_header_in_doubt: bool,
}

#[derive(Default)]
struct Sampler {
    samples: Vec<Sampled>,
    rows: u64,
}

impl Sampler {
    fn add_row(&mut self, row: &[Value<'_>], only_widens: bool, options: &TextOptions) {
        self.samples.resize(self.samples.len().max(row.len()), Sampled::default());
        let add = if only_widens { Sampled::widen } else { Sampled::add };
        self.samples.iter_mut().zip(row).for_each(|(sample, value)| add(sample, value, options));
        self.rows += 1;
    }

    /// `is_named` says for each column whether it stays even without values.
    fn finish(mut self, names: &[String], is_named: impl Fn(usize) -> bool, origin: Origin) -> Sheet {
        self.samples.resize(names.len(), Sampled::default());
        let places: Vec<usize> =
            (0..names.len()).filter(|at| is_named(*at) || self.samples[*at].has_values()).collect();
        let (columns, samples) = places.iter().map(|at| (names[*at].clone(), self.samples[*at])).unzip();
        Sheet {
            name: String::new(),
            columns,
            padded: BTreeMap::new(),
            samples,
            places,
            width: names.len(),
            origin,
            rows: self.rows,
            guesses: Vec::new(),
            is_header_in_doubt: false,
        }
    }
}

struct Header {
    syntax: Syntax,
    /// Position and line of the first row.
    start: (usize, u64),
    names: Vec<String>,
    padded: BTreeMap<String, String>,
    /// Positions of the columns whose cell is empty.
    unnamed: Vec<usize>,
    is_in_doubt: bool,
}

impl Header {
    fn of_json(syntax: Syntax) -> Self {
        let padded = BTreeMap::new();
        Self { syntax, start: (0, 1), names: Vec::new(), padded, unnamed: Vec::new(), is_in_doubt: false }
    }
}

/// A file with what it takes to read it. All its functions block.
#[derive(Clone, Copy)]
pub(crate) struct TextFile<'a> {
    pub store: &'a Store,
    pub facts: &'a Arc<FileFacts>,
    pub options: &'a TextOptions,
}

impl TextFile<'_> {
    /// `is_small` if all of it may be read. With `has_bytes`, bytes that are not UTF-8 say nothing about its encoding.
    pub(crate) fn describe(self, format: Format, is_small: bool, has_bytes: bool) -> Result<Vec<Sheet>> {
        if format != Format::Xlsx {
            return Ok(vec![self.describe_text(format, is_small, has_bytes)?]);
        }
        let mut workbook = Workbook::open(self.store.open(self.facts)?, Some(self.options.unpack_ratio_max))?;
        let sheets = workbook.list_sheets().into_iter().map(|name| self.describe_worksheet(&mut workbook, name));
        sheets.filter_map(Result::transpose).collect()
    }

    /// Takes up to so many bytes from the beginning.
    fn read_head(self, input: &mut Input, bytes: usize) -> Result<Vec<u8>> {
        let mut head = Vec::new();
        input
            .take(bytes as u64)
            .read_to_end(&mut head)
            .map_err(|error| translate_io_error(&self.facts.name, &error))?;
        Ok(head)
    }

    fn describe_text(self, format: Format, is_small: bool, has_bytes: bool) -> Result<Sheet> {
        let name = &self.facts.name;
        let options = self.options;
        let mut unpacked = unpack(self.store.open(self.facts)?, options.unpack_ratio_max)?;
        let raw = self.read_head(&mut unpacked.input, CHUNK_BYTES)?;
        // The label `utf-16` says nothing about the order of bytes.
        let known = options.encoding.filter(|declared| !declared.name().starts_with("UTF-16"));
        let known = known.or(Encoding::for_bom(&raw).map(|(encoding, _)| encoding)).or(options.encoding);
        let encoding =
            known.unwrap_or_else(|| if has_bytes { UTF_8 } else { guess_encoding(&raw, raw.len() == CHUNK_BYTES) });
        let mut input = transcode(Box::new(Cursor::new(raw).chain(unpacked.input)), encoding, name);
        let head = self.read_head(&mut input, CHUNK_BYTES)?;
        let mark = if head.starts_with("\u{feff}".as_bytes()) { 3 } else { 0 };
        let mut guesses: Vec<String> =
            unpacked.packing.iter().map(|packing| format!("packed with {packing}")).collect();
        guesses.extend(options.encoding.is_none().then(|| format!("encoding {}", encoding.name())));
        let syntax = Syntax::Json { is_array: head[mark..].trim_ascii_start().starts_with(b"[") };
        let Header { syntax, start, names, padded, unnamed, is_in_doubt } = match format {
            Format::Csv => self.read_header(&head[mark..], head.len() == CHUNK_BYTES, encoding, &mut guesses)?,
            _ => Header::of_json(syntax),
        };
        let start = (mark + start.0, start.1);
        let chunks = Chunks::new(Box::new(Cursor::new(head[start.0..].to_vec()).chain(input)), name, syntax, start.1);
        let mut reader = RowReader { name, syntax, width: names.len(), keys: Keys::default(), options };
        let (mut sampler, read_part) = reader.sample(chunks, is_small && options.sample_rows.is_none())?;
        if let Some(part) = read_part {
            let used = (unpacked.used.load(Ordering::Relaxed) as f64 * part).max(1.0);
            sampler.rows = (sampler.rows as f64 * self.facts.bytes as f64 / used) as u64;
            if unpacked.packing.is_none() && encoding == UTF_8 {
                self.sample_places(&mut reader, &mut sampler, used as u64)?;
            }
        }
        let names = if format == Format::Csv { names } else { reader.keys.names };
        Ok(Sheet {
            guesses,
            padded,
            is_header_in_doubt: is_in_doubt,
            ..sampler.finish(&names, |at| !unnamed.contains(&at), Origin::Text { encoding, syntax, start })
        })
    }

    fn read_header(
        self,
        head: &[u8],
        goes_on: bool,
        encoding: &'static Encoding,
        guesses: &mut Vec<String>,
    ) -> Result<Header> {
        let name = &self.facts.name;
        let options = self.options;
        let whole =
            head.iter().rposition(|byte| *byte == b'\n').or_else(|| head.iter().rposition(|byte| *byte == b'\r'));
        let head = if goes_on { whole.map_or(&[][..], |end| &head[..=end]) } else { head };
        let usual = if strip_packing(name).to_ascii_lowercase().ends_with(".tsv") { b'\t' } else { b',' };
        let beginning = guess_dialect(head, usual, options);
        if beginning.as_ref().is_none_or(|read| read.first.len() == 1) && is_too_wide(head, options) {
            return Err(MeshError::source_refused(format!("`{name}` has more than {COLUMNS_MAX} columns")));
        }
        let beginning = beginning.ok_or_else(|| {
            MeshError::source_refused(format!(
                "`{name}` is empty, or its first row does not end within {CHUNK_BYTES} bytes"
            ))
        })?;
        let dialect = beginning.dialect;
        guesses.extend(options.delimiter.is_none().then(|| format!("delimiter {:?}", char::from(dialect.delimiter))));
        guesses.extend((options.has_quotes.is_none() && !dialect.has_quotes).then(|| "no quoting".to_owned()));
        if options.escape.is_none() && dialect.escape != b'"' {
            guesses.push("backslashes escape quotes".to_owned());
        }
        guesses.extend(dialect.has_trailing_delimiter.then(|| "rows end with a delimiter".to_owned()));
        if options.skip_rows.is_none() && beginning.title_lines > 0 {
            guesses.push(format!("header in line {}", beginning.title_lines + 1));
        }
        guesses.extend(beginning.is_in_doubt.then(|| HEADER_IN_DOUBT.to_owned()));
        if options.skips_empty_rows.is_none() && beginning.has_gaps {
            guesses.push("rows of only delimiters are skipped".to_owned());
        }
        let header = if options.header { &beginning.first[..] } else { &[] };
        let names = name_columns(header, beginning.first.len())
            .ok_or_else(|| advise_encoding(&format!("the header of `{name}`"), encoding))?;
        Ok(Header {
            syntax: Syntax::Csv(dialect),
            start: beginning.start,
            padded: find_padded(header, &names),
            names,
            unnamed: (0..header.len()).filter(|at| header[*at].is_blank()).collect(),
            is_in_doubt: beginning.is_in_doubt,
        })
    }

    /// Rows that cannot be parsed there are reported when the file is read.
    fn sample_places(self, reader: &mut RowReader<'_>, sampler: &mut Sampler, read: u64) -> Result<()> {
        let file = self.store.open(self.facts)?;
        let rest = self.facts.bytes.saturating_sub(read);
        if rest < CHUNK_BYTES as u64 {
            return Ok(());
        }
        for place in 1..=PLACES {
            let start = read + rest / (PLACES + 1) * place;
            let bytes = file.read_blocking(start..self.facts.bytes.min(start + PLACE_BYTES))?;
            let lines = bytes.split_inclusive(|byte| *byte == b'\n').skip(1).take(PLACE_ROWS);
            let lines: Vec<&[u8]> = lines.filter(|line| line.ends_with(b"\n")).collect();
            let mut trial = Sampler::default();
            let mut copy = reader.clone();
            let chunk = Chunk { bytes: lines.concat(), line: 1, is_first: false, is_last: false };
            let read = copy.read(&chunk, &mut |row: &[Value<'_>], _| {
                trial.add_row(row, false, self.options);
                Ok(true)
            });
            // A place may lie inside of quotes or of an indented object, so it counts only with a row on every line.
            if read.is_ok() && trial.rows == lines.len() as u64 {
                *reader = copy;
                sampler.samples.resize(sampler.samples.len().max(trial.samples.len()), Sampled::default());
                sampler.samples.iter_mut().zip(&trial.samples).for_each(|(sample, more)| sample.merge(more));
            }
        }
        Ok(())
    }

    /// `None` if it is empty.
    fn describe_worksheet(self, workbook: &mut Workbook, name: String) -> Result<Option<Sheet>> {
        let options = self.options;
        let skipped = self.options.skip_rows.unwrap_or(0) as u64;
        let mut rows = Vec::<Vec<Value<'static>>>::new();
        let mut lines = Vec::<u64>::new();
        workbook.read_rows(&name, options, &mut |row: &[Value<'_>], line: u64| {
            if lines.last().is_some_and(|last| last + 1 < line) {
                rows.push(Vec::new());
                lines.push(line - 1);
            }
            if line > skipped {
                rows.push(row.iter().map(|cell| Value::new(cell.kind, cell.bytes.to_vec())).collect());
                lines.push(line);
            }
            Ok(rows.len() < HEADER_ROWS_MAX)
        })?;
        let Some(width) = rows.iter().map(Vec::len).max() else { return Ok(None) };
        rows.iter_mut().for_each(|row| row.resize(width, Value::default()));
        let finds_header = options.header && options.skip_rows.is_none();
        let HeaderGuess { at, is_in_doubt } = if finds_header { find_header(&rows) } else { HeaderGuess::default() };
        let (header, start) = if options.header { (&rows[at][..], lines[at] + 1) } else { (&[][..], lines[at]) };
        let mut sampler = Sampler::default();
        workbook.read_rows(&name, options, &mut |row: &[Value<'_>], line| {
            if line >= start {
                sampler.add_row(row, false, options);
            }
            Ok(true)
        })?;
        let names = name_columns(header, width.max(sampler.samples.len())).unwrap_or_default();
        let mut guesses = Vec::from_iter((at > 0).then(|| format!("header in row {}", lines[at])));
        guesses.extend(is_in_doubt.then(|| HEADER_IN_DOUBT.to_owned()));
        let is_named = |at: usize| header.get(at).is_some_and(|cell| !cell.is_blank());
        let sampled = sampler.finish(&names, is_named, Origin::Workbook { start });
        Ok(Some(Sheet { name, guesses, is_header_in_doubt: is_in_doubt, ..sampled }))
    }

    /// The chunks of a text that has been described.
    pub(super) fn open_chunks(
        self,
        encoding: &'static Encoding,
        syntax: Syntax,
        start: (usize, u64),
    ) -> Result<Chunks> {
        let unpacked = unpack(self.store.open(self.facts)?, self.options.unpack_ratio_max)?;
        let mut input = transcode(unpacked.input, encoding, &self.facts.name);
        self.read_head(&mut input, start.0)?;
        Ok(Chunks::new(input, &self.facts.name, syntax, start.1))
    }
}

/// Parses the chunks of one file.
#[derive(Clone)]
pub(super) struct RowReader<'a> {
    pub name: &'a str,
    pub syntax: Syntax,
    /// The number of fields in a row of CSV.
    pub width: usize,
    /// The keys of the JSON objects.
    pub keys: Keys,
    pub options: &'a TextOptions,
}

impl RowReader<'_> {
    /// Returns whether the sink wants more.
    pub(super) fn read(&mut self, chunk: &Chunk, sink: &mut impl RowSink) -> Result<bool> {
        match self.syntax {
            Syntax::Csv(dialect) => csv::read_rows(self.name, chunk, (dialect, self.width), self.options, sink),
            Syntax::Json { is_array } => json::read_rows(self.name, chunk, is_array, &mut self.keys, sink),
        }
    }

    /// If it stops before the end, also returns about which part of the bytes that were fetched its rows have taken.
    fn sample(&mut self, chunks: Chunks, goes_on: bool) -> Result<(Sampler, Option<f64>)> {
        let options = self.options;
        let mut sampler = Sampler::default();
        let mut bytes = 0;
        let wanted = options.sample_rows.unwrap_or(SAMPLE_ROWS) as u64;
        for chunk in chunks {
            let chunk = chunk?;
            let mut last_line = 0;
            let read = self.read(&chunk, &mut |row: &[Value<'_>], line| {
                sampler.add_row(row, sampler.rows >= wanted, options);
                last_line = line;
                Ok(goes_on || sampler.rows < wanted)
            });
            // A fault after the sample is reported when its row is read.
            let wants_more = if sampler.rows >= wanted { read.unwrap_or(false) } else { read? };
            if wants_more && (chunk.is_last || bytes + chunk.bytes.len() < SAMPLE_BYTES_MAX) {
                bytes += chunk.bytes.len();
                continue;
            }
            let lines = chunk
                .bytes
                .split_inclusive(|byte| *byte == b'\n')
                .take((last_line + 1).saturating_sub(chunk.line) as usize);
            let used = bytes + lines.map(<[u8]>::len).sum::<usize>();
            return Ok((sampler, Some(used as f64 / (bytes + chunk.bytes.len()).max(1) as f64)));
        }
        Ok((sampler, None))
    }
}
