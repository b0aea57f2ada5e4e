//! Splits CSV into records, by RFC 4180. Where that is open, a quote inside a field that does not begin with one is a
//! literal character, and so are the quotes of a field that goes on after them (`"Blue" edition`).
//!
//! NULL follows PostgreSQL's `COPY .. CSV`: it is the text of the option `null`, without quotes. By default that is an
//! empty field, and `""` is an empty string. An empty line is a row if there is one column, and is skipped otherwise.
//! So is, by default, what a spreadsheet saves for an empty row: `;;;`.
//!
//! INVARIANT: what could hide rows is an error: a quote that is never closed, and mixed line ends.

use std::borrow::Cow;

use greylag_protocol::{MeshError, Result};

use super::{COLUMNS_MAX, Chunk, Kind, RowSink, Value};
use crate::settings::TextOptions;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Dialect {
    pub delimiter: u8,
    pub has_quotes: bool,
    /// `\n`, which may follow a `\r`, or `\r` alone.
    pub line_end: u8,
    /// The character before a quote inside of quotes: another quote, or a backslash.
    pub escape: u8,
    /// A field may have blanks before its opening quote.
    pub skips_blanks: bool,
    /// Lines that begin with this character are skipped.
    pub comment: Option<u8>,
    /// Each row has a delimiter after its last field, which the header lacks.
    pub has_trailing_delimiter: bool,
}

impl Dialect {
    /// Returns the dialect of RFC 4180 with these marks.
    pub(super) const fn new(delimiter: u8, line_end: u8) -> Self {
        Self {
            delimiter,
            has_quotes: true,
            line_end,
            escape: b'"',
            skips_blanks: false,
            comment: None,
            has_trailing_delimiter: false,
        }
    }

    /// The position after the last whole record. Only quotes are looked at, which is much faster than parsing.
    pub(super) fn find_last_end(self, bytes: &[u8]) -> Option<usize> {
        if self.escape != b'"' || self.skips_blanks || self.comment.is_some() {
            return self.parse_last_end(bytes);
        }
        let mut end = None;
        let mut at = 0;
        loop {
            let mut quotes =
                memchr::memchr_iter(b'"', if self.has_quotes { &bytes[at..] } else { &[] }).map(|found| at + found);
            let opening =
                quotes.find(|quote| *quote == 0 || [self.delimiter, self.line_end].contains(&bytes[quote - 1]));
            let outside = &bytes[at..opening.unwrap_or(bytes.len())];
            end = memchr::memrchr(self.line_end, outside).map(|found| at + found + 1).or(end);
            match opening.and_then(|opening| find_closing_quote(bytes, opening)) {
                Some((closing, _)) => at = closing + 1,
                None => return end,
            }
        }
    }

    /// Finds the same position by parsing, for the dialects in which quotes alone do not show it.
    fn parse_last_end(self, bytes: &[u8]) -> Option<usize> {
        let whole_lines = &bytes[..=memchr::memrchr(self.line_end, bytes)?];
        let options = TextOptions::default();
        let mut records = Records::new(whole_lines, self, &options, 1);
        let mut fields = Vec::new();
        records.skip_comments();
        while records.read(&mut fields) == Ok(true) {
            records.skip_comments();
        }
        (records.at > 0).then_some(records.at)
    }
}

/// Returns the position of the closing quote, and whether doubled quotes come before it.
fn find_closing_quote(bytes: &[u8], opening: usize) -> Option<(usize, bool)> {
    let mut at = opening + 1;
    let mut has_pairs = false;
    loop {
        at += memchr::memchr(b'"', &bytes[at..])?;
        if bytes.get(at + 1) != Some(&b'"') {
            return Some((at, has_pairs));
        }
        at += 2;
        has_pairs = true;
    }
}

/// Returns the position of the closing quote, and whether a backslash comes before it.
fn find_unescaped_quote(bytes: &[u8], opening: usize) -> Option<(usize, bool)> {
    let mut at = opening + 1;
    let mut has_escapes = false;
    loop {
        at += memchr::memchr2(b'"', b'\\', bytes.get(at..)?)?;
        if bytes[at] == b'"' {
            return Some((at, has_escapes));
        }
        at += 2;
        has_escapes = true;
    }
}

/// Removes each escape character that stands before a quote or before itself.
fn remove_escapes(text: &[u8], escape: u8) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    let mut bytes = text.iter().copied().peekable();
    while let Some(byte) = bytes.next() {
        let escaped = if byte == escape { bytes.next_if(|next| [b'"', escape].contains(next)) } else { None };
        plain.push(escaped.unwrap_or(byte));
    }
    plain
}

