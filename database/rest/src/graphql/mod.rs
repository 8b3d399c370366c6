//! GraphQL over HTTP, with subscriptions as server-sent events.
//!
//! `async-graphql` parses, validates and introspects. It does not resolve data: an operation becomes one plan.

pub mod document;
mod names;
mod plan;
mod text;
mod types;

pub use types::Types;

use crate::Result;
use crate::catalog::Catalog;
use crate::connection::{Connection, Schema};
use crate::execute::Step;
use crate::feed::{self, Cursor, Subscriber};
use crate::json::json_string;
use crate::message::{self, EVENT_STREAM, JSON, Request, Response};
use crate::server::Server;
use async_graphql::parser::types::{DocumentOperations, OperationType};
use async_graphql::{ErrorExtensionValues, ServerError, Value, Variables};
use document::Document;
use http::{Method, StatusCode};
use plan::Planner;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use stead_database::{Error, numbers};

pub const MAX_BODY_BYTES: usize = 1 << 20;
const GRAPHQL_RESPONSE: &str = "application/graphql-response+json";

type Map = serde_json::Map<String, serde_json::Value>;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Parameters {
    query: String,
    operation_name: Option<String>,
    variables: Option<Variables>,
    #[serde(rename = "extensions")]
    _extensions: Option<Map>,
}

/// The response keys in order. A key has its JSON, or takes the result of the next step.
type Layout = Vec<(String, Option<String>)>;

fn parameters(request: &mut Request) -> Result<Parameters> {
    let parsed = match request.head.method {
        Method::POST => {
            let body =
                str::from_utf8(&request.body).map_err(|_| Error::invalid("The request is not UTF-8"))?;
            numbers::parse(body)
        }
        Method::GET => {
            let query = request.take_parameter("query");
            let query = query.ok_or_else(|| Error::invalid("The query parameter is missing"))?;
            let operation_name = request.take_parameter("operationName").filter(|name| !name.is_empty());
            let variables = request.take_parameter("variables").filter(|text| !text.is_empty());
            let variables = numbers::parse(variables.as_deref().unwrap_or("null"));
            variables.map(|variables| Parameters { query, operation_name, variables, _extensions: None })
        }
        _ => return Err(message::method_not_allowed(&request.head.method)),
    };
    parsed.map_err(|error| Error::invalid(format!("Invalid GraphQL request: {error}")))
}

pub async fn respond(server: &Server, mut connection: Connection, request: &mut Request) -> Result<Response> {
    let Parameters { query, operation_name, variables, .. } = parameters(request)?;
    let document = match Document::parse(&query, operation_name.as_deref(), variables.unwrap_or_default()) {
        Ok(document) => document,
        Err(error) => {
            return Ok(failure(request, StatusCode::BAD_REQUEST, json!({"errors": [error]})));
        }
    };
    if document.is_mutation() {
        if request.head.method != Method::POST {
            return Err(Error::new("PGRST117", "A mutation requires POST"));
        }
        connection.session.authorize(true)?;
    }
    loop {
        let (layout, steps) = match prepare(&connection.schema, &document, operation_name.as_deref()).await {
            Ok(prepared) => prepared,
            Err(_) if connection.refresh().await? => continue,
            Err(errors) => {
                return Ok(failure(request, StatusCode::BAD_REQUEST, json!({"errors": errors})));
            }
        };
        if document.operation.ty == OperationType::Subscription {
            return subscribe(server, connection, document, request).await;
        }
        let mut outcomes = match connection.try_run(steps).await {
            Ok(Some(outcomes)) => outcomes.into_iter().map(|outcome| outcome.json),
            Ok(None) => continue,
            Err(error) => {
                let status = message::status(&error);
                return Ok(failure(request, status, json!({"data": null, "errors": [server_error(error)]})));
            }
        };
        let member = |(key, json): (String, Option<String>)| {
            format!("{}:{}", json_string(&key), json.or_else(|| outcomes.next()).unwrap_or_default())
        };
        let data = layout.into_iter().map(member).collect::<Vec<_>>().join(",");
        return Ok(message::json(StatusCode::OK, media_type(request), format!("{{\"data\":{{{data}}}}}")));
    }
}

/// Validates the document, evaluates its introspection fields, and plans the others.
async fn prepare(
    schema: &Arc<Schema>,
    document: &Document,
    operation_name: Option<&str>,
) -> Result<(Layout, Vec<Step>), Vec<ServerError>> {
    let errors = |error| vec![server_error(error)];
    let source = schema.clone();
    let build = || stead_runtime::blocking(move || Types::build(&source.catalog));
    let types = schema.graphql.get_or_try_init(build).await.map_err(errors)?;
    let introspection = validate(types, document, operation_name).await?;
    let planner = Planner { catalog: &schema.catalog, names: &types.names, document };
    let (mut layout, mut steps) = (Vec::new(), Vec::new());
    for selected in document.root_fields().map_err(errors)? {
        let key = &selected.field.response_key().node;
        let json = match (selected.field.name.node.as_str(), &introspection) {
            ("_tables", _) => Some(json!(Vec::from_iter(types.names.iter().map(|names| &names.type_name)))),
            (name, Value::Object(data)) if name.starts_with("__") => Some(json!(data.get(key))),
            _ => {
                steps.push(planner.step(&selected).map_err(errors)?);
                None
            }
        };
        layout.push((key.to_string(), json.map(|json| json.to_string())));
    }
    Ok((layout, steps))
}

