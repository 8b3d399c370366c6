//! Converts between SQLite values, JSON and URL text, according to a column's declared type.

use crate::Result;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use stead_database::rusqlite::types::ValueRef;
use stead_database::{Error, Type, Value};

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
    pub fn of(declared_type: &str) -> Self {
        match Type::of_column(declared_type) {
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

    /// Parses a value from a URL or from a JSON string.
    pub fn parse(self, text: &str, column: &str) -> Result<Value> {
        self.parse_declared(text, column, "")
    }

    fn parse_declared(self, text: &str, column: &str, declared: &str) -> Result<Value> {
        let in_column =
            |error: Error| Error::new(&error.sqlstate, format!("Column \"{column}\": {}", error.message));
        let (value, expected) = match self {
            Self::Integer => (text.parse().ok().map(Value::Integer), "a 64-bit integer"),
            Self::Real => (number(text), "a number"),
            Self::Boolean => (boolean(text), "true or false"),
            Self::Blob => {
                let bytes = text
                    .strip_prefix("\\x")
                    .and_then(|digits| hex::decode(digits).ok());
                (bytes.map(Value::Blob), "\\x followed by hexadecimal digits")
            }
            Self::Canonical(of) => return of.parse_for_column(text, declared).map_err(in_column),
            Self::Json => return Type::Json.parse_for_column(text, declared).map_err(in_column),
            Self::Text | Self::Any => return Ok(Value::Text(text.into())),
        };
        value.ok_or_else(|| {
            let message = format!("Invalid value {text:.60} for column \"{column}\": expected {expected}");
            Error::new("22P02", message)
        })
    }

    /// Converts a well-formed JSON value, within the limits of the `declared` type. A filter has none.
    pub fn parse_json(self, json: &str, column: &str, declared: &str) -> Result<Value> {
        match self {
            _ if json == "null" => Ok(Value::Null),
            Self::Json => self.parse_declared(json, column, declared),
            Self::Any => Ok(scalar(json)),
            _ if json.starts_with('"') => match serde_json::from_str::<String>(json) {
                Ok(text) => self.parse_declared(&text, column, declared),
                Err(error) => Err(Error::new(
                    "22P02",
                    format!("Invalid string for column \"{column}\": {error}"),
                )),
            },
            _ => self.parse_declared(json, column, declared),
        }
    }

    /// Appends a value as JSON. A stored value that does not have the declared type keeps its own type.
    pub fn write(self, value: ValueRef<'_>, output: &mut String) {
        let json = match (self, value) {
            (Self::Boolean, ValueRef::Integer(number)) => (number != 0).into(),
            (_, ValueRef::Text(bytes)) => {
                let text = String::from_utf8_lossy(bytes);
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
        Some(
            of.format_datetime(of.parse_datetime(text, true)?)
                .replace(' ', "T")
                + zone,
        )
    }
}

pub fn number(text: &str) -> Option<Value> {
    let real = || {
        text.parse()
            .ok()
            .filter(|real: &f64| real.is_finite())
            .map(Value::Real)
    };
    text.parse().ok().map(Value::Integer).or_else(real)
}

pub fn boolean(text: &str) -> Option<Value> {
    match text {
        "true" | "1" => Some(Value::Integer(1)),
        "false" | "0" => Some(Value::Integer(0)),
        _ => None,
    }
}

/// The SQL value of a JSON scalar. Any other input remains text.
pub fn scalar(json: &str) -> Value {
    let text = || Value::Text(serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()));
    number(json).or_else(|| boolean(json)).unwrap_or_else(text)
}

pub fn json_string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
