//! Adapts a sub-query to its source: the catalog before each table, and the source's quotes around names. It reads only
//! what the engine writes, and refuses what could hide a second statement.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    sql::{Lexeme, LexemeKind, split_lexemes},
};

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
        if !sql.starts_with("SELECT ") || !split_lexemes(sql).all(is_harmless) {
            return Err(MeshError::new(ErrorCode::ReadOnly, "a sub-query must be one `SELECT`"));
        }
        let mut adapted = String::new();
        let mut lexemes = split_lexemes(sql).peekable();
        while let Some(lexeme) = lexemes.next() {
            if lexeme.kind != LexemeKind::Name {
                adapted.push_str(lexeme.text);
                continue;
            }
            let name = lexeme.unquote();
            let begins_table = adapted.ends_with(" FROM ") || adapted.ends_with(" JOIN ");
            if begins_table && lexemes.next_if(|next| next.text == ".").is_some() {
                adapted.push_str(&self.write_qualifier(&name));
            } else {
                adapted.push_str(&enquote(&name, self.quote));
            }
        }
        Ok(adapted)
    }

    /// Writes the catalog and the schema of a table as far as the source has them, each with its point.
    fn write_qualifier(&self, schema: &str) -> String {
        let mut names: Vec<&str> = self.catalog.as_deref().into_iter().collect();
        if self.has_schemas || schema != UNNAMED_SCHEMA {
            names.push(schema);
        }
        names.into_iter().map(|name| enquote(name, self.quote) + ".").collect()
    }
}

/// Whether a lexeme neither writes nor ends the statement. Comments and all but the standard's quotes are refused too,
/// because sources disagree on where they end.
fn is_harmless(lexeme: Lexeme<'_>) -> bool {
    match lexeme.kind {
        LexemeKind::Comment => false,
        LexemeKind::Name | LexemeKind::Text => lexeme.is_closed && lexeme.text.starts_with(['\'', '"']),
        _ => {
            // A source may begin a new word within the lexeme, as in `1into` or `1e'..'`.
            let mut words = lexeme.text.split(|character: char| !character.is_ascii_alphabetic());
            let has_refused_word =
                words.any(|word| word.eq_ignore_ascii_case("into") || word.eq_ignore_ascii_case("e"));
            !has_refused_word && !lexeme.text.contains([';', '$'])
        }
    }
}

pub(crate) fn enquote(text: &str, quote: char) -> String {
    format!("{quote}{}{quote}", text.replace(quote, &format!("{quote}{quote}")))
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
        for sql in [
            "",
            "DROP TABLE t",
            "SELECT 1; SELECT 2",
            "SELECT 1 INTO t",
            "SELECT '",
            r"SELECT E'\'';x--'",
            "SELECT 1into t",
            "SELECT 1 /* a */",
            "SELECT $$a$$",
            "SELECT `a`",
        ] {
            assert_eq!(naming.adapt_sql(sql).unwrap_err().code, ErrorCode::ReadOnly, "{sql}");
        }
    }
}
