//! Reads what any release has written: records with kinds, fields or values that this release does not know, and the
//! first line of a file with a later format. It checks no record's place in its chain.
//!
//! INVARIANT: a record loses no field by being read.

use std::io;

use serde::Deserialize;
use serde_json::Value;

use super::{
    deprecated::add_aliases,
    line::{Chain, FORMAT, Line},
    record::AuditRecord,
    segment::{Entries, Entry},
    storage::AuditFiles,
};

/// A record of an earlier release, of this one or of a later one.
#[derive(Debug, Clone)]
pub struct AnyRecord {
    /// All its fields; renamed ones under both names.
    pub json: Value,
    /// `None` if its kind or one of its values is unknown.
    pub known: Option<AuditRecord>,
}

impl AnyRecord {
    /// `None` for what no release writes: JSON without a kind, or with a known field twice.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let mut json: Value = serde_json::from_slice(bytes).ok()?;
        let known = serde_json::from_slice(bytes).ok();
        // `Value` keeps only the last of two fields with one name.
        let has_duplicate = known.is_none() && AuditRecord::deserialize(&json).is_ok();
        if has_duplicate || !json["kind"].is_string() {
            return None;
        }
        add_aliases(&mut json);
        Some(Self { json, known })
    }

    /// Whether it says more than this release understands.
    pub fn is_later(&self) -> bool {
        let understood = self.known.as_ref().and_then(|known| serde_json::to_value(known).ok());
        understood.is_none_or(|understood| has_more_fields(&self.json, &understood))
    }
}

/// The record, if it is no longer than this release would write it, and so has no unknown field. Far cheaper than
/// [`AnyRecord`].
pub(super) fn parse_known(bytes: &[u8]) -> Option<AuditRecord> {
    let known = serde_json::from_slice(bytes).ok()?;
    (bytes.len() <= serde_json::to_vec(&known).ok()?.len()).then_some(known)
}

fn has_more_fields(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), _) => {
            whole.iter().any(|(name, value)| part.get(name).is_none_or(|part| has_more_fields(value, part)))
        }
        (Value::Array(whole), Value::Array(part)) => whole.iter().zip(part).any(|(w, p)| has_more_fields(w, p)),
        _ => false,
    }
}

/// Describes the first of these files that has a later format, if there is one.
pub fn find_later_format(files: &dyn AuditFiles, segments: &[(u64, String)]) -> io::Result<Option<String>> {
    for (_, name) in segments {
        let Some(entry) = Entries::of(files, name)?.next().transpose()? else { continue };
        // Every format keeps `record.format` in its first line. All else may differ, hashes included.
        let line: Value = serde_json::from_slice(&entry.bytes).unwrap_or_default();
        if let Some(format) = line["record"]["format"].as_u64()
            && format > u64::from(FORMAT)
            && !is_format_edited(&entry)
        {
            return Ok(Some(describe_later_format(name, format)));
        }
    }
    Ok(None)
}

pub(super) fn describe_later_format(file: &str, format: u64) -> String {
    format!("the audit file `{file}` has format {format}, but this release supports up to {FORMAT}")
}

/// Whether the line's hash proves that it was written with this release's format.
fn is_format_edited(entry: &Entry) -> bool {
    let (Ok(line), Some(AuditRecord::Segment(mut segment))) = (entry.line(), entry.record()) else { return false };
    let chain = Chain { mesh: segment.mesh, node: segment.node };
    segment.format = FORMAT;
    let original = serde_json::to_vec(&AuditRecord::Segment(segment)).unwrap_or_default();
    Line { record: &original, ..line }.is_of(&chain)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fixture;

    fn parse(json: &Value) -> AnyRecord {
        AnyRecord::parse(json.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn both_names_are_written_and_either_is_read() {
        let written = serde_json::to_value(fixture::record(1)).unwrap();
        for (outer, inner) in [("door", "request_id"), ("gateway", "claimed")] {
            let mut json = written.clone();
            json.as_object_mut().unwrap().remove(outer).unwrap();
            json["who"].as_object_mut().unwrap().remove(inner).unwrap();
            let read = parse(&json);
            assert!(!read.is_later() && parse_known(json.to_string().as_bytes()) == read.known);
            assert_eq!((&read.json, read.known), (&written, Some(fixture::record(1))));
        }
    }

    #[test]
    fn any_value_in_any_field_is_kept() {
        let written = serde_json::to_value(fixture::record(1)).unwrap();
        for object in ["", "/who", "/decision", "/tables/0"] {
            let names = written.pointer(object).unwrap().as_object().unwrap().keys().map(String::as_str);
            for name in names.filter(|name| *name != "kind").chain(["new"]) {
                for value in [json!(null), json!(-1.5), json!("new"), json!([{}])] {
                    let mut json = written.clone();
                    json.pointer_mut(object).unwrap()[name] = value;
                    let read = parse(&json);
                    assert_eq!(read.json, json);
                    let is_later = read.is_later() && parse_known(json.to_string().as_bytes()).is_none();
                    assert!(is_later || name != "new", "{json}");
                }
            }
        }
    }

    #[test]
    fn what_no_release_writes_is_no_record() {
        for text in ["", "[]", "{}", r#"{"kind":1}"#, r#"{"kind":"closed","at_unix_ms":1,"at_unix_ms":2}"#] {
            assert!(AnyRecord::parse(text.as_bytes()).is_none(), "{text}");
        }
    }
}