/// The first delimiter or line end from a position on. Fields are too short for `memchr`, so this compares eight bytes
/// at a time within a register (SWAR).
#[inline(always)]
fn find_field_end(bytes: &[u8], from: usize, delimiter: u8) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let (words, rest) = bytes[from..].as_chunks::<8>();
    for (at, word) in words.iter().enumerate() {
        // The high bit of the first equal byte is set, and none before it.
        let mark = |byte: u8| {
            let differences = u64::from_le_bytes(*word) ^ (ONES * u64::from(byte));
            differences.wrapping_sub(ONES) & !differences & (ONES << 7)
        };
        let marks = mark(delimiter) | mark(b'\n') | mark(b'\r');
        if marks != 0 {
            return from + 8 * at + marks.trailing_zeros() as usize / 8;
        }
    }
    from + 8 * words.len() + rest.iter().position(|byte| [delimiter, b'\n', b'\r'].contains(byte)).unwrap_or(rest.len())
}

/// The records of a text that begins with one.
pub(super) struct Records<'a> {
    bytes: &'a [u8],
    dialect: Dialect,
    options: &'a TextOptions,
    /// Where the next record begins, and on which line.
    pub at: usize,
    pub line: u64,
    /// A field has gone on after its closing quote.
    pub has_stray_quotes: bool,
}

impl<'a> Records<'a> {
    pub(super) fn new(bytes: &'a [u8], dialect: Dialect, options: &'a TextOptions, line: u64) -> Self {
        Self { bytes, dialect, options, at: 0, line, has_stray_quotes: false }
    }

    /// Goes past the comment lines that come next.
    pub(super) fn skip_comments(&mut self) {
        while self.dialect.comment.is_some() && self.bytes.get(self.at).copied() == self.dialect.comment {
            let rest = &self.bytes[self.at..];
            self.at += memchr::memchr(self.dialect.line_end, rest).map_or(rest.len(), |end| end + 1);
            self.line += 1;
        }
    }

