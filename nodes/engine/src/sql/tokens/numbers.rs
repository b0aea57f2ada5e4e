//! Reads the notations of numbers that the tokenizer takes for something else: `0x1F` for bytes, and `1_000`, `0b11`
//! and `0o17` for a number with an alias.

use datafusion::sql::sqlparser::tokenizer::Token;
use greylag_protocol::{ErrorCode, MeshError, Result};

use super::edits::Edits;

/// Most tokens of one number, as in `1_000.000_1`.
const TOKENS_MAX: usize = 5;

pub(super) fn read_number(edits: &mut Edits, at: usize) -> Result<()> {
    let mut written = match edits.get_token(at) {
        _ if edits.is_replaced(at) => return Ok(()),
        Token::HexStringLiteral(digits) if is_hexadecimal_number(edits, at, digits) => format!("0x{digits}"),
        Token::Number(digits, _) if edits.is_joined(at) && continues_number(digits, edits.get_token(at + 1)) => {
            digits.clone()
        }
        _ => return Ok(()),
    };
    let mut count = 1;
    while count < TOKENS_MAX && edits.is_joined(at + count - 1) {
        match edits.get_token(at + count) {
            Token::Word(word) if word.quote_style.is_none() => written.push_str(&word.value),
            part @ (Token::Number(..) | Token::Period) => written.push_str(&part.to_string()),
            _ => break,
        }
        count += 1;
    }
    match write_plainly(&written) {
        Some(plain) => edits.replace(at, [Token::Number(plain, false)]),
        // More hexadecimal digits than a number holds stay bytes.
        None if count == 1 => {}
        None => {
            let place = edits.get_span(at).start;
            let message = format!("the number{place} is not valid: write it like `1_000.5`, `0x1F`, `0o17` or `0b11`");
            return Err(MeshError::new(ErrorCode::Syntax, message));
        }
    }
    edits.remove(at + 1, count - 1);
    Ok(())
}

/// The bytes `X'1F'` are one character longer than the number `0x1F`.
fn is_hexadecimal_number(edits: &Edits, at: usize, digits: &str) -> bool {
    let span = edits.get_span(at);
    span.end.column.saturating_sub(span.start.column) == digits.chars().count() as u64 + 2
}

fn continues_number(digits: &str, next: &Token) -> bool {
    let Token::Word(word) = next else { return false };
    match word.value.as_bytes() {
        _ if word.quote_style.is_some() => false,
        [b'_', b'0'..=b'9', ..] => true,
        [b'b' | b'B' | b'o' | b'O', b'0'..=b'9' | b'_', ..] => digits == "0",
        [b'X', first, ..] => digits == "0" && first.is_ascii_hexdigit(),
        _ => false,
    }
}

/// Writes a number with decimal digits and without underscores.
fn write_plainly(written: &str) -> Option<String> {
    let plain = written.to_ascii_lowercase().replace('_', "");
    for (prefix, radix) in [("0b", 2), ("0o", 8), ("0x", 16)] {
        if let Some(digits) = plain.strip_prefix(prefix) {
            return u128::from_str_radix(digits, radix).ok().map(|number| number.to_string());
        }
    }
    plain.parse::<f64>().is_ok().then_some(plain)
}
