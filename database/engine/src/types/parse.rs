//! Converts text to the value that a type stores.

use super::Type;
use crate::sql::{Declared, Kind};
use crate::{Error, Value};
use std::num::IntErrorKind;

impl Type {
    /// Converts text in PostgreSQL's format to the stored value.
    pub fn parse(self, text: &str) -> Result<Value, Error> {
        let trimmed = text.trim_ascii();
        let value = match self {
            Self::Text => Some(Value::Text(text.into())),
            Self::Int4 | Self::Int8 => return self.parse_integer(text).map(Value::Integer),
            Self::Float8 => trimmed.parse().ok().map(Value::real).transpose()?,
            Self::Numeric(_) => return Declared::from(Kind::Numeric(0)).parse(trimmed),
            Self::Bool => match trimmed.to_ascii_lowercase().as_str() {
                "t" | "true" | "y" | "yes" | "on" | "1" => Some(Value::Integer(1)),
                "f" | "false" | "n" | "no" | "off" | "0" => Some(Value::Integer(0)),
                _ => None,
            },
            Self::Bytea => match text.strip_prefix("\\x") {
                Some(digits) => hex::decode(digits).ok().map(Value::Blob),
                // A backslash would start the old escape format.
                None => (!text.contains('\\')).then(|| Value::Blob(text.into())),
            },
            Self::Json | Self::Jsonb => is_json(text).then(|| Value::Text(text.into())),
            Self::Uuid => uuid(trimmed).map(Value::Text),
            Self::Date | Self::Time | Self::Timestamp | Self::Timestamptz => {
                let moment = self.parse_datetime(trimmed, self == Self::Timestamptz);
                moment.map(|moment| Value::Text(self.format_datetime(moment)))
            }
        };
        value.ok_or_else(|| self.invalid(text))
    }

    pub(crate) fn parse_integer(self, text: &str) -> Result<i64, Error> {
        let parsed = match self {
            Self::Int4 => text.trim_ascii().parse::<i32>().map(i64::from),
            _ => text.trim_ascii().parse(),
        };
        parsed.map_err(|error| match error.kind() {
            IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => {
                let name = Kind::from(self).name();
                Error::new("22003", format!("value \"{text:.60}\" is out of range for type {name}"))
            }
            _ => self.invalid(text),
        })
    }

    /// The error for input that the type cannot represent.
    pub fn invalid(self, input: &str) -> Error {
        Error::new("22P02", format!("invalid input for type {}: \"{input:.60}\"", Kind::from(self).name()))
    }
}

impl Value {
    /// A float. Rejects NaN.
    pub fn real(number: f64) -> Result<Self, Error> {
        match number.is_nan() {
            true => Err(Error::new("22003", "NaN is not supported, because SQLite would store it as NULL")),
            false => Ok(Self::Real(number)),
        }
    }
}

/// SQLite stores a top-level number as a number, so it must be finite.
fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
        && !text.trim_ascii().parse().is_ok_and(f64::is_infinite)
}

fn uuid(text: &str) -> Option<String> {
    let bytes = hex::decode(text.replace(['-', '{', '}'], "")).ok().filter(|bytes| bytes.len() == 16)?;
    Some([0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex::encode(&bytes[part])).join("-"))
}
