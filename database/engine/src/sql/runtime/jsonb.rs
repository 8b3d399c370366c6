//! PostgreSQL's rules for storing and ordering JSON values.

use super::convert::{self, Purpose};
use super::decimal::Decimal;
use super::json::normalize;
use crate::sql::Kind;
use crate::{Error, Type, Value};
use serde_json::value::RawValue;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Converts a valid document.
pub fn convert(mut text: String, from: Kind, to: Kind, purpose: Purpose) -> Result<Value, Error> {
    if from == Kind::Jsonb || to == Kind::Jsonb {
        let limits = "jsonb with very deep nesting, a huge number or a lone surrogate is not supported";
        text = normalize(&text, false).map_err(|_| Error::new("0A000", limits))?;
        if text.split("\\\\").any(|part| part.contains("\\u0000")) {
            return Err(Error::new("22P05", "jsonb cannot contain \\u0000"));
        }
    }
    // The column's affinity stores a top-level number as a number, which loses its spelling.
    if purpose == Purpose::Assign && text.trim_ascii().parse::<f64>().is_ok() {
        let stored = convert::value_text(Type::Numeric(0).parse(&text)?, Kind::Any)?;
        if stored != text {
            let message = format!("the JSON number {text:.40} can only be stored as {stored:.40}");
            return Err(Error::new("0A000", message));
        }
    }
    Ok(Value::Text(text))
}

/// A blob that sorts like the `jsonb` value.
pub fn sort_key(value: Value) -> Result<Value, Error> {
    // This also limits the depth.
    let text = normalize(&convert::value_text(value, Kind::Any)?, false)?;
    let mut key = Vec::new();
    // At the top level, an empty array sorts before every other value.
    if text != "[]" {
        write_key(&text, &mut key).ok_or_else(|| Type::Jsonb.invalid(&text))?;
    }
    Ok(Value::Blob(key))
}

/// The first byte ranks the JSON type. Arrays and objects sort by their size first.
fn write_key(text: &str, key: &mut Vec<u8>) -> Option<()> {
    match text.as_bytes().first()? {
        b'n' => key.push(1),
        b'"' => write_scalar(2, &serde_json::from_str::<String>(text).ok()?, key),
        b'f' | b't' => write_scalar(4, text, key),
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(text).ok()?;
            key.push(5);
            key.extend((items.len() as u32).to_be_bytes());
            for item in items {
                write_key(item.get(), key)?;
            }
        }
        b'{' => {
            let members: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
            let mut members = Vec::from_iter(members);
            members.sort_by_key(|(name, _)| name.len());
            key.push(6);
            key.extend((members.len() as u32).to_be_bytes());
            for (name, value) in members {
                write_scalar(2, &name, key);
                write_key(value.get(), key)?;
            }
        }
        _ => write_scalar(3, &Decimal::parse(text)?.sort_key(), key),
    }
    Some(())
}

fn write_scalar(rank: u8, text: &str, key: &mut Vec<u8>) {
    key.push(rank);
    key.extend(text.bytes());
    key.push(0);
}

/// A collation for decimals and normalized documents, in which 1.50 equals 1.5.
pub fn compare_unscaled(left: &str, right: &str) -> Ordering {
    unscaled(left).cmp(unscaled(right))
}

/// The bytes of a document without the trailing zeros of its fractions.
fn unscaled(text: &str) -> impl Iterator<Item = u8> {
    let mut in_string = false;
    let mut escaped = false;
    let is_numeric = |byte: &u8| byte.is_ascii_digit() || *byte == b'.';
    // Each piece is a whole number, or one other byte.
    let pieces = text.as_bytes().chunk_by(move |left, right| is_numeric(left) && is_numeric(right));
    pieces.flat_map(move |mut piece| {
        in_string ^= piece == b"\"" && !escaped;
        escaped = piece == b"\\" && !escaped;
        if !in_string && piece.contains(&b'.') {
            while let Some(shorter) = piece.strip_suffix(b"0") {
                piece = shorter;
            }
            piece = piece.strip_suffix(b".").unwrap_or(piece);
        }
        piece.iter().copied()
    })
}
