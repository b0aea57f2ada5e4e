//! "Did you mean": finds the known word closest to a mistyped one.

use greylag_protocol::suggestion::{find_similar_names, suggest_names};

/// Maximum edit distance for a suggestion.
const EDITS_MAX: usize = 3;

/// The known word with the smallest edit distance to `word`, if it is close enough to suggest.
pub fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // A short word must keep at least one of its characters.
    let edits_max = |known: &str| EDITS_MAX.min(known.len().saturating_sub(1));
    find_similar_names(word, known, edits_max).first().copied()
}

/// Adds a suggestion to a parser's error about an unknown key or word (`unknown field `a`, expected one of b, c`).
pub fn with_suggestion(message: &str) -> String {
    match suggestion(message) {
        Some(near) => format!("{}{}", message.trim_end(), suggest_names(&[near])),
        None => message.to_owned(),
    }
}

fn suggestion(message: &str) -> Option<&str> {
    let (_, complaint) = message.split_once("unknown ")?;
    let word = complaint.split('`').nth(1)?;
    let (_, known) = complaint.split_once("expected ")?;
    let known = known.split(" at line").next()?.lines().next()?;
    let known = known.strip_prefix("one of ").unwrap_or(known).split(',').flat_map(|names| names.split(" or "));
    nearest(word, known.map(|name| name.trim().trim_matches('`')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_near_and_not_the_far() {
        let known = ["seeds", "expect", "listen"];
        assert_eq!(nearest("seed", known), Some("seeds"));
        assert_eq!(nearest("expct", known), Some("expect"));
        assert_eq!(nearest("flight", known), None);
        assert_eq!(nearest("", ["a"]), None);
        assert_eq!(nearest("kitten", ["sitting"]), Some("sitting"));
        assert_eq!(nearest("äöüßx", ["aousx"]), None, "four characters differ");
        assert_eq!(nearest("größe", ["grösse"]), Some("grösse"));
    }

    #[test]
    fn a_complaint_is_completed() {
        for unknown in [
            "unknown field `tabels`, expected one of `tables`, `columns`",
            "unknown field `tabels`, expected one of columns, tables at line 3, column 2",
            "unknown variant `tabels`, expected tables",
            "unknown field `tabels`, expected `tables` or `columns`",
        ] {
            assert!(with_suggestion(unknown).ends_with("did you mean `tables`?"), "{unknown}");
        }
        for other in ["unknown field `x`, expected `tables`", "missing field `tables`"] {
            assert_eq!(with_suggestion(other), other);
        }
    }
}
