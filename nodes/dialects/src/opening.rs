//! What the first words of a statement say: whether it is explained, and whether it would change something.

use std::borrow::Cow;

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    dialect::StatementDialect,
    sql::{Placed, Token, Tokens},
};

/// First words of statements that would change something.
const CHANGING_WORDS: [&str; 16] = [
    "alter", "call", "comment", "copy", "create", "delete", "drop", "grant", "insert", "merge", "put", "remove",
    "revoke", "truncate", "undrop", "update",
];

/// The tokens from the first one after the dialect's comments on, with their places in the whole text.
pub(crate) fn read_tokens(dialect: StatementDialect, text: &str) -> impl Iterator<Item = Placed> {
    let comment = if dialect == StatementDialect::Prql { "#" } else { "//" };
    let mut skipped = 0;
    while let Some((_, from, _)) = Tokens::of(&text[skipped..]).next()
        && text[skipped + from..].starts_with(comment)
    {
        skipped += from;
        skipped += text[skipped..].find('\n').unwrap_or(text.len() - skipped);
    }
    Tokens::of(&text[skipped..]).map(move |(token, from, to)| (token, skipped + from, skipped + to))
}

/// `EXPLAIN` with its options, or nothing, and the text with blanks in its place, so that errors keep their places.
pub(crate) fn split_explain(dialect: StatementDialect, text: &str) -> Result<(String, Cow<'_, str>)> {
    let mut tokens = read_tokens(dialect, text).peekable();
    let Some((_, begin, mut end)) = tokens.next_if(|(token, ..)| token.is("explain")) else {
        return Ok((String::new(), text.into()));
    };
    let is_option = |token: &Token| ["analyze", "verbose", "format", "costs"].iter().any(|word| token.is(word));
    let mut kept = end;
    while let Some((token, _, to)) = tokens.next() {
        let last = match token {
            Token::Symbol('(') if tokens.peek().is_some_and(|(next, ..)| is_option(next)) => {
                tokens.find(|(token, ..)| *token == Token::Symbol(')')).map(|(.., to)| to)
            }
            _ if token.is("format") => tokens.next().map(|(.., to)| to),
            _ if token.is("using") => {
                let layout = tokens.next_if(|(layout, ..)| layout.is("text") || layout.is("tabular"));
                let unknown = || MeshError::unsupported("this layout of EXPLAIN is not supported");
                end = layout.ok_or_else(unknown)?.2;
                break;
            }
            _ => Some(to).filter(|_| is_option(&token)),
        };
        let Some(last) = last else { break };
        (kept, end) = (last, last);
    }
    let blanks = text[..end].chars().map(|letter| if letter == '\n' { letter } else { ' ' });
    Ok((format!("{} ", &text[begin..kept]), blanks.chain(text[end..].chars()).collect()))
}

/// The first word after any brackets, in lower case. GL1006 if it begins a statement that would change something.
pub(crate) fn read_first_word(dialect: StatementDialect, text: &str) -> Result<String> {
    match read_tokens(dialect, text).find(|(token, ..)| *token != Token::Symbol('(')) {
        Some((Token::Word(word), ..)) if CHANGING_WORDS.contains(&word.as_str()) => {
            Err(MeshError::new(ErrorCode::ReadOnly, format!("`{}` is not a query", word.to_uppercase())))
        }
        Some((Token::Word(word), ..)) => Ok(word),
        Some(_) => Ok(String::new()),
        None => Err(MeshError::syntax("the statement is empty")),
    }
}
