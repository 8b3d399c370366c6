//! The `cjson`, `cmsgpack` and `bit` libraries.

use super::MAX_DEPTH;
use crate::MAX_MESSAGE_BYTES;
use mlua::{Error, ExternalResult, IntoLua, Lua, LuaString, MultiValue, Result, Table, Value, Variadic};
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use std::io::Write;

/// A table that holds the three libraries.
pub fn library(lua: &Lua) -> Result<Table> {
    let encode = lua.create_function(|lua, value: Value| {
        let mut out = Vec::new();
        json(&mut out, &value, 0)?;
        lua.create_string(out)
    })?;
    let decode = lua.create_function(|lua, text: LuaString| {
        let text = text.as_bytes();
        let mut decoder = serde_json::Deserializer::from_slice(&text);
        let value = Builder { lua, null: &Value::NULL, depth: 0 }.deserialize(&mut decoder).into_lua_err()?;
        decoder.end().into_lua_err().map(|()| value)
    })?;
    let pack = lua.create_function(|lua, values: Variadic<Value>| {
        let mut out = Vec::new();
        values.iter().try_for_each(|value| msgpack(&mut out, value, 0))?;
        lua.create_string(out)
    })?;
    let unpack = lua.create_function(|lua, bytes: LuaString| {
        let (bytes, mut values) = (bytes.as_bytes(), MultiValue::new());
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            check(0, values.len() / 100)?;
            let builder = Builder { lua, null: &Value::Nil, depth: 0 };
            values
                .push_back(builder.deserialize(&mut rmp_serde::Deserializer::new(&mut rest)).into_lua_err()?);
        }
        Ok(values)
    })?;
    let cjson = lua.create_table_from([("encode", encode), ("decode", decode)])?;
    cjson.raw_set("null", Value::NULL)?;
    let cmsgpack = lua.create_table_from([("pack", pack), ("unpack", unpack)])?;
    lua.create_table_from([("cjson", cjson), ("cmsgpack", cmsgpack), ("bit", bit(lua)?)])
}

fn bit(lua: &Lua) -> Result<Table> {
    type Operation = fn(i32, i32) -> i32;
    let operations: [(&str, Operation); 6] = [
        ("band", |left, right| left & right),
        ("bor", |left, right| left | right),
        ("bxor", |left, right| left ^ right),
        ("lshift", |left, right| left.wrapping_shl(right as u32)),
        ("rshift", |left, right| (left as u32).wrapping_shr(right as u32) as i32),
        ("arshift", |left, right| left.wrapping_shr(right as u32)),
    ];
    let (library, narrow) = (lua.create_table()?, |number: f64| number.round_ties_even() as i64 as i32);
    for (name, operation) in operations {
        let fold = move |_: &Lua, (first, rest): (f64, Variadic<f64>)| {
            Ok(rest.into_iter().map(narrow).fold(narrow(first), operation))
        };
        library.raw_set(name, lua.create_function(fold)?)?;
    }
    library.raw_set("tobit", lua.create_function(move |_, number| Ok(narrow(number)))?)?;
    library.raw_set("bnot", lua.create_function(move |_, number| Ok(!narrow(number)))?)?;
    Ok(library)
}

/// Bounds the output, because a table can refer to itself, or to another table many times.
fn check(size: usize, depth: usize) -> Result<()> {
    match size <= MAX_MESSAGE_BYTES && depth <= MAX_DEPTH {
        true => Ok(()),
        false => Err(Error::runtime("the value is too large or nested too deeply")),
    }
}

/// The number of entries, and the highest index if all keys are positive integers.
fn measure(table: &Table) -> Result<(i64, Option<i64>)> {
    let (mut count, mut highest) = (0, Some(0));
    table.for_each(|key: Value, _: Value| {
        count += 1;
        highest = highest
            .zip(key.as_integer().filter(|index| *index > 0))
            .map(|(highest, index)| index.max(highest));
        Ok(())
    })?;
    Ok((count, highest))
}

fn json(out: &mut Vec<u8>, value: &Value, depth: usize) -> Result<()> {
    check(out.len() + value.as_string().map_or(0, |text| text.as_bytes().len()), depth)?;
    match value {
        Value::Nil | Value::LightUserData(_) => out.extend(b"null"),
        Value::Boolean(flag) => write!(out, "{flag}")?,
        Value::Integer(number) => json(out, &Value::Number(*number as f64), depth)?,
        // Redis prints 14 significant digits.
        Value::Number(number) if number.is_finite() => match format!("{number:.13e}")
            .parse::<f64>()
            .into_lua_err()?
        {
            rounded if rounded == 0.0 || (1e-4..1e14).contains(&rounded.abs()) => write!(out, "{rounded}")?,
            rounded if rounded.abs() < 1.0 => write!(out, "{rounded:e}")?,
            rounded => out.extend(format!("{rounded:e}").replace('e', "e+").bytes()),
        },
        Value::String(text) => {
            out.push(b'"');
            for &byte in text.as_bytes().iter() {
                match b"\"\\/\x08\x0c\n\r\t".iter().position(|special| *special == byte) {
                    Some(index) => out.extend([b'\\', b"\"\\/bfnrt"[index]]),
                    None if byte.is_ascii_control() => write!(out, "\\u{byte:04x}")?,
                    None => out.push(byte),
                }
            }
            out.push(b'"');
        }
        Value::Table(table) => json_table(out, table, depth + 1)?,
        other => {
            return Err(Error::runtime(format!("cannot encode this {} as JSON", other.type_name())));
        }
    }
    Ok(())
}

