//! A client of one node's SQL API, which tells definite failures from unknown outcomes.

use super::{Failure, retry};
use crate::Outcome;
use crate::chaos::workload::Field;
use crate::client::Client;
use crate::http::Answer;
use serde_json::{Value, json};
use std::time::Duration;

const DATABASES: &str = "/api/v1/databases";
const UNKNOWN_OUTCOME: &str = "08007";
/// SQLSTATE classes that no fault explains: invalid data, constraints, invalid SQL and corruption.
const UNEXPECTED: [&str; 5] = ["22", "23", "3D", "42", "XX001"];

/// Whether the nodes have databases.
pub fn is_supported(field: &Field) -> Outcome<bool> {
    let Some(address) = field.apis.first() else {
        return Ok(false);
    };
    let response = Client::api(*address, &field.key).send("GET", DATABASES, "", &[], b"")?;
    Ok(response.head.status != 404)
}

/// The result of a script.
pub struct Rows {
    /// The values of all rows of all statements, in order.
    pub values: Vec<Value>,
    /// The id of the transaction, while it is open.
    pub transaction: Value,
}

impl Rows {
    /// Fails unless every value is an integer.
    pub fn integers(&self) -> Outcome<Vec<i64>> {
        let integer =
            |value: &Value| value.as_i64().ok_or_else(|| format!("{value} is not an integer").into());
        self.values.iter().map(integer).collect()
    }
}

/// One connection.
pub struct Sql<'a> {
    field: &'a Field,
    client: Client,
}

impl<'a> Sql<'a> {
    /// `node` is an index into the nodes that have data.
    pub fn new(field: &'a Field, node: usize, timeout: Duration) -> Self {
        let client = Client::api(field.apis[node], &field.key).patience(timeout);
        Self { field, client }
    }

    /// Creates a database or a branch, with retries.
    pub fn create(&mut self, name: &str, from: Option<&str>) -> Outcome {
        retry(|| match self.post(name, &json!({ "from": from })) {
            Err(failure) if failure.code != "42P04" => Err(failure),
            _ => Ok(()),
        })
    }

    /// Runs a script as one transaction.
    pub(super) fn query(&mut self, database: &str, sql: &str) -> Result<Rows, Failure> {
        self.run(database, &json!({ "sql": sql }))
    }

    /// Runs a script that returns only integers, for callers that treat all failures alike.
    pub fn integers(&mut self, database: &str, sql: &str) -> Outcome<Vec<i64>> {
        let describe = |Failure { code, message, .. }| format!("{code}: {message}");
        self.query(database, sql).map_err(describe)?.integers()
    }

    /// Continues an interactive transaction, or starts one if `transaction` is null.
    pub(super) fn step(&mut self, database: &str, transaction: &Value, sql: &str) -> Result<Rows, Failure> {
        self.run(database, &json!({"sql": sql, "interactive": true, "transaction": transaction}))
    }

    fn run(&mut self, database: &str, request: &Value) -> Result<Rows, Failure> {
        let response = self.post(&format!("{database}/sql"), request).inspect_err(|failure| {
            if UNEXPECTED.iter().any(|class| failure.code.starts_with(class)) {
                self.field.finding(format!("{database}: {request}: {failure:?}"));
            }
        })?;
        fn items(array: &Value) -> impl Iterator<Item = &Value> {
            array.as_array().into_iter().flatten()
        }
        let rows = items(&response["results"]).flat_map(|result| items(&result["rows"]));
        Ok(Rows {
            values: rows.flat_map(items).cloned().collect(),
            transaction: response["transaction"].clone(),
        })
    }

    fn post(&mut self, path: &str, request: &Value) -> Result<Value, Failure> {
        self.client.connect().map_err(|error| Failure::new("offline", error, false))?;
        let (path, headers) = (format!("{DATABASES}/{path}"), [("content-type", "application/json")]);
        let response = self.client.send("POST", &path, "", &headers, request.to_string().as_bytes());
        classify(&response.map_err(|error| Failure::new("no response", error, true))?)
    }
}

/// The body of a successful response, or the failure that it reports.
pub fn classify(response: &Answer) -> Result<Value, Failure> {
    let (status, text) = (response.head.status, String::from_utf8_lossy(&response.body));
    let body: Value = serde_json::from_str(&text).unwrap_or_default();
    match response.head.get("x-stead-sqlstate").or(body["sqlstate"].as_str()) {
        Some(sqlstate) => Err(Failure::new(sqlstate, text, sqlstate == UNKNOWN_OUTCOME)),
        None if status < 300 && body.is_object() && body["error"].is_null() => Ok(body),
        // A 4xx, such as a signature that a wrong clock refuses, precedes the handler.
        None => Err(Failure::new(&format!("HTTP {status}"), text, !(400..500).contains(&status))),
    }
}
