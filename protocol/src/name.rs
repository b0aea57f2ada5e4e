//! Names with several parts as one text: `source.schema.table`. Tables, schemas and columns are written this way in
//! policies, tags, audit records and messages.
//!
//! A part is written as it is, unless it is empty, starts or ends with a blank, or contains a dot, a double quote, a
//! comma or `*`. Such a part is written between double quotes, with quotes inside doubled, as in SQL. So
//! `pg.shop.eu.prices` names no table: it must be `pg."shop.eu".prices` or `pg.shop."eu.prices"`.
//!
//! INVARIANT: two different lists of parts never have the same text, and a text is read as the parts it was written
//! from.

use std::{borrow::Cow, fmt};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Characters that end a part or a list item, or match any characters in a pattern.
const MARKS: [char; 4] = ['.', '"', '*', ','];

/// `source.schema.table`, with each part quoted if necessary.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub struct TableName {
    pub source: String,
    pub schema: String,
    pub table: String,
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&dotted([&*self.source, &self.schema, &self.table]))
    }
}

impl TableName {
    /// Full name of one of its columns.
    pub fn column(&self, column: &str) -> String {
        dotted([&*self.source, &self.schema, &self.table, column])
    }
}

/// One part of a parsed name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    pub text: String,
    /// Whether it was quoted. Then none of its characters is special.
    pub quoted: bool,
}

/// Writes one part, quoted if necessary.
pub fn part(name: &str) -> Cow<'_, str> {
    if !name.is_empty() && name.trim() == name && !name.contains(MARKS) {
        return Cow::Borrowed(name);
    }
    Cow::Owned(quote_identifier(name))
}

/// Writes a name as a quoted identifier of SQL: always between double quotes, with the quotes inside it doubled.
pub fn quote_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Writes all parts, separated by dots.
pub fn dotted<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    parts.into_iter().map(part).collect::<Vec<_>>().join(".")
}

/// Parses a name into its parts. `None` if a part is empty or quotes do not enclose a whole part.
pub fn read(text: &str) -> Option<Vec<Part>> {
    let (mut parts, mut rest) = (Vec::new(), text);
    loop {
        let after = match rest.strip_prefix('"') {
            Some(quoted) => {
                let end = closing_quote(quoted)?;
                parts.push(Part { text: quoted[..end].replace("\"\"", "\""), quoted: true });
                &quoted[end + 1..]
            }
            None => {
                let end = rest.find('.').unwrap_or(rest.len());
                let text = &rest[..end];
                if text.is_empty() || text.contains('"') {
                    return None;
                }
                parts.push(Part { text: text.to_owned(), quoted: false });
                &rest[end..]
            }
        };
        if after.is_empty() {
            return Some(parts);
        }
        rest = after.strip_prefix('.')?;
    }
}

/// The position after the closing quote, for a text that starts within quotes.
fn closing_quote(text: &str) -> Option<usize> {
    let mut marks = text.match_indices('"').map(|(at, _)| at).peekable();
    while let Some(at) = marks.next() {
        if marks.next_if_eq(&(at + 1)).is_none() {
            return Some(at);
        }
    }
    None
}

/// The items of a list, without surrounding blanks. Commas within quotes do not separate items.
pub fn listed(list: &str) -> Vec<&str> {
    let (mut items, mut from, mut quoted) = (Vec::new(), 0, false);
    for (at, mark) in list.match_indices(['"', ',']) {
        match mark {
            "\"" => quoted = !quoted,
            _ if quoted => {}
            _ => {
                items.push(&list[from..at]);
                from = at + 1;
            }
        }
    }
    items.push(&list[from..]);
    items.into_iter().map(str::trim).filter(|item| !item.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn ordinary_names_are_plain_and_the_others_are_quoted() {
        for (parts, expected) in [
            (["pg", "public", "orders"], "pg.public.orders"),
            (["pg", "public", "Order details"], "pg.public.Order details"),
            (["pg", "shop.eu", "prices"], "pg.\"shop.eu\".prices"),
            (["pg", "shop", "eu.prices"], "pg.shop.\"eu.prices\""),
            (["pg", "", "a\"b"], "pg.\"\".\"a\"\"b\""),
            (["pg", " x", "a*"], "pg.\" x\".\"a*\""),
        ] {
            assert_eq!(dotted(parts), expected);
        }
        for wrong in ["", ".", "a.", ".a", "a..b", "a\"b", "\"a", "\"a\"b", "\"a\"\"", "a.\"b\".\"c"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
        assert_eq!(listed(" a.*.b , ,\"x,y\".\"\"\",\".c,"), ["a.*.b", "\"x,y\".\"\"\",\".c"]);
    }

    #[test]
    fn an_identifier_is_always_quoted() {
        assert_eq!(quote_identifier("orders"), r#""orders""#);
        assert_eq!(quote_identifier(""), r#""""#);
        assert_eq!(quote_identifier(r#"a"b\"#), r#""a""b\""#);
    }

    /// Names that contain special characters.
    fn names() -> impl Strategy<Value = Vec<String>> {
        proptest::collection::vec(r#"[ab ."*,ü]{0,5}"#, 1..5)
    }

    proptest! {
        #[test]
        fn what_was_written_is_read(parts in names()) {
            let text = dotted(parts.iter().map(String::as_str));
            let again: Vec<String> = read(&text).unwrap().into_iter().map(|part| part.text).collect();
            prop_assert_eq!(&again, &parts);
            let list = format!("{text}, {text}");
            prop_assert_eq!(listed(&list), [text.as_str(), text.as_str()]);
        }

        #[test]
        fn two_names_have_two_texts(one in names(), other in names()) {
            let text = |parts: &[String]| dotted(parts.iter().map(String::as_str));
            prop_assert_eq!(one == other, text(&one) == text(&other));
        }
    }
}
