//! Reads objects from JSON Lines, or from one JSON array.

use super::{Cell, at_line, read_error};
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::io::BufRead;
use stead_database::Error;

/// The members of an object, in order.
pub type Members = Vec<(String, Cell)>;

struct Object;

impl<'de> Visitor<'de> for Object {
    type Value = Members;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members, A::Error> {
        let mut members = Vec::new();
        while let Some((name, json)) = map.next_entry::<String, &RawValue>()? {
            members.push((name, cell(json.get()).map_err(serde::de::Error::custom)?));
        }
        Ok(members)
    }
}

/// Arrays and objects become text.
fn cell(json: &str) -> serde_json::Result<Cell> {
    Ok(match json {
        "null" => Cell::Null,
        "true" | "false" => Cell::Boolean(json == "true"),
        _ if json.starts_with('"') => Cell::Text(serde_json::from_str(json)?),
        _ if json.starts_with(['[', '{']) => Cell::Text(json.to_owned()),
        _ => Cell::Number(json.to_owned()),
    })
}

fn members(text: &str) -> serde_json::Result<Members> {
    let mut parser = serde_json::Deserializer::from_str(text);
    let members = parser.deserialize_map(Object)?;
    parser.end().map(|()| members)
}

#[derive(Clone, Copy, PartialEq)]
enum Position {
    Start,
    InLines,
    InArray,
}

pub struct Objects<R> {
    input: R,
    position: Position,
    /// The line of the next byte.
    line: u64,
}

impl<R: BufRead> Objects<R> {
    pub fn new(input: R) -> Self {
        Self { input, position: Position::Start, line: 1 }
    }

    /// Skips whitespace, and returns the next byte without consuming it.
    fn peek(&mut self) -> Result<Option<u8>, Error> {
        loop {
            let bytes = self.input.fill_buf().map_err(|error| read_error(self.line, &error))?;
            match bytes.first().copied() {
                Some(byte) if byte.is_ascii_whitespace() => self.line += u64::from(byte == b'\n'),
                next => return Ok(next),
            }
            self.input.consume(1);
        }
    }

    fn take(&mut self, byte: u8) -> Result<bool, Error> {
        let is_next = self.peek()? == Some(byte);
        self.input.consume(is_next.into());
        Ok(is_next)
    }

    /// Consumes the punctuation before the next object. Returns false at the end of the file.
    fn advance(&mut self) -> Result<bool, Error> {
        let is_first = self.position == Position::Start;
        if is_first {
            self.position = if self.take(b'[')? { Position::InArray } else { Position::InLines };
        }
        if self.position == Position::InLines {
            return Ok(self.peek()?.is_some());
        }

        if self.take(b']')? {
            self.position = Position::InLines;
            return match self.peek()? {
                Some(_) => Err(at_line(self.line, "text follows the end of the array")),
                None => Ok(false),
            };
        }
        if !is_first && !self.take(b',')? {
            return Err(at_line(self.line, "expected a comma or the end of the array"));
        }
        self.peek().map(|_| true)
    }

    fn invalid(&self, error: serde_json::Error) -> Error {
        if error.is_io() {
            return read_error(self.line, &error.into());
        }

        let line = self.line + error.line().saturating_sub(1) as u64;
        let cause = error.to_string();
        let cause = cause.split(" at line").next().unwrap_or_default();
        at_line(line, format_args!("expected one JSON object per line, or an array of objects: {cause}"))
    }

    /// Returns the next object, and the line on which it starts.
    pub fn next_object(&mut self) -> Result<Option<(u64, Members)>, Error> {
        if !self.advance()? {
            return Ok(None);
        }

        let line = self.line;
        let mut text = String::new();
        if self.position == Position::InLines {
            self.input.read_line(&mut text).map_err(|error| read_error(line, &error))?;
        } else {
            let element =
                Box::<RawValue>::deserialize(&mut serde_json::Deserializer::from_reader(&mut self.input));
            text = Box::<str>::from(element.map_err(|error| self.invalid(error))?).into();
        }

        let members = members(text.trim_ascii_end()).map_err(|error| self.invalid(error))?;
        self.line += text.matches('\n').count() as u64;
        Ok(Some((line, members)))
    }
}
