//! Replaces the strings, comments and brackets that end at another place under SQLite's lexical rules.
//!
//! This step precedes the splitting of a script, so that no part of a string or comment runs as a statement.

use super::literal;
use crate::copy::unescape;
use crate::types::utf8;
use std::borrow::Cow;
use stead_database::Error;

/// `array[a, b]` becomes a call of this name, which both grammars can parse.
pub const ARRAY: &str = "stead_array";

/// Returns a script that has the same tokens in both grammars.
pub fn standardize(script: &str) -> Result<Cow<'_, str>, Error> {
    let mut output = String::new();
    let mut copied = 0;
    let mut open_arrays = 0_usize;
    let mut at = 0;
    while at < script.len() {
        let (length, replacement) = scan(&script[at..], &mut open_arrays)?;
        if let Some(replacement) = replacement {
            output += &script[copied..at];
            output += &replacement;
            copied = at + length;
        }
        at += length;
    }
    if copied == 0 {
        return Ok(script.into());
    }
    output += &script[copied..];
    Ok(output.into())
}

/// The length of a piece of text, and its replacement if it needs one.
type Piece = (usize, Option<String>);

fn is_word(byte: &u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | 0x80..)
}

fn scan(text: &str, open_arrays: &mut usize) -> Result<Piece, Error> {
    let through = |close: char| text[1..].find(close).map_or(text.len(), |at| at + 2);
    Ok(match text.as_bytes() {
        [b'e' | b'E', b'\'', ..] => escape_string(text)?,
        [quote @ (b'\'' | b'"' | b'`'), ..] => (through(char::from(*quote)), None),
        [b'$', b'0'..=b'9', ..] => (2, None),
        [b'$', ..] => dollar_string(text)?,
        [b'/', b'*', ..] => block_comment(text),
        [b'-', b'-', ..] => {
            let length = text.find(['\n', '\r']).unwrap_or(text.len());
            // A carriage return does not end a comment in SQLite.
            (length, text[length..].starts_with('\r').then(String::new))
        }
        [b'[', ..] => (through(']'), None),
        [b']', ..] if *open_arrays > 0 => {
            *open_arrays -= 1;
            (1, Some(")".into()))
        }
        [first, ..] if is_word(first) => {
            let length = text.bytes().take_while(|byte| is_word(byte) || *byte == b'$').count();
            if text[..length].eq_ignore_ascii_case("array")
                && let Some(rest) = text[length..].trim_ascii_start().strip_prefix('[')
            {
                *open_arrays += 1;
                return Ok((text.len() - rest.len(), Some(format!("{ARRAY}("))));
            }
            (length, None)
        }
        _ => (1, None),
    })
}

fn unterminated(what: &str) -> Error {
    Error::new("42601", format!("unterminated {what}"))
}

/// The spaces keep the string apart from a preceding `x` and from other strings.
fn plain_string(value: &str) -> Option<String> {
    Some(format!(" {} ", literal(value)))
}

fn escape_string(text: &str) -> Result<Piece, Error> {
    let bytes = text.as_bytes();
    let mut escaped = Vec::new();
    let mut at = 2;
    loop {
        let (length, content) = match bytes[at..] {
            [] => return Err(unterminated("quoted string")),
            [b'\\', b'u' | b'U', ..] => {
                return Err(Error::new("0A000", "Unicode escapes are not supported"));
            }
            // Unlike COPY, a string has no escape for a vertical tab.
            [b'\'', b'\'', ..] | [b'\\', b'v', ..] => (2, at + 1..at + 2),
            [b'\\', _, ..] => (2, at..at + 2),
            [b'\'', ..] => return Ok((at + 1, plain_string(utf8(&unescape(&escaped)?)?))),
            _ => (1, at..at + 1),
        };
        escaped.extend_from_slice(&bytes[content]);
        at += length;
    }
}

fn dollar_string(text: &str) -> Result<Piece, Error> {
    let name_end = 1 + text.bytes().skip(1).take_while(is_word).count();
    if !text[name_end..].starts_with('$') {
        return Ok((name_end, None));
    }
    let (tag, rest) = text.split_at(name_end + 1);
    let (value, _) = rest.split_once(tag).ok_or_else(|| unterminated("dollar-quoted string"))?;
    Ok((value.len() + 2 * tag.len(), plain_string(value)))
}

/// Comments nest only in PostgreSQL.
fn block_comment(text: &str) -> Piece {
    let mut depth = 1_usize;
    let mut is_nested = false;
    let mut at = 2;
    while depth > 0 {
        match text.as_bytes()[at..] {
            // PostgreSQL would reject the script, so the rest follows SQLite's rules.
            [] => return (at, None),
            [b'/', b'*', ..] => {
                depth += 1;
                is_nested = true;
                at += 2;
            }
            [b'*', b'/', ..] => {
                depth -= 1;
                at += 2;
            }
            _ => at += 1,
        }
    }
    (at, is_nested.then(|| " ".into()))
}
