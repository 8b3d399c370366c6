//! The payloads of DUMP and FUNCTION DUMP: a value in Redis's RDB format, a version and a checksum.
//!
//! Decoding accepts every encoding up to Redis 7.2. Its input is untrusted: no length is believed before its
//! bytes have been seen, and the decoded size is limited. Encoding uses the oldest format that can hold the
//! value.

mod input;
mod packed;
mod stream;
#[cfg(test)]
mod tests;

use crate::args::float;
use crate::reply::{Result, fail};
use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use input::{Input, corrupt, ensure, put_length, put_string};
use packed::Format;
use std::collections::HashSet;
pub use stream::{Consumer, Group, Stream};

/// Valkey 9. A type's number keeps its meaning in later versions.
const NEWEST_VERSION: u16 = 80;
const REDIS_5: u16 = 9;
const REDIS_7_0: u16 = 10;
const REDIS_7_2: u16 = 11;

/// The first byte of a value.
mod tag {
    pub const STRING: u8 = 0;
    pub const LIST: u8 = 1;
    pub const SET: u8 = 2;
    pub const ZSET_TEXT: u8 = 3;
    pub const HASH: u8 = 4;
    pub const ZSET: u8 = 5;
    pub const HASH_ZIPMAP: u8 = 9;
    pub const LIST_ZIPLIST: u8 = 10;
    pub const SET_INTSET: u8 = 11;
    pub const ZSET_ZIPLIST: u8 = 12;
    pub const HASH_ZIPLIST: u8 = 13;
    pub const LIST_ZIPLISTS: u8 = 14;
    pub const STREAM_1: u8 = 15;
    pub const HASH_LISTPACK: u8 = 16;
    pub const ZSET_LISTPACK: u8 = 17;
    pub const LIST_LISTPACKS: u8 = 18;
    pub const STREAM_2: u8 = 19;
    pub const SET_LISTPACK: u8 = 20;
    pub const STREAM_3: u8 = 21;
    pub const LIBRARY: u8 = 245;
}

/// A decoded collection has no duplicate names, and only a stream can be empty.
#[derive(Debug, PartialEq)]
pub enum Value {
    String(Bytes),
    List(Vec<Bytes>),
    Set(Vec<Bytes>),
    Hash(Vec<(Bytes, Bytes)>),
    SortedSet(Vec<(Bytes, f64)>),
    Stream(Stream),
}

fn checksum(bytes: &[u8]) -> [u8; 8] {
    crc_fast::checksum(CrcAlgorithm::Crc64Redis, bytes).to_le_bytes()
}

fn seal(mut body: Vec<u8>, version: u16) -> Vec<u8> {
    body.extend(version.to_le_bytes());
    body.extend(checksum(&body));
    body
}

fn unseal(payload: &Bytes) -> Result<Input> {
    match payload.split_last_chunk() {
        Some((covered @ [body @ .., low, high], sum))
            if u16::from_le_bytes([*low, *high]) <= NEWEST_VERSION && checksum(covered) == *sum =>
        {
            Ok(Input::new(payload.slice(..body.len())))
        }
        _ => fail("DUMP payload version or checksum are wrong"),
    }
}

pub fn encode(value: &Value) -> Vec<u8> {
    fn collection<T>(tag: u8, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) -> Vec<u8> {
        let mut out = vec![tag];
        put_length(&mut out, items.len() as u64);
        items.iter().for_each(|item| put(&mut out, item));
        out
    }
    let body = match value {
        Value::String(text) => {
            let mut out = vec![tag::STRING];
            put_string(&mut out, text);
            out
        }
        Value::List(items) => collection(tag::LIST, items, |out, item| put_string(out, item)),
        Value::Set(names) => collection(tag::SET, names, |out, name| put_string(out, name)),
        Value::Hash(fields) => collection(tag::HASH, fields, |out, (name, value)| {
            put_string(out, name);
            put_string(out, value);
        }),
        Value::SortedSet(members) => collection(tag::ZSET, members, |out, (name, score)| {
            put_string(out, name);
            out.extend(score.to_le_bytes());
        }),
        Value::Stream(stream) => return seal(stream.encode(), REDIS_7_2),
    };
    seal(body, REDIS_5)
}

