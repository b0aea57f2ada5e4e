//! Tables of files whose values are written as text: CSV, JSON and the sheets of workbooks.
//!
//! | module | does |
//! |---|---|
//! | `decode`, `chunks` | from bytes to UTF-8, in chunks of whole rows that threads parse side by side |
//! | `csv`, `json`, `xlsx` | from there to rows of [`Value`]s |
//! | `dialect`, `header` | guess the delimiter, and the row that names the columns |
//! | `sheet`, `sample`, `number`, `spelling`, `missing` | infer the types of one file from a sample |
//! | `table`, `scan`, `column` | unite files to a table, and build its batches |
//! | `objects` | the same rules for JSON objects that come from no file |
//!
//! INVARIANT: a guess is made from a sample, but every row is checked against it: one that does not fit is an error.

mod chunks;
mod column;
mod csv;
mod decode;
mod dialect;
mod header;
mod json;
mod missing;
mod number;
pub(crate) mod objects;
mod sample;
mod scan;
mod sheet;
mod spelling;
mod table;
mod xlsx;

use std::borrow::Cow;

pub(crate) use self::{
    sheet::{Sheet, TextFile},
    table::{build_table, type_texts},
};

/// Maximum number of columns of a file.
const COLUMNS_MAX: usize = 10_000;
/// Stands for a formula that was never computed. It fits no type, but can be declared as the text for NULL.
const NO_RESULT: &str = "#NO_RESULT";

/// What a file says about the type of a value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Kind {
    #[default]
    Null,
    /// Nothing: a field of CSV.
    Bare,
    /// A text, or a date in ISO notation.
    Text,
    /// The same in JSON's notation, with quotes and escapes.
    JsonText,
    /// A number with a decimal point, or a boolean.
    Scalar,
    /// A cell that is formatted as elapsed time, with its hours, minutes and seconds.
    Duration,
    /// An object or a list.
    Json,
    /// A cell without a result, such as `#DIV/0!`.
    Error,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Value<'a> {
    kind: Kind,
    bytes: Cow<'a, [u8]>,
}

impl<'a> Value<'a> {
    fn new(kind: Kind, bytes: impl Into<Cow<'a, [u8]>>) -> Self {
        Self { kind, bytes: bytes.into() }
    }

    /// `None` if an escape is not valid.
    fn decode(&self) -> Option<Cow<'_, [u8]>> {
        match self.kind {
            Kind::JsonText => json::decode_string(&self.bytes),
            _ => Some(Cow::Borrowed(&self.bytes)),
        }
    }

    fn is_blank(&self) -> bool {
        self.bytes.trim_ascii().is_empty()
    }
}

/// Receives each row with the number of its line, and returns whether it wants more.
trait RowSink: FnMut(&[Value<'_>], u64) -> greylag_protocol::Result<bool> {}

impl<F: FnMut(&[Value<'_>], u64) -> greylag_protocol::Result<bool>> RowSink for F {}

/// Whole rows of a file, which one thread parses.
struct Chunk {
    pub bytes: Vec<u8>,
    /// The line that it begins on.
    pub line: u64,
    pub is_first: bool,
    pub is_last: bool,
}
