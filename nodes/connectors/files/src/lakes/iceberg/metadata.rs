//! Parses the metadata of an Iceberg table, and finds the feature for which the crate rejects it. The crate itself says
//! only that it matches no version of the format.

use std::io::Read;

use flate2::read::MultiGzDecoder;
use greylag_protocol::{MeshError, Result};
use iceberg::spec::{TableMetadata, Transform, Type};
use serde::Deserialize;
use serde_json::Value;

use super::storage::WHOLE_BYTES_MAX;
use crate::{
    fault::{translate_io_error, translate_lake_error},
    lakes::refuse_feature,
};

const FORMAT_VERSION_MAX: u64 = 3;

/// `content` is JSON, or JSON packed with gzip.
pub(in crate::lakes) fn parse_metadata(path: &str, content: &[u8]) -> Result<TableMetadata> {
    let mut unpacked = Vec::new();
    let json = if content.starts_with(&[0x1f, 0x8b]) {
        let mut input = MultiGzDecoder::new(content).take(WHOLE_BYTES_MAX + 1);
        input.read_to_end(&mut unpacked).map_err(|error| translate_io_error(path, &error))?;
        if input.limit() == 0 {
            return Err(MeshError::source_refused(format!(
                "`{path}` has more than {WHOLE_BYTES_MAX} bytes when it is unpacked"
            )));
        }
        &unpacked
    } else {
        content
    };
    serde_json::from_slice(json).or_else(|error| {
        let mut metadata: Value = serde_json::from_slice(json).unwrap_or_default();
        if let Some(feature) = find_unknown_feature(&metadata) {
            return Err(refuse_feature(path, &feature));
        }
        redirect_void_fields(&mut metadata);
        serde_json::from_value(metadata).map_err(|_| translate_lake_error(path, &error))
    })
}

/// Version 1 keeps a removed partition field in its spec, with the transform `void`. The crate rejects that once the
/// field's column is dropped, so such fields get any other column. They have no values in any case.
fn redirect_void_fields(metadata: &mut Value) {
    let is_current = |schema: &&Value| schema["schema-id"] == metadata["current-schema-id"];
    let schema = list_items(&metadata["schemas"]).find(is_current).unwrap_or(&metadata["schema"]);
    let Some(id) = list_items(&schema["fields"]).find(|column| column["type"].is_string()) else { return };
    let id = id["id"].clone();
    let specs = metadata.get_mut("partition-specs").and_then(Value::as_array_mut).into_iter().flatten();
    for field in specs.filter_map(|spec| spec.get_mut("fields")?.as_array_mut()).flatten() {
        if field["transform"] == "void" {
            field["source-id"] = id.clone();
        }
    }
}

fn find_unknown_feature(metadata: &Value) -> Option<String> {
    if let Some(version) = metadata["format-version"].as_u64().filter(|version| *version > FORMAT_VERSION_MAX) {
        return Some(format!("version {version} of the format"));
    }
    if list_items(&metadata["snapshots"]).any(|snapshot| snapshot["manifests"].is_array()) {
        return Some("a snapshot without a manifest list".to_owned());
    }
    let schemas = list_items(&metadata["schemas"]).chain([&metadata["schema"]]);
    let of_columns = schemas.flat_map(|schema| list_items(&schema["fields"])).find_map(|column| {
        Some(format!("the type `{}` in column `{}`", find_unknown_type(&column["type"])?, column["name"].as_str()?))
    });
    let keys = ["partition-specs", "sort-orders"].into_iter().flat_map(|kind| list_items(&metadata[kind]));
    of_columns.or_else(|| {
        keys.flat_map(|key| list_items(&key["fields"])).find_map(|field| {
            let transform = field["transform"].as_str()?;
            let is_known = transform.parse::<Transform>().is_ok();
            let of_several = if field["source-ids"].is_array() { " of several columns" } else { "" };
            (!is_known || !of_several.is_empty()).then(|| format!("the transform `{transform}`{of_several}"))
        })
    })
}

/// The parser of JSON bounds the recursion.
fn find_unknown_type(stated: &Value) -> Option<&str> {
    let Value::Object(nested) = stated else {
        let name = stated.as_str()?;
        return Type::deserialize(stated).is_err().then_some(name);
    };
    let fields = list_items(&stated["fields"]).map(|field| &field["type"]);
    fields.chain(["element", "key", "value"].iter().filter_map(|part| nested.get(*part))).find_map(find_unknown_type)
}

fn list_items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
