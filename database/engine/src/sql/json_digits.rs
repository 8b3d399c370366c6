//! Exact numbers in the JSON parameters and results of a statement. In JSON, they have the marks of [`numbers`].
//!
//! SQLite has no storage class for a decimal that neither an integer nor a float holds. Such a parameter is bound
//! as text, and a leading comment declares it as `numeric`. The same comment asks for such results as marked
//! strings.

use super::{DIGITS_MARKER, INFERRED};
use crate::{Column, Value, keyword, numbers};
use serde_json::Value as Json;

/// The statements that can return a computed decimal.
const QUERIES: [&str; 7] = ["SELECT", "VALUES", "WITH", "INSERT", "REPLACE", "UPDATE", "DELETE"];

/// The request and the values that run one statement.
pub fn bind(sql: &str, parameters: &[Json]) -> (String, Vec<Value>) {
    let is_wide = |json: &Json| {
        json.as_str().and_then(numbers::digits).is_some_and(|digits| numbers::to_value(digits).is_none())
    };
    let declared = parameters.iter().rposition(is_wide).map_or(0, |last| last + 1);
    let values = parameters.iter().map(Value::from_json).collect();
    if declared == 0 && !QUERIES.contains(&keyword(sql).as_str()) {
        return (sql.into(), values);
    }

    let types: String =
        parameters[..declared].iter().map(|json| if is_wide(json) { " numeric" } else { " any" }).collect();
    (format!("{DIGITS_MARKER}{types}*/{sql}"), values)
}

/// The digits of a value in the result of a request from [`bind`], if it is a decimal that no float holds.
pub fn digits<'a>(column: &Column, value: &'a Value) -> Option<&'a str> {
    let kind = column.declared_type.as_deref()?.strip_prefix(INFERRED)?;
    match value {
        Value::Text(text) if kind.starts_with("numeric") => numbers::digits(text),
        _ => None,
    }
}

/// The JSON text of a value in such a result.
pub fn write(column: &Column, value: &Value) -> String {
    digits(column, value).map_or_else(|| value.to_json().to_string(), String::from)
}
