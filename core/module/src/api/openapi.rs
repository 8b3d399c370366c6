//! The OpenAPI description of a route, and the document that lists all routes.

use super::endpoint::{Access, Endpoint, Spec};
use super::wire;
use schemars::generate::{SchemaGenerator, SchemaSettings};
use schemars::{JsonSchema, Schema};
use serde_json::{Map, Value, json};

const JSON: &str = "application/json";

type Describe = fn(&mut SchemaGenerator) -> Schema;
/// A content type, with a schema if it is JSON.
type Content = (&'static str, Option<Describe>);

/// The documentation of a route.
#[derive(Clone)]
pub(super) struct Operation {
    pub tag: &'static str,
    summary: &'static str,
    query: Option<Describe>,
    body: Option<Content>,
    status: u16,
    response: Option<Content>,
}

impl Operation {
    pub fn new(tag: &'static str, summary: &'static str) -> Self {
        Self { tag, summary, query: None, body: None, status: 200, response: None }
    }
}

fn describe<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    generator.subschema_for::<T>()
}

fn describe_inline<T: JsonSchema>(_: &mut SchemaGenerator) -> Schema {
    // Parameters stand on their own, each with its schema.
    SchemaSettings::draft2020_12().into_generator().into_root_schema_for::<T>()
}

impl<S> Endpoint<S> {
    /// Documents the query parameters.
    pub fn query<T: JsonSchema>(mut self) -> Self {
        self.spec.operation.query = Some(describe_inline::<T>);
        self
    }

    /// Documents a JSON request body.
    pub fn takes<T: JsonSchema>(mut self) -> Self {
        self.spec.operation.body = Some((JSON, Some(describe::<T>)));
        self
    }

    /// Documents a binary request body.
    pub fn takes_bytes(mut self) -> Self {
        self.spec.operation.body = Some(("application/octet-stream", None));
        self
    }

    /// Documents a text request body.
    pub fn takes_text(mut self) -> Self {
        self.spec.operation.body = Some(("text/plain", None));
        self
    }

    /// Documents a JSON response.
    pub fn json<T: JsonSchema>(mut self) -> Self {
        self.spec.operation.response = Some((JSON, Some(describe::<T>)));
        self
    }

    /// Documents a JSON response with status 201.
    pub fn created<T: JsonSchema>(mut self) -> Self {
        self.spec.operation.status = 201;
        self.json::<T>()
    }

    /// Documents a JSON response without a schema.
    pub fn any_json(mut self) -> Self {
        self.spec.operation.response = Some((JSON, None));
        self
    }

    /// Documents a response of this content type.
    pub fn bytes(mut self, kind: &'static str) -> Self {
        self.spec.operation.response = Some((kind, None));
        self
    }

    /// Documents a text response.
    pub fn text(self) -> Self {
        self.bytes("text/plain")
    }

    /// Documents a [progress stream](super::steps) that ends with a `T`.
    pub fn steps<T: JsonSchema>(mut self) -> Self {
        self.spec.operation.response = Some(("application/x-ndjson", Some(describe::<wire::Step<T>>)));
        self
    }

    /// Documents a stream of server-sent events.
    pub fn events<T: JsonSchema>(mut self) -> Self {
        self.spec.operation.response = Some(("text/event-stream", Some(describe::<T>)));
        self
    }

    /// The group of the route in the OpenAPI document.
    pub fn tag(&self) -> &'static str {
        self.spec.operation.tag
    }

    /// Whether the request body is a JSON document, as opposed to an object's content.
    pub fn takes_document(&self) -> bool {
        self.spec.operation.body.is_some_and(|(kind, _)| kind == JSON)
    }

    /// The content type of a response that has a schema. An object's content never has one.
    pub fn document_type(&self) -> Option<&'static str> {
        self.spec.operation.response.and_then(|(kind, schema)| schema.map(|_| kind))
    }

    /// Documents the status of a successful response.
    pub fn status(mut self, status: u16) -> Self {
        self.spec.operation.status = status;
        self
    }
}

impl Spec {
    /// The path in OpenAPI syntax, which has no `{*key}`.
    fn template(&self) -> String {
        self.path.replace("{*", "{")
    }

