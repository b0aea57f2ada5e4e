//! The tokens of a statement without its whitespace, and the changes that are to be made to them.

use std::collections::BTreeMap;

use datafusion::sql::sqlparser::{
    keywords::Keyword,
    tokenizer::{Span, Token, TokenWithSpan},
};

/// Positions count the tokens other than whitespace. They do not move until [`Edits::apply`].
pub(super) struct Edits {
    tokens: Vec<TokenWithSpan>,
    /// The index in `tokens` of each position.
    indexes: Vec<usize>,
    inserted: BTreeMap<usize, Vec<Token>>,
    replaced: BTreeMap<usize, Vec<Token>>,
}

impl Edits {
    pub(super) fn new(tokens: Vec<TokenWithSpan>) -> Self {
        let indexes = (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
        Self { tokens, indexes, inserted: BTreeMap::new(), replaced: BTreeMap::new() }
    }

    pub(super) fn count_positions(&self) -> usize {
        self.indexes.len()
    }

    /// The end of the text stands for any position outside of it.
    pub(super) fn get_token(&self, position: usize) -> &Token {
        self.indexes.get(position).map_or(&Token::EOF, |index| &self.tokens[*index].token)
    }

    pub(super) fn get_span(&self, position: usize) -> Span {
        self.indexes.get(position).map_or_else(Span::empty, |index| self.tokens[*index].span)
    }

    pub(super) fn get_keyword(&self, position: usize) -> Keyword {
        match self.get_token(position) {
            Token::Word(word) if word.quote_style.is_none() => word.keyword,
            _ => Keyword::NoKeyword,
        }
    }

    /// Whether these words, without quotes, begin at the position.
    pub(super) fn has_words(&self, position: usize, words: &str) -> bool {
        words.split(' ').enumerate().all(|(offset, wanted)| match self.get_token(position.wrapping_add(offset)) {
            Token::Word(word) => word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted),
            _ => false,
        })
    }

    pub(super) fn is_name(&self, position: usize) -> bool {
        matches!(self.get_token(position), Token::Word(_))
    }

    /// Whether the next token follows without whitespace.
    pub(super) fn is_joined(&self, position: usize) -> bool {
        self.get_span(position).end == self.get_span(position + 1).start
    }

    pub(super) fn is_replaced(&self, position: usize) -> bool {
        self.indexes.get(position).is_some_and(|index| self.replaced.contains_key(index))
    }

    pub(super) fn insert_before(&mut self, position: usize, tokens: impl IntoIterator<Item = Token>) {
        if let Some(index) = self.indexes.get(position) {
            self.inserted.entry(*index).or_default().extend(tokens);
        }
    }

    pub(super) fn replace(&mut self, position: usize, tokens: impl IntoIterator<Item = Token>) {
        if let Some(index) = self.indexes.get(position) {
            self.replaced.insert(*index, tokens.into_iter().collect());
        }
    }

    pub(super) fn remove(&mut self, position: usize, count: usize) {
        (position..position + count).for_each(|position| self.replace(position, []));
    }

    pub(super) fn apply(mut self) -> Vec<TokenWithSpan> {
        if self.inserted.is_empty() && self.replaced.is_empty() {
            return self.tokens;
        }
        let mut edited = Vec::with_capacity(self.tokens.len());
        for (index, TokenWithSpan { token, span }) in self.tokens.into_iter().enumerate() {
            let inserted = self.inserted.remove(&index).unwrap_or_default();
            let own = self.replaced.remove(&index).unwrap_or_else(|| vec![token]);
            edited.extend(inserted.into_iter().chain(own).map(|token| TokenWithSpan::new(token, span)));
        }
        edited
    }
}

pub(super) fn make_quoted(name: &str) -> Token {
    Token::make_word(name, Some('"'))
}
