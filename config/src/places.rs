//! Where each configuration key was set, in words for errors: a file with its line, a variable, or the command line.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::de::{DeTable, DeValue};

use crate::identity::Identity;

#[derive(Default)]
pub(crate) struct Places {
    /// Name and text of the configuration file.
    file: (String, String),
    /// Lines of the file by dotted key as it is written; `key[1]` for the first table of an array.
    lines: BTreeMap<String, usize>,
    /// By current key, from the last layer that has set it.
    origins: BTreeMap<String, String>,
}

/// The only section with arrays of tables.
#[derive(Deserialize)]
struct IdentitySection {
    #[serde(rename = "identity")]
    _identity: Identity,
}

impl Places {
    pub fn index_file(&mut self, name: String, text: &str) {
        self.file = (name, text.to_owned());
        if let Ok(table) = DeTable::parse(text) {
            self.index_table("", table.get_ref());
        }
    }

    fn index_table(&mut self, prefix: &str, table: &DeTable<'_>) {
        for (key, value) in table {
            let dotted = format!("{prefix}{}", key.get_ref());
            self.lines.insert(dotted.clone(), self.find_line(key.span().start));
            match value.get_ref() {
                DeValue::Table(inner) => self.index_table(&format!("{dotted}."), inner),
                DeValue::Array(entries) => {
                    for (at, entry) in entries.iter().enumerate().filter(|(_, entry)| entry.get_ref().is_table()) {
                        self.lines.insert(format!("{dotted}[{}]", at + 1), self.find_line(entry.span().start));
                    }
                }
                _ => {}
            }
        }
    }

    fn find_line(&self, offset: usize) -> usize {
        self.file.1.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
    }

    /// `node.toml, line 3`.
    pub fn locate_in_file(&self, key: &str) -> String {
        let name = &self.file.0;
        self.lines.get(key).map_or_else(|| name.clone(), |line| format!("{name}, line {line}"))
    }

    pub fn record_origin(&mut self, key: &str, origin: String) {
        self.origins.insert(key.to_owned(), origin);
    }

    /// Origin of the key, of the map or array that contains it, or of the first key in this section.
    fn find_origin(&self, key: &str) -> Option<String> {
        let is_within = |inner: &str, outer: &str| inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('.'));
        let related = || self.origins.iter().find(|(set, _)| is_within(key, set) || is_within(set, key));
        let (set, origin) = self.origins.get_key_value(key).or_else(related)?;
        let has_own_line = *origin == self.locate_in_file(set) && self.lines.contains_key(key);
        Some(if has_own_line { self.locate_in_file(key) } else { origin.clone() })
    }

    /// Adds the origin of the first key in backticks that has been set.
    pub fn explain_conflict(&self, message: &str) -> String {
        let parts: Vec<&str> = message.split('`').collect();
        let origin = parts.windows(2).skip(1).step_by(2).find_map(|pair| {
            let number = pair[1].strip_prefix(" entry ").and_then(|rest| rest.split(':').next());
            let entry = number.map(|number| format!("{}[{number}]", pair[0]));
            let origin = self.find_origin(pair[0])?;
            let entry = entry.filter(|_| origin == self.locate_in_file(pair[0]));
            Some(entry.map_or(origin, |entry| self.locate_in_file(&entry)))
        });
        origin.map_or_else(|| message.to_owned(), |origin| format!("{message} (from {origin})"))
    }

    /// For a value of the wrong type in the merged layers, which have no positions.
    pub fn explain_mismatch(&self, error: &toml::de::Error) -> String {
        let (whole, message) = (error.to_string(), crate::with_suggestion(error.message()));
        let key = whole.trim_end().rsplit_once("\nin `").and_then(|(_, key)| key.strip_suffix('`'));
        let Some(key) = key else { return format!("the configuration cannot be read: {message}") };
        // The key does not say which table of an array it is in; the file does.
        let in_file = toml::from_str::<IdentitySection>(&self.file.1).err();
        let span = in_file.filter(|own| key.starts_with("identity.") && own.message() == error.message());
        let exact = span.and_then(|own| own.span()).map(|span| self.find_line(span.start));
        match exact.map(|line| format!("{}, line {line}", self.file.0)).or_else(|| self.find_origin(key)) {
            Some(origin) => format!("`{key}` (from {origin}): {message}"),
            None => format!("`{key}`: {message}"),
        }
    }
}
