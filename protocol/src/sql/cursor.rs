//! Parses the commands of cursors, which only move forward.

use super::{
    command::Command,
    tokens::Token,
    words::{Words, report_unsupported},
};
use crate::error::Result;

/// Words of `DECLARE` that have no effect.
const IGNORED_WORDS: [&str; 6] = ["no", "scroll", "insensitive", "asensitive", "cursor", "with"];
const OTHER_DIRECTIONS: [&str; 6] = ["backward", "prior", "first", "last", "absolute", "relative"];

/// `DECLARE name [BINARY] [NO SCROLL] CURSOR [WITH HOLD | WITHOUT HOLD] FOR query`.
pub(super) fn parse_declare(mut words: Words<'_>) -> Result<Command> {
    let (cursor, mut hold, mut binary) = (words.read_name("a name")?, false, false);
    while !words.take_keyword("for") {
        if words.take_keyword("binary") {
            binary = true;
        } else if words.take_keyword("without") {
            hold &= !words.take_keyword("hold");
        } else if words.take_keyword("hold") {
            hold = true;
        } else if !IGNORED_WORDS.iter().any(|word| words.take_keyword(word)) {
            return Err(words.report_expected("FOR"));
        }
    }
    Ok(Command::Declare { cursor, query: words.get_rest().to_owned(), hold, binary })
}

/// `FETCH [FORWARD | NEXT] [n | ALL] [FROM | IN] cursor`, or the same with `MOVE`, which `skip`s the rows.
pub(super) fn parse_fetch(mut words: Words<'_>, skip: bool) -> Result<Command> {
    if !words.take_keyword("forward") {
        words.take_keyword("next");
    }
    let count = read_count(&mut words)?;
    if !words.take_keyword("from") {
        words.take_keyword("in");
    }
    Ok(Command::Fetch { cursor: words.read_name("a name")?, count, skip })
}

/// `None` for `ALL`.
fn read_count(words: &mut Words<'_>) -> Result<Option<u64>> {
    if words.take_keyword("all") {
        return Ok(None);
    }
    match words.peek() {
        Some(Token::Word(word)) if word.starts_with(|c: char| c.is_ascii_digit()) => {
            let count = word.parse().map_err(|_| words.report_expected("a number"))?;
            words.next();
            Ok(Some(count))
        }
        Some(Token::Symbol('-')) => Err(report_unsupported("a cursor that goes back")),
        Some(token) if OTHER_DIRECTIONS.iter().any(|word| token.is(word)) => {
            Err(report_unsupported("a cursor that goes elsewhere than forward"))
        }
        _ => Ok(Some(1)),
    }
}
