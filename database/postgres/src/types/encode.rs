//! Converts stored values to PostgreSQL's text and binary formats.

use super::{Type, datetime, numeric};
use std::io::Write;
use stead_database::Value;
use stead_database::sql::value_text;
use stead_database::sql::{Interval, Kind, float_text};

/// Appends a value that is not NULL. Returns `None` if the type cannot represent it exactly.
pub fn encode(value: &Value, of: Type, binary: bool, out: &mut Vec<u8>) -> Option<()> {
    match (of, value) {
        (Type::Int4, Value::Integer(number)) if binary => {
            out.extend(i32::try_from(*number).ok()?.to_be_bytes())
        }
        (Type::Int8, Value::Integer(number)) if binary => out.extend(number.to_be_bytes()),
        (Type::Int4 | Type::Int8 | Type::Text, Value::Integer(number)) => write!(out, "{number}").ok()?,
        (Type::Int4 | Type::Int8, Value::Real(number)) if number.fract() == 0.0 && number.abs() < 9e18 => {
            encode(&Value::Integer(*number as i64), of, binary, out)?
        }
        (Type::Float8, Value::Real(number)) if binary => out.extend(number.to_be_bytes()),
        (Type::Float8 | Type::Text, Value::Real(number)) => out.extend(float_text(*number).bytes()),
        (Type::Float8, Value::Integer(number)) if *number as f64 as i128 == i128::from(*number) => {
            encode(&Value::Real(*number as f64), of, binary, out)?
        }
        (Type::Text, Value::Text(text)) if !text.contains('\0') => out.extend(text.as_bytes()),
        (Type::Bytea, Value::Blob(bytes)) if binary => out.extend(bytes),
        (Type::Bytea | Type::Text, Value::Blob(bytes)) => write!(out, "\\x{}", hex::encode(bytes)).ok()?,
        (Type::Bool, Value::Integer(number @ (0 | 1))) if binary => out.push(*number as u8),
        (Type::Bool, Value::Integer(number @ (0 | 1))) => out.push(b"ft"[*number as usize]),
        // A literal such as 'true' or '\x00' is stored as text.
        (Type::Bool | Type::Bytea, Value::Text(text)) => encode(&of.parse(text).ok()?, of, binary, out)?,
        (Type::Numeric(scale), _) => {
            let text = numeric::format(value, scale)?;
            out.extend(if binary { numeric::to_binary(&text) } else { text.into() });
        }
        (Type::Json | Type::Jsonb, _) => {
            let valid = match value {
                Value::Text(text) => of.parse(text).is_ok(),
                Value::Real(number) => number.is_finite(),
                other => matches!(other, Value::Integer(_)),
            };
            out.extend((binary && of == Type::Jsonb).then_some(1));
            let stored = value_text(valid.then_some(value)?.clone(), Kind::Any).ok()?;
            // Other interfaces store `jsonb` as it was written.
            out.extend(value_text(Value::Text(stored), of.into()).ok()?.bytes());
        }
        (Type::Uuid, Value::Text(text)) => match of.parse(text).ok()? {
            Value::Text(uuid) if binary => out.extend(hex::decode(uuid.replace('-', "")).ok()?),
            uuid => encode(&uuid, Type::Text, false, out)?,
        },
        (Type::Uuid, Value::Blob(bytes)) => encode(&Value::Text(hex::encode(bytes)), of, binary, out)?,
        (Type::Date | Type::Time | Type::Timestamp | Type::Timestamptz, Value::Text(text)) => {
            let moment = of.parse_datetime(text, of != Type::Date)?;
            if of == Type::Date && moment.time() != jiff::civil::Time::midnight() {
                return None;
            }
            let zone = if of == Type::Timestamptz { "+00" } else { "" };
            match binary {
                true => out.extend(datetime::to_binary(moment, of)),
                false => write!(out, "{}{zone}", of.format_datetime(moment)).ok()?,
            }
        }
        _ => return None,
    }
    Some(())
}

pub fn encode_interval(value: &Value, binary: bool, out: &mut Vec<u8>) -> Option<()> {
    let interval = Interval::of(value).ok()?;
    if !binary {
        return write!(out, "{interval}").ok();
    }
    out.extend(interval.micros.to_be_bytes());
    out.extend([interval.days, interval.months].into_iter().flat_map(i32::to_be_bytes));
    Some(())
}
