//! Guesses how a CSV file is written, from its first records: each delimiter is tried, and the one wins that gives all
//! rows the same number of fields.

use super::{
    COLUMNS_MAX, Value,
    chunks::CHUNK_BYTES,
    csv::{Dialect, Records, ends_with_delimiter, is_blank_line, is_gap},
    header::{HeaderGuess, find_header, has_number, heads_numbers},
};
use crate::settings::TextOptions;

const DELIMITERS: [u8; 4] = *b",;\t|";
/// Records that are compared.
const RECORDS_MAX: usize = 100;

/// The beginning of a file, as one dialect reads it.
pub(super) struct Beginning<'a> {
    pub dialect: Dialect,
    /// The header, or else the first row.
    pub first: Vec<Value<'a>>,
    /// Lines before it.
    pub title_lines: u64,
    /// Position and line of the first row.
    pub start: (usize, u64),
    /// Whether an empty row of a spreadsheet is among the first.
    pub has_gaps: bool,
    /// Another line may as well be the header.
    pub is_in_doubt: bool,
    /// Whether all rows have as many fields as `first`, and more than one.
    fits: bool,
    has_title: bool,
    has_stray_quotes: bool,
    /// A field in quotes goes on in the next line.
    has_breaks: bool,
    heads_numbers: bool,
}

/// `head` ends with a whole line, and `usual` is the delimiter that the file's name suggests. `None` without a record.
pub(super) fn guess_dialect<'a>(head: &'a [u8], usual: u8, options: &'a TextOptions) -> Option<Beginning<'a>> {
    let line_end = find_line_end(head);
    // Excel reads the delimiter from such a line.
    let announced =
        if let [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..] = head { Some(*delimiter) } else { None };
    let skipped = options.skip_rows.unwrap_or(usize::from(announced.is_some()));
    let read_from = |lines: usize| {
        let delimiters = options.delimiter.or(announced).map_or(DELIMITERS.to_vec(), |delimiter| vec![delimiter]);
        let offset = head.split_inclusive(|byte| *byte == line_end).take(lines).map(<[u8]>::len).sum();
        let tried = delimiters.into_iter().map(|delimiter| declare_dialect(delimiter, line_end, options));
        choose_best(
            head,
            usual,
            tried.filter_map(|dialect| guess_quoting(head, (offset, lines as u64 + 1), dialect, options)),
        )
    };
    let plain = read_from(skipped);
    let comments: Vec<&[u8]> = head.split(|byte| *byte == line_end).take_while(|line| line.starts_with(b"#")).collect();
    if comments.is_empty() || !options.header || options.skip_rows.is_some() || options.comment.is_some() {
        return plain;
    }
    skip_comments(plain, &comments, read_from)
}

/// Decides whether the `lines` that begin a file with `#` are comments. The last of them may be the header. `plain` has
/// taken them for rows, and `read_from` reads the file after so many lines.
fn skip_comments<'a>(
    plain: Option<Beginning<'a>>,
    lines: &[&[u8]],
    read_from: impl Fn(usize) -> Option<Beginning<'a>>,
) -> Option<Beginning<'a>> {
    let Some(after) = read_from(lines.len()).filter(|read| read.fits && !has_number(&read.first)) else { return plain };
    let last = lines.len() - 1;
    let Some(named) = read_from(last).filter(|read| read.fits && !read.has_title) else {
        return plain.filter(|read| read.fits).or(Some(after));
    };
    // The last line has as many fields as the rows. A comment has a blank after its mark, and a header seldom has.
    let reads_like_comment = lines[last].starts_with(b"# ");
    let is_first_header = plain.as_ref().is_some_and(|read| read.fits && !read.has_title);
    Some(match (is_first_header, after.heads_numbers) {
        (true, true) => Beginning { is_in_doubt: reads_like_comment, ..plain? },
        (true, false) => plain?,
        (false, true) if reads_like_comment => after,
        (false, _) => Beginning { is_in_doubt: reads_like_comment || after.heads_numbers, ..named },
    })
}

fn declare_dialect(delimiter: u8, line_end: u8, options: &TextOptions) -> Dialect {
    Dialect {
        has_quotes: options.has_quotes.unwrap_or(true),
        escape: options.escape.unwrap_or(b'"'),
        comment: options.comment,
        ..Dialect::new(delimiter, line_end)
    }
}

/// Reads the beginning with one delimiter. Another kind of quoting than `declared` has to fit all rows.
fn guess_quoting<'a>(
    head: &'a [u8],
    start: (usize, u64),
    declared: Dialect,
    options: &'a TextOptions,
) -> Option<Beginning<'a>> {
    let read = |dialect| read_beginning(head, start, dialect, options);
    let has = |text: &[u8]| declared.has_quotes && memchr::memmem::find(head, text).is_some();
    // Tab-separated files often have no quoting, and so stray quotes. Two of them may enclose whole rows.
    let may_lack_quoting = declared.delimiter == b'\t' && options.has_quotes.is_none();
    let read_unquoted = || read(Dialect { has_quotes: false, ..declared }).filter(|read| read.fits);
    let is_clean = |read: &Beginning<'_>| read.fits && !read.has_stray_quotes;
    let escapes = if options.escape.is_none() && has(b"\\\"") { vec![b'"', b'\\'] } else { vec![declared.escape] };
    let has_blanks = declared.delimiter != b' ' && has(&[declared.delimiter, b' ', b'"']);
    let blanks: &[bool] = if has_blanks { &[true, false] } else { &[false] };
    for (escape, skips_blanks) in escapes.iter().flat_map(|escape| blanks.iter().map(move |skips| (*escape, *skips))) {
        if let Some(clean) = read(Dialect { escape, skips_blanks, ..declared }).filter(is_clean) {
            return if may_lack_quoting && clean.has_breaks { read_unquoted().or(Some(clean)) } else { Some(clean) };
        }
    }
    let quoted = read(declared);
    if may_lack_quoting && quoted.as_ref().is_none_or(|read| !read.fits) {
        return read_unquoted().or(quoted);
    }
    quoted
}

