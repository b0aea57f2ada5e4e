//! Escapes text for a terminal, for the command line and the simulator.

use std::borrow::Cow;

/// Spells control characters as psql does. Line feeds and tabs stay: they cannot overwrite anything.
pub fn escape_controls(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\r' => escaped.push_str("\\r"),
            plain if !needs_escape(plain) => escaped.push(plain),
            ascii if ascii.is_ascii() => escaped.push_str(&format!("\\x{:02X}", u32::from(ascii))),
            other => escaped.push_str(&format!("\\u{:04X}", u32::from(other))),
        }
    }
    Cow::Owned(escaped)
}

/// C0, DEL and C1; and the embeddings, overrides and isolates of bidirectional text.
fn needs_escape(character: char) -> bool {
    let is_bidi = matches!(character, '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}');
    is_bidi || (character.is_control() && !matches!(character, '\n' | '\t'))
}
