//! Parses `COPY ... TO STDOUT` with its options. The gateway writes the rows.

use super::{
    command::Command,
    tokens::Token,
    words::{Words, report_unsupported},
};
use crate::error::{ErrorCode, MeshError, Result};

/// `COPY (query) TO STDOUT` or `COPY table [(columns)] TO STDOUT`, with options.
pub(super) fn parse_copy(mut words: Words<'_>) -> Result<Command> {
    let source = read_copy_source(&mut words)?;
    if !words.take_keyword("stdout") {
        return Err(report_unsupported("COPY to anything but STDOUT or a file of a writable source"));
    }
    let options: Vec<Token> = words.map(|(token, ..)| token).collect();
    Ok(Command::Copy { query: write_copied_query(source), format: CopyFormat::parse_options(&options)? })
}

/// Returns the query for what stands between `COPY` and `TO`.
pub(super) fn write_copied_query(source: &str) -> String {
    match (source.strip_prefix('('), source.split_once('(')) {
        (Some(query), _) => query.strip_suffix(')').unwrap_or(query).to_owned(),
        (None, Some((table, columns))) => {
            format!("SELECT {} FROM {}", columns.trim_end().trim_end_matches(')'), table.trim())
        }
        (None, None) => format!("SELECT * FROM {source}"),
    }
}

/// Moves behind `TO`, and returns the text before it.
pub(super) fn read_copy_source<'a>(words: &mut Words<'a>) -> Result<&'a str> {
    let (sql, mut start) = (words.sql, words.clone());
    let (mut depth, mut place) = (0_isize, None);
    for (token, begin, end) in words {
        match token {
            Token::Symbol('(') => depth += 1,
            Token::Symbol(')') => depth -= 1,
            _ if depth == 0 && token.is("from") => {
                return Err(MeshError::new(
                    ErrorCode::ReadOnly,
                    "`COPY ... FROM` is not supported; load rows with INSERT, also from a source of files",
                ));
            }
            _ if depth == 0 && token.is("to") => match place {
                Some((first, last)) => return Ok(&sql[first..last]),
                None => break,
            },
            _ => {}
        }
        place = Some((place.map_or(begin, |(first, _)| first), end));
    }
    Err(start.report_expected("a query and TO STDOUT"))
}

/// How `COPY` writes rows. `guards_formulas`: the format `spreadsheet`, whose texts cannot run as formulas.
#[derive(Debug, Clone, PartialEq)]
pub enum CopyFormat {
    Text { delimiter: char, null: String, header: bool },
    Csv { delimiter: char, null: String, header: bool, quote: char, guards_formulas: bool },
    Binary,
}

impl CopyFormat {
    /// From what follows `TO STDOUT`: `WITH (FORMAT csv, HEADER)`, or `CSV HEADER` as before PostgreSQL 9.
    pub(super) fn parse_options(options: &[Token]) -> Result<Self> {
        let (mut format, mut header) = ("text".to_owned(), false);
        let (mut delimiter, mut null, mut quote) = (None, None, '"');
        let mut options =
            options.iter().filter(|token| !matches!(token, Token::Symbol('(' | ')' | ',' | '='))).peekable();
        let character = |value: Option<&Token>, option: &str| match value {
            Some(Token::Text(text)) if text.chars().count() == 1 => Ok(text.chars().next().unwrap_or_default()),
            _ => Err(refuse_option(format!("`{option}` must be one character"))),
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
                        _ => return Err(refuse_option("`NULL` must be a text".to_owned())),
                    }
                }
                "quote" => quote = character(options.next(), "QUOTE")?,
                "encoding" => match options.next() {
                    Some(Token::Text(name)) if name.replace('-', "").eq_ignore_ascii_case("utf8") => {}
                    _ => return Err(refuse_option("only the encoding UTF8 is supported".to_owned())),
                },
                other => return Err(refuse_option(format!("the option `{}` is not supported", other.to_uppercase()))),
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
                return Err(refuse_option(format!(
                    "the format `{other}` is not known: use text, csv, spreadsheet or binary"
                )));
            }
        })
    }
}

fn refuse_option(message: String) -> MeshError {
    MeshError::unsupported(format!("COPY: {message}"))
}
