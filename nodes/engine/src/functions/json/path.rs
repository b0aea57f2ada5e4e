//! Reads JSON paths in the `$` syntax of other databases.

use std::borrow::Cow;

use datafusion::common::Result;

use crate::functions::call::{failed, unsupported};

/// `$.a."b c"[1]['d']`; a text that does not begin with a `$` is one name.
pub(super) fn of_dollar(path: &str) -> Result<Vec<Cow<'_, str>>> {
    if path.starts_with('/') {
        return unsupported("a path into JSON with `/`");
    }
    let Some(mut rest) = path.strip_prefix('$') else { return Ok(vec![Cow::Borrowed(path)]) };
    let mut names = Vec::new();
    while !rest.is_empty() {
        let name = if let Some(after) = rest.strip_prefix('.') {
            match after.strip_prefix('"') {
                Some(quoted) => quoted_name(quoted, '"')?,
                None => {
                    let end = after.find(['.', '[']).unwrap_or(after.len());
                    (Cow::Borrowed(&after[..end]), &after[end..])
                }
            }
        } else if let Some(after) = rest.strip_prefix('[') {
            let (name, after) = match after.chars().next().filter(|quote| ['\'', '"'].contains(quote)) {
                Some(quote) => quoted_name(&after[1..], quote)?,
                None => {
                    let end = after.find(']').unwrap_or(after.len());
                    (Cow::Borrowed(after[..end].trim()), &after[end..])
                }
            };
            let Some(after) = after.strip_prefix(']') else {
                return failed("a path into JSON has a `[` without a `]`");
            };
            (name, after)
        } else {
            return failed("a path into JSON is written like `$.a.b[1]`");
        };
        if name.0.is_empty() || name.0 == "*" {
            return unsupported("a path into JSON with `*`, `..` or a filter");
        }
        names.push(name.0);
        rest = name.1;
    }
    Ok(names)
}

/// Parses a name up to its closing quote; returns it with the rest of the text.
fn quoted_name(quoted: &str, quote: char) -> Result<(Cow<'_, str>, &str)> {
    let mut name = String::new();
    let mut characters = quoted.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => name.extend(characters.next().map(|(_, next)| next)),
            end if end == quote => return Ok((Cow::Owned(name), &quoted[at + end.len_utf8()..])),
            other => name.push(other),
        }
    }
    failed("a path into JSON has an unterminated quote")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn paths_are_read_into_their_names() {
        let cases: [(&str, &[&str]); 6] = [
            ("$", &[]),
            ("$.a.b[0]", &["a", "b", "0"]),
            ("$['a b'].\"c.d\"", &["a b", "c.d"]),
            ("name", &["name"]),
            ("$[-1]", &["-1"]),
            ("$.é", &["é"]),
        ];
        for (path, names) in cases {
            assert_eq!(of_dollar(path).unwrap(), names, "{path}");
        }
        for path in ["$.a[*]", "$..a", "$a", "$.a[1", "/a/b", "$['a"] {
            assert!(of_dollar(path).is_err(), "{path}");
        }
    }
}
