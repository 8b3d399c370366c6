//! The SQL functions of compiled queries. They let a stored value count as a value of its column's type,
//! however an imported SQLite file or an SQL statement has spelled it.

use crate::Result;
use serde_json::Value as Json;
use stead_database::rusqlite::functions::FunctionFlags;
use stead_database::rusqlite::{self, Connection};
use stead_database::{Error, Type, Value};

pub const PREFIX: &str = "stead_rest_";
/// The types that have a key function, with the function's name.
const KEYS: [(Type, &str); 8] = [
    (Type::Bool, "boolean"),
    (Type::Float8, "number"),
    (Type::Jsonb, "json"),
    (Type::Uuid, "uuid"),
    (Type::Date, "date"),
    (Type::Time, "time"),
    (Type::Timestamp, "timestamp"),
    (Type::Timestamptz, "timestamptz"),
];
/// The start of the year 10000.
const MAX_UNIX_SECONDS: f64 = 253_402_300_800.0;

/// The name of the function that applies [`key`] to a value. Its second argument names the column for errors.
pub fn key_function(of: Type) -> String {
    let found = KEYS.iter().find(|(known, _)| *known == of);
    format!("{PREFIX}{}", found.map_or("number", |(_, name)| name))
}

pub fn register(db: &Connection) -> rusqlite::Result<()> {
    // A schema must not depend on these functions, since other SQLite programs lack them.
    let flags =
        FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_DIRECTONLY;
    for (of, _) in KEYS {
        db.create_scalar_function(key_function(of).as_str(), 2, flags, move |call| {
            key(of, call.get(0)?).map_err(|error| {
                let column = call.get::<String>(1).unwrap_or_default();
                let message = format!(
                    "Column \"{column}\" holds a value of another type: {}",
                    error.message
                );
                rusqlite::Error::UserFunctionError(message.into())
            })
        })?;
    }
    db.create_scalar_function(format!("{PREFIX}text").as_str(), 2, flags, |call| {
        let of = Type::of_column(&call.get::<String>(1)?).unwrap_or(Type::Text);
        Ok(text(of, call.get(0)?))
    })
}

/// A value that SQLite compares and sorts as PostgreSQL does the type. Fails if the value does not have the
/// type.
pub fn key(of: Type, value: Value) -> Result<Value> {
    let invalid = |value: &Value| of.invalid(value.to_json().to_string().trim_matches('"'));
    let key = match (of, &value) {
        (_, Value::Null) | (Type::Float8, Value::Integer(_) | Value::Real(_)) => return Ok(value),
        (Type::Jsonb, _) => return json_key(&value).map(Value::Blob),
        (Type::Bool, Value::Integer(number)) => Some(Value::Integer((*number != 0).into())),
        (Type::Uuid, Value::Blob(bytes)) => of.parse(&hex::encode(bytes)).ok(),
        // SQLite applies the offset of a stored timestamp, and so does the response.
        (Type::Timestamp, Value::Text(text)) => Type::Timestamptz.parse(text).ok(),
        (Type::Timestamp | Type::Timestamptz, Value::Integer(number)) => unix_time(*number),
        (_, Value::Text(text)) => of.parse(text).ok(),
        _ => None,
    };
    key.ok_or_else(|| invalid(&value))
}

/// The unit is the largest that gives a valid year.
fn unix_time(number: i64) -> Option<Value> {
    let mut units = [1_000_000_000, 1_000_000, 1000, 1].into_iter();
    let nanoseconds = units.find(|unit| (number as f64 * *unit as f64).abs() < MAX_UNIX_SECONDS * 1e9)?;
    let moment = time::UtcDateTime::from_unix_timestamp_nanos(i128::from(number) * nanoseconds).ok()?;
    let moment = time::PrimitiveDateTime::new(moment.date(), moment.time());
    (moment.year() > 0).then(|| Value::Text(Type::Timestamp.format_datetime(moment)))
}

/// Text that is not JSON counts as a string, as it does in a response.
fn json_key(value: &Value) -> Result<Vec<u8>> {
    let json = match value {
        Value::Text(text) if Type::Json.parse(text).is_ok() => serde_json::from_str(text)
            .map_err(|error| Error::new("22P02", format!("the JSON value cannot be compared: {error}")))?,
        other => other.to_json(),
    };
    let mut key = Vec::new();
    // PostgreSQL puts an empty array at the top level before all other values.
    if !json.as_array().is_some_and(Vec::is_empty) {
        append_json(&json, &mut key);
    }
    key.push(0);
    Ok(key)
}

/// The order is null, strings, numbers, booleans, arrays and objects. Containers compare their sizes first.
fn append_json(json: &Json, key: &mut Vec<u8>) {
    let append_text =
        |text: &str, key: &mut Vec<u8>| key.extend(text.bytes().map(|byte| byte + 1).chain([0]));
    match json {
        Json::Null => key.push(1),
        Json::String(text) => {
            key.push(2);
            append_text(text, key);
        }
        Json::Number(number) => {
            // The sum turns a negative zero into zero.
            let real = number.as_f64().unwrap_or_default() + 0.0;
            let bits = if real < 0.0 {
                !real.to_bits()
            } else {
                real.to_bits() | 1 << 63
            };
            let remainder = number.as_i128().map_or(0, |exact| exact - real as i128);
            key.push(3);
            key.extend(bits.to_be_bytes());
            key.extend(((remainder + 0x8000) as u16).to_be_bytes());
        }
        Json::Bool(value) => key.extend([4, u8::from(*value)]),
        Json::Array(items) => {
            key.push(5);
            key.extend((items.len() as u32).to_be_bytes());
            items.iter().for_each(|item| append_json(item, key));
        }
        Json::Object(members) => {
            key.push(6);
            key.extend((members.len() as u32).to_be_bytes());
            let mut members: Vec<_> = members.iter().collect();
            members.sort_by_key(|(name, _)| (name.len(), *name));
            for (name, value) in members {
                append_text(name, key);
                append_json(value, key);
            }
        }
    }
}

/// The text that PostgreSQL prints. The caller casts any value that this leaves unchanged.
fn text(of: Type, value: Value) -> Value {
    let with_scale = |number: String, scale: u8| {
        let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
        format!("{whole}.{fraction:0<width$}", width = scale.into())
            .trim_end_matches('.')
            .to_owned()
    };
    Value::Text(match (of, &value) {
        (Type::Bytea, Value::Blob(bytes)) => format!("\\x{}", hex::encode(bytes)),
        (Type::Numeric(scale), Value::Integer(number)) => with_scale(number.to_string(), scale),
        (Type::Numeric(scale), Value::Real(number)) if number.is_finite() => {
            with_scale(number.to_string(), scale)
        }
        (Type::Float8, Value::Real(number)) if *number == 0.0 || (1e-4..1e15).contains(&number.abs()) => {
            number.to_string()
        }
        (Type::Bytea | Type::Numeric(_) | Type::Float8, _)
        | (Type::Timestamp | Type::Timestamptz, Value::Integer(_)) => return value,
        _ => match (of, key(of, value.clone())) {
            (Type::Bool, Ok(Value::Integer(number))) => (number != 0).to_string(),
            (Type::Timestamptz, Ok(Value::Text(text))) => text + "+00",
            (_, Ok(Value::Text(text))) => text,
            _ => return value,
        },
    })
}
