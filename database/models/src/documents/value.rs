//! Reads and orders JSON values as text, so that numbers keep their digits and unused members are not parsed.

use crate::json::MAX_DEPTH;
use crate::store::require_at_most;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::fmt;
use stead_database::{Error, numbers};

/// The types of values, in MongoDB's sort order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Null = 1,
    Number,
    String,
    Object,
    Array,
    Boolean,
}

impl Rank {
    pub fn of(json: &str) -> Self {
        match json.as_bytes().first() {
            Some(b'n') => Self::Null,
            Some(b'"') => Self::String,
            Some(b'{') => Self::Object,
            Some(b'[') => Self::Array,
            Some(b't' | b'f') => Self::Boolean,
            _ => Self::Number,
        }
    }
}

/// The members of an object in their written order, with any repeated names.
pub struct Members<'a>(pub Vec<(String, &'a str)>);

impl<'a> Members<'a> {
    /// The elements of an array are named by their indexes.
    pub fn of(json: &'a str) -> Result<Self, Error> {
        if Rank::of(json) != Rank::Array {
            return parse(json);
        }
        let named =
            elements(json)?.into_iter().enumerate().map(|(index, element)| (index.to_string(), element));
        Ok(Self(named.collect()))
    }

    /// The first member with this name, which is the one that an index holds.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.0.iter().find(|member| member.0 == name).map(|member| member.1)
    }
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, &'de RawValue>()? {
            self.0.push((name, value.get()));
        }
        Ok(self)
    }
}

pub fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, Error> {
    serde_json::from_str(json).map_err(|error| Error::invalid(format!("invalid JSON: {error}")))
}

/// The elements of an array. Other values have none.
pub fn elements(json: &str) -> Result<Vec<&str>, Error> {
    match Rank::of(json) {
        Rank::Array => Ok(parse::<Vec<&RawValue>>(json)?.into_iter().map(RawValue::get).collect()),
        _ => Ok(Vec::new()),
    }
}

/// Bytes that sort like the value, and are equal for equal values. The first is its [`Rank`].
pub fn key(json: &str) -> Result<Vec<u8>, Error> {
    let mut key = Vec::new();
    write_key(json, 0, &mut key)?;
    Ok(key)
}

fn write_key(json: &str, depth: usize, key: &mut Vec<u8>) -> Result<(), Error> {
    require_at_most(depth, MAX_DEPTH, "levels of nesting in JSON")?;
    let rank = Rank::of(json);
    key.push(rank as u8);

    match rank {
        Rank::Null => {}
        Rank::Boolean => key.push(u8::from(json == "true")),
        Rank::String => write_text(&parse::<String>(json)?, key),
        Rank::Number => {
            let too_long =
                || Error::new("22003", format!("cannot compare {json:.40}: it has too many digits"));
            write_text(&numbers::sort_key(json).ok_or_else(too_long)?, key);
        }
        Rank::Array => {
            for element in elements(json)? {
                write_key(element, depth + 1, key)?;
            }
            key.push(0);
        }
        Rank::Object => {
            // Stead does not keep the order of members, so it cannot matter.
            let mut members = Members::of(json)?.0;
            members.sort();
            for (name, value) in members {
                key.push(Rank::of(value) as u8);
                write_text(&name, key);
                write_key(value, depth + 1, key)?;
            }
            key.push(0);
        }
    }
    Ok(())
}

/// Zero ends the text. UTF-8 never uses the byte 255, so every byte can move up by one.
fn write_text(text: &str, key: &mut Vec<u8>) {
    key.extend(text.bytes().map(|byte| byte + 1));
    key.push(0);
}
