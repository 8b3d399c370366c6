//! The normal form of `jsonb`, which ignores whitespace, the order of keys and repeated keys.

use super::decimal::Decimal;
use crate::{Error, Type, Value};
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

const MAX_DEPTH: usize = 64;

/// Prints a document as PostgreSQL does. With `trim`, equal numbers are printed alike too.
pub fn normalize(text: &str, trim: bool) -> Result<String, Error> {
    let mut output = String::new();
    let written = serde_json::from_str(text).ok().and_then(|value| write(value, trim, 0, &mut output));
    written.map(|()| output).ok_or_else(|| Type::Jsonb.invalid(text))
}

fn write(value: &RawValue, trim: bool, depth: usize, output: &mut String) -> Option<()> {
    let text = (depth <= MAX_DEPTH).then(|| value.get())?;
    match text.as_bytes().first()? {
        b'{' => {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
            let mut members: Vec<_> = members.into_iter().collect();
            members.sort_by_key(|(key, _)| key.len());
            output.push('{');
            for (index, (key, value)) in members.into_iter().enumerate() {
                output.extend([if index > 0 { ", " } else { "" }, &serde_json::to_string(&key).ok()?, ": "]);
                write(value, trim, depth + 1, output)?;
            }
            output.push('}');
        }
        b'[' => {
            output.push('[');
            for (index, item) in serde_json::from_str::<Vec<&RawValue>>(text).ok()?.into_iter().enumerate() {
                output.push_str(if index > 0 { ", " } else { "" });
                write(item, trim, depth + 1, output)?;
            }
            output.push(']');
        }
        b'"' => *output += &serde_json::to_string(&serde_json::from_str::<String>(text).ok()?).ok()?,
        b't' | b'f' | b'n' => *output += text,
        _ => {
            let number = Decimal::parse(text)?;
            *output += &if trim { number.trimmed() } else { number }.to_string();
        }
    }
    (output.len() <= crate::MAX_VALUE_BYTES).then_some(())
}

/// PostgreSQL's `->>`, applied to the result of `->`.
pub fn unquote(text: &str) -> Result<Value, Error> {
    match serde_json::from_str::<Option<String>>(text) {
        Ok(text) => Ok(text.map_or(Value::Null, Value::Text)),
        Err(_) => normalize(text, false).map(Value::Text),
    }
}

/// Finds the last member of an object that has this key. Scans call it for every row, so it builds no map.
struct LastMember<'a>(&'a str);

/// A key, which is copied only if it has escapes.
#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> Visitor<'de> for LastMember<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some((key, value)) = members.next_entry::<Key<'de>, &'de RawValue>()? {
            if key.0 == self.0 {
                found = Some(value);
            }
        }
        Ok(found)
    }
}

/// PostgreSQL's `->`. It keeps the member's text, and takes the last of repeated keys.
pub fn member(document: &str, key: &Value, is_jsonb: bool) -> Result<Value, Error> {
    let invalid = |_: serde_json::Error| Type::Json.invalid(document);
    let document = document.trim_ascii();
    let found = match key {
        Value::Text(key) if document.starts_with('{') => {
            let mut parser = serde_json::Deserializer::from_str(document);
            (&mut parser).deserialize_map(LastMember(key)).map_err(invalid)?.map(RawValue::get)
        }
        Value::Integer(index) if document.starts_with('[') => {
            let items: Vec<&RawValue> = serde_json::from_str(document).map_err(invalid)?;
            let index = if *index < 0 { index + items.len() as i64 } else { *index };
            usize::try_from(index).ok().and_then(|index| items.get(index).copied()).map(RawValue::get)
        }
        Value::Integer(0 | -1) if is_jsonb && !document.starts_with('{') => Some(document),
        _ => None,
    };
    Ok(found.map_or(Value::Null, |text| Value::Text(text.into())))
}

/// Turns a member of a `json` value into a string, so that [`unquote`] returns it as it was written.
pub fn verbatim(member: &str) -> String {
    match member.starts_with('"') || member == "null" {
        true => member.into(),
        false => serde_json::Value::from(member).to_string(),
    }
}

pub fn array_length(text: &str) -> Result<Value, Error> {
    let items = serde_json::from_str::<Vec<&RawValue>>(text);
    let items = items.map_err(|_| Error::invalid("cannot get the length of a value that is not an array"))?;
    Ok(Value::Integer(items.len() as i64))
}