async fn validate(
    types: &Types,
    document: &Document,
    operation_name: Option<&str>,
) -> Result<Value, Vec<ServerError>> {
    let (mut ast, variables) = document.with_rounded_numbers();
    let operations = match &mut ast.operations {
        DocumentOperations::Single(operation) => vec![operation],
        DocumentOperations::Multiple(operations) => operations.values_mut().collect(),
    };
    for operation in operations {
        // The library panics on the default value of a list of an unknown type.
        for variable in &operation.node.variable_definitions {
            let type_name = variable.node.var_type.to_string().replace(['[', ']', '!'], "");
            if !types.schema.registry().types.contains_key(&type_name) {
                return Err(vec![ServerError::new(
                    format!("Unknown type \"{type_name}\""),
                    Some(variable.pos),
                )]);
            }
        }
        // It validates a subscription only by starting it. Every subscription field is also a query field.
        if operation.node.ty == OperationType::Subscription {
            operation.node.ty = OperationType::Query;
        }
    }
    let mut request = async_graphql::Request::new("").variables(variables).only_introspection();
    request.operation_name = operation_name.map(String::from);
    request.set_parsed_query(ast);
    types.schema.execute(request).await.into_result().map(|response| response.data)
}

struct Subscription {
    document: Document,
    key: String,
}

impl Subscription {
    fn with_field<T>(
        &self,
        catalog: &Catalog,
        plan: impl for<'a> FnOnce(&Planner<'a>, usize, &document::Selected<'a>) -> Result<T>,
    ) -> Result<T> {
        let planner = Planner { catalog, names: &names::assign(catalog), document: &self.document };
        if let [selected] = self.document.root_fields()?.as_slice()
            && let (table, names::Root::Changes) = planner.root(selected)?
        {
            return plan(&planner, table, selected);
        }
        Err(Error::invalid("A subscription must select exactly one change feed"))
    }
}

impl Subscriber for Subscription {
    fn plan(&self, catalog: &Catalog, cursor: Cursor) -> Result<Step> {
        self.with_field(catalog, |planner, table, selected| planner.page(table, selected, cursor))
    }

    fn event(&self, page: &str) -> String {
        format!("event: next\ndata: {{\"data\":{{{}:{page}}}}}\n\n", self.key)
    }

    fn error_event(&self, error: &Error) -> String {
        format!("event: next\ndata: {}\n\nevent: complete\ndata:\n\n", error_json(error))
    }
}

async fn subscribe(
    server: &Server,
    connection: Connection,
    document: Document,
    request: &Request,
) -> Result<Response> {
    if !request.accepts(EVENT_STREAM) {
        return Err(Error::new("PGRST107", "A subscription requires the header Accept: text/event-stream"));
    }
    let mut subscription = Subscription { document, key: String::new() };
    let (key, mut cursor) = subscription.with_field(&connection.schema.catalog, |planner, _, selected| {
        Ok((json_string(&selected.field.response_key().node), planner.cursor(selected)?))
    })?;
    (subscription.key, cursor.after) = (key, request.last_event_id()?.or(cursor.after));
    feed::subscribe(server, connection, cursor, subscription).await
}

fn server_error(error: Error) -> ServerError {
    let mut extensions = ErrorExtensionValues::default();
    extensions.set("code", error.sqlstate);
    ServerError { extensions: Some(extensions), ..ServerError::new(error.message, None) }
}

fn error_json(error: &Error) -> String {
    json!({"errors": [{"message": error.message, "extensions": {"code": error.sqlstate}}]}).to_string()
}

fn media_type(request: &Request) -> &'static str {
    if request.accepts(GRAPHQL_RESPONSE) { GRAPHQL_RESPONSE } else { JSON }
}

/// The response to a well-formed request that failed. With `application/json`, its status is always 200.
fn failure(request: &Request, status: StatusCode, body: serde_json::Value) -> Response {
    let is_legacy = media_type(request) == JSON && !request.accepts(EVENT_STREAM);
    message::json(if is_legacy { StatusCode::OK } else { status }, media_type(request), body.to_string())
}

pub fn error_response(request: &Request, error: &Error) -> Response {
    message::json(message::status(error), media_type(request), error_json(error))
}

/// Plans the root fields that the planner accepts, for fuzzing.
pub fn plan_unvalidated(catalog: &Catalog, document: &Document) -> Vec<Step> {
    let planner = Planner { catalog, names: &names::assign(catalog), document };
    document.root_fields().iter().flatten().flat_map(|selected| planner.step(selected)).collect()
}
