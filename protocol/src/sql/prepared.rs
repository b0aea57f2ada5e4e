//! Parses `PREPARE` and `EXECUTE`. Types and arguments stay text, for the query engine to read.

use super::{Command, Token, words::Words};
use crate::Result;

/// `PREPARE name [(type, ...)] AS query`.
pub(super) fn parse_prepare(mut words: Words<'_>) -> Result<Command> {
    let (name, types) = (words.read_name("a name")?, read_list(&mut words)?);
    if !words.take_keyword("as") {
        return Err(words.report_expected("AS"));
    }
    Ok(Command::Prepare { name, types, query: words.get_rest().to_owned() })
}

/// `EXECUTE name [(argument, ...)]`.
pub(super) fn parse_execute(mut words: Words<'_>) -> Result<Command> {
    let (name, arguments) = (words.read_name("a name")?, read_list(&mut words)?);
    if words.is_at_end() { Ok(Command::Execute { name, arguments }) } else { Err(words.report_expected("the end")) }
}

/// The items between parentheses, if any follow.
fn read_list(words: &mut Words<'_>) -> Result<Vec<String>> {
    let mut items = Vec::new();
    if !words.take_symbol('(') {
        return Ok(items);
    }
    loop {
        items.push(read_item(words)?);
        if words.take_symbol(')') {
            return Ok(items);
        }
        words.take_symbol(',');
    }
}

/// The text up to a comma or a closing parenthesis that is in no other.
fn read_item(words: &mut Words<'_>) -> Result<String> {
    let (mut depth, mut span) = (0_usize, None);
    loop {
        match (words.peek(), span) {
            (Some(Token::Symbol(',' | ')')), Some((begin, end))) if depth == 0 => {
                return Ok(words.sql[begin..end].to_owned());
            }
            (Some(Token::Symbol(',' | ')' | ']')), _) if depth == 0 => return Err(words.report_expected("a value")),
            (Some(Token::Symbol(';')) | None, _) => return Err(words.report_expected("`)`")),
            (Some(Token::Symbol('(' | '[')), _) => depth += 1,
            (Some(Token::Symbol(')' | ']')), _) => depth -= 1,
            _ => {}
        }
        span = words.next().map(|(_, begin, end)| (span.map_or(begin, |(first, _)| first), end));
    }
}
