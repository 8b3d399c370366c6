//! Converts values between types. The analysis calls it for literals, and SQLite for all other values.

use super::decimal::{Decimal, Rounding};
use super::interval::Interval;
use super::{json, math, out_of_range, temporal, variants};
use crate::sql::types::{Declared, Kind, Variant};
use crate::{Error, Type, Value};

/// The reason for a conversion.
#[derive(Clone, Copy, PartialEq)]
pub enum Purpose {
    /// An explicit cast. It shortens text, and returns a numeric as text with all its digits.
    Cast,
    /// Storing in a column. It fails rather than lose a digit or a character that the column should keep.
    Assign,
    /// A comparison, or a branch of a conditional. It keeps the digits of a numeric that no column could
    /// store.
    Compare,
}

/// Converts a value of type `from`.
pub fn convert(value: Value, from: Kind, to: Declared, purpose: Purpose) -> Result<Value, Error> {
    if to.variant != Variant::Plain && value != Value::Null {
        return variants::convert(value, from, to, purpose);
    }
    let value = match &value {
        // This is the result of `strftime('%s')`. A shorter number could be a date without hyphens.
        Value::Text(text)
            if to.kind.is_timestamp() && matches!(from, Kind::Any | Kind::Text) && text.len() > 8 =>
        {
            text.parse().map_or(value, Value::Integer)
        }
        _ => value,
    };
    let is_number = matches!(value, Value::Integer(_) | Value::Real(_));
    match (to.kind, value) {
        (Kind::Any | Kind::Unknown, value) | (_, value @ Value::Null) => Ok(value),
        (Kind::Text, value @ Value::Blob(_)) if purpose != Purpose::Cast && from.is_open() => Ok(value),
        (Kind::Text, value) => limit(value_text(value, from)?, to, purpose),
        (Kind::Int4 | Kind::Int8, value) => match integer(&value, from)? {
            number if to.kind == Kind::Int4 && purpose == Purpose::Cast && i32::try_from(number).is_err() => {
                Err(out_of_range("integer"))
            }
            number => Ok(Value::Integer(number)),
        },
        (Kind::Numeric(_), value) => numeric(&value, from, to, purpose),
        (Kind::Float, value) => Value::real(math::float(&value)?),
        (Kind::Bool, Value::Integer(number)) if purpose == Purpose::Cast || matches!(number, 0 | 1) => {
            Ok(Value::Integer((number != 0).into()))
        }
        // A blob in a JSON column is SQLite's binary JSON.
        (Kind::Bytea | Kind::Json | Kind::Jsonb, value @ Value::Blob(_)) => Ok(value),
        (Kind::Uuid, Value::Blob(bytes)) if purpose == Purpose::Assign && bytes.len() == 16 => {
            Ok(Value::Blob(bytes))
        }
        (Kind::Uuid, Value::Blob(bytes)) => Type::Uuid.parse(&hex::encode(bytes)),
        // SQLite applications store Unix times and seconds, and expect to read them back.
        (Kind::Timestamp | Kind::Timestamptz | Kind::Interval, value)
            if is_number && purpose == Purpose::Assign =>
        {
            Ok(value)
        }
        (Kind::Interval, value) => Interval::of(&value).map(Value::from),
        (Kind::Time, value) if from == Kind::Interval => {
            let midnight = Value::Text("00:00:00".into());
            let time = temporal::apply("+", (&midnight, Kind::Time), (&value, from))?;
            convert(time, Kind::Time, to, purpose)
        }
        (kind, value) if kind.is_temporal() => {
            let moment = match &value {
                Value::Text(_) if from.has_date() => temporal::moment(&value, from)?,
                _ if from.is_timestamp() => temporal::moment(&value, from)?,
                Value::Text(text) => {
                    let of = kind.stored().unwrap_or(Type::Timestamp);
                    let moment = of.parse_datetime(text.trim_ascii(), kind == Kind::Timestamptz);
                    moment.ok_or_else(|| of.invalid(text))?
                }
                _ if kind.is_timestamp() && purpose == Purpose::Compare => temporal::moment(&value, kind)?,
                _ => return Err(invalid(&value, kind)),
            };
            Ok(temporal::store(temporal::round(moment, to.size.unwrap_or(6))?, kind))
        }
        // The column's affinity stores a top-level number as an integer or a float.
        (Kind::Json | Kind::Jsonb, Value::Text(text))
            if purpose == Purpose::Assign && text.trim_ascii().parse::<f64>().is_ok() =>
        {
            Type::Json.parse(&text).and_then(|value| Type::Numeric(0).parse(&text).map(|_| value))
        }
        (kind, value) => kind.stored().unwrap_or(Type::Text).parse(&value_text(value, Kind::Any)?),
    }
}

fn invalid(value: &Value, kind: Kind) -> Error {
    kind.stored().unwrap_or(Type::Text).invalid(&value.to_json().to_string())
}

fn integer(value: &Value, from: Kind) -> Result<i64, Error> {
    let number = match value {
        Value::Integer(number) => Some(*number),
        Value::Real(number) if from == Kind::Float => {
            let range = i64::MIN as f64..i64::MAX as f64;
            Some(number.round_ties_even()).filter(|number| range.contains(number)).map(|number| number as i64)
        }
        Value::Text(text) if !from.is_numeric() && from != Kind::Jsonb => {
            Some(Type::Int8.parse_integer(text)?)
        }
        Value::Blob(_) if !from.is_numeric() => return Err(invalid(value, Kind::Int8)),
        _ => Decimal::of(value)?.to_integer(),
    };
    number.ok_or_else(|| out_of_range("bigint"))
}

