//! The shape of a statement's text: SQL's own words and signs, in one pass over the bytes and without recursion. It is
//! noted before the text is parsed. The protocol's `Tokens` would allocate for every word and string, and does not know
//! backticks.
//!
//! INVARIANT: of the text nothing is kept but SQL's own words and signs. In a text that cannot be parsed anything else
//! may be a value.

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
    let mut rest = sql;
    while let Some(first) = rest.chars().next() {
        if shape.len() >= SHAPE_BYTES_MAX {
            shape.push_str(" ...");
            break;
        }
        let (length, shown) = token(rest, first);
        if let Some(shown) = shown {
            if !shape.is_empty() {
                shape.push(' ');
            }
            shape.push_str(shown);
        }
        rest = rest.get(length..).unwrap_or_default();
    }
    shape
}

/// Bytes of the first token, and what is shown of it.
fn token(text: &str, first: char) -> (usize, Option<&str>) {
    let while_of = |is: &dyn Fn(char) -> bool| text.find(|c| !is(c)).unwrap_or(text.len());
    let upto =
        |end: &str| text[first.len_utf8()..].find(end).map_or(text.len(), |at| first.len_utf8() + at + end.len());
    match first {
        _ if first.is_whitespace() => (while_of(&char::is_whitespace), None),
        _ if text.starts_with("--") => (upto("\n"), None),
        _ if text.starts_with("/*") => (upto("*/"), None),
        '\'' => (upto("'"), Some("?")),
        '"' => (upto("\""), Some("_")),
        '`' => (upto("`"), Some("_")),
        '0'..='9' => (while_of(&|c| c.is_alphanumeric() || c == '.' || c == '_'), Some("?")),
        _ if first.is_alphabetic() || first == '_' => {
            let length = while_of(&|c| c.is_alphanumeric() || c == '_');
            let word = text[..length].to_ascii_uppercase();
            (length, Some(WORDS.iter().find(|known| **known == word).copied().unwrap_or("_")))
        }
        _ if first.is_ascii_punctuation() => (1, Some(&text[..1])),
        _ => (first.len_utf8(), Some("_")),
    }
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
            ("SELECT 'it''s' /* Ada */ FROM \"Ada\".`Ada`", "SELECT ? ? FROM _ . _"),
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
