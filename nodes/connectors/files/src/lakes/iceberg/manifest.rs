//! Decodes the live entries of an Iceberg manifest.
//!
//! The `iceberg` crate types them by the schema in the manifest's header, and fails if that has lost the column of a
//! former partition. Here all values stay in Iceberg's binary form, and get today's types when they are used. So one
//! decoded manifest serves every version of its table.

use std::{borrow::Cow, collections::BTreeMap, ops::Range};

use apache_avro::{Reader, Schema, types::Value};
use greylag_protocol::{MeshError, Result};
use iceberg::spec::{FormatVersion, ManifestFile, ManifestList};

use crate::{fault::translate_lake_error, lakes::refuse_feature};

const ADDED: i64 = 1;
const DELETED: i64 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Data,
    PositionDeletes,
    EqualityDeletes,
}

/// The id of a partition spec, and a value for each of its fields.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Partition {
    pub spec: i32,
    pub values: Vec<Option<Box<[u8]>>>,
}

/// A data file or a delete file.
#[derive(Debug)]
pub(super) struct Entry {
    pub content: Content,
    pub path: String,
    /// The format is in lower case.
    pub format: String,
    pub partition: Partition,
    /// The data sequence number orders a file among the deletes.
    pub sequence: i64,
    pub rows: u64,
    pub bytes: u64,
    /// The metrics are sorted by field id.
    metrics: Box<[(i32, Metric)]>,
    pub equality_ids: Vec<i32>,
    /// The one data file whose rows these position deletes name.
    pub referenced_file: Option<String>,
    /// The bytes of a deletion vector within its Puffin file.
    pub blob: Option<Range<u64>>,
}

#[derive(Debug, Default)]
pub(super) struct Metric {
    pub least: Option<Box<[u8]>>,
    pub greatest: Option<Box<[u8]>>,
    pub nulls: Option<u64>,
}

impl Entry {
    pub(super) fn find_metric(&self, field: i32) -> Option<&Metric> {
        let at = self.metrics.binary_search_by_key(&field, |(id, _)| *id).ok()?;
        Some(&self.metrics[at].1)
    }

    /// Fails with GL3003 unless the file is in Parquet.
    pub(super) fn require_parquet(&self) -> Result<()> {
        match self.format.as_str() {
            "parquet" => Ok(()),
            other => Err(refuse_feature(&self.path, &format!("the format `{other}`"))),
        }
    }
}

/// A table that has been upgraded keeps its lists of version 1, which may lack counts. They have no field `content`.
pub(super) fn parse_manifest_list(path: &str, content: &[u8], version: FormatVersion) -> Result<Vec<ManifestFile>> {
    let lacks_content = |reader: Reader<'_, &[u8]>| matches!(reader.writer_schema(), Schema::Record(record) if !record.lookup.contains_key("content"));
    let list = match ManifestList::parse_with_version(content, version) {
        Err(_) if Reader::new(content).is_ok_and(lacks_content) => {
            ManifestList::parse_with_version(content, FormatVersion::V1)
        }
        list => list,
    };
    Ok(list.map_err(|error| translate_lake_error(path, &error))?.consume_entries().into_iter().collect())
}

pub(super) fn parse_manifest(listed: &ManifestFile, content: &[u8]) -> Result<Vec<Entry>> {
    let path = &listed.manifest_path;
    let failed = |error: apache_avro::Error| translate_lake_error(path, &error);
    let damaged = || MeshError::source_refused(format!("`{path}` has an entry that Iceberg's format does not allow"));
    let content = hide_logical_types(content);
    let mut entries = Vec::new();
    for record in Reader::new(content.as_ref()).map_err(failed)? {
        let record = record.map_err(failed)?;
        let status = read_number(&record, "status").ok_or_else(damaged)?;
        if status == DELETED {
            continue;
        }
        let file = find_field(&record, "data_file").ok_or_else(damaged)?;
        if find_field(file, "key_metadata").and_then(read_bytes).is_some_and(|key| !key.is_empty()) {
            return Err(refuse_feature(path, "encryption"));
        }
        let inherits = status == ADDED || listed.sequence_number == 0;
        let sequence = read_number(&record, "sequence_number").or(inherits.then_some(listed.sequence_number));
        let entry = sequence.and_then(|sequence| parse_entry(file, listed.partition_spec_id, sequence));
        entries.push(entry.ok_or_else(damaged)?);
    }
    Ok(entries)
}