fn numeric(value: &Value, from: Kind, to: Declared, purpose: Purpose) -> Result<Value, Error> {
    let mut number = match value {
        Value::Real(number) if from == Kind::Float => Decimal::of_float(*number)?,
        Value::Blob(_) if !from.is_numeric() => return Err(invalid(value, to.kind)),
        _ => Decimal::of(value)?.padded(from.scale().into()),
    };
    if let Some(precision) = to.size {
        number = number.round(to.kind.scale().into(), Rounding::Nearest);
        if !number.fits(precision) {
            let message = format!("numeric field overflow: {:.40} does not fit {to}", number.to_string());
            return Err(Error::new("22003", message));
        }
    }
    match purpose {
        Purpose::Cast => Ok(Value::Text(number.to_string())),
        Purpose::Compare => Ok(number.to_value()),
        Purpose::Assign => number.to_stored().ok_or_else(|| {
            let advice = "round it to 15 digits, or declare a scale";
            Error::new("22003", format!("{:.40} cannot be stored exactly: {advice}", number.to_string()))
        }),
    }
}

/// The text that PostgreSQL prints. A stored value that does not have its column's type is printed as it is.
pub fn value_text(value: Value, from: Kind) -> Result<String, Error> {
    if let Kind::Numeric(scale) = from
        && let Ok(number) = Decimal::of(&value)
    {
        return Ok(number.padded(scale.into()).to_string());
    }
    Ok(match (from, canonical(value, from)) {
        (Kind::Bool, Value::Integer(number @ (0 | 1))) => (number == 1).to_string(),
        (Kind::Timestamptz, Value::Text(text)) if Type::Timestamptz.parse(&text).is_ok() => text + "+00",
        (Kind::Jsonb, Value::Text(text)) => json::normalize(&text, false).unwrap_or(text),
        (_, Value::Text(text)) => text,
        (_, Value::Null) => String::new(),
        (_, Value::Integer(number)) => number.to_string(),
        (_, Value::Blob(bytes)) => format!("\\x{}", hex::encode(bytes)),
        (_, Value::Real(number)) => float_text(number),
    })
}

/// The shortest text that identifies a float, in PostgreSQL's format.
pub fn float_text(number: f64) -> String {
    shortest_text(number, 1e15)
}

/// A magnitude of `limit` or more has an exponent.
pub fn shortest_text(number: f64, limit: f64) -> String {
    match number.abs() {
        f64::INFINITY => format!("{}Infinity", if number < 0.0 { "-" } else { "" }),
        size if size == 0.0 || (1e-4..limit).contains(&size) => number.to_string(),
        _ => {
            let text = format!("{number:e}");
            let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
            format!("{digits}e{:+03}", exponent.parse::<i32>().unwrap_or(0))
        }
    }
}

fn limit(mut text: String, to: Declared, purpose: Purpose) -> Result<Value, Error> {
    if let Some((end, _)) = to.size.and_then(|size| text.char_indices().nth(size as usize)) {
        if purpose != Purpose::Cast && text[end..].bytes().any(|byte| byte != b' ') {
            return Err(Error::new("22001", format!("value too long for type {to}")));
        }
        text.truncate(end);
    }
    Ok(Value::Text(text))
}

/// The canonical spelling of a stored value. It loses nothing, so numbers and invalid values stay as they
/// are.
pub fn canonical(value: Value, kind: Kind) -> Value {
    let canonical = match (kind, &value) {
        (Kind::Date | Kind::Time | Kind::Timestamp | Kind::Timestamptz, Value::Text(_)) => {
            temporal::moment(&value, kind).ok().map(|moment| {
                let has_time = kind == Kind::Date && moment.time() != jiff::civil::Time::midnight();
                temporal::store(moment, if has_time { Kind::Timestamp } else { kind })
            })
        }
        (Kind::Bool | Kind::Uuid | Kind::Bytea, Value::Text(_)) => {
            convert(value.clone(), kind, kind.into(), Purpose::Compare).ok()
        }
        _ => None,
    };
    canonical.unwrap_or(value)
}

/// A stored value in the form that comparisons use. It fails if the value does not have the type.
pub fn comparable(value: Value, kind: Kind) -> Result<Value, Error> {
    match (kind, &value) {
        (_, Value::Null) => Ok(value),
        (Kind::Numeric(_), _) => Ok(Value::Text(Decimal::of(&value)?.sort_key())),
        (Kind::Interval, _) => Ok(Value::Text(Decimal::new(Interval::of(&value)?.length(), 0).sort_key())),
        (Kind::Json | Kind::Jsonb, _) => {
            json::normalize(&value_text(value, Kind::Any)?, true).map(Value::Text)
        }
        (Kind::Date, Value::Integer(_) | Value::Real(_)) => {
            temporal::moment(&value, kind).map(|moment| temporal::store(moment, Kind::Timestamp))
        }
        _ => convert(value, kind, kind.into(), Purpose::Compare),
    }
}
