//! The formats of `COPY ... TO STDOUT`.

use arrow::array::ArrayRef;
use bytes::{BufMut, BytesMut};
use greylag_protocol::{ErrorCode, MeshError, Result, sql::Token};

use super::encode::{self, Column, Format};
use crate::csv::{Cell, Csv};

/// Begins binary data: a signature, no flags, no extension.
const BINARY_HEAD: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
/// Ends binary data.
const BINARY_END: [u8; 2] = (-1_i16).to_be_bytes();

#[derive(Debug, Clone, PartialEq)]
pub(super) enum CopyFormat {
    Text { delimiter: char, null: String, header: bool },
    Csv { delimiter: char, null: String, header: bool, quote: char, guards_formulas: bool },
    Binary,
}

impl CopyFormat {
    /// From what follows `TO STDOUT`: `WITH (FORMAT csv, HEADER)`, or `CSV HEADER` as before PostgreSQL 9.
    pub(super) fn of(options: &[Token]) -> Result<Self> {
        let (mut format, mut header) = ("text".to_owned(), false);
        let (mut delimiter, mut null, mut quote) = (None, None, '"');
        let mut options =
            options.iter().filter(|token| !matches!(token, Token::Symbol('(' | ')' | ',' | '='))).peekable();
        let character = |value: Option<&Token>, option: &str| match value {
            Some(Token::Text(text)) if text.chars().count() == 1 => Ok(text.chars().next().unwrap_or_default()),
            _ => Err(invalid(format!("`{option}` must be one character"))),
        };
        while let Some(option) = options.next() {
            match option.name().unwrap_or_default() {
                "with" => {}
                "format" => format = options.next().and_then(Token::name).unwrap_or_default().to_owned(),
                name @ ("csv" | "binary") => format = name.to_owned(),
                "header" => {
                    let off = |token: &&Token| ["false", "off", "0"].iter().any(|word| token.is(word));
                    let on = |token: &&Token| ["true", "on", "1"].iter().any(|word| token.is(word));
                    header = options.next_if(off).is_none();
                    let _ = options.next_if(on);
                }
                "delimiter" => {
                    let _ = options.next_if(|token| token.is("as"));
                    delimiter = Some(character(options.next(), "DELIMITER")?);
                }
                "null" => {
                    let _ = options.next_if(|token| token.is("as"));
                    match options.next() {
                        Some(Token::Text(text)) => null = Some(text.clone()),
                        _ => return Err(invalid("`NULL` must be a text".to_owned())),
                    }
                }
                "quote" => quote = character(options.next(), "QUOTE")?,
                "encoding" => match options.next() {
                    Some(Token::Text(name)) if name.replace('-', "").eq_ignore_ascii_case("utf8") => {}
                    _ => return Err(invalid("only the encoding UTF8 is supported".to_owned())),
                },
                other => return Err(invalid(format!("the option `{}` is not supported", other.to_uppercase()))),
            }
        }
        Ok(match format.as_str() {
            "text" => {
                let (delimiter, null) = (delimiter.unwrap_or('\t'), null.unwrap_or_else(|| "\\N".to_owned()));
                Self::Text { delimiter, null, header }
            }
            name @ ("csv" | "spreadsheet") => {
                let (delimiter, null) = (delimiter.unwrap_or(','), null.unwrap_or_default());
                Self::Csv { delimiter, null, header, quote, guards_formulas: name == "spreadsheet" }
            }
            "binary" => Self::Binary,
            other => {
                return Err(invalid(format!(
                    "the format `{other}` is not known: use text, csv, spreadsheet or binary"
                )));
            }
        })
    }

    pub(super) fn is_binary(&self) -> bool {
        *self == Self::Binary
    }

    /// What comes before the rows.
    pub(super) fn head(&self, columns: &[Column], out: &mut BytesMut) {
        let names = || columns.iter().map(|column| Cell::Text(&column.name));
        match self {
            Self::Text { header: true, .. } | Self::Csv { header: true, .. } => self.line(names(), out),
            Self::Text { .. } | Self::Csv { .. } => {}
            Self::Binary => out.put_slice(BINARY_HEAD),
        }
    }

