//! The OpenAPI 3.1 description of the admin endpoint, generated from `routes`.

use serde_json::{Map, Value, json};

/// Converts an example body to a JSON schema. The example has type names, such as `"int"`, in place
/// of values; see the module `routes`.
fn schema(example: &Value) -> Value {
    match example {
        Value::Array(items) => {
            json!({"type": "array", "items": items.first().map_or(Value::Null, schema)})
        }
        Value::Object(fields) if fields.contains_key("*") => {
            json!({"type": "object", "additionalProperties": schema(&fields["*"])})
        }
        Value::Object(fields) => {
            let mut properties = Map::new();
            let mut required = Vec::new();
            for (name, example) in fields.iter().filter(|(name, _)| *name != "?") {
                let bare = name.trim_end_matches('?');
                let is_required = bare == name;
                let mut property = schema(example);
                let former = bare
                    .strip_prefix('(')
                    .and_then(|name| name.strip_suffix(')'));
                if former.is_some() {
                    property["deprecated"] = true.into();
                }
                let bare = former.unwrap_or(bare);
                if is_required {
                    required.push(bare);
                }
                properties.insert(bare.to_owned(), property);
            }
            let kinds = if fields.contains_key("?") {
                json!(["object", "null"])
            } else {
                json!("object")
            };
            json!({"type": kinds, "properties": properties, "required": required, "additionalProperties": false})
        }
        other => {
            let word = other.as_str().unwrap_or_default();
            if word == "any" {
                return json!({});
            }
            let kind = match word.trim_end_matches('?') {
                "int" => "integer",
                "number" => "number",
                "flag" => "boolean",
                _ => "string",
            };
            if word.ends_with('?') {
                json!({ "type": [kind, "null"] })
            } else {
                json!({ "type": kind })
            }
        }
    }
}

fn content(example: &Value) -> Value {
    match example.as_str() {
        Some(kind) => json!({ kind: {"schema": {"type": "string"}} }),
        None => json!({"application/json": {"schema": schema(example)}}),
    }
}

/// Builds the OpenAPI operation for one path and method.
pub(super) fn operation(
    path: &str,
    query: &str,
    purpose: &str,
    body: &Value,
    response: &Value,
) -> Value {
    let parameter = |location: &str, name: &str| {
        let is_in_path = location == "path";
        json!({"name": name, "in": location, "required": is_in_path, "schema": {"type": "string"}})
    };
    let in_path = path.split(['{', '}']).skip(1).step_by(2);
    let in_query = query.split('&').filter(|name| !name.is_empty());
    let parameters = in_path.map(|name| parameter("path", name));
    let parameters = parameters.chain(in_query.map(|name| parameter("query", name)));
    let error = json!({"error": "text"});
    let done = if response.is_null() {
        json!({"202": {"description": "The request was accepted."}})
    } else {
        json!({"200": {"description": "The request succeeded.", "content": content(response)}})
    };
    let mut operation = json!({
        "summary": purpose,
        "parameters": parameters.collect::<Vec<_>>(),
        "responses": done,
    });
    operation["responses"]["default"] =
        json!({"description": "The request failed.", "content": content(&error)});
    if !body.is_null() {
        operation["requestBody"] = json!({ "content": content(body) });
    }
    operation
}

/// Builds the complete OpenAPI document.
pub(super) fn document(paths: Map<String, Value>) -> Value {
    json!({
        "openapi": "3.1.0",
        "info": {"title": "baton admin API", "version": env!("CARGO_PKG_VERSION")},
        "paths": paths,
        "components": {"securitySchemes": {"token": {"type": "http", "scheme": "bearer"}}},
        // `{}` makes the token optional, because no token is needed unless `[admin] token` is set.
        "security": [{"token": []}, {}],
    })
}
