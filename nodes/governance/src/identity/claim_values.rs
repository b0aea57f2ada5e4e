//! Reads single claims of a verified token, in the shapes in which issuers write them.
//!
//! INVARIANT: a claim that the issuer has left out for its size, or that has an unknown shape, is an error. If it
//! counted as absent, its holder would escape every `forbid` that names one of its values.

use std::collections::BTreeMap;

use greylag_protocol::Result;
use serde_json::{Map, Value};

use super::refused;

/// Most roles or groups that a token may name.
pub const NAMES_MAX: usize = 1000;
/// Longest name or attribute, bytes.
pub const VALUE_BYTES_MAX: usize = 1024;

pub(super) struct ClaimValues<'a> {
    pub claims: &'a Map<String, Value>,
    /// See `ClaimNames::separators`.
    pub separators: &'a BTreeMap<String, String>,
}

impl ClaimValues<'_> {
    /// Finds the claim at a path. An empty path stands for a claim that is not to be read.
    pub fn find(&self, path: &str) -> Result<Option<&Value>> {
        if path.is_empty() {
            return Ok(None);
        }
        let found = find_nested(self.claims, path)?;
        let is_distributed = match self.claims.get("_claim_names") {
            Some(Value::Object(names)) => names.keys().any(|name| path == name || strip_parent(path, name).is_some()),
            Some(_) => return Err(refused("its `_claim_names` is not an object")),
            None => false,
        };
        // Entra ID sends this mark where a token has to fit into a URL.
        let has_unsent_groups = path == "groups" && found.is_none() && self.read_flag("hasgroups")? == Some(true);
        if is_distributed || has_unsent_groups {
            return Err(refused(format!(
                "its issuer has left out `{path}`, as Entra ID does above 200 groups; have the issuer send only the \
                 groups that are assigned to this application"
            )));
        }
        Ok(found)
    }

    /// Reads a claim that has at most one value.
    pub fn read_name(&self, path: &str) -> Result<Option<String>> {
        let mut values = self.read_values(path)?;
        if values.len() > 1 {
            return Err(refused(format!("its `{path}` has several values, where one is needed")));
        }
        Ok(values.pop())
    }

    /// Reads a boolean, which some issuers write as a string.
    pub fn read_flag(&self, path: &str) -> Result<Option<bool>> {
        let flag = self.read_name(path)?.map(|word| word.to_ascii_lowercase().parse());
        flag.transpose().map_err(|_| refused(format!("its `{path}` is neither true nor false")))
    }

    /// Reads a list of strings. One string is one name, unless the claim has a separator.
    pub fn read_names(&self, path: &str) -> Result<Vec<String>> {
        if !list_items(self.find(path)?).iter().all(Value::is_string) {
            return Err(refused(format!("its `{path}` is not a list of names")));
        }
        self.read_values(path)
    }

    /// Reads a string, number or boolean, or a list of them. An empty string is no value.
    pub fn read_values(&self, path: &str) -> Result<Vec<String>> {
        let mut values = Vec::new();
        for item in list_items(self.find(path)?) {
            match (item, self.separators.get(path)) {
                (Value::String(text), Some(separator)) => {
                    values.extend(text.split(separator).map(|name| name.trim().to_owned()))
                }
                (Value::String(text), None) => values.push(text.clone()),
                (Value::Bool(_) | Value::Number(_), _) => values.push(item.to_string()),
                _ => return Err(refused(format!("its `{path}` is neither a value nor a list of values"))),
            }
        }
        values.retain(|value| !value.is_empty());
        if values.len() > NAMES_MAX || values.iter().any(|value| value.len() > VALUE_BYTES_MAX) {
            return Err(refused(format!("its `{path}` exceeds {NAMES_MAX} values, or {VALUE_BYTES_MAX} bytes in one")));
        }
        Ok(values)
    }
}

fn list_items(claim: Option<&Value>) -> &[Value] {
    match claim {
        Some(Value::Array(items)) => items,
        Some(one) => std::slice::from_ref(one),
        None => &[],
    }
}

/// Descends into objects, whose keys may have dots themselves: `kubernetes.io.namespace`.
fn find_nested<'a>(object: &'a Map<String, Value>, path: &str) -> Result<Option<&'a Value>> {
    if let Some(value) = object.get(path) {
        return Ok((!value.is_null()).then_some(value));
    }
    let parents = object.iter().filter_map(|(key, value)| Some((key, value, strip_parent(path, key)?)));
    match parents.max_by_key(|(key, ..)| key.len()) {
        Some((_, Value::Object(inner), rest)) => find_nested(inner, rest),
        Some((_, Value::Null, _)) | None => Ok(None),
        Some((key, ..)) => Err(refused(format!("its `{key}` is not an object"))),
    }
}

fn strip_parent<'a>(path: &'a str, parent: &str) -> Option<&'a str> {
    path.strip_prefix(parent)?.strip_prefix('.')
}
