//! The normal form of `jsonb`, which ignores whitespace, the order of keys and repeated keys.

use super::decimal::Decimal;
use crate::{Error, Type, Value};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

const MAX_DEPTH: usize = 64;

/// Prints a document as PostgreSQL does. With `trim`, equal numbers are printed alike too.
pub fn normalize(text: &str, trim: bool) -> Result<String, Error> {
    let mut output = String::new();
    let written = serde_json::from_str(text)
        .ok()
        .and_then(|value| write(value, trim, 0, &mut output));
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
                output.extend([
                    if index > 0 { ", " } else { "" },
                    &serde_json::to_string(&key).ok()?,
                    ": ",
                ]);
                write(value, trim, depth + 1, output)?;
            }
            output.push('}');
        }
        b'[' => {
            output.push('[');
            for (index, item) in serde_json::from_str::<Vec<&RawValue>>(text)
                .ok()?
                .into_iter()
                .enumerate()
            {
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