    /// What comes after the rows.
    pub(super) fn end(&self) -> &'static [u8] {
        if self.is_binary() { &BINARY_END } else { &[] }
    }

    /// One row.
    pub(super) fn row(&self, columns: &[Column], values: &[ArrayRef], row: usize, out: &mut BytesMut) -> Result<()> {
        if self.is_binary() {
            return encode::fields(columns, values, row, |_| Format::Binary, out);
        }
        let texts = values.iter().zip(columns).map(|(array, column)| match encode::is_null(array, row) {
            true => Ok(None),
            false => {
                let mut text = String::new();
                encode::text(column, array, row, &mut text).map(|()| Some(text))
            }
        });
        let texts = texts.collect::<Result<Vec<_>>>()?;
        self.line(texts.iter().zip(values).map(|(text, array)| Cell::new(text.as_deref(), array.data_type())), out);
        Ok(())
    }

    fn line<'a>(&self, values: impl Iterator<Item = Cell<'a>>, out: &mut BytesMut) {
        match self {
            Self::Csv { delimiter, null, quote, guards_formulas, .. } => {
                let csv = Csv { delimiter: *delimiter, quote: *quote, null, guards_formulas: *guards_formulas };
                csv.write_line(values, out);
            }
            Self::Text { delimiter, null, .. } => {
                let mut separator = [0; 4];
                for (at, value) in values.enumerate() {
                    if at > 0 {
                        out.put_slice(delimiter.encode_utf8(&mut separator).as_bytes());
                    }
                    match value {
                        Cell::Null => out.put_slice(null.as_bytes()),
                        Cell::Text(value) | Cell::Number(value) => escaped(value, *delimiter, out),
                    }
                }
                out.put_u8(b'\n');
            }
            Self::Binary => {}
        }
    }
}

/// A text for the text format: control characters and the delimiter have a backslash before them.
fn escaped(value: &str, delimiter: char, out: &mut BytesMut) {
    let mut buffer = [0; 4];
    for character in value.chars() {
        let short = match character {
            '\\' => "\\\\",
            '\n' => "\\n",
            '\r' => "\\r",
            '\t' => "\\t",
            '\u{8}' => "\\b",
            '\u{b}' => "\\v",
            '\u{c}' => "\\f",
            other => {
                if other == delimiter {
                    out.put_u8(b'\\');
                }
                other.encode_utf8(&mut buffer)
            }
        };
        out.put_slice(short.as_bytes());
    }
}

fn invalid(message: String) -> MeshError {
    MeshError::new(ErrorCode::Unsupported, format!("COPY: {message}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::array::{Int64Array, RecordBatch, StringArray};
    use greylag_protocol::sql::Tokens;

    use super::*;

    fn format(options: &str) -> Result<CopyFormat> {
        CopyFormat::of(&Tokens::of(options).map(|(token, ..)| token).collect::<Vec<_>>())
    }

    #[test]
    fn options_are_read_in_both_notations() {
        let csv = |delimiter, header| CopyFormat::Csv {
            delimiter,
            null: String::new(),
            header,
            quote: '"',
            guards_formulas: false,
        };
        assert_eq!(format("").unwrap(), CopyFormat::Text { delimiter: '\t', null: "\\N".into(), header: false });
        assert_eq!(format("WITH (FORMAT csv, HEADER true)").unwrap(), csv(',', true));
        assert_eq!(format("with csv header delimiter as ';'").unwrap(), csv(';', true));
        assert_eq!(format("(FORMAT CSV, HEADER false, ENCODING 'UTF8')").unwrap(), csv(',', false));
        assert_eq!(format("(FORMAT binary)").unwrap(), CopyFormat::Binary);
        for wrong in ["(FORMAT parquet)", "(DELIMITER 'ab')", "(FORCE_QUOTE *)", "(ENCODING 'latin1')"] {
            assert_eq!(format(wrong).unwrap_err().code, ErrorCode::Unsupported, "{wrong}");
        }
    }

    #[test]
    fn formulas_are_guarded_only_on_request() {
        let values: [(&str, ArrayRef); 2] =
            [("=n", Arc::new(Int64Array::from(vec![-1]))), ("t", Arc::new(StringArray::from(vec!["-1"])))];
        let batch = RecordBatch::try_from_iter(values).unwrap();
        let columns: Vec<Column> = batch.schema_ref().fields().iter().map(Column::of).collect();
        for (options, expected) in [
            ("(FORMAT csv, HEADER)", "=n,t\n-1,-1\n"),
            ("(FORMAT spreadsheet, HEADER, DELIMITER ';')", "\"'=n\";t\n-1;\"'-1\"\n"),
        ] {
            let (format, mut out) = (format(options).unwrap(), BytesMut::new());
            format.head(&columns, &mut out);
            format.row(&columns, batch.columns(), 0, &mut out).unwrap();
            assert_eq!(out, expected);
        }
    }

    #[test]
    fn lines_are_escaped_as_postgresql_does() {
        let line = |options: &str, values: &[Option<&str>]| {
            let mut out = BytesMut::new();
            format(options).unwrap().line(values.iter().map(|value| value.map_or(Cell::Null, Cell::Text)), &mut out);
            String::from_utf8(out.to_vec()).unwrap()
        };
        assert_eq!(line("", &[Some("a\tb\\"), None, Some("")]), "a\\tb\\\\\t\\N\t\n");
        assert_eq!(line("csv", &[Some("a,b"), None, Some(""), Some("say \"x\"")]), "\"a,b\",,\"\",\"say \"\"x\"\"\"\n");
        assert_eq!(line("csv null 'x'", &[Some("x"), None]), "\"x\",x\n");
    }
}
