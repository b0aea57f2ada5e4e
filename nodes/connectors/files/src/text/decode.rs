//! From the bytes of a file to UTF-8: unpacks gzip and zstd, and converts other encodings.
//!
//! INVARIANT: no byte is replaced or dropped; one that the encoding does not have is an error.

use std::{
    io::{self, BufRead, BufReader, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use greylag_protocol::{MeshError, Result};

use crate::{
    fault::translate_io_error,
    store::{FileReader, OpenFile},
};

/// Up to so many bytes, a file may unpack at any ratio.
const UNPACKED_BYTES_FREE: u64 = 256 << 20;
/// With fewer letters outside of ASCII than this, statistics say little about an encoding.
const TELLING_BYTES_MIN: usize = 64;
/// How Parquet, zip, bzip2, xz, xls and lz4 begin.
const NOT_TEXT: [&[u8]; 6] =
    [b"PAR1\x15", b"PK\x03\x04", b"BZh91AY", b"\xfd7zXZ", b"\xd0\xcf\x11\xe0", b"\x04\x22\x4d\x18"];

pub(super) type Input = Box<dyn Read + Send>;

/// GL3003 for what unpacks to far more than data does.
pub(super) fn check_ratio(name: &str, unpacked: u64, packed: u64, ratio_max: u64) -> Result<()> {
    if unpacked <= UNPACKED_BYTES_FREE.max(packed.saturating_mul(ratio_max)) {
        return Ok(());
    }
    Err(MeshError::source_refused(format!(
        "`{name}` unpacks to more than {ratio_max} times its size; see option `unpack_ratio_max`"
    )))
}

/// The content of a file.
pub(super) struct Unpacked {
    pub input: Input,
    /// `gzip` or `zstd`.
    pub packing: Option<&'static str>,
    /// Bytes of the file that have been used.
    pub used: Arc<AtomicU64>,
}

pub(super) fn unpack(file: OpenFile, ratio_max: u64) -> Result<Unpacked> {
    let name = file.facts.name.clone();
    let used = Arc::<AtomicU64>::default();
    let mut reader = Counted(FileReader::new(file), used.clone());
    let (packing, input): (_, Input) = match reader.fill_buf().map_err(|error| translate_io_error(&name, &error))? {
        [0x1f, 0x8b, ..] => ("gzip", Box::new(flate2::bufread::MultiGzDecoder::new(reader))),
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            ("zstd", Box::new(zstd::Decoder::with_buffer(reader).map_err(|error| translate_io_error(&name, &error))?))
        }
        head if NOT_TEXT.iter().any(|magic| head.starts_with(magic)) => {
            return Err(MeshError::source_refused(format!(
                "`{name}` is not text, and not packed with gzip or zstd; check its extension"
            )));
        }
        _ => return Ok(Unpacked { input: Box::new(reader), packing: None, used }),
    };
    let input = Box::new(Limited { input, name, unpacked: 0, used: used.clone(), ratio_max });
    Ok(Unpacked { input, packing: Some(packing), used })
}

struct Counted(FileReader, Arc<AtomicU64>);

impl BufRead for Counted {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.0.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        self.0.consume(bytes);
        self.1.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Read for Counted {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(into)?;
        self.consume(count);
        Ok(count)
    }
}

struct Limited {
    input: Input,
    name: String,
    unpacked: u64,
    used: Arc<AtomicU64>,
    ratio_max: u64,
}

impl Read for Limited {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(into)?;
        self.unpacked += count as u64;
        check_ratio(&self.name, self.unpacked, self.used.load(Ordering::Relaxed), self.ratio_max)
            .map_err(io::Error::other)?;
        Ok(count)
    }
}

/// The encoding of a text that begins with these bytes. If it `goes_on`, they may end inside of a character.
pub(super) fn guess_encoding(head: &[u8], goes_on: bool) -> &'static Encoding {
    let count_zeros = |offset: usize| head.iter().take(64).skip(offset).step_by(2).filter(|byte| **byte == 0).count();
    match (count_zeros(0), count_zeros(1)) {
        (0, zeros) if zeros > head.len().min(64) / 4 => return UTF_16LE,
        (zeros, 0) if zeros > head.len().min(64) / 4 => return UTF_16BE,
        _ if head.is_ascii() => return UTF_8,
        _ => {}
    }
    let head = if goes_on { &head[..head.iter().rposition(u8::is_ascii).unwrap_or(0)] } else { head };
    let valid: usize = head.utf8_chunks().map(|chunk| chunk.valid().bytes().filter(|byte| *byte >= 0xc0).count()).sum();
    // A damaged byte among valid characters is reported where it is.
    if valid >= head.utf8_chunks().filter(|chunk| !chunk.invalid().is_empty()).count() {
        return UTF_8;
    }
    let has_words = head.windows(3).any(|bytes| bytes.iter().all(|byte| !byte.is_ascii()));
    if !has_words && head.iter().filter(|byte| !byte.is_ascii()).count() < TELLING_BYTES_MIN {
        return WINDOWS_1252;
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(head, !goes_on);
    detector.guess(None, Utf8Detection::Deny)
}

pub(super) fn advise_encoding(what: &str, encoding: &'static Encoding) -> MeshError {
    MeshError::source_refused(format!(
        "{what} is not valid {}; name its encoding in option `encoding`",
        encoding.name()
    ))
}

/// UTF-8 is passed on as it is, and checked where it becomes text.
pub(super) fn transcode(input: Input, encoding: &'static Encoding, name: &str) -> Input {
    if encoding == UTF_8 {
        return input;
    }
    let input = BufReader::new(input);
    let decoder = Some(encoding.new_decoder_without_bom_handling());
    Box::new(Transcoded {
        input,
        decoder,
        output: io::Cursor::default(),
        fault: advise_encoding(&format!("`{name}`"), encoding),
    })
}

struct Transcoded {
    input: BufReader<Input>,
    /// `None` after the end.
    decoder: Option<Decoder>,
    output: io::Cursor<String>,
    fault: MeshError,
}

impl Read for Transcoded {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.output.fill_buf()?.is_empty()
            && let Some(decoder) = &mut self.decoder
        {
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let mut text = String::with_capacity(3 * bytes.len() + 16);
            let (result, used) = decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
            if matches!(result, DecoderResult::Malformed(..)) {
                return Err(io::Error::other(self.fault.clone()));
            }
            self.input.consume(used);
            self.output = io::Cursor::new(text);
            self.decoder.take_if(|_| is_last);
        }
        self.output.read(into)
    }
}
