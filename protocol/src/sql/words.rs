//! The parser's position in a statement. Tokens are made on demand, so a query costs only its first word.

use std::{fmt::Display, iter::Peekable};

use super::tokens::{Placed, Token, Tokens};
use crate::error::{MeshError, Result};

/// The tokens of a statement that have not been read yet. A clone looks ahead.
#[derive(Clone)]
pub(super) struct Words<'a> {
    pub(super) sql: &'a str,
    tokens: Peekable<Tokens<'a>>,
}

impl<'a> Words<'a> {
    pub(super) fn new(sql: &'a str) -> Self {
        Self { sql, tokens: Tokens::of(sql).peekable() }
    }

    pub(super) fn peek(&mut self) -> Option<&Token> {
        self.tokens.peek().map(|(token, ..)| token)
    }

    /// Moves on if this keyword comes next.
    pub(super) fn take_keyword(&mut self, keyword: &str) -> bool {
        self.tokens.next_if(|(token, ..)| token.is(keyword)).is_some()
    }

    /// Moves on if all these keywords come next.
    pub(super) fn take_keywords(&mut self, keywords: &[&str]) -> bool {
        let mut ahead = self.clone();
        let is_next = keywords.iter().all(|keyword| ahead.take_keyword(keyword));
        if is_next {
            *self = ahead;
        }
        is_next
    }

    /// Moves on if this symbol comes next.
    pub(super) fn take_symbol(&mut self, symbol: char) -> bool {
        self.tokens.next_if(|(token, ..)| *token == Token::Symbol(symbol)).is_some()
    }

    /// Moves on if this keyword comes next, and returns where it ends in the text.
    pub(super) fn take_keyword_end(&mut self, keyword: &str) -> Option<usize> {
        self.tokens.next_if(|(token, ..)| token.is(keyword)).map(|(_, _, end)| end)
    }

    /// Whether the keyword is among the unread tokens.
    pub(super) fn has_keyword(&self, keyword: &str) -> bool {
        self.clone().any(|(token, ..)| token.is(keyword))
    }

    /// Whether only semicolons are left.
    pub(super) fn is_at_end(&self) -> bool {
        self.clone().all(|(token, ..)| token == Token::Symbol(';'))
    }

    /// The text from the next token on.
    pub(super) fn get_rest(&mut self) -> &'a str {
        self.tokens.peek().map_or("", |(_, begin, _)| &self.sql[*begin..])
    }

    /// Reads a name, with or without quotes. `expected` is for the error.
    pub(super) fn read_name(&mut self, expected: impl Display) -> Result<String> {
        match self.tokens.next_if(|(token, ..)| token.name().is_some()) {
            Some((Token::Word(name) | Token::Name(name), ..)) => Ok(name),
            _ => Err(self.report_expected(expected)),
        }
    }

    /// Reads the parts of `a."B".c`. A word includes the dots beside it.
    pub(super) fn read_parts(&mut self) -> Result<Vec<String>> {
        let mut parts = Vec::new();
        let mut wants_part = true;
        loop {
            match self.peek() {
                Some(Token::Name(name)) if wants_part => {
                    parts.push(name.clone());
                    wants_part = false;
                }
                Some(Token::Word(word)) if wants_part != word.starts_with('.') && !word.contains("..") => {
                    parts.extend(word.split('.').filter(|part| !part.is_empty()).map(str::to_owned));
                    wants_part = word.ends_with('.');
                }
                _ if wants_part => return Err(self.report_expected("a name")),
                _ => return Ok(parts),
            }
            self.next();
        }
    }

    /// Reads `(name, ...)`.
    pub(super) fn read_columns(&mut self) -> Result<Vec<String>> {
        self.expect_symbol('(')?;
        let mut names = vec![self.read_name("the name of a column")?];
        while self.take_symbol(',') {
            names.push(self.read_name("the name of a column")?);
        }
        self.expect_symbol(')')?;
        Ok(names)
    }

    /// GL1001 unless this symbol comes next.
    pub(super) fn expect_symbol(&mut self, symbol: char) -> Result<()> {
        if self.take_symbol(symbol) { Ok(()) } else { Err(self.report_expected(format_args!("`{symbol}`"))) }
    }

    /// GL1001 unless this keyword comes next.
    pub(super) fn expect_keyword(&mut self, keyword: &str) -> Result<()> {
        if self.take_keyword(keyword) { Ok(()) } else { Err(self.report_expected(keyword.to_uppercase())) }
    }

    /// Reads a string. `expected` is for the error.
    pub(super) fn read_text(&mut self, expected: &str) -> Result<String> {
        match self.tokens.next_if(|(token, ..)| matches!(token, Token::Text(_))) {
            Some((Token::Text(text), ..)) => Ok(text),
            _ => Err(self.report_expected(format_args!("{expected} in single quotes"))),
        }
    }

    /// GL1001 that names the next token.
    pub(super) fn report_expected(&mut self, expected: impl Display) -> MeshError {
        let found = match self.tokens.peek() {
            Some((_, begin, end)) => format!("`{}`", &self.sql[*begin..*end]),
            None => "the end".to_owned(),
        };
        MeshError::syntax(format!("expected {expected}, found {found}"))
    }
}

impl Iterator for Words<'_> {
    type Item = Placed;

    fn next(&mut self) -> Option<Placed> {
        self.tokens.next()
    }
}

pub(super) fn report_unsupported(what: impl Display) -> MeshError {
    MeshError::unsupported(format!("{what} is not supported"))
}
