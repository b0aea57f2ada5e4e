//! Lets a listing pass although it has keys that object_store cannot name: those with an empty segment, with `.` or `..`,
//! or with a control character. The library would fail the whole listing. Such a segment is replaced by one with a mark,
//! so that only the table that it belongs to fails.

use std::borrow::Cow;

use memchr::memmem;

/// This character of Unicode's private use stands before a segment that has been replaced.
const MARK: &str = "\u{f8ff}";
/// The elements that have keys in the listings of S3 and Google, and of Azure.
const ELEMENTS: [&str; 3] = ["Key", "Prefix", "Name"];

pub(super) fn is_marked(key: &str) -> bool {
    key.contains(MARK)
}

/// Returns a marked key for a message. Its control characters have become `?`.
pub(super) fn remove_marks(key: &str) -> String {
    key.replace(MARK, "")
}

/// Returns the XML of a listing with its odd keys marked.
pub(super) fn mark_odd_keys(listing: &[u8]) -> Cow<'_, [u8]> {
    let mut listing = Cow::Borrowed(listing);
    for element in ELEMENTS {
        let opening = format!("<{element}>");
        let mut changed = Vec::new();
        let mut copied = 0;
        for start in memmem::find_iter(&listing, &opening).map(|at| at + opening.len()) {
            let end = start + memchr::memchr(b'<', &listing[start..]).unwrap_or(0);
            if let Some(marked) = std::str::from_utf8(&listing[start..end]).ok().and_then(mark_key) {
                changed.extend_from_slice(&listing[copied..start]);
                changed.extend_from_slice(marked.as_bytes());
                copied = end;
            }
        }
        if copied > 0 {
            changed.extend_from_slice(&listing[copied..]);
            listing = changed.into();
        }
    }
    listing
}

/// Returns `None` if the key, which is escaped for XML, is an ordinary one.
fn mark_key(key: &str) -> Option<String> {
    // The last slash ends a folder.
    let (inner, end) = key.strip_suffix('/').map_or((key, ""), |inner| (inner, "/"));
    let is_odd = |segment: &str| matches!(segment, "" | "." | "..") || replace_controls(segment) != segment;
    if key.is_empty() || !inner.split('/').any(is_odd) {
        return None;
    }
    let mark = |segment: &str| {
        if is_odd(segment) { format!("{MARK}{}", replace_controls(segment)) } else { segment.to_owned() }
    };
    Some(inner.split('/').map(mark).collect::<Vec<_>>().join("/") + end)
}

/// Replaces control characters by `?`, also those that are written as a reference such as `&#9;` or `&#x0A;`.
fn replace_controls(text: &str) -> Cow<'_, str> {
    if !text.contains(|c: char| c == '&' || c.is_ascii_control()) {
        return text.into();
    }
    let mut parts = text.split("&#");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (number, rest) = part.split_once(';').unwrap_or(("", part));
        let code = number.strip_prefix('x').map_or_else(|| number.parse(), |digits| u8::from_str_radix(digits, 16));
        plain += &if code.is_ok_and(|code| code.is_ascii_control()) { format!("?{rest}") } else { format!("&#{part}") };
    }
    plain.replace(|c: char| c.is_ascii_control(), "?").into()
}

#[cfg(test)]
mod tests {
    use object_store::path::Path;
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn exactly_the_keys_that_the_library_cannot_name_are_marked() {
        let mut random = StdRng::seed_from_u64(57);
        for _ in 0..5_000 {
            let key: String =
                (0..random.random_range(1..7)).map(|_| ['a', 'a', '/', '.', '\t'][random.random_range(0..5)]).collect();
            let is_named = Path::parse(&key).is_ok() && !key.starts_with('/');
            for written in [key.clone(), key.replace('\t', "&#x9;"), key.replace('\t', "&#9;")] {
                let listing = format!("<Contents><Key>{written}</Key></Contents>");
                let marked = String::from_utf8_lossy(&mark_odd_keys(listing.as_bytes())).into_owned();
                assert_eq!(marked == listing, is_named, "{key:?}");
                let marked = marked.trim_start_matches("<Contents><Key>").trim_end_matches("</Key></Contents>");
                assert!(Path::parse(marked).is_ok() && is_marked(marked) != is_named, "{key:?}");
            }
        }
    }
}