fn choose_best<'a>(head: &[u8], usual: u8, tried: impl Iterator<Item = Beginning<'a>>) -> Option<Beginning<'a>> {
    let is_decimal = |bytes: &[u8]| bytes[1] != b',' || (bytes[0].is_ascii_digit() && bytes[2].is_ascii_digit());
    let has_decimal_commas = head.windows(3).take(1 << 12).all(is_decimal);
    tried.max_by_key(|Beginning { dialect, first, fits, has_title, .. }| {
        let is_usual = dialect.delimiter == usual;
        let is_unlikely = *fits && dialect.delimiter == b',' && has_decimal_commas;
        (*fits, *fits && !has_title, !is_unlikely, *fits && is_usual, first.len(), is_usual)
    })
}

/// Whether the first record has more fields than a table may have. Another delimiter would read it as one column.
pub(super) fn is_too_wide(head: &[u8], options: &TextOptions) -> bool {
    let delimiters = options.delimiter.map_or(DELIMITERS.to_vec(), |delimiter| vec![delimiter]);
    delimiters.into_iter().any(|delimiter| {
        let dialect = declare_dialect(delimiter, find_line_end(head), options);
        let mut fields = Vec::new();
        Records::new(head, dialect, options, 1).read(&mut fields).is_err() && fields.len() >= COLUMNS_MAX
    })
}

/// That of the first line.
fn find_line_end(head: &[u8]) -> u8 {
    let mut is_quoted = false;
    let first = head.iter().position(|byte| {
        is_quoted ^= *byte == b'"';
        !is_quoted && matches!(byte, b'\r' | b'\n')
    });
    match first.map(|at| &head[at..]) {
        Some([b'\r', next, ..]) if *next != b'\n' => b'\r',
        _ => b'\n',
    }
}

fn read_beginning<'a>(
    head: &'a [u8],
    (offset, line): (usize, u64),
    dialect: Dialect,
    options: &'a TextOptions,
) -> Option<Beginning<'a>> {
    let mut records = Records::new(&head[offset..], dialect, options, line);
    let mut rows = Vec::new();
    records.skip_comments();
    let mut starts = vec![(offset + records.at, records.line)];
    let mut is_valid = true;
    while rows.len() < RECORDS_MAX {
        let mut fields = Vec::new();
        match records.read(&mut fields) {
            Ok(true) => rows.push(fields),
            ended => {
                // The beginning of a long file may end inside of quotes.
                is_valid = ended.is_ok() || (head.len() >= CHUNK_BYTES / 2 && rows.len() > 1);
                break;
            }
        }
        records.skip_comments();
        starts.push((offset + records.at, records.line));
    }
    let plain = rows.iter().position(|row| !row.is_empty())?;
    let finds_header = options.header && options.skip_rows.is_none();
    let trimmed = if options.header { trim_delimiters(&rows) } else { None };
    let has_trailing_delimiter = trimmed.is_some();
    let mut rows = trimmed.unwrap_or(rows);
    let guess = if finds_header { find_header(&rows) } else { HeaderGuess::default() };
    let at = guess.at.max(plain);
    let width = rows[at].len();
    Some(Beginning {
        dialect: Dialect { has_trailing_delimiter, ..dialect },
        title_lines: starts[at].1 - 1,
        start: starts[at + usize::from(options.header)],
        fits: is_valid && width > 1 && rows[at..].iter().all(|row| is_blank_line(row) || row.len() == width),
        is_in_doubt: guess.is_in_doubt,
        has_stray_quotes: records.has_stray_quotes,
        has_breaks: rows.iter().flatten().any(|field| field.bytes.contains(&dialect.line_end)),
        heads_numbers: heads_numbers(&rows[at], &rows[at + 1..]),
        has_gaps: rows[at..].iter().any(|row| is_gap(row, options)),
        has_title: at > plain,
        first: rows.swap_remove(at),
    })
}

/// Removes the last field of each row below the first, if all of them have one field more and it is empty. If only some
/// had it, a delimiter inside of a value could be the cause.
fn trim_delimiters<'a>(rows: &[Vec<Value<'a>>]) -> Option<Vec<Vec<Value<'a>>>> {
    let mut filled = rows.iter().filter(|row| !is_blank_line(row));
    let width = filled.next().filter(|first| first.len() > 1)?.len();
    let mut below = filled.peekable();
    below.peek()?;
    if !below.all(|row| row.len() == width + 1 && ends_with_delimiter(row)) {
        return None;
    }
    Some(rows.iter().map(|row| row[..row.len().min(width)].to_vec()).collect())
}
