//! The shape of a statement's text: SQL's own words and signs, in one pass over the bytes and without recursion. It is
//! noted before the text is parsed.
//!
//! INVARIANT: of the text nothing is kept but SQL's own words and signs. In a text that cannot be parsed anything else
//! may be a value.

use greylag_protocol::sql::{Lexeme, LexemeKind, split_lexemes};

/// Bytes of a shape; the rest is left out.
const SHAPE_BYTES_MAX: usize = 1_000;
/// Words that are kept.
const WORDS: [&str; 62] = [
    "ALL",
    "AND",
    "AS",
    "ASC",
    "BETWEEN",
    "BY",
    "CASE",
    "CAST",
    "CROSS",
    "CURRENT",
    "DESC",
    "DESCRIBE",
    "DISTINCT",
    "ELSE",
    "END",
    "EXCEPT",
    "EXISTS",
    "EXPLAIN",
    "FALSE",
    "FETCH",
    "FILTER",
    "FOLLOWING",
    "FROM",
    "FULL",
    "GROUP",
    "HAVING",
    "IN",
    "INNER",
    "INTERSECT",
    "INTERVAL",
    "IS",
    "JOIN",
    "LATERAL",
    "LEFT",
    "LIKE",
    "LIMIT",
    "NATURAL",
    "NOT",
    "NULL",
    "OFFSET",
    "ON",
    "OR",
    "ORDER",
    "OUTER",
    "OVER",
    "PARTITION",
    "PRECEDING",
    "RANGE",
    "RECURSIVE",
    "RIGHT",
    "ROWS",
    "SELECT",
    "SHOW",
    "THEN",
    "TRUE",
    "UNION",
    "USING",
    "VALUES",
    "WHEN",
    "WHERE",
    "WINDOW",
    "WITH",
];

/// SQL's words and signs, `?` for each value and `_` for any other word.
pub fn shape(sql: &str) -> String {
    let mut shape = String::new();
    for shown in split_lexemes(sql).filter_map(show_lexeme) {
        if shape.len() >= SHAPE_BYTES_MAX {
            shape.push_str(" ...");
            break;
        }
        if !shape.is_empty() {
            shape.push(' ');
        }
        shape.push_str(shown);
    }
    shape
}

/// Returns what stands for a lexeme in the shape. Blanks and comments are left out.
fn show_lexeme(lexeme: Lexeme<'_>) -> Option<&str> {
    let shown = match lexeme.kind {
        LexemeKind::Blank | LexemeKind::Comment => return None,
        LexemeKind::Text | LexemeKind::Number => "?",
        LexemeKind::Word => WORDS.into_iter().find(|known| known.eq_ignore_ascii_case(lexeme.text)).unwrap_or("_"),
        LexemeKind::Symbol if lexeme.text.bytes().all(|byte| byte.is_ascii_punctuation()) => lexeme.text,
        _ => "_",
    };
    Some(shown)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shape_has_sqls_own_words_and_no_value_however_broken_the_text_is() {
        let cases = [
            ("select 1+1+1", "SELECT ? + ? + ?"),
            (
                "SELECT name FROM people WHERE id = 17 AND born > '1980-01-01' -- Ada",
                "SELECT _ FROM _ WHERE _ = ? AND _ > ?",
            ),
            ("SELECT 'O'Brien', 0xAFFE, 1e9", "SELECT ? _ ?"),
            ("SELECT 0xAFFE, 1e9", "SELECT ? , ?"),
            ("SELECT 'it''s' /* Ada */ FROM \"Ada\".`Ada`", "SELECT ? FROM _ . _"),
            (r"SELECT $$not true!$$, E'it\'s all over' /* /* */ or not */", "SELECT ? , ?"),
            ("Ada's password is hunter2", "_ ?"),
            ("WÄHLE ÅÄ'", "_ _ ?"),
            ("/* never ends", ""),
            ("", ""),
        ];
        for (sql, expected) in cases {
            assert_eq!(shape(sql), expected, "{sql}");
        }
    }

    #[test]
    fn a_long_statement_has_a_short_shape_at_once() {
        let shape = shape(&"(".repeat(1 << 20));
        assert!(shape.len() < SHAPE_BYTES_MAX + 10 && shape.ends_with(" ..."));
    }
}
