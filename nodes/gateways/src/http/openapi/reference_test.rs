//! Generates `docs/resources.md` below its introduction, from the schemas of the OpenAPI document.

#![expect(clippy::unwrap_used)]

use serde_json::{Value, json};

use super::*;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/resources.md");

/// The schema itself, or the one that it refers to or makes optional.
fn resolve<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    match (schema["$ref"].as_str(), schema["oneOf"].as_array().map(Vec::as_slice)) {
        (Some(target), _) => document.pointer(&target[1..]).unwrap(),
        (_, Some([null, other] | [other, null])) if null["type"] == "null" => resolve(document, other),
        _ => schema,
    }
}

fn name_type(document: &Value, schema: &Value) -> String {
    let schema = resolve(document, schema);
    let join =
        |all: &Vec<Value>, write: &dyn Fn(&Value) -> String| all.iter().map(write).collect::<Vec<_>>().join(" or ");
    if let Some(words) = schema["enum"].as_array() {
        return join(words, &|word| format!("`{}`", word.as_str().unwrap()));
    }
    if let Some(choices) = schema["oneOf"].as_array() {
        return join(choices, &|choice| name_type(document, choice));
    }
    match schema["type"].as_str().or(schema["type"][0].as_str()).unwrap() {
        "array" => format!("list of {}", name_type(document, &schema["items"])),
        "object" if schema["additionalProperties"].is_object() => {
            format!("names with {}", name_type(document, &schema["additionalProperties"]))
        }
        other => other.to_owned(),
    }
}

fn write_description(schema: &Value) -> String {
    schema["description"].as_str().unwrap_or_default().replace('\n', " ").replace("`None`:", "If absent:")
}

fn write_fields(document: &Value, schema: &Value, prefix: &str, page: &mut String) {
    let schema = resolve(document, schema);
    let fields = schema["properties"].as_object().into_iter().flatten();
    for (name, field) in fields.filter(|(name, _)| *name != "kind" || !prefix.is_empty()) {
        let is_required = schema["required"].as_array().is_some_and(|required| required.contains(&json!(name)));
        let (kind, required) = (name_type(document, field), if is_required { "yes" } else { "" });
        page.push_str(&format!("| `{prefix}{name}` | {kind} | {required} | {} |\n", write_description(field)));
        write_fields(document, field, &format!("{prefix}{name}."), page);
        write_fields(document, &field["items"], &format!("{prefix}{name}[]."), page);
    }
}

#[test]
fn the_reference_lists_every_kind_and_field() {
    let (document, page) = (json!(build_document(CREDENTIAL).unwrap()), std::fs::read_to_string(PAGE).unwrap());
    let mut written = page.split("\n## ").next().unwrap().to_owned();
    for kind in document["components"]["schemas"]["ResourceDocument"]["oneOf"].as_array().unwrap() {
        written.push_str(&format!("\n## {}\n\n", kind["title"].as_str().unwrap()));
        if kind["description"].is_string() {
            written.push_str(&format!("{}\n\n", write_description(kind)));
        }
        written.push_str("| field | type | required | meaning |\n|---|---|---|---|\n");
        write_fields(&document, kind, "", &mut written);
    }
    if std::env::var_os("GREYLAG_TEST_UPDATE").is_some() {
        return std::fs::write(PAGE, written).unwrap();
    }
    assert!(page == written, "{PAGE} is out of date: run this test with GREYLAG_TEST_UPDATE=1");
}
