//! Converts parameters, `COPY` fields and the operands of casts to stored values.

use super::{Type, datetime, encode, numeric};
use stead_database::{Error, Value};

pub fn utf8(bytes: &[u8]) -> Result<&str, Error> {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| Error::new("22021", "invalid byte sequence for encoding \"UTF8\""))
}

pub fn decode(bytes: &[u8], of: Type, binary: bool) -> Result<Value, Error> {
    if !binary {
        return parse(utf8(bytes)?, of);
    }
    let invalid = || {
        Error::new(
            "22P03",
            format!("invalid or out-of-range binary value for type {}", of.postgres()),
        )
    };
    let integer = || match bytes.len() {
        2 | 4 | 8 => Some(
            bytes[1..]
                .iter()
                .fold(i64::from(bytes[0] as i8), |sum, &byte| sum << 8 | i64::from(byte)),
        ),
        _ => None,
    };
    match (of, bytes) {
        (Type::Text | Type::Json, text) | (Type::Jsonb, [1, text @ ..]) => parse(utf8(text)?, of),
        (Type::Bytea, _) => Ok(Value::Blob(bytes.into())),
        (Type::Bool, [byte]) => Ok(Value::Integer((*byte != 0).into())),
        (Type::Int4 | Type::Int8, _) => integer().map(Value::Integer).ok_or_else(invalid),
        (Type::Float8, &[a, b, c, d]) => real(f32::from_be_bytes([a, b, c, d]).into()),
        (Type::Float8, _) => real(f64::from_be_bytes(bytes.try_into().map_err(|_| invalid())?)),
        (Type::Numeric(_), _) => numeric::parse(&numeric::from_binary(bytes).ok_or_else(invalid)?),
        (Type::Uuid, _) if bytes.len() == 16 => Ok(Value::Text(format_uuid(bytes))),
        (Type::Date | Type::Time | Type::Timestamp | Type::Timestamptz, _) => {
            let moment = integer().and_then(|number| datetime::from_number(number, of));
            Ok(Value::Text(datetime::format(moment.ok_or_else(invalid)?, of)))
        }
        _ => Err(invalid()),
    }
}

/// Parses PostgreSQL's text format.
pub(super) fn parse(text: &str, of: Type) -> Result<Value, Error> {
    let trimmed = text.trim_ascii();
    let value = match of {
        Type::Text => Some(Value::Text(text.into())),
        Type::Int4 => trimmed
            .parse::<i32>()
            .ok()
            .map(|number| Value::Integer(number.into())),
        Type::Int8 => trimmed.parse().ok().map(Value::Integer),
        Type::Float8 => trimmed.parse().ok().map(real).transpose()?,
        Type::Numeric(_) => Some(numeric::parse(trimmed)?),
        Type::Bool => match trimmed.to_ascii_lowercase().as_str() {
            "t" | "true" | "y" | "yes" | "on" | "1" => Some(Value::Integer(1)),
            "f" | "false" | "n" | "no" | "off" | "0" => Some(Value::Integer(0)),
            _ => None,
        },
        Type::Bytea => match text.strip_prefix("\\x") {
            Some(digits) => hex::decode(digits).ok().map(Value::Blob),
            // A backslash would start the old escape format.
            None => (!text.contains('\\')).then(|| Value::Blob(text.into())),
        },
        Type::Json | Type::Jsonb => is_json(text).then(|| Value::Text(text.into())),
        Type::Uuid => parse_uuid(trimmed).map(|bytes| Value::Text(format_uuid(&bytes))),
        Type::Date | Type::Time | Type::Timestamp | Type::Timestamptz => {
            let moment = datetime::parse(trimmed, of, of == Type::Timestamptz);
            moment.map(|moment| Value::Text(datetime::format(moment, of)))
        }
    };
    value.ok_or_else(|| of.invalid(text))
}

pub fn cast(value: Value, to: Type) -> Result<Value, Error> {
    match (value, to) {
        (Value::Null, _) => Ok(Value::Null),
        (blob @ Value::Blob(_), Type::Bytea) => Ok(blob),
        (Value::Integer(number), Type::Bool) => Ok(Value::Integer((number != 0).into())),
        (Value::Real(number), Type::Int4 | Type::Int8) => parse(&number.round().to_string(), to),
        (Value::Real(number), Type::Numeric(scale @ 1..)) => {
            let factor = 10_f64.powi(scale.min(15).into());
            real(
                Some((number * factor).round() / factor)
                    .filter(|rounded| rounded.is_finite())
                    .unwrap_or(number),
            )
        }
        // A float, so that dividing it does not truncate.
        (Value::Integer(number), Type::Numeric(_)) if number.unsigned_abs() <= 1 << 53 => real(number as f64),
        (Value::Text(text), _) => parse(&text, to),
        (value, _) => {
            let mut text = Vec::new();
            encode(&value, Type::Text, false, &mut text).ok_or_else(|| to.invalid(""))?;
            parse(utf8(&text)?, to)
        }
    }
}

fn real(number: f64) -> Result<Value, Error> {
    match number.is_nan() {
        true => Err(Error::new(
            "22003",
            "NaN is not supported, because SQLite would store it as NULL",
        )),
        false => Ok(Value::Real(number)),
    }
}

pub(super) fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

pub(super) fn parse_uuid(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.replace(['-', '{', '}'], ""))
        .ok()
        .filter(|bytes| bytes.len() == 16)
}

pub(super) fn format_uuid(bytes: &[u8]) -> String {
    [0..4, 4..6, 6..8, 8..10, 10..16]
        .map(|part| hex::encode(&bytes[part]))
        .join("-")
}
