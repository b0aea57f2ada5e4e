//! Tokens that the parser does not support or misreads: `AS MATERIALIZED` of a common table, numbers like `0x1F`, which
//! it reads as bytes, EXCLUDE in a window, `TABLE t`, `trim(FROM x)`, and `::int ARRAY`, which it reads as an alias.

use datafusion::sql::sqlparser::{
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan},
};
use greylag_protocol::Result;

use crate::error::unsupported;

/// Rewrites the tokens for the parser. Returns GL1005 for a window frame with EXCLUDE.
pub(crate) fn rewrite_tokens(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    let tokens = super::as_of::name_past_versions(tokens)?;
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    // Indexes in `out` of the last two tokens other than whitespace.
    let (mut last, mut before) = (None, None);
    let mut tokens = tokens.into_iter().peekable();
    while let Some(mut token) = tokens.next() {
        let word = |at: Option<usize>| at.and_then(|at: usize| out.get(at)).map_or(Keyword::NoKeyword, keyword);
        let is_token = |at: Option<usize>, wanted| at.and_then(|at| out.get(at)).is_some_and(|it| it.token == wanted);
        match (&token.token, keyword(&token)) {
            (Token::Whitespace(_), _) => {
                out.push(token);
                continue;
            }
            (_, Keyword::MATERIALIZED) if word(last) == Keyword::AS => continue,
            (_, Keyword::MATERIALIZED) if word(last) == Keyword::NOT && word(before) == Keyword::AS => {
                out.truncate(last.unwrap_or(out.len()));
                last = before;
                continue;
            }
            (_, Keyword::EXCLUDE) if matches!(word(last), Keyword::ROW | Keyword::PRECEDING | Keyword::FOLLOWING) => {
                while tokens.next_if(|next| matches!(next.token, Token::Whitespace(_))).is_some() {}
                if tokens.next_if(|next| keyword(next) == Keyword::NO).is_none() {
                    return Err(unsupported("EXCLUDE in a window"));
                }
                while tokens.next_if(|next| !matches!(next.token, Token::RParen | Token::EOF)).is_some() {}
                continue;
            }
            (_, Keyword::TABLE) if last.is_none() => {
                out.extend([Token::make_keyword("SELECT"), Token::Mul].map(TokenWithSpan::wrap));
                token.token = Token::make_keyword("FROM");
            }
            (_, Keyword::FROM) if word(before) == Keyword::TRIM && is_token(last, Token::LParen) => continue,
            (_, Keyword::ARRAY) if is_token(before, Token::DoubleColon) => {
                if tokens.peek().is_none_or(|next| next.token != Token::LBracket) {
                    out.extend([Token::LBracket, Token::RBracket].map(TokenWithSpan::wrap));
                }
                continue;
            }
            (Token::HexStringLiteral(digits), _) => {
                // The token `X'1F'` is one character longer than `0x1F`.
                let length = token.span.end.column.saturating_sub(token.span.start.column);
                if length == digits.chars().count() as u64 + 2
                    && let Ok(number) = u128::from_str_radix(digits, 16)
                {
                    token.token = Token::Number(number.to_string(), false);
                }
            }
            _ => {}
        }
        (before, last) = (last, Some(out.len()));
        out.push(token);
    }
    Ok(out)
}

fn keyword(token: &TokenWithSpan) -> Keyword {
    match &token.token {
        Token::Word(word) if word.quote_style.is_none() => word.keyword,
        _ => Keyword::NoKeyword,
    }
}
