//! Name patterns with `*`, which select the tables and columns of a policy or a tag.
//!
//! `*` matches any characters within one part of a name, unless the part is in double quotes: then `*` and dots are
//! literal (see [`greylag_protocol::name`]). The text of a table's name is a pattern that matches only that table.

use greylag_protocol::{
    filter::{LikePart, is_like},
    messages::control::TableName,
    name,
};

/// One part of a name, in which `*` matches any characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamePattern {
    text: String,
    parts: Vec<LikePart>,
}

impl NamePattern {
    pub fn new(text: &str) -> Self {
        match name::read(text).as_deref() {
            Some([name::Part { text: name, quoted: true }]) => Self::exactly(text, name),
            _ => Self::with_marks(text),
        }
    }

    pub(super) fn of(part: &name::Part) -> Self {
        if part.quoted { Self::exactly(&name::part(&part.text), &part.text) } else { Self::with_marks(&part.text) }
    }

    fn exactly(text: &str, name: &str) -> Self {
        let parts = if name.is_empty() { Vec::new() } else { vec![LikePart::Text(name.to_owned())] };
        Self { text: text.to_owned(), parts }
    }

    fn with_marks(text: &str) -> Self {
        let mut parts = Vec::new();
        for (at, piece) in text.split('*').enumerate() {
            if at > 0 {
                parts.push(LikePart::Any);
            }
            if !piece.is_empty() {
                parts.push(LikePart::Text(piece.to_owned()));
            }
        }
        Self { text: text.to_owned(), parts }
    }

    pub fn matches(&self, name: &str) -> bool {
        is_like(name, &self.parts)
    }

    pub(super) fn is_exact(&self) -> bool {
        !self.parts.contains(&LikePart::Any)
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }
}

/// `source.schema.table`, each part with `*` or in quotes. `*` alone matches every table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TablePattern([NamePattern; 3]);

impl TablePattern {
    /// `None` unless it is `*` or has three parts.
    pub fn parse(text: &str) -> Option<Self> {
        let text = if text.trim() == "*" { "*.*.*" } else { text.trim() };
        let parts = <[name::Part; 3]>::try_from(name::read(text)?).ok()?;
        Some(Self(parts.each_ref().map(NamePattern::of)))
    }

    /// Also reads what the first release has stored: a table's part with dots or quotes in it.
    pub fn parse_stored(text: &str) -> Option<Self> {
        let unquoted = || <[&str; 3]>::try_from(Vec::from_iter(text.trim().splitn(3, '.'))).ok();
        Self::parse(text).or_else(|| Some(Self(unquoted()?.map(NamePattern::with_marks))))
    }

    /// Matches what begins with these parts of a name: all of a source, all of a schema, or one table.
    pub(super) fn of_names(parts: &[name::Part]) -> Self {
        Self(std::array::from_fn(|index| parts.get(index).map_or_else(|| NamePattern::new("*"), NamePattern::of)))
    }

    pub(super) fn is_exact(&self) -> bool {
        self.0.iter().all(NamePattern::is_exact)
    }

    /// Whether it matches a view or stored table on purpose: it spells out `greylag.views`, or the table's source.
    pub(super) fn names(&self, table: &TableName) -> bool {
        let [source, schema, _] = &self.0;
        source.is_exact() && (schema.is_exact() || !table.is_view()) && self.matches(table)
    }

    pub(super) fn matches_source(&self, source: &str) -> bool {
        self.0[0].matches(source)
    }

    pub fn matches(&self, table: &TableName) -> bool {
        let [source, schema, name] = &self.0;
        source.matches(&table.source) && schema.matches(&table.schema) && name.matches(&table.table)
    }
}

impl std::fmt::Display for TablePattern {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.each_ref().map(NamePattern::as_str).join("."))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn parts_match_each_for_itself() {
        let table = |text: &str| {
            let parts: Vec<&str> = text.splitn(3, '.').collect();
            TableName { source: parts[0].into(), schema: parts[1].into(), table: parts[2].into() }
        };
        let (one, other) = (table("pg.shop.eu.prices"), TableName { schema: "shop.eu".into(), ..table("pg.x.prices") });
        for (name, another) in [(&one, &other), (&other, &one)] {
            let pattern = TablePattern::parse(&name.to_string()).unwrap();
            assert!(pattern.matches(name) && !pattern.matches(another), "{name}");
        }
        assert!(NamePattern::new("\"a*\"").matches("a*") && !NamePattern::new("\"a*\"").matches("ab"));
        for (pattern, name, expected) in [
            ("*", "a.b.c", true),
            ("a.b.c", "a.b.c", true),
            ("a.*.c", "a.b.c", true),
            ("a.*.c*", "a.b.cd", true),
            ("a*.c.*", "a.b.c", false),
            ("a.b.*", "a.b.c.d", true),
            ("A.b.c", "a.b.c", false),
        ] {
            assert_eq!(TablePattern::parse(pattern).unwrap().matches(&table(name)), expected, "{pattern} on {name}");
        }
        for wrong in ["", "a", "a.b", "a..c", ".b.c", "a.b.c.d", "a.b.\"c"] {
            assert!(TablePattern::parse(wrong).is_none(), "{wrong}");
        }
    }
}
