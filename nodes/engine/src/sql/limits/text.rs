//! Checks a statement's tokens before they are parsed: how deep the syntax tree may become, and how often the parser
//! may read the tokens again. One pass, no recursion.

use datafusion::sql::sqlparser::{
    dialect::GenericDialect,
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan, Tokenizer},
};
use greylag_protocol::Result;

use crate::{error::mesh_error, limits::too_much};

/// Deepest nesting of brackets, types and arrays.
const BRACKETS_MAX: usize = 200;
/// Most tokens without a comma at one level of brackets. A chain of operators is one such run, and its tree is as deep
/// as the chain is long until `syntax` has shortened it.
const RUN_TOKENS_MAX: usize = 500_000;
/// Most repeated reads of tokens, whatever the statement's length.
const READ_AGAIN_TOKENS_MAX: u64 = 1_000_000;

/// A statement as tokens.
pub(crate) struct Text {
    pub(crate) tokens: Vec<TokenWithSpan>,
}

impl Text {
    /// Returns GL1001 for text that cannot be tokenized, GL1005 for a tree that would be too deep.
    pub(crate) fn of(sql: &str) -> Result<Self> {
        let tokens = Tokenizer::new(&GenericDialect {}, sql).tokenize_with_location().map_err(|error| {
            mesh_error(datafusion::error::DataFusionError::from(datafusion::sql::sqlparser::parser::ParserError::from(
                error,
            )))
        })?;
        let text = Self { tokens };
        explained_once(&text)?;
        Scan::default().run(&text)?;
        Ok(text)
    }

    /// The statement without comments and with a `?` in place of each literal, for logs that must not contain user
    /// data.
    pub(crate) fn redacted(&self) -> String {
        let mut shown = String::new();
        for token in &self.tokens {
            match &token.token {
                Token::Whitespace(_) if shown.ends_with(' ') || shown.is_empty() => {}
                Token::Whitespace(_) => shown.push(' '),
                Token::EOF => {}
                Token::Word(word) if matches!(word.keyword, Keyword::TRUE | Keyword::FALSE) => shown.push('?'),
                Token::Word(word) if word.quote_style.is_none() => shown.push_str(&word.value),
                Token::Word(_) | Token::Placeholder(_) => shown.push_str(&token.token.to_string()),
                other => {
                    let text = other.to_string();
                    // Every literal contains a letter, digit or quote; operators and brackets contain none.
                    let literal = text.contains(|c: char| c.is_alphanumeric() || matches!(c, '\'' | '"' | '$'));
                    shown.push_str(if literal { "?" } else { &text });
                }
            }
        }
        shown.trim_end_matches([' ', ';']).to_owned()
    }

    pub(crate) fn has_union(&self) -> bool {
        self.significant().any(|token| keyword(token) == Keyword::UNION)
    }

    fn significant(&self) -> impl Iterator<Item = &Token> {
        let tokens = self.tokens.iter().map(|token| &token.token);
        tokens.filter(|token| !matches!(token, Token::Whitespace(_) | Token::EOF))
    }
}

/// The parser's function for `EXPLAIN EXPLAIN ...` recurses without a depth limit.
fn explained_once(text: &Text) -> Result<()> {
    let mut tokens = text.significant().filter(|token| !matches!(token, Token::SemiColon));
    let (mut explains, mut brackets) = (0, 0);
    while let Some(token) = tokens.next() {
        match (token, keyword(token)) {
            (Token::LParen, _) => brackets += 1,
            (Token::RParen, _) if brackets > 0 => brackets -= 1,
            _ if brackets > 0 => {}
            (_, Keyword::EXPLAIN) => explains += 1,
            (_, Keyword::ANALYZE | Keyword::VERBOSE) => {}
            (_, Keyword::FORMAT) => drop(tokens.next()),
            _ => break,
        }
        if explains > 1 {
            return Err(too_much("one EXPLAIN"));
        }
    }
    Ok(())
}

fn keyword(token: &Token) -> Keyword {
    match token {
        Token::Word(word) => word.keyword,
        _ => Keyword::NoKeyword,
    }
}

/// One open bracket.
#[derive(Default)]
struct Level {
    /// Tokens since the last comma.
    run: usize,
    /// How often the parser may read its contents.
    readings: u64,
}

#[derive(Default)]
struct Scan {
    levels: Vec<Level>,
    /// Unclosed `<` of types.
    types: usize,
    /// Consecutive `[]`.
    dimensions: usize,
    read_again: u64,
}

impl Scan {
    fn run(mut self, text: &Text) -> Result<()> {
        let tokens: Vec<&Token> = text.significant().collect();
        self.levels.push(Level { run: 0, readings: 1 });
        for (at, token) in tokens.iter().enumerate() {
            let before = at.checked_sub(1).map(|at| tokens[at]);
            self.token(token, before, tokens.get(at + 1).copied());
            let Some(level) = self.levels.last() else { return Ok(()) };
            self.read_again = self.read_again.saturating_add(level.readings - 1);
            if self.levels.len() > BRACKETS_MAX || self.types > BRACKETS_MAX || self.dimensions > BRACKETS_MAX {
                return Err(too_much(format_args!("{BRACKETS_MAX} nested brackets")));
            }
            if level.run > RUN_TOKENS_MAX {
                return Err(too_much(format_args!("{RUN_TOKENS_MAX} tokens in one expression")));
            }
        }
        if self.read_again > READ_AGAIN_TOKENS_MAX.saturating_add(8 * tokens.len() as u64) {
            return Err(too_much("a few sub-queries nested in double brackets"));
        }
        Ok(())
    }

    fn token(&mut self, token: &Token, before: Option<&Token>, after: Option<&Token>) {
        let dimension = matches!((before, token), (Some(Token::LBracket), Token::RBracket));
        if !dimension && !matches!(token, Token::LBracket) {
            self.dimensions = 0;
        }
        match token {
            Token::LParen | Token::LBracket | Token::LBrace => {
                let outer = self.levels.last().map_or(1, |level| level.readings);
                // `((SELECT` may begin a table or a join: the parser tries both.
                let twice = matches!(
                    (before, after.map(keyword)),
                    (
                        Some(Token::LParen),
                        Some(Keyword::SELECT | Keyword::WITH | Keyword::VALUES | Keyword::TABLE | Keyword::FROM)
                    )
                );
                let readings = if twice { outer.saturating_mul(2) } else { outer };
                self.levels.push(Level { run: 0, readings });
            }
            Token::RParen | Token::RBracket | Token::RBrace => {
                self.dimensions += usize::from(dimension);
                if self.levels.len() > 1 {
                    self.levels.pop();
                }
            }
            Token::Comma => {
                if let Some(level) = self.levels.last_mut() {
                    level.run = 0;
                }
                return;
            }
            Token::Lt if before.is_some_and(|before| is_type(keyword(before))) => self.types += 1,
            Token::Gt => self.types = self.types.saturating_sub(1),
            Token::ShiftRight => self.types = self.types.saturating_sub(2),
            _ => {}
        }
        if let Some(level) = self.levels.last_mut() {
            level.run += 1;
        }
    }
}

/// Types that take type arguments between `<` and `>`.
fn is_type(keyword: Keyword) -> bool {
    matches!(keyword, Keyword::ARRAY | Keyword::STRUCT | Keyword::MAP | Keyword::TABLE)
}
