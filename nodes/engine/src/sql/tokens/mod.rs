//! Rewrites PostgreSQL's syntax that the parser lacks or misreads, before it is parsed. `words` has what a few tokens in
//! a row show, `numbers` the notations of numbers, and `brackets` what depends on the clause around them.

mod brackets;
mod edits;
mod numbers;
mod words;

use datafusion::sql::sqlparser::tokenizer::TokenWithSpan;
use greylag_protocol::Result;

use self::{brackets::Brackets, edits::Edits};

pub(crate) fn rewrite_tokens(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    let mut edits = Edits::new(super::as_of::name_past_versions(tokens)?);
    let mut brackets = Brackets::default();
    for position in 0..edits.count_positions() {
        numbers::read_number(&mut edits, position)?;
        words::rewrite_words(&mut edits, position);
        words::read_unicode_name(&mut edits, position)?;
        brackets.rewrite_clause(&mut edits, position);
    }
    Ok(edits.apply())
}
