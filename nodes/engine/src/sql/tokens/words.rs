//! Rewrites short runs of tokens, wherever they stand.

use datafusion::sql::sqlparser::{keywords::Keyword, tokenizer::Token};
use greylag_protocol::{ErrorCode, MeshError, Result};

use super::edits::{Edits, make_quoted};
use crate::{functions::escapes::read_escapes, limits::spend_steps, sql::markers::DISTINCT_SETS};

/// Most tokens of the name of a type, as in `timestamp(3) with time zone`.
const TYPE_TOKENS_MAX: usize = 7;

pub(super) fn rewrite_words(edits: &mut Edits, at: usize) {
    let previous = at.wrapping_sub(1);
    match (edits.get_keyword(at), edits.get_token(at + 1)) {
        (Keyword::MATERIALIZED, Token::LParen) if edits.has_words(previous, "as") => edits.remove(at, 1),
        (Keyword::AS, _) if edits.has_words(at + 1, "not materialized") => edits.remove(at + 1, 2),
        (Keyword::TABLE, _) if at == 0 || is_table_query(edits, at) => {
            edits.replace(at, [Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")]);
        }
        (Keyword::TRIM, Token::LParen) if edits.has_words(at + 2, "from") => edits.remove(at + 2, 1),
        (Keyword::TRIM, Token::LParen) => name_trimmed_side(edits, at),
        // In `x::int ARRAY`, the parser would take the last word for an alias.
        (Keyword::ARRAY, next) if follows_type(edits, at) => match next {
            Token::LBracket => edits.remove(at, 1),
            _ => edits.replace(at, [Token::LBracket, Token::RBracket]),
        },
        (Keyword::USING, operator @ (Token::Lt | Token::Gt)) => {
            edits.replace(at, [Token::make_keyword(if *operator == Token::Lt { "ASC" } else { "DESC" })]);
            edits.remove(at + 1, 1);
        }
        (Keyword::GROUP, _) if edits.has_words(at + 1, "by distinct") => {
            edits.replace(at + 2, [make_quoted(DISTINCT_SETS), Token::LParen, Token::RParen, Token::Comma]);
        }
        (Keyword::GROUP, _)
            if ["by all rollup", "by all cube", "by all grouping"]
                .iter()
                .any(|words| edits.has_words(at + 1, words)) =>
        {
            edits.remove(at + 2, 1);
        }
        // The parser takes an empty select list only before FROM.
        (Keyword::SELECT, _) if is_bare_branch(edits, at) => {
            let [select, from, value] = ["SELECT", "FROM", "TRUE"].map(Token::make_keyword);
            edits.replace(at, [select.clone(), from, Token::LParen, select, value, Token::RParen]);
        }
        (Keyword::NoKeyword, _) => {
            split_operator(edits, at);
            split_exclusive_or(edits, at);
        }
        _ => {}
    }
}

/// Whether `::` and the name of a type, such as `varchar(3)` or `double precision`, stand before this position.
fn follows_type(edits: &Edits, at: usize) -> bool {
    use Keyword::{PRECISION, TIME, VARYING, WITH, WITHOUT, ZONE};
    let mut is_in_brackets = false;
    for before in (at.saturating_sub(TYPE_TOKENS_MAX)..at).rev() {
        match edits.get_token(before) {
            Token::Word(_) if *edits.get_token(before.wrapping_sub(1)) == Token::DoubleColon => return !is_in_brackets,
            Token::RParen if !is_in_brackets => is_in_brackets = true,
            Token::LParen if is_in_brackets => is_in_brackets = false,
            Token::Number(..) | Token::Comma if is_in_brackets => {}
            _ if matches!(edits.get_keyword(before), PRECISION | TIME | VARYING | WITH | WITHOUT | ZONE) => {}
            _ => return false,
        }
    }
    false
}

/// The tokenizer reads `4#1` as a number with the alias `#1`.
fn split_exclusive_or(edits: &mut Edits, at: usize) {
    let Token::Word(word) = edits.get_token(at) else { return };
    let Some(operand) = word.value.strip_prefix('#') else { return };
    if word.quote_style.is_some() || operand.is_empty() {
        return;
    }
    let previous = at.wrapping_sub(1);
    let follows_value = matches!(edits.get_token(previous), Token::Number(..) | Token::RParen);
    if operand.bytes().all(|byte| byte.is_ascii_digit()) {
        edits.replace(at, [Token::Sharp, Token::Number(operand.to_owned(), false)]);
    } else if follows_value && edits.is_joined(previous) {
        edits.replace(at, [Token::Sharp, Token::make_word(operand, None)]);
    }
}

/// Whether the word SELECT is a whole branch of a set operation.
fn is_bare_branch(edits: &Edits, at: usize) -> bool {
    use Keyword::{ALL, EXCEPT, INTERSECT, UNION};
    let is_last = matches!(edits.get_token(at + 1), Token::RParen | Token::SemiColon | Token::EOF);
    let previous = at.wrapping_sub(1);
    let follows_operator = matches!(edits.get_keyword(previous), UNION | INTERSECT | EXCEPT | ALL);
    let is_name = *edits.get_token(previous) == Token::Period || edits.has_words(previous, "as");
    !is_name && matches!(edits.get_keyword(at + 1), UNION | INTERSECT | EXCEPT) || is_last && follows_operator
}

/// Reads a name with Unicode escapes: `U&"\00e4"`, or `U&"!00e4" UESCAPE '!'`.
pub(super) fn read_unicode_name(edits: &mut Edits, at: usize) -> Result<()> {
    let (Token::Ampersand, Token::Word(name)) = (edits.get_token(at + 1), edits.get_token(at + 2)) else {
        return Ok(());
    };
    let is_joined = (at..at + 2).all(|at| edits.is_joined(at));
    if !edits.has_words(at, "u") || name.quote_style != Some('"') || !is_joined {
        return Ok(());
    }
    let (escape, further_tokens) = match edits.get_token(at + 4) {
        Token::SingleQuotedString(escape) if edits.has_words(at + 3, "uescape") => (escape.parse().ok(), 4),
        _ => (Some('\\'), 2),
    };
    let Some(name) = escape.and_then(|escape| read_escapes(&name.value, escape)) else {
        return Err(MeshError::new(
            ErrorCode::Syntax,
            "a name has an invalid Unicode escape: write `\\hhhh` or `\\+hhhhhh`",
        ));
    };
    edits.replace(at, [make_quoted(&name)]);
    edits.remove(at + 1, further_tokens);
    Ok(())
}

/// Whether `TABLE name` is a whole query here, and not a column called `table`.
fn is_table_query(edits: &Edits, at: usize) -> bool {
    use Keyword::{ALL, DISTINCT, EXCEPT, FETCH, INTERSECT, LIMIT, OFFSET, ORDER, UNION};
    let may_begin = matches!(edits.get_token(at - 1), Token::LParen | Token::RParen)
        || matches!(edits.get_keyword(at - 1), UNION | INTERSECT | EXCEPT | ALL | DISTINCT);
    let Some(end) = [at + 2, at + 4, at + 6].into_iter().find(|end| *edits.get_token(*end) != Token::Period) else {
        return false;
    };
    let may_end = matches!(edits.get_token(end), Token::RParen | Token::SemiColon | Token::EOF)
        || matches!(edits.get_keyword(end), UNION | INTERSECT | EXCEPT | ORDER | LIMIT | OFFSET | FETCH);
    may_begin && edits.is_name(at + 1) && may_end
}

/// The parser drops the side in `trim(LEADING FROM x, 'y')`, so that becomes `ltrim(x, 'y')`.
fn name_trimmed_side(edits: &mut Edits, at: usize) {
    let function = match edits.get_keyword(at + 2) {
        Keyword::LEADING => "ltrim",
        Keyword::TRAILING => "rtrim",
        _ => return,
    };
    let mut depth = 0_usize;
    for position in at + 3..edits.count_positions() {
        spend_steps(1);
        match edits.get_token(position) {
            Token::LParen | Token::LBracket => depth += 1,
            Token::RParen | Token::RBracket if depth == 0 => return,
            Token::RParen | Token::RBracket => depth -= 1,
            Token::Comma if depth == 0 => {
                edits.replace(at, [Token::make_word(function, None)]);
                return edits.remove(at + 2, 1 + usize::from(edits.has_words(at + 3, "from")));
            }
            _ => {}
        }
    }
}

/// The tokenizer allows `#` and `@` in names, so it reads `doc#>>` as `doc#` and `>>`.
fn split_operator(edits: &mut Edits, at: usize) {
    let Token::Word(word) = edits.get_token(at) else { return };
    let name = word.value.trim_end_matches(['#', '@']);
    if word.quote_style.is_some() || name.is_empty() || !edits.is_joined(at) {
        return;
    }
    let (operator, further_tokens) = match (&word.value[name.len()..], edits.get_token(at + 1)) {
        ("#", Token::Gt) => (Token::HashArrow, 1),
        ("#", Token::ShiftRight) => (Token::HashLongArrow, 1),
        ("#", Token::Minus) => (Token::HashMinus, 1),
        ("@", Token::Gt) => (Token::AtArrow, 1),
        ("@", Token::Placeholder(mark)) if mark == "?" => (Token::AtQuestion, 1),
        ("@@", Token::SingleQuotedString(_)) => (Token::AtAt, 0),
        _ => return,
    };
    edits.replace(at, [Token::make_word(name, None), operator]);
    edits.remove(at + 1, further_tokens);
}
