//! The document is complete and consistent. `tests/clients/openapi.py` compares it with a running node.

#![expect(clippy::unwrap_used)]

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::*;

fn write_document() -> Value {
    json!(build_document(CREDENTIAL).unwrap())
}

fn find_operation<'a>(document: &'a Value, route: &Route) -> &'a Value {
    &document["paths"][route.path.replace("{*", "{")][route.method.as_str().to_lowercase()]
}

/// The value itself, or what it refers to.
fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    value["$ref"].as_str().map_or(value, |target| document.pointer(&target[1..]).unwrap())
}

fn collect_references<'a>(value: &'a Value, found: &mut BTreeSet<&'a str>) {
    found.extend(value["$ref"].as_str());
    let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
    fields.chain(value.as_array().into_iter().flatten()).for_each(|inner| collect_references(inner, found));
}

fn assert_schemas(document: &Value, content: &Value, of: &str) {
    assert!(content.as_object().is_some_and(|types| !types.is_empty()), "{of} has no content");
    for (media_type, content) in content.as_object().unwrap() {
        let schema = resolve(document, &content["schema"]);
        assert!(schema["type"].is_string() || schema["oneOf"].is_array(), "{of} as {media_type}: {schema}");
    }
}

#[test]
fn every_call_is_described_once() {
    let document = write_document();
    let described: usize = document["paths"].as_object().unwrap().values().map(|m| m.as_object().unwrap().len()).sum();
    assert_eq!(described, ROUTES.len());
    let ids = ROUTES.iter().map(|route| find_operation(&document, route)["operationId"].as_str().unwrap());
    assert_eq!(ids.collect::<BTreeSet<_>>().len(), ROUTES.len());
}

#[test]
fn every_body_result_and_error_has_a_schema() {
    let document = write_document();
    let without_body = ["drainNode", "undrainNode", "finalizeUpgrade", "rotateCa"];
    for route in ROUTES {
        let operation = find_operation(&document, route);
        if [Method::POST, Method::PUT].contains(&route.method) && !without_body.contains(&route.id) {
            assert_schemas(&document, &operation["requestBody"]["content"], route.id);
        } else {
            assert!(operation["requestBody"].is_null(), "{}", route.id);
        }
        let responses = operation["responses"].as_object().unwrap();
        assert!(responses.contains_key("200") != responses.contains_key("303"), "{}", route.id);
        for (status, response) in responses.iter().filter(|(status, _)| *status != "303") {
            assert_schemas(&document, &resolve(&document, response)["content"], &format!("{} {status}", route.id));
        }
    }
}

#[test]
fn parameters_are_explained_and_agree_with_the_path() {
    let document = write_document();
    for route in ROUTES {
        let listed = find_operation(&document, route)["parameters"].as_array().into_iter().flatten();
        let parameters: Vec<&Value> = listed.map(|parameter| resolve(&document, parameter)).collect();
        for parameter in &parameters {
            let is_complete = parameter["description"].is_string() && parameter["schema"]["type"].is_string();
            assert!(is_complete, "{}: {parameter}", route.id);
        }
        assert!(parameters.iter().all(|p| p["in"] != "path" || p["required"] == true), "{}", route.id);
        let described = parameters.iter().filter(|p| p["in"] == "path").map(|p| p["name"].as_str().unwrap());
        let in_path = route.path.split(['{', '}']).skip(1).step_by(2).map(|name| name.trim_start_matches('*'));
        assert_eq!(described.collect::<Vec<_>>(), in_path.collect::<Vec<_>>(), "{}", route.id);
    }
}

#[test]
fn all_references_resolve() {
    let (document, mut references) = (write_document(), BTreeSet::new());
    collect_references(&document, &mut references);
    assert!(references.contains("#/components/schemas/FilterNode"), "nested references are not found");
    for reference in references {
        assert!(document.pointer(&reference[1..]).is_some(), "{reference}");
    }
}

/// Schemas are named without their modules, so that one could replace another.
#[test]
fn no_two_types_have_one_name() {
    let document = write_document();
    for route in ROUTES {
        for (name, schema) in describe_route(route, &Components::new()).schemas {
            assert_eq!(json!(schema), document["components"]["schemas"][&name], "{name}");
        }
    }
}
