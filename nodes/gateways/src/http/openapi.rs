//! The OpenAPI document, made from the table of calls.

use axum::response::Response;
use greylag_protocol::Result;
use serde_json::{Map, Value, json};

use super::{
    call::Call,
    formats::Format,
    health,
    routes::{Access, ROUTES, Route},
};

pub(super) async fn document(_call: Call) -> Result<Response> {
    Ok(health::document(&description()))
}

fn description() -> Value {
    let mut paths: Map<String, Value> = Map::new();
    for route in ROUTES {
        let path = paths.entry(route.path.replace("{*", "{")).or_insert_with(|| json!({}));
        if let Value::Object(methods) = path {
            methods.insert(route.method.as_str().to_lowercase(), operation(route));
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Greylag", "version": env!("CARGO_PKG_VERSION") },
        "paths": paths,
        "components": {
            "securitySchemes": { "bearer": { "type": "http", "scheme": "bearer" } },
            "schemas": { "Error": {
                "type": "object",
                "properties": { "error": {
                    "type": "object",
                    "properties": {
                        "code": { "type": "string", "description": "GL and four digits, see docs/errors.md" },
                        "sqlstate": { "type": "string" },
                        "message": { "type": "string" },
                        "hint": { "type": "string" },
                        "retry": { "type": "boolean", "description": "whether the same call may succeed later" },
                    },
                } },
            } },
        },
    })
}

fn operation(route: &Route) -> Value {
    let names = route.path.split(['{', '}']).skip(1).step_by(2).map(|name| name.trim_start_matches('*'));
    let parameters =
        names.map(|name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } }));
    let failed = json!({ "$ref": "#/components/schemas/Error" });
    let rows = route.path == "/v1/sql" || route.path.ends_with("/rows") || route.path.starts_with("/v1/system");
    let content: Map<String, Value> = match rows {
        true => Format::ALL.iter().map(|(_, media_type, _)| ((*media_type).to_owned(), json!({}))).collect(),
        false => [("application/json".to_owned(), json!({}))].into_iter().collect(),
    };
    let mut operation = json!({
        "summary": route.summary,
        "parameters": parameters.collect::<Vec<_>>(),
        "responses": {
            "200": { "description": "done", "content": content },
            "default": { "description": "an error", "content": { "application/json": { "schema": failed } } },
        },
    });
    if route.access == Access::Authenticated {
        operation["security"] = json!([{ "bearer": [] }]);
    }
    if ["POST", "PUT"].contains(&route.method.as_str()) {
        operation["requestBody"] = json!({ "content": { "application/json": {}, "text/plain": {} } });
    }
    operation
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn every_call_is_described_once() {
        let description = description();
        let paths = description["paths"].as_object().unwrap();
        let described: usize = paths.values().map(|methods| methods.as_object().unwrap().len()).sum();
        assert_eq!(described, ROUTES.len());
        let drain = &paths["/v1/nodes/{node}/drain"]["post"];
        assert_eq!((&drain["parameters"][0]["name"], drain["security"].is_array()), (&json!("node"), true));
    }
}
