//! Converts text to the value that a type stores.

use super::Type;
use crate::{Error, Value};

impl Type {
    /// Converts text in PostgreSQL's format to the stored value.
    pub fn parse(self, text: &str) -> Result<Value, Error> {
        let trimmed = text.trim_ascii();
        let value = match self {
            Self::Text => Some(Value::Text(text.into())),
            Self::Int4 => trimmed
                .parse::<i32>()
                .ok()
                .map(|number| Value::Integer(number.into())),
            Self::Int8 => trimmed.parse().ok().map(Value::Integer),
            Self::Float8 => trimmed.parse().ok().map(Value::real).transpose()?,
            Self::Numeric(_) => Some(numeric(trimmed)?),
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

    /// Like [`Self::parse`], but a timestamp may also be an integer, such as a Unix time.
    pub fn parse_allowing_unix_time(self, text: &str) -> Result<Value, Error> {
        match (self, text.trim_ascii().parse()) {
            (Self::Timestamp | Self::Timestamptz, Ok(number)) => Ok(Value::Integer(number)),
            _ => self.parse(text),
        }
    }

    /// The error for input that the type cannot represent.
    pub fn invalid(self, input: &str) -> Error {
        Error::new(
            "22P02",
            format!("invalid input for type {}: \"{input:.60}\"", self.name()),
        )
    }
}

impl Value {
    /// A float. Rejects NaN.
    pub fn real(number: f64) -> Result<Self, Error> {
        match number.is_nan() {
            true => Err(Error::new(
                "22003",
                "NaN is not supported, because SQLite would store it as NULL",
            )),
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
    let bytes = hex::decode(text.replace(['-', '{', '}'], ""))
        .ok()
        .filter(|bytes| bytes.len() == 16)?;
    Some(
        [0..4, 4..6, 6..8, 8..10, 10..16]
            .map(|part| hex::encode(&bytes[part]))
            .join("-"),
    )
}

/// Rejects a number that storage would round.
fn numeric(text: &str) -> Result<Value, Error> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if let Some(integer) = whole
        .parse()
        .ok()
        .filter(|_| fraction.bytes().all(|digit| digit == b'0'))
    {
        return Ok(Value::Integer(integer));
    }
    let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
    let number = number.ok_or_else(|| Type::Numeric(0).invalid(text))?;
    if significant_digits(text) != significant_digits(&number.to_string()) {
        let message = "the number cannot be stored exactly: round it to 15 digits, or use text";
        return Err(Error::new("22003", message));
    }
    Ok(Value::Real(number))
}

fn significant_digits(text: &str) -> String {
    let mantissa = text
        .chars()
        .take_while(|character| !matches!(character, 'e' | 'E'));
    mantissa
        .filter(char::is_ascii_digit)
        .collect::<String>()
        .trim_matches('0')
        .into()
}