pub fn decode(payload: &Bytes) -> Result<Value> {
    let input = &mut unseal(payload)?;
    let value = match input.byte()? {
        tag::STRING => Value::String(input.element()?),
        tag::LIST => Value::List(input.repeat(Input::element)?),
        tag::LIST_ZIPLIST => Value::List(packed::elements(input, Format::Ziplist)?),
        tag::LIST_ZIPLISTS => list(input, |input| packed::elements(input, Format::Ziplist))?,
        tag::LIST_LISTPACKS => list(input, |input| match input.length()? {
            1 => Ok(vec![input.element()?]),
            2 => packed::elements(input, Format::Listpack),
            _ => Err(corrupt()),
        })?,
        tag::SET => Value::Set(input.repeat(Input::element)?),
        tag::SET_INTSET => Value::Set(packed::elements(input, Format::Intset)?),
        tag::SET_LISTPACK => Value::Set(packed::elements(input, Format::Listpack)?),
        tag::HASH => Value::Hash(input.repeat(|input| Ok((input.element()?, input.element()?)))?),
        tag::HASH_ZIPMAP => Value::Hash(pairs(input, Format::Zipmap, Ok)?),
        tag::HASH_ZIPLIST => Value::Hash(pairs(input, Format::Ziplist, Ok)?),
        tag::HASH_LISTPACK => Value::Hash(pairs(input, Format::Listpack, Ok)?),
        tag::ZSET => Value::SortedSet(
            input.repeat(|input| Ok((input.element()?, f64::from_le_bytes(input.array()?))))?,
        ),
        tag::ZSET_TEXT => Value::SortedSet(input.repeat(|input| Ok((input.element()?, text_score(input)?)))?),
        tag::ZSET_ZIPLIST => Value::SortedSet(pairs(input, Format::Ziplist, |text| float(&text))?),
        tag::ZSET_LISTPACK => Value::SortedSet(pairs(input, Format::Listpack, |text| float(&text))?),
        tag @ (tag::STREAM_1 | tag::STREAM_2 | tag::STREAM_3) => Value::Stream(Stream::decode(input, tag)?),
        other => {
            return fail(format!(
                "Bad data format: type {other} belongs to a module, or is newer than Redis 7.2"
            ));
        }
    };
    let valid = match &value {
        Value::String(_) | Value::Stream(_) => true,
        Value::List(items) => !items.is_empty(),
        Value::Set(names) => !names.is_empty() && distinct(names),
        Value::Hash(fields) => !fields.is_empty() && distinct(fields.iter().map(|field| &field.0)),
        Value::SortedSet(members) => {
            !members.is_empty()
                && distinct(members.iter().map(|member| &member.0))
                && members.iter().all(|member| !member.1.is_nan())
        }
    };
    ensure(valid && input.is_empty()).map(|()| value)
}

fn distinct<'a>(names: impl IntoIterator<Item = &'a Bytes>) -> bool {
    let mut seen = HashSet::new();
    names.into_iter().all(|name| seen.insert(name))
}

fn list(input: &mut Input, node: impl Fn(&mut Input) -> Result<Vec<Bytes>>) -> Result<Value> {
    let mut items = Vec::new();
    input.repeat(|input| node(input).map(|node| items.extend(node)))?;
    Ok(Value::List(items))
}

fn pairs<T>(input: &mut Input, format: Format, second: fn(Bytes) -> Result<T>) -> Result<Vec<(Bytes, T)>> {
    let elements = packed::elements(input, format)?;
    let (pairs, rest) = elements.as_chunks();
    ensure(rest.is_empty())?;
    let convert = |[name, value]: &[Bytes; 2]| Ok((name.clone(), second(value.clone())?));
    pairs.iter().map(convert).collect()
}

fn text_score(input: &mut Input) -> Result<f64> {
    match input.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => float(&input.take(length.into())?),
    }
}

pub fn encode_libraries(sources: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let mut body = Vec::new();
    for source in sources {
        body.push(tag::LIBRARY);
        put_string(&mut body, &source);
    }
    seal(body, REDIS_7_0)
}

pub fn decode_libraries(payload: &Bytes) -> Result<Vec<Bytes>> {
    let (mut input, mut sources) = (unseal(payload)?, Vec::new());
    while !input.is_empty() {
        ensure(input.byte()? == tag::LIBRARY)?;
        sources.push(input.element()?);
    }
    Ok(sources)
}

/// Gives `body` a valid checksum, and checks that a value that decodes also survives a round trip.
pub fn fuzz(body: &[u8]) {
    let payload = seal(body.to_vec(), REDIS_7_2).into();
    _ = decode_libraries(&payload);
    if let Ok(value) = decode(&payload) {
        assert_eq!(decode(&encode(&value).into()).ok(), Some(value));
    }
}