    /// Reads the next record; false after the last. An empty line has no fields. The error completes "line 7".
    pub(super) fn read(&mut self, fields: &mut Vec<Value<'a>>) -> Result<bool, &'static str> {
        fields.clear();
        let bytes = self.bytes;
        let Dialect { delimiter, has_quotes, line_end, escape, skips_blanks, .. } = self.dialect;
        let begin = self.at;
        if begin == bytes.len() {
            return Ok(false);
        }
        let mut at = begin;
        let end = loop {
            let blanks = if skips_blanks { bytes[at..].iter().take_while(|byte| **byte == b' ').count() } else { 0 };
            let opening = at + blanks;
            let end = if has_quotes && bytes.get(opening) == Some(&b'"') {
                let find_closing = if escape == b'"' { find_closing_quote } else { find_unescaped_quote };
                let (closing, has_escapes) =
                    find_closing(bytes, opening).ok_or("begins a row with a quote that is not closed")?;
                let end = find_field_end(bytes, closing + 1, delimiter);
                fields.push(self.read_quoted(&bytes[opening..end], closing - opening, has_escapes)?);
                end
            } else {
                let end = find_field_end(bytes, at, delimiter);
                fields.push(Value::new(
                    if bytes[at..end] == self.options.null[..] { Kind::Null } else { Kind::Bare },
                    &bytes[at..end],
                ));
                end
            };
            match bytes.get(end) {
                Some(mark) if *mark == delimiter && fields.len() < COLUMNS_MAX => at = end + 1,
                Some(mark) if *mark == delimiter => return Err("has more than 10000 fields"),
                _ => break end,
            }
        };
        self.at = match (&bytes[end..], line_end) {
            ([], _) => end,
            ([b'\r', b'\n', ..], b'\n') => end + 2,
            ([mark, rest @ ..], _) if *mark == line_end || (*mark == b'\r' && rest.is_empty()) => end + 1,
            _ => return Err("has a different line end than the lines before it"),
        };
        self.line += 1;
        if end == begin {
            fields.clear();
        }
        Ok(true)
    }

    fn read_quoted(&mut self, field: &'a [u8], closing: usize, has_escapes: bool) -> Result<Value<'a>, &'static str> {
        let inner = &field[1..closing];
        let after = &field[closing + 1..];
        let lines = inner.iter().filter(|byte| **byte == self.dialect.line_end).count() as u64;
        if !after.trim_ascii().is_empty() {
            self.has_stray_quotes = true;
            let may_be_escaped = self.options.escape.is_none() && inner.ends_with(b"\\");
            return match may_be_escaped || lines > 0 || inner.contains(&self.dialect.delimiter) {
                true => Err("has text after a closing quote; see the options `escape` and `quote: none`"),
                false => Ok(Value::new(Kind::Bare, field)),
            };
        }
        self.line += lines;
        let mut text: Cow<'a, [u8]> =
            if has_escapes { remove_escapes(inner, self.dialect.escape).into() } else { inner.into() };
        if !after.is_empty() {
            text.to_mut().extend(after);
        }
        Ok(Value::new(if self.options.is_quoted_null && text.is_empty() { Kind::Null } else { Kind::Bare }, text))
    }
}

/// Whether a record is an empty row of a spreadsheet. With few columns, it is as likely a database's row of NULLs.
pub(super) fn is_gap(fields: &[Value<'_>], options: &TextOptions) -> bool {
    let is_empty = |field: &Value<'_>| field.kind == Kind::Null && field.bytes.is_empty();
    fields.iter().all(is_empty) && fields.len() > 1 && options.skips_empty_rows.unwrap_or(fields.len() >= 3)
}

pub(super) fn ends_with_delimiter(fields: &[Value<'_>]) -> bool {
    fields.len() > 1 && fields.last().is_some_and(Value::is_blank)
}

/// Whether a line has nothing but blanks, or the character with which DOS ends a file.
pub(super) fn is_blank_line(fields: &[Value<'_>]) -> bool {
    fields.len() <= 1 && fields.iter().all(|field| field.is_blank() || *field.bytes == *b"\x1a")
}

/// Passes on the rows of a chunk, each of which must have `width` fields. Returns whether the sink wants more.
pub(super) fn read_rows(
    name: &str,
    chunk: &Chunk,
    (dialect, width): (Dialect, usize),
    options: &TextOptions,
    sink: &mut impl RowSink,
) -> Result<bool> {
    let mut records = Records::new(&chunk.bytes, dialect, options, chunk.line);
    let mut fields = Vec::new();
    loop {
        records.skip_comments();
        let line = records.line;
        if !records
            .read(&mut fields)
            .map_err(|what| MeshError::source_refused(format!("`{name}` line {line} {what}")))?
        {
            return Ok(true);
        }
        if dialect.has_trailing_delimiter && ends_with_delimiter(&fields) {
            fields.pop();
        }
        match fields.len() {
            _ if width != 1 && (is_blank_line(&fields) || is_gap(&fields, options)) => continue,
            0 => fields.push(Value::new(if options.null.is_empty() { Kind::Null } else { Kind::Bare }, &[][..])),
            count if count != width => {
                let advice = "check the options `delimiter`, `skip_rows` and `comment`";
                return Err(MeshError::source_refused(format!(
                    "`{name}` line {line} has {count} fields where {width} are expected; {advice}"
                )));
            }
            _ => {}
        }
        if !sink(&fields, line)? {
            return Ok(false);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    const COMMAS: Dialect = Dialect::new(b',', b'\n');

    /// Line and fields of each record, NULL as `-`, and where each ends.
    fn read_all(text: &[u8]) -> Result<(Vec<String>, Vec<usize>), &'static str> {
        let options = TextOptions::default();
        let mut records = Records::new(text, COMMAS, &options, 1);
        let mut fields = Vec::new();
        let mut printed = Vec::new();
        let mut ends = Vec::new();
        let mut line = 1;
        while records.read(&mut fields)? {
            let texts =
                fields.iter().map(|f| String::from_utf8_lossy(if f.kind == Kind::Null { b"-" } else { &f.bytes }));
            printed.push(format!("{line}:{}", texts.collect::<Vec<_>>().join("|")));
            ends.push(records.at);
            line = records.line;
        }
        Ok((printed, ends))
    }

    #[test]
    fn quotes_are_taken_off_and_keep_a_text_from_being_null() {
        for (text, expected) in [
            ("", &[][..]),
            ("a,b\r\n1,2", &["1:a|b", "2:1|2"]),
            ("\"\",\n,\"\"\n", &["1:|-", "2:-|"]),
            ("\"a \"\"b\"\"\n,c\",d\ne,f\n", &["1:a \"b\"\n,c|d", "3:e|f"]),
            ("5\" pipe,x\n", &["1:5\" pipe|x"]),
            ("\"a\"b,\"c\" \n", &["1:\"a\"b|c "]),
            ("\n\na\n\n", &["1:", "2:", "3:a", "4:"]),
            ("1,", &["1:1|-"]),
        ] {
            assert_eq!(read_all(text.as_bytes()).unwrap().0, expected, "{text:?}");
        }
    }

    #[test]
    fn what_could_hide_rows_is_refused() {
        for (text, part) in
            [("1,\"x\n2,y\n", "not closed"), ("1,x\r2,y\n", "line end"), ("1,\"5\n2,\"7\n", "`quote: none`")]
        {
            assert!(read_all(text.as_bytes()).unwrap_err().contains(part), "{text:?}");
        }
    }

    #[test]
    fn a_text_is_cut_only_where_the_parser_ends_a_record() {
        let mut random = StdRng::seed_from_u64(26);
        for _ in 0..5_000 {
            let text: Vec<u8> =
                (0..random.random_range(0..20)).map(|_| b"aa,,\"\"\n "[random.random_range(0..8)]).collect();
            let Ok((_, ends)) = read_all(&text) else { continue };
            for length in 0..=text.len() {
                let expected = ends.iter().copied().rfind(|end| *end <= length && text[end - 1] == b'\n');
                assert_eq!(COMMAS.find_last_end(&text[..length]), expected, "{:?}", &text[..length]);
            }
        }
    }

    #[test]
    fn parsing_finds_the_same_cuts_as_looking_at_quotes() {
        let mut random = StdRng::seed_from_u64(57);
        for _ in 0..5_000 {
            let text: Vec<u8> = (0..20).map(|_| b"aa,,\"\"\n "[random.random_range(0..8)]).collect();
            if read_all(&text).is_ok() {
                let part = &text[..random.random_range(0..=text.len())];
                assert_eq!(COMMAS.parse_last_end(part), COMMAS.find_last_end(part), "{part:?}");
            }
        }
    }

    #[test]
    fn what_a_library_escapes_is_read_back() {
        let mut random = StdRng::seed_from_u64(57);
        let letters = ['a', ',', '"', '\\', '\n', ' ', '#'];
        let options = TextOptions::default();
        for _ in 0..1_000 {
            let written = [0; 3].map(|_| (0..4).map(|_| letters[random.random_range(0..7)]).collect::<String>());
            let mut builder = csv::WriterBuilder::new();
            let mut writer = builder.double_quote(false).quote_style(csv::QuoteStyle::Always).from_writer(Vec::new());
            // The library escapes only quotes.
            writer.write_record(written.iter().map(|field| field.replace('\\', "\\\\"))).unwrap();
            let text = writer.into_inner().unwrap();
            let mut fields = Vec::new();
            Records::new(&text, Dialect { escape: b'\\', ..COMMAS }, &options, 1).read(&mut fields).unwrap();
            assert!(fields.iter().map(|field| &*field.bytes).eq(written.iter().map(String::as_bytes)), "{written:?}");
        }
    }

    #[test]
    fn a_field_ends_at_its_first_mark() {
        let mut random = StdRng::seed_from_u64(26);
        let letters = b",\n\r-+\x0b\x0c\0\x8a\xac\xffaaaaaaaaaaaaaaaaaaaaa";
        for _ in 0..20_000 {
            let text: Vec<u8> =
                (0..random.random_range(0..30)).map(|_| letters[random.random_range(0..letters.len())]).collect();
            let expected = text.iter().position(|byte| b",\n\r".contains(byte)).unwrap_or(text.len());
            assert_eq!(find_field_end(&text, 0, b','), expected, "{text:?}");
        }
    }

    #[test]
    fn what_a_library_writes_is_read_back() {
        let mut random = StdRng::seed_from_u64(26);
        let letters = ['a', ',', '"', '\n', '\r', ' ', 'é'];
        for _ in 0..1_000 {
            let fields = [0; 3].map(|_| {
                (0..random.random_range(1..6)).map(|_| letters[random.random_range(0..7)]).collect::<String>()
            });
            let mut writer = csv::Writer::from_writer(Vec::new());
            writer.write_record(&fields).unwrap();
            assert_eq!(read_all(&writer.into_inner().unwrap()).unwrap().0, [format!("1:{}", fields.join("|"))]);
        }
    }
}
