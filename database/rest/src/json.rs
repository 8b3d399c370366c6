//! The JSON form of values. The engine converts their text to the column's type.

use crate::Result;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use stead_database::rusqlite::types::ValueRef;
use stead_database::{Error, Type, Value, numbers};

/// The JSON form of a column. Catalogs and plans carry it between nodes of different releases.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Kind {
    Integer,
    Real,
    Text,
    Boolean,
    Blob,
    Json,
    /// A decimal, UUID, date or time, which is stored in a canonical form.
    Canonical(Type),
    /// No declared type, or an unknown one.
    Any,
}

impl Kind {
    pub fn of(column_type: Option<Type>) -> Self {
        match column_type {
            None => Self::Any,
            Some(Type::Int4 | Type::Int8) => Self::Integer,
            Some(Type::Float8) => Self::Real,
            Some(Type::Text) => Self::Text,
            Some(Type::Bool) => Self::Boolean,
            Some(Type::Bytea) => Self::Blob,
            Some(Type::Json | Type::Jsonb) => Self::Json,
            Some(other) => Self::Canonical(other),
        }
    }

    pub fn is_timestamp(self) -> bool {
        matches!(self, Self::Canonical(Type::Timestamp | Type::Timestamptz))
    }

    /// Appends a value as JSON. A stored value that does not have the declared type keeps its own type.
    pub fn write(self, value: ValueRef<'_>, output: &mut String) {
        let json = match (self, value) {
            (Self::Boolean, ValueRef::Integer(number)) => (number != 0).into(),
            (_, ValueRef::Text(bytes)) => {
                let text = String::from_utf8_lossy(bytes);
                // A view's computed decimal is marked if no float holds it.
                if matches!(self, Self::Any | Self::Canonical(Type::Numeric(_)))
                    && let Some(digits) = stead_database::numbers::digits(&text)
                {
                    return output.push_str(digits);
                }
                if self == Self::Json && serde_json::from_str::<IgnoredAny>(&text).is_ok() {
                    return output.push_str(&text);
                }
                if self == Self::Boolean
                    && let Ok(value) = Type::Bool.parse(&text)
                {
                    return output.push_str(&(value != Value::Integer(0)).to_string());
                }
                self.iso_timestamp(&text).map_or_else(|| text.into(), Into::into)
            }
            _ => Value::from(value).to_json(),
        };
        output.push_str(&json.to_string());
    }

    /// A stored timestamp in the ISO 8601 form that JavaScript parses.
    fn iso_timestamp(self, text: &str) -> Option<String> {
        let Self::Canonical(of @ (Type::Timestamp | Type::Timestamptz)) = self else {
            return None;
        };
        let zone = if of == Type::Timestamptz { "Z" } else { "" };
        Some(of.format_datetime(of.parse_datetime(text, true)?).replace(' ', "T") + zone)
    }
}

/// The value of text that is a number. It fails rather than round.
pub fn number(text: &str) -> Result<Option<Value>> {
    if !text.parse().is_ok_and(f64::is_finite) {
        return Ok(None);
    }
    let inexact =
        || Error::new("22003", format!("{text:.40} cannot be stored exactly: round it to 15 digits"));
    numbers::to_value(text).map(Some).ok_or_else(inexact)
}

pub fn boolean(text: &str) -> Option<Value> {
    match text {
        "true" | "1" => Some(Value::Integer(1)),
        "false" | "0" => Some(Value::Integer(0)),
        _ => None,
    }
}

/// The SQL value of a JSON scalar. Any other input remains text.
pub fn scalar(json: &str) -> Result<Value> {
    let text = || Value::Text(serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()));
    Ok(number(json)?.or_else(|| boolean(json)).unwrap_or_else(text))
}

pub fn json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
