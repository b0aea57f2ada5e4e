//! Adapts a sub-query to its source: the catalog before each table, and the source's quotes around names. It reads only
//! what the engine writes, and refuses what could hide a second statement.

use greylag_protocol::{ErrorCode, MeshError, Result};

/// Stands for the schema of tables that are in none.
pub(crate) const UNNAMED_SCHEMA: &str = "main";

/// `has_schemas` is false if the source's tables are in none.
#[derive(Debug, Clone)]
pub(crate) struct Naming {
    pub catalog: Option<String>,
    pub has_schemas: bool,
    pub quote: char,
}

impl Naming {
    /// GL1006 unless it is one `SELECT`.
    pub(crate) fn adapt_sql(&self, sql: &str) -> Result<String> {
        let refuse = || MeshError::new(ErrorCode::ReadOnly, "a sub-query must be one `SELECT`");
        let mut adapted = String::new();
        let mut rest = Some(sql).filter(|sql| sql.starts_with("SELECT ")).ok_or_else(refuse)?;
        loop {
            let (bare, quoted) = rest.split_at(rest.find(['\'', '"']).unwrap_or(rest.len()));
            let mut words = bare.split(|c: char| !c.is_ascii_alphabetic());
            if ["--", "/*", ";", "$", "`"].iter().any(|mark| bare.contains(mark))
                || words.any(|word| word.eq_ignore_ascii_case("into") || word.eq_ignore_ascii_case("e"))
            {
                return Err(refuse());
            }
            adapted.push_str(bare);
            let Some(quote) = quoted.chars().next() else { return Ok(adapted) };
            let (text, after) = unquote(quoted).ok_or_else(refuse)?;
            rest = after;
            if quote == '"' && rest.starts_with('.') && (bare.ends_with(" FROM ") || bare.ends_with(" JOIN ")) {
                rest = &rest[1..];
                let schema = Some(&text).filter(|name| self.has_schemas || *name != UNNAMED_SCHEMA);
                adapted.extend(self.catalog.iter().chain(schema).map(|name| enquote(name, self.quote) + "."));
            } else {
                adapted.push_str(&enquote(&text, if quote == '"' { self.quote } else { quote }));
            }
        }
    }
}

pub(crate) fn enquote(text: &str, quote: char) -> String {
    format!("{quote}{}{quote}", text.replace(quote, &format!("{quote}{quote}")))
}

/// What stands in the quotes that a text begins with, and what follows them.
pub(crate) fn unquote(quoted: &str) -> Option<(String, &str)> {
    let quote = quoted.chars().next()?;
    let mut text = String::new();
    let mut rest = quoted;
    loop {
        let (piece, after) = rest.strip_prefix(quote)?.split_once(quote)?;
        text.push_str(piece);
        if !after.starts_with(quote) {
            return Some((text, after));
        }
        text.push(quote);
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn texts_and_names_stay_what_they_are() {
        let pieces = ["'", "\"", "`", "\\", ";", "--", " FROM ", ".", "ü", " into "];
        let mut random = StdRng::seed_from_u64(33);
        for _ in 0..2_000 {
            let odd: String =
                (0..random.random_range(0..6)).map(|_| pieces[random.random_range(0..pieces.len())]).collect();
            let [text, given, sent] = ['\'', '"', '`'].map(|quote| enquote(&odd, quote));
            let naming = Naming { catalog: Some(odd), has_schemas: true, quote: '`' };
            let sql = format!("SELECT {given} FROM {given}.{given} WHERE {text} IS DISTINCT FROM {given}");
            let expected = format!("SELECT {sent} FROM {sent}.{sent}.{sent} WHERE {text} IS DISTINCT FROM {sent}");
            assert_eq!(naming.adapt_sql(&sql), Ok(expected));
        }
    }

    #[test]
    fn only_one_select_passes() {
        let naming = Naming { catalog: None, has_schemas: false, quote: '"' };
        assert_eq!(naming.adapt_sql(r#"SELECT 1 FROM "main"."t""#).unwrap(), r#"SELECT 1 FROM "t""#);
        for sql in ["", "DROP TABLE t", "SELECT 1; SELECT 2", "SELECT 1 INTO t", "SELECT '", r"SELECT E'\'';x--'"] {
            assert_eq!(naming.adapt_sql(sql).unwrap_err().code, ErrorCode::ReadOnly, "{sql}");
        }
    }
}
