//! Cuts expressions, queries and lists out of a statement.
//!
//! INVARIANT: a piece has balanced brackets and does not end in a comment, so that it means the same in other brackets.

use std::borrow::Cow;

use crate::{
    error::Result,
    sql::{
        lexemes::{LexemeKind, split_lexemes},
        tokens::{Token, Tokens},
        words::{Words, report_unsupported},
    },
};

/// Words after which a `?` is a value, and not the operator of `jsonb`.
const BEFORE_VALUE: [&str; 14] = [
    "and", "between", "case", "else", "from", "ilike", "like", "limit", "not", "offset", "or", "select", "then", "when",
];

/// Reads up to the first of these keywords, or with `","` among them a comma, that stands outside of brackets and `CASE`.
pub(super) fn read_piece(words: &mut Words<'_>, ends: &[&str], expected: &str) -> Result<String> {
    let mut brackets = 0_usize;
    let mut cases = 0_usize;
    let mut follows_distinct = false;
    let mut span: Option<(usize, usize)> = None;
    while let Some(token) = words.peek() {
        let is_outside = brackets == 0 && cases == 0;
        match token {
            Token::Symbol(';') => break,
            Token::Symbol('`') => return Err(report_unsupported("a name in backticks")),
            Token::Symbol(')' | ']') if brackets == 0 => break,
            Token::Symbol(')' | ']') => brackets -= 1,
            Token::Symbol('(' | '[') => brackets += 1,
            Token::Symbol(',') if is_outside && ends.contains(&",") => break,
            // `IS DISTINCT FROM` is an operator.
            Token::Word(word) if is_outside && ends.contains(&word.as_str()) && !follows_distinct => break,
            Token::Word(word) if brackets == 0 && word == "case" => cases += 1,
            Token::Word(word) if brackets == 0 && word == "end" => cases = cases.saturating_sub(1),
            _ => {}
        }
        follows_distinct = token.is("distinct");
        if let Some((_, begin, end)) = words.next() {
            span = Some((span.map_or(begin, |(first, _)| first), end));
        }
    }
    match span {
        Some((begin, end)) if brackets == 0 => Ok(words.sql[begin..end].to_owned()),
        Some(_) => Err(words.report_expected("`)`")),
        None => Err(words.report_expected(expected)),
    }
}

/// Reads the piece after a keyword, if that keyword comes next.
pub(super) fn read_clause(words: &mut Words<'_>, keyword: &str, ends: &[&str]) -> Result<Option<String>> {
    words.take_keyword(keyword).then(|| read_piece(words, ends, "an expression")).transpose()
}

/// Reads one or more items with commas between them.
pub(super) fn read_list<'a, T>(
    words: &mut Words<'a>,
    mut read: impl FnMut(&mut Words<'a>) -> Result<T>,
) -> Result<Vec<T>> {
    let mut items = vec![read(words)?];
    while words.take_symbol(',') {
        items.push(read(words)?);
    }
    Ok(items)
}

/// Reads `(expression, ...)`.
pub(super) fn read_values(words: &mut Words<'_>) -> Result<Vec<String>> {
    words.expect_symbol('(')?;
    let values = read_list(words, |words| read_piece(words, &[","], "a value"))?;
    words.expect_symbol(')')?;
    Ok(values)
}

/// Splits a final `WITH [NO] DATA` off a query. Returns the query, and whether its rows are wanted.
pub(super) fn split_data_clause(query: &str) -> (&str, bool) {
    let tokens: Vec<_> = Tokens::of(query).collect();
    match &tokens[..] {
        [.., (_, _, end), (with, ..), (no, ..), (data, ..)] if with.is("with") && no.is("no") && data.is("data") => {
            (&query[..*end], false)
        }
        [.., (_, _, end), (with, ..), (data, ..)] if with.is("with") && data.is("data") => (&query[..*end], true),
        _ => (query, true),
    }
}

pub(super) fn check_end(words: &mut Words<'_>) -> Result<()> {
    if words.take_keyword("returning") {
        Err(report_unsupported("RETURNING"))
    } else if words.take_keywords(&["on", "conflict"]) {
        Err(crate::MeshError::unsupported("ON CONFLICT is not supported, because tables have no keys; use MERGE"))
    } else if words.is_at_end() {
        Ok(())
    } else {
        Err(words.report_expected("the end"))
    }
}

/// Replaces each placeholder `?` by `$1`, `$2` and so on, because pieces are repeated and change their order.
pub(super) fn number_placeholders(sql: &str) -> Cow<'_, str> {
    if !sql.contains('?') {
        return sql.into();
    }
    let mut numbered = String::with_capacity(sql.len());
    let mut count = 0;
    let mut expects_value = false;
    for lexeme in split_lexemes(sql) {
        let is_placeholder = lexeme.text == "?" && expects_value;
        if is_placeholder {
            count += 1;
            numbered += &format!(" ${count} ");
        } else {
            numbered += lexeme.text;
        }
        expects_value = match lexeme.kind {
            LexemeKind::Blank | LexemeKind::Comment => expects_value,
            LexemeKind::Symbol => !is_placeholder && !matches!(lexeme.text, ")" | "]" | "@"),
            LexemeKind::Word => {
                BEFORE_VALUE.iter().chain(&["where", "on"]).any(|word| word.eq_ignore_ascii_case(lexeme.text))
            }
            _ => false,
        };
    }
    numbered.into()
}
