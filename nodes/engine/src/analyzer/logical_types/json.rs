//! Sort keys of `jsonb`: null, strings, numbers, booleans, arrays, objects. The last two compare by their size first.

use std::collections::BTreeMap;

use crate::functions::{Json, number_key::make_number_key, read_json};

/// Ends a string, and comes before all of its characters.
const END: char = '\u{1}';
/// Stands before [`END`] and itself within a string.
const ESCAPE: char = '\u{2}';

pub(super) fn make_key(text: &str) -> Option<String> {
    let mut key = String::with_capacity(text.len());
    match read_json(text).ok()? {
        // PostgreSQL's one exception: at the top, an empty array comes before null.
        Json::Array(elements) if elements.is_empty() => {}
        json => append_value(&mut key, json)?,
    }
    Some(key)
}

fn append_value(key: &mut String, json: Json<'_>) -> Option<()> {
    match json {
        Json::Plain("null") => key.push('1'),
        Json::Text(text) => append_string(key, &text),
        Json::Plain("false") => key.push('4'),
        Json::Plain("true") => key.push('5'),
        Json::Plain(number) => key.extend(["3", &make_number_key(number)?]),
        Json::Array(elements) => {
            key.push_str(&format!("6{:08x}", elements.len()));
            for element in elements {
                append_value(key, read_json(element).ok()?)?;
            }
        }
        Json::Object(members) => {
            // In the order in which they are stored: short names first, and the last of equal ones.
            let members: BTreeMap<_, _> =
                members.into_iter().map(|(name, value)| ((name.len(), name), value)).collect();
            key.push_str(&format!("7{:08x}", members.len()));
            for ((_, name), value) in members {
                append_string(key, &name);
                append_value(key, read_json(value).ok()?)?;
            }
        }
    }
    Some(())
}

fn append_string(key: &mut String, text: &str) {
    key.push('2');
    for character in text.chars() {
        if character <= ESCAPE {
            key.push(ESCAPE);
        }
        key.push(character);
    }
    key.push(END);
}