fn json_table(out: &mut Vec<u8>, table: &Table, depth: usize) -> Result<()> {
    let close = match measure(table)? {
        (count, Some(length)) if length > 10 && length > 2 * count => {
            return Err(Error::runtime("excessively sparse array"));
        }
        (1.., Some(length)) => {
            out.push(b'[');
            (1..=length)
                .try_for_each(|index| json(out, &table.raw_get(index)?, depth).map(|()| out.push(b',')))?;
            b']'
        }
        _ => {
            out.push(b'{');
            table.for_each(|key: LuaString, value: Value| {
                json(out, &Value::String(key), depth)?;
                out.push(b':');
                json(out, &value, depth).map(|()| out.push(b','))
            })?;
            b'}'
        }
    };
    out.pop_if(|last| *last == b',');
    out.push(close);
    Ok(())
}

fn msgpack(out: &mut Vec<u8>, value: &Value, depth: usize) -> Result<()> {
    check(out.len() + value.as_string().map_or(0, |text| text.as_bytes().len()), depth)?;
    // `wide` is the marker for a 16-bit length, and the next marker is for a 32-bit length.
    let mut header = |length: usize, short: u8, short_limit: usize, wide: u8| match u16::try_from(length) {
        _ if length < short_limit => out.push(short | length as u8),
        Ok(..256) if wide == 0xda => out.extend([0xd9, length as u8]),
        Ok(length) => out.extend([wide].into_iter().chain(length.to_be_bytes())),
        Err(_) => out.extend([wide + 1].into_iter().chain((length as u32).to_be_bytes())),
    };
    match value {
        Value::String(text) => {
            header(text.as_bytes().len(), 0xa0, 32, 0xda);
            out.extend_from_slice(&text.as_bytes());
            Ok(())
        }
        Value::Table(table) => match measure(table)? {
            (count, highest) if highest == Some(count) => {
                header(count as usize, 0x90, 16, 0xdc);
                (1..=count).try_for_each(|index| msgpack(out, &table.raw_get(index)?, depth + 1))
            }
            (count, _) => {
                header(count as usize, 0x80, 16, 0xde);
                table.for_each(|key: Value, value: Value| {
                    [key, value].iter().try_for_each(|item| msgpack(out, item, depth + 1))
                })
            }
        },
        Value::Boolean(flag) => rmp_serde::encode::write(out, flag).into_lua_err(),
        Value::Integer(number) => rmp_serde::encode::write(out, number).into_lua_err(),
        Value::Number(number) if f64::from(*number as f32) == *number => {
            rmp_serde::encode::write(out, &(*number as f32)).into_lua_err()
        }
        Value::Number(number) => rmp_serde::encode::write(out, number).into_lua_err(),
        _ => rmp_serde::encode::write(out, &()).into_lua_err(),
    }
}

/// Decodes straight into Lua values, so that the script's memory limit applies.
#[derive(Clone, Copy)]
struct Builder<'a> {
    lua: &'a Lua,
    null: &'a Value,
    depth: usize,
}

impl Builder<'_> {
    /// A new table, and the builder of its contents.
    fn table<E: de::Error>(self) -> std::result::Result<(Table, Self), E> {
        let table = check(0, self.depth).and_then(|()| self.lua.create_table()).map_err(E::custom)?;
        Ok((table, Self { depth: self.depth + 1, ..self }))
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, decoder: D) -> std::result::Result<Value, D::Error> {
        decoder.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($method:ident: $source:ty,)*) => {
        $(fn $method<E: de::Error>(self, value: $source) -> std::result::Result<Value, E> {
            value.into_lua(self.lua).map_err(E::custom)
        })*
    };
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
        formatter.write_str("a value that Lua can represent")
    }

    scalars! { visit_bool: bool, visit_i64: i64, visit_u64: u64, visit_f64: f64, visit_str: &str, }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> std::result::Result<Value, E> {
        self.lua.create_string(bytes).map(Value::String).map_err(E::custom)
    }

    fn visit_unit<E: de::Error>(self) -> std::result::Result<Value, E> {
        Ok(self.null.clone())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> std::result::Result<Value, A::Error> {
        let ((table, inner), mut index) = (self.table()?, 0);
        while let Some(item) = items.next_element_seed(inner)? {
            index += 1;
            table.raw_set(index, item).map_err(de::Error::custom)?;
        }
        Ok(Value::Table(table))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> std::result::Result<Value, A::Error> {
        let (table, inner) = self.table()?;
        while let Some((key, value)) = entries.next_entry_seed(inner, inner)? {
            table.raw_set(key, value).map_err(de::Error::custom)?;
        }
        Ok(Value::Table(table))
    }
}
