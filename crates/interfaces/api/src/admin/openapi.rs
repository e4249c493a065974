//! The OpenAPI 3.1 description of the admin endpoint, derived from the signatures of its handlers.

use axum::Extension;
use axum::extract::{Path, Query, State};
use axum::http::HeaderMap;
use baton_admin_types::ErrorBody;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Value, json};

pub(super) const JSON: &str = "application/json";

/// The routes so far. A field with a default is optional in a request, but always in a response,
/// so each direction has its own generator.
pub(super) struct Document {
    paths: Value,
    requests: SchemaGenerator,
    responses: SchemaGenerator,
}

impl Default for Document {
    fn default() -> Self {
        let mut settings = SchemaSettings::draft2020_12();
        settings.definitions_path = "/components/schemas".into();
        Self {
            paths: json!({}),
            requests: settings.clone().for_deserialize().into(),
            responses: settings.for_serialize().into(),
        }
    }
}

impl Document {
    pub(super) fn add(
        &mut self,
        method: &str,
        path: &str,
        purpose: &str,
        describe: fn(&mut Operation<'_>),
    ) {
        let in_path = path.split(['{', '}']).skip(1).step_by(2).map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}));
        let error = self.responses.subschema_for::<ErrorBody>();
        let failed =
            json!({"description": "The request failed.", "content": {JSON: {"schema": error}}});
        let mut operation = Operation {
            fields: json!({"summary": purpose, "responses": {"default": failed}}),
            parameters: in_path.collect(),
            document: self,
        };
        describe(&mut operation);
        operation.fields["parameters"] = operation.parameters.into();
        self.paths[path][method] = operation.fields;
    }

    pub(super) fn finish(mut self) -> Value {
        let mut schemas = self.responses.take_definitions(true);
        // For a type in both directions, the schema of the request also fits the response.
        schemas.extend(self.requests.take_definitions(true));
        json!({
            "openapi": "3.1.0",
            "info": {"title": "baton admin API", "version": env!("CARGO_PKG_VERSION")},
            "paths": self.paths,
            "components": {
                "schemas": schemas,
                "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
            },
            // `{}` makes the token optional: none is needed unless `[admin] token` is set.
            "security": [{"token": []}, {}],
        })
    }
}

/// The description of one method of one path.
pub(super) struct Operation<'a> {
    document: &'a mut Document,
    fields: Value,
    parameters: Vec<Value>,
}

impl Operation<'_> {
    pub(super) fn request<T: JsonSchema>(&mut self) {
        let schema = self.document.requests.subschema_for::<T>();
        self.fields["requestBody"] = json!({"content": {JSON: {"schema": schema}}});
    }

    pub(super) fn response<T: JsonSchema>(&mut self, content_type: &str) {
        let schema = self.schema::<T>();
        let response = &mut self.fields["responses"]["200"];
        response["description"] = "The request succeeded.".into();
        response["content"][content_type] = json!({"schema": schema});
    }

    pub(super) fn accepted(&mut self) {
        self.fields["responses"]["202"] = json!({"description": "The request was accepted."});
    }

    /// Returns the schema of a response, and adds its named types to the document.
    pub(super) fn schema<T: JsonSchema>(&mut self) -> Schema {
        self.document.responses.subschema_for::<T>()
    }
}

/// An argument or a result of a handler.
pub(super) trait Describe {
    fn describe(_: &mut Operation<'_>) {}
}

impl<T> Describe for State<T> {}
impl<T> Describe for Path<T> {}
impl<T> Describe for Extension<T> {}
impl<T> Describe for Option<Extension<T>> {}
impl Describe for HeaderMap {}

impl<T: JsonSchema> Describe for Query<T> {
    fn describe(operation: &mut Operation<'_>) {
        let query = T::json_schema(&mut operation.document.requests).to_value();
        for (name, schema) in query["properties"].as_object().into_iter().flatten() {
            let mut required = query["required"].as_array().into_iter().flatten();
            let required = required.any(|one| one == name);
            let parameter =
                json!({"name": name, "in": "query", "required": required, "schema": schema});
            operation.parameters.push(parameter);
        }
    }
}

impl<T: Describe, E> Describe for Result<T, E> {
    fn describe(operation: &mut Operation<'_>) {
        T::describe(operation);
    }
}

/// An async function whose arguments and result can be described.
pub(super) trait Signature<Arguments> {
    type Types: Describe;
}

macro_rules! signature {
    ($($argument:ident)+) => {
        impl<$($argument: Describe,)+> Describe for ($($argument,)+) {
            fn describe(operation: &mut Operation<'_>) {
                $($argument::describe(operation);)+
            }
        }

        impl<H, R, $($argument: Describe,)+> Signature<($($argument,)+)> for H
        where
            H: FnOnce($($argument),+) -> R,
            R: Future<Output: Describe>,
        {
            type Types = (($($argument,)+), R::Output);
        }
    };
}

signature!(A);
signature!(A B);
signature!(A B C);
signature!(A B C D);
signature!(A B C D E);
