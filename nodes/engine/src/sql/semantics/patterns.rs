//! `LIKE .. ESCAPE` and `SIMILAR TO`. DataFusion supports only the backslash as escape character, treats it as a plain
//! character before any other letter, and treats the pattern of SIMILAR TO as a regular expression. Patterns are
//! rewritten for it; those of SIMILAR TO must be literals.

use datafusion::sql::sqlparser::ast::{BinaryOperator, DataType, Expr, Ident, UnaryOperator, Value, ValueWithSpan};
use greylag_protocol::{MeshError, Result};

use crate::{
    error::unsupported,
    sql::ast::{call, cast, literal, text},
    trees::take_expr,
};

/// A character that no pattern contains, for an escape character while others are replaced.
const STANDS_FOR_ITSELF: &str = "\u{f8ff}";

/// Rewrites a pattern to use the backslash as escape character.
pub(crate) fn like(expr: &mut Expr) -> Result<()> {
    let (Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. }) = expr else {
        return Ok(());
    };
    let escape = escape(escape_char)?;
    match literal_text(pattern) {
        Some(written) => {
            **pattern = literal(Value::SingleQuotedString(with_backslashes(written, escape)?));
            *escape_char = None;
            Ok(())
        }
        None if escape == Some('\\') => {
            *escape_char = None;
            Ok(())
        }
        None => {
            let computed = std::mem::replace(pattern.as_mut(), literal(Value::Null));
            **pattern = computed_with_backslashes(computed, escape);
            *escape_char = None;
            Ok(())
        }
    }
}

/// The same for a pattern that is computed: backslashes are doubled, and escape characters become backslashes, except
/// those that stand for themselves.
fn computed_with_backslashes(pattern: Expr, escape: Option<char>) -> Expr {
    let replace = |text: Expr, from: &str, to: &str| {
        let texts = [from, to].map(|text| literal(Value::SingleQuotedString(text.to_owned())));
        call(Ident::new("replace"), std::iter::once(text).chain(texts).collect())
    };
    let doubled = replace(pattern, "\\", "\\\\");
    let Some(escape) = escape.map(String::from) else { return doubled };
    let itself = replace(doubled, &escape.repeat(2), STANDS_FOR_ITSELF);
    replace(replace(itself, &escape, "\\"), STANDS_FOR_ITSELF, &escape)
}

/// Rewrites the pattern as a regular expression.
pub(crate) fn similar_to(expr: &mut Expr) -> Result<()> {
    let Expr::SimilarTo { negated, expr: value, pattern, escape_char } = expr else { return Ok(()) };
    if is_null(pattern) || escape_char.as_ref().is_some_and(|escape| escape.value == Value::Null) {
        *expr = Expr::BinaryOp {
            left: Box::new(take_expr(value)),
            op: BinaryOperator::PGRegexMatch,
            right: Box::new(null_text()),
        };
        return Ok(());
    }
    let Some(written) = literal_text(pattern) else {
        return Err(unsupported("SIMILAR TO with a pattern that is not a literal"));
    };
    let regular = literal(Value::SingleQuotedString(regular_expression(written, escape(escape_char)?)?));
    let left = Box::new(std::mem::replace(value.as_mut(), literal(Value::Null)));
    let matches = Expr::BinaryOp { left, op: BinaryOperator::PGRegexMatch, right: Box::new(regular) };
    let matches = Expr::Nested(Box::new(matches));
    *expr = if *negated { Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(matches) } } else { matches };
    Ok(())
}

/// Rewrites `substring(text SIMILAR pattern ESCAPE character)`, whose pattern marks the result with two escaped quotes:
///
/// ```text
/// substring(x SIMILAR '%#"o_b#"%' ESCAPE '#')
/// substring(x FROM '(?s)^(?:.*){1,1}?(o.b){1,1}(?:.*)$')
/// ```
pub(crate) fn similar_substring(expr: &mut Expr) -> Result<()> {
    let Expr::Substring { substring_from: Some(pattern), substring_for, .. } = expr else { return Ok(()) };
    if let Some(mark) = substring_for
        && (is_null(pattern) && literal_text(mark).is_some() || is_null(mark) && literal_text(pattern).is_some())
    {
        **pattern = null_text();
        *substring_for = None;
    }
    let Some(mark) = substring_for.as_deref().and_then(literal_text) else { return Ok(()) };
    let Some(written) = literal_text(pattern) else { return Ok(()) };
    if [written, mark].iter().all(|number| number.trim().parse::<i64>().is_ok()) {
        return Ok(());
    }
    let regular = match &translate_parts(written, read_escape(mark)?)?[..] {
        [whole] => format!("(?s)^({whole})$"),
        [before, result] => format!("(?s)^{}({result})$", prefer_shortest(before)),
        // `{1,1}` makes the result as long as possible.
        [before, result, after] => format!("(?s)^{}({result}){{1,1}}(?:{after})$", prefer_shortest(before)),
        _ => return Err(MeshError::invalid_statement("a pattern of `substring` has at most two escaped quotes")),
    };
    **pattern = literal(Value::SingleQuotedString(regular));
    *substring_for = None;
    Ok(())
}

/// Makes a regular expression match as little as possible. An empty one takes no quantifier.
fn prefer_shortest(regular: &str) -> String {
    if regular.is_empty() { String::new() } else { format!("(?:{regular}){{1,1}}?") }
}

