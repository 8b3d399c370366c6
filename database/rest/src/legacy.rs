//! The SQL functions of rolling upgrades. A plan calls them if its gateway or its primary runs a release
//! that does not translate filters.

use crate::Result;
use serde_json::Value as Json;
use stead_database::{column_key, value_text};
use stead_database::rusqlite::functions::FunctionFlags;
use stead_database::rusqlite::{self, Connection};
use stead_database::sql::{Declared, Kind};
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

/// The name of the function that applies [`key`] to a value. Its second argument names the column for errors.
pub fn key_function(of: Type) -> String {
    let found = KEYS.iter().find(|(known, _)| *known == of);
    format!("{PREFIX}{}", found.map_or("number", |(_, name)| name))
}

pub fn register(db: &Connection) -> rusqlite::Result<()> {
    // A schema must not depend on these functions, since other SQLite programs lack them.
    let flags =
        FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_DIRECTONLY;
    let failed = |error: Error| rusqlite::Error::UserFunctionError(error.message.into());
    for (of, _) in KEYS {
        db.create_scalar_function(key_function(of).as_str(), 2, flags, move |call| {
            key(of, call.get(0)?, &call.get::<String>(1)?).map_err(failed)
        })?;
    }
    db.create_scalar_function(format!("{PREFIX}text").as_str(), 2, flags, move |call| {
        let kind = Declared::of_column(&call.get::<String>(1)?).kind;
        let value = match (kind, call.get::<Value>(0)?) {
            (_, Value::Null) => return Ok(None),
            (Kind::Bool, Value::Integer(number)) => return Ok(Some((number != 0).to_string())),
            // A value of another type is printed as it is.
            (Kind::Bytea, Value::Text(text)) => return Ok(Some(text)),
            (Kind::Date | Kind::Uuid, value) => column_key(value.clone(), kind, "").unwrap_or(value),
            (_, value) => value,
        };
        value_text(value, kind).map(Some).map_err(failed)
    })
}

/// The comparison key of a stored value. An older gateway binds keys of the same form.
fn key(of: Type, value: Value, column: &str) -> Result<Value> {
    match (of, &value) {
        (_, Value::Null) => Ok(value),
        (Type::Jsonb, _) => json_key(&value).map(Value::Blob),
        (Type::Bool, Value::Integer(number)) => Ok(Value::Integer((*number != 0).into())),
        _ => column_key(value, of.into(), column),
    }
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
