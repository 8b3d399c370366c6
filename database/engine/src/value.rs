//! SQL values.

use crate::numbers;
use rusqlite::types::{Assign, FromSql, FromSqlResult, ToSql, ValueRef};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// A value of one of SQLite's storage classes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Value {
    Null,
    Integer(i64),
    Real(f64),
    Text(String),
    Blob(#[serde(with = "serde_bytes")] Vec<u8>),
}

impl Value {
    /// A blob becomes `\x` and hexadecimal digits, as in PostgreSQL. An infinite number becomes text.
    pub fn to_json(&self) -> Json {
        match self {
            Self::Null => Json::Null,
            Self::Integer(number) => (*number).into(),
            Self::Real(number) if number.is_finite() => (*number).into(),
            Self::Real(number) => if *number > 0.0 { "Infinity" } else { "-Infinity" }.into(),
            Self::Text(text) => text.as_str().into(),
            Self::Blob(bytes) => format!("\\x{}", hex::encode(bytes)).into(),
        }
    }

    /// A boolean becomes 0 or 1. An array or object becomes JSON text, and so does a marked number that
    /// neither an integer nor a float holds.
    pub fn from_json(json: &Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(value) => Self::Integer((*value).into()),
            Json::Number(number) => {
                number.as_i64().map(Self::Integer).or(number.as_f64().map(Self::Real)).unwrap_or(Self::Null)
            }
            Json::String(text) => match numbers::digits(text) {
                Some(digits) => numbers::to_value(digits).unwrap_or_else(|| Self::Text(digits.into())),
                None => Self::Text(text.clone()),
            },
            nested => Self::Text(numbers::restore(&nested.to_string()).into_owned()),
        }
    }

    /// The approximate memory that it uses.
    pub fn size(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Text(text) => text.len(),
                Self::Blob(bytes) => bytes.len(),
                _ => 0,
            }
    }
}

/// Text that is not UTF-8 becomes a blob, so that no byte is lost.
impl From<ValueRef<'_>> for Value {
    fn from(value: ValueRef<'_>) -> Self {
        match value {
            ValueRef::Null => Self::Null,
            ValueRef::Integer(number) => Self::Integer(number),
            ValueRef::Real(number) => Self::Real(number),
            ValueRef::Text(bytes) => String::from_utf8(bytes.to_vec())
                .map_or_else(|error| Self::Blob(error.into_bytes()), Self::Text),
            ValueRef::Blob(bytes) => Self::Blob(bytes.to_vec()),
        }
    }
}

impl FromSql for Value {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        Ok(value.into())
    }
}

impl ToSql for Value {
    fn to_sql(&self, target: Assign) -> rusqlite::Result<()> {
        let value = match self {
            Self::Null => ValueRef::Null,
            Self::Integer(number) => ValueRef::Integer(*number),
            Self::Real(number) => ValueRef::Real(*number),
            Self::Text(text) => ValueRef::Text(text.as_bytes()),
            Self::Blob(bytes) => ValueRef::Blob(bytes),
        };
        value.to_sql(target)
    }
}
