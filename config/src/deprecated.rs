//! Configuration keys of earlier releases. Their names are in [`greylag_protocol::deprecated`].
//!
//! INVARIANT: a deprecated key has exactly the effect of its current one, and is reported.

use std::collections::BTreeMap;

use greylag_protocol::{
    MeshError, Result,
    deprecated::{Surface, find_current_name, list_aliases},
};
use toml::Value;

/// Files that set this key and its current one to different values have always been accepted.
const MAY_DIFFER: &str = "gateway.advertise";

pub(crate) fn resolve_key(key: &str) -> &str {
    find_current_name(Surface::ConfigKey, key).unwrap_or(key)
}

pub(crate) fn list_keys<'a>() -> impl Iterator<Item = &'a str> {
    list_aliases(Surface::ConfigKey).map(|alias| alias.old)
}

/// Renames the keys of one layer (file, environment, flags) after the other.
#[derive(Default)]
pub(crate) struct Renamer {
    /// What this layer has set, by current key: the key as written, and its value.
    layer: BTreeMap<String, (String, Value)>,
    pub warnings: Vec<String>,
}

impl Renamer {
    /// A layer overrides those before it, under either name.
    pub fn begin_layer(&mut self) {
        self.layer.clear();
    }

    /// The current name of `key`. GL6001 if this layer has set another value under another name.
    pub fn rename_key(&mut self, key: &str, value: &Value, origin: &str) -> Result<String> {
        let current = resolve_key(key);
        if current != key {
            self.warnings.push(format!("`{key}` (from {origin}) is deprecated; use `{current}`"));
        }
        if key != MAY_DIFFER
            && let Some((other, known)) = self.layer.insert(current.to_owned(), (key.to_owned(), value.clone()))
            && other != key
            && known != *value
        {
            let message =
                format!("`{other}` and `{key}` (from {origin}) are one setting, but differ; keep only `{current}`");
            return Err(MeshError::invalid_config(message));
        }
        Ok(current.to_owned())
    }
}

#[cfg(test)]
#[path = "deprecated_test.rs"]
mod tests;