    fn operation(&self, generator: &mut SchemaGenerator) -> Value {
        let mut operation = json!({
            "operationId": self.id(),
            "summary": self.operation.summary,
            "tags": [self.operation.tag],
            "parameters": self.parameters(generator),
            "responses": {
                self.operation.status.to_string(): self.response(generator),
                "default": { "$ref": "#/components/responses/Problem" },
            },
        });
        if let Some((kind, schema)) = self.operation.body {
            operation["requestBody"] = json!({ "content": { kind: media(schema, generator) } });
        }
        if self.access == Access::Public {
            operation["security"] = json!([]);
        }
        operation
    }

    fn id(&self) -> String {
        let words = self.path.replace("/api/v1/", "");
        let words: Vec<_> =
            words.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
        format!("{}_{}", self.method.as_str().to_lowercase(), words.join("_"))
    }

    fn parameters(&self, generator: &mut SchemaGenerator) -> Vec<Value> {
        let mut parameters: Vec<_> = self
            .path
            .split('/')
            .filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'))
            .map(|name| {
                let key = name.strip_prefix('*');
                let note = key.map_or("", |_| "An object key. Slashes are not escaped.");
                let kind = if matches!(name, "position" | "number") { "integer" } else { "string" };
                json!({
                    "name": key.unwrap_or(name), "in": "path", "required": true,
                    "description": note, "schema": { "type": kind },
                })
            })
            .collect();
        let Some(query) = self.operation.query else {
            return parameters;
        };
        let schema = query(generator).to_value();
        let required = schema["required"].as_array().cloned().unwrap_or_default();
        for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
            let mut schema = schema.clone();
            let text = schema["description"].as_str().unwrap_or_default().to_owned();
            if let Some(schema) = schema.as_object_mut() {
                schema.remove("description");
            }
            let needed = required.contains(&json!(name));
            parameters.push(json!({
                "name": name, "in": "query", "required": needed, "description": text, "schema": schema,
            }));
        }
        parameters
    }

    fn response(&self, generator: &mut SchemaGenerator) -> Value {
        match self.operation.response {
            None => json!({ "description": "Done" }),
            Some((kind, schema)) => json!({
                "description": self.operation.summary,
                "content": { kind: media(schema, generator) },
            }),
        }
    }
}

fn media(schema: Option<Describe>, generator: &mut SchemaGenerator) -> Value {
    match schema {
        Some(schema) => json!({ "schema": schema(generator) }),
        None => json!({}),
    }
}

/// The whole document.
pub(super) fn document<'a>(routes: impl Iterator<Item = &'a Spec>) -> Value {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    settings.meta_schema = None;
    let mut generator = settings.into_generator();
    let mut paths = Map::new();
    for endpoint in routes {
        let operation = endpoint.operation(&mut generator);
        paths.entry(endpoint.template()).or_insert_with(|| json!({}))
            [endpoint.method.as_str().to_lowercase()] = operation;
    }
    let problem = generator.subschema_for::<wire::Problem>();
    let schemas = generator.take_definitions(true);
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Stead",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The Stead HTTP API. Errors are problem documents (RFC 9457) with stable codes. Lists are \
             paginated (`cursor`, `limit`, `next`).",
            "license": { "name": "Apache-2.0 OR MIT", "identifier": "Apache-2.0 OR MIT" },
        },
        "servers": [{ "url": "/" }],
        "security": [{ "token": [] }, { "tokenInUrl": [] }, { "signature": [] }],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": { "Problem": {
                "description": "An error with its cause and next step",
                "content": { "application/problem+json": { "schema": problem } },
            } },
            "securitySchemes": {
                "token": {
                    "type": "http", "scheme": "bearer",
                    "description": "From POST /api/v1/tokens",
                },
                "tokenInUrl": {
                    "type": "apiKey", "in": "query", "name": "token",
                    "description": "A token in the query string, for GET and HEAD requests that cannot set headers",
                },
                "signature": {
                    "type": "apiKey", "in": "header", "name": "Authorization",
                    "description": "AWS Signature Version 4, service and region `stead`",
                },
            },
        },
    })
}