/// Renames the attribute `logicalType` in the schema of an Avro file, so that values arrive in their physical types.
/// The Avro crate would read a UUID of 16 fixed bytes as one of variable length.
fn hide_logical_types(file: &[u8]) -> Cow<'_, [u8]> {
    const KEY: &[u8] = b"avro.schema";
    const ATTRIBUTE: &[u8] = b"\"logicalType\"";
    let Some(key) = memchr::memmem::find(file, KEY) else { return file.into() };
    // The schema follows its key as a length in zigzag encoding and that many bytes.
    let rest = &file[key + KEY.len()..];
    let width = rest.iter().take(4).take_while(|byte| **byte >= 0x80).count() + 1;
    let Some(length) = rest.get(..width) else { return file.into() };
    let length = length.iter().rev().fold(0, |length, byte| length << 7 | usize::from(byte & 0x7f)) >> 1;
    let start = key + KEY.len() + width;
    let mut changed = Cow::from(file);
    for at in memchr::memmem::find_iter(file.get(start..start + length).unwrap_or_default(), ATTRIBUTE) {
        changed.to_mut()[start + at + 1] = b'_';
    }
    changed
}

fn parse_entry(file: &Value, spec: i32, sequence: i64) -> Option<Entry> {
    let read_size = |name: &str| u64::try_from(read_number(file, name)?).ok();
    let content = match read_number(file, "content").unwrap_or(0) {
        0 => Content::Data,
        1 => Content::PositionDeletes,
        2 => Content::EqualityDeletes,
        _ => return None,
    };
    let values = match find_field(file, "partition") {
        Some(Value::Record(fields)) => fields.iter().map(|(_, value)| encode_value(value)).collect::<Option<_>>()?,
        Some(_) => return None,
        None => Vec::new(),
    };
    let ids = list_items(file, "equality_ids").iter().map(|id| i32::try_from(to_number(id)?).ok());
    let blob = read_size("content_offset").zip(read_size("content_size_in_bytes"));
    Some(Entry {
        content,
        path: read_text(file, "file_path")?,
        format: read_text(file, "file_format")?.to_ascii_lowercase(),
        partition: Partition { spec, values },
        sequence,
        rows: read_size("record_count")?,
        bytes: read_size("file_size_in_bytes")?,
        metrics: parse_metrics(file),
        equality_ids: ids.collect::<Option<_>>()?,
        referenced_file: read_text(file, "referenced_data_file"),
        blob: blob.map(|(start, length)| start..start + length),
    })
}

fn parse_metrics(file: &Value) -> Box<[(i32, Metric)]> {
    let list_pairs = |name| {
        let pairs = list_items(file, name).iter();
        pairs.filter_map(|pair| Some((i32::try_from(read_number(pair, "key")?).ok()?, find_field(pair, "value")?)))
    };
    let mut metrics: BTreeMap<i32, Metric> = BTreeMap::new();
    for (id, value) in list_pairs("lower_bounds") {
        metrics.entry(id).or_default().least = read_bytes(value).map(Into::into);
    }
    for (id, value) in list_pairs("upper_bounds") {
        metrics.entry(id).or_default().greatest = read_bytes(value).map(Into::into);
    }
    for (id, value) in list_pairs("null_value_counts") {
        metrics.entry(id).or_default().nulls = to_number(value).and_then(|nulls| u64::try_from(nulls).ok());
    }
    metrics.into_iter().collect()
}

/// Returns the value of a partition in Iceberg's binary form, or `Some(None)` for NULL. Numbers get their widest form,
/// so that a partition stays the same when its column is widened.
fn encode_value(value: &Value) -> Option<Option<Box<[u8]>>> {
    Some(Some(match value {
        Value::Null => return Some(None),
        Value::Union(_, inner) => return encode_value(inner),
        Value::Boolean(value) => [u8::from(*value)].into(),
        Value::Int(_) | Value::Long(_) => to_number(value)?.to_le_bytes().into(),
        Value::Float(number) => f64::from(*number).to_le_bytes().into(),
        Value::Double(number) => number.to_le_bytes().into(),
        Value::String(text) => text.as_bytes().into(),
        Value::Bytes(bytes) => bytes.as_slice().into(),
        Value::Fixed(_, bytes) => bytes.as_slice().into(),
        _ => return None,
    }))
}

/// Returns a field of a record, unless it is missing or null.
fn find_field<'a>(record: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Record(fields) = record else { return None };
    let value = match &fields.iter().find(|(own, _)| own == name)?.1 {
        Value::Union(_, inner) => inner,
        value => value,
    };
    (*value != Value::Null).then_some(value)
}

fn list_items<'a>(record: &'a Value, name: &str) -> &'a [Value] {
    if let Some(Value::Array(items)) = find_field(record, name) { items } else { &[] }
}

fn read_text(record: &Value, name: &str) -> Option<String> {
    if let Value::String(text) = find_field(record, name)? { Some(text.clone()) } else { None }
}

fn read_number(record: &Value, name: &str) -> Option<i64> {
    to_number(find_field(record, name)?)
}

fn read_bytes(value: &Value) -> Option<&[u8]> {
    if let Value::Bytes(bytes) = value { Some(bytes) } else { None }
}

fn to_number(value: &Value) -> Option<i64> {
    match value {
        Value::Int(number) => Some((*number).into()),
        Value::Long(number) => Some(*number),
        _ => None,
    }
}