fn is_null(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(written) if written.value == Value::Null)
}

fn null_text() -> Expr {
    cast(literal(Value::Null), DataType::Text)
}

fn literal_text(pattern: &Expr) -> Option<&str> {
    match pattern {
        Expr::Value(value) => text(&value.value),
        Expr::Nested(inner) => literal_text(inner),
        _ => None,
    }
}

/// The escape character: `ESCAPE ''` is none.
fn escape(written: &Option<ValueWithSpan>) -> Result<Option<char>> {
    let Some(written) = written else { return Ok(Some('\\')) };
    read_escape(text(&written.value).unwrap_or("  "))
}

fn read_escape(written: &str) -> Result<Option<char>> {
    let mut letters = written.chars();
    match (letters.next(), letters.next()) {
        (escape, None) => Ok(escape),
        _ => Err(MeshError::invalid_statement("ESCAPE takes one character")),
    }
}

fn with_backslashes(pattern: &str, escape: Option<char>) -> Result<String> {
    let mut out = String::with_capacity(pattern.len());
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        if Some(letter) == escape {
            let escaped = letters
                .next()
                .ok_or_else(|| MeshError::invalid_statement("a LIKE pattern must not end with its escape character"))?;
            if matches!(escaped, '%' | '_' | '\\') {
                out.push('\\');
            }
            out.push(escaped);
        } else {
            if letter == '\\' {
                out.push('\\');
            }
            out.push(letter);
        }
    }
    Ok(out)
}

/// The pattern as a regular expression that matches the whole text.
fn regular_expression(pattern: &str, escape: Option<char>) -> Result<String> {
    let whole = translate_parts(pattern, escape)?.join(")(?:");
    Ok(format!("(?s)^(?:{whole})$"))
}

fn push_plain(regular: &mut String, letter: char) {
    if letter.is_ascii_punctuation() {
        regular.push('\\');
    }
    regular.push(letter);
}

/// Translates a pattern, without groups that capture. Each escaped quote begins a new part.
fn translate_parts(pattern: &str, escape: Option<char>) -> Result<Vec<String>> {
    let mut parts = Vec::new();
    let mut out = String::new();
    let mut letters = pattern.chars().peekable();
    // `Some` within `[..]`; the value says whether it has any characters yet.
    let mut class: Option<bool> = None;
    while let Some(letter) = letters.next() {
        if Some(letter) == escape {
            let escaped = letters.next().ok_or_else(|| {
                MeshError::invalid_statement("a SIMILAR TO pattern must not end with its escape character")
            })?;
            match escaped {
                '"' if class.is_none() => parts.push(std::mem::take(&mut out)),
                // As in a regular expression, `\d` is a digit.
                _ if escaped.is_ascii_alphanumeric() => out.push_str(&format!("\\{escaped}")),
                _ => push_plain(&mut out, escaped),
            }
            class = class.map(|_| true);
            continue;
        }
        match (class, letter) {
            (Some(true), ']') => {
                out.push(']');
                class = None;
            }
            (Some(_), '[') if letters.peek() == Some(&':') => {
                // `[:alpha:]` has the same meaning in both.
                let name: String = letters.by_ref().take_while(|letter| *letter != ']').collect();
                out.push_str(&format!("[{name}]"));
                class = Some(true);
            }
            (Some(false), '^') if out.ends_with('[') => out.push('^'),
            (Some(_), '-') => {
                out.push('-');
                class = Some(true);
            }
            (Some(_), letter) => {
                push_plain(&mut out, letter);
                class = Some(true);
            }
            (None, '[') => {
                out.push('[');
                class = Some(false);
            }
            (None, '%') => out.push_str(".*"),
            (None, '_') => out.push('.'),
            (None, '(') => out.push_str("(?:"),
            (None, '*' | '+' | '?' | '{' | ',' | '}' | '|' | ')') => out.push(letter),
            (None, letter) => push_plain(&mut out, letter),
        }
    }
    parts.push(out);
    Ok(parts)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn patterns_have_backslashes_before_what_means_itself() {
        let cases = [
            ("100!%", Some('!'), r"100\%"),
            ("a!!b%", Some('!'), "a!b%"),
            (r"a\b_", Some('!'), r"a\\b_"),
            (r"a\b", Some('\\'), "ab"),
            (r"a\%b", Some('\\'), r"a\%b"),
            (r"a\%b", None, r"a\\%b"),
            ("a%%b", Some('%'), r"a\%b"),
        ];
        for (written, escape, expected) in cases {
            assert_eq!(with_backslashes(written, escape).unwrap(), expected, "{written}");
        }
        assert!(with_backslashes("a!", Some('!')).is_err());
    }

    #[test]
    fn similar_to_is_about_the_whole_text() {
        let cases = [
            ("a%", "(?s)^(?:a.*)$"),
            ("(b|c)_", "(?s)^(?:(?:b|c).)$"),
            ("a.b", r"(?s)^(?:a\.b)$"),
            ("[a-c%]+", r"(?s)^(?:[a-c\%]+)$"),
            ("[^[:alpha:]_]", r"(?s)^(?:[^[:alpha:]\_])$"),
            (r"a\%{2}", r"(?s)^(?:a\%{2})$"),
        ];
        for (written, expected) in cases {
            assert_eq!(regular_expression(written, Some('\\')).unwrap(), expected, "{written}");
        }
    }
}
