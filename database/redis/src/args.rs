//! A cursor over a command's arguments.

use crate::reply::{Fault, Result, fail};
use bytes::Bytes;

pub const SYNTAX: &str = "syntax error";
pub const NOT_INTEGER: &str = "value is not an integer or out of range";

pub struct Args<'a> {
    /// The command's name, in lower case.
    pub name: &'static str,
    rest: &'a [Bytes],
}

impl<'a> Args<'a> {
    /// Fails unless `words` has the arity: the exact number of words, or the negated minimum.
    pub fn new(name: &'static str, arity: i8, words: &'a [Bytes]) -> Result<Self> {
        let (rest, expected) = (words.get(1..).unwrap_or_default(), usize::from(arity.unsigned_abs()));
        let args = Self { name, rest };
        match words.len() == expected || (arity < 0 && words.len() > expected) {
            true => Ok(args),
            false => Err(args.wrong_count()),
        }
    }

    pub fn wrong_count(&self) -> Fault {
        Fault::Reply(format!("ERR wrong number of arguments for '{}' command", self.name))
    }

    pub fn len(&self) -> usize {
        self.rest.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn take(&mut self, count: usize) -> Result<&'a [Bytes]> {
        Ok(self.rest.split_off(..count).ok_or(SYNTAX)?)
    }

    pub fn bytes(&mut self) -> Result<&'a Bytes> {
        Ok(self.rest.split_off_first().ok_or(SYNTAX)?)
    }

    pub fn rest(&mut self) -> &'a [Bytes] {
        std::mem::take(&mut self.rest)
    }

    /// The remaining arguments, which must be one or more pairs.
    pub fn pairs(&mut self) -> Result<&'a [[Bytes; 2]]> {
        match self.rest().as_chunks() {
            (pairs @ [_, ..], []) => Ok(pairs),
            _ => Err(self.wrong_count()),
        }
    }

    /// A count, followed by that many keys.
    pub fn keys(&mut self) -> Result<&'a [Bytes]> {
        let count = self.at_least(1)?;
        self.take(count as usize)
    }

    pub fn integer(&mut self) -> Result<i64> {
        Ok(integer(self.bytes()?).ok_or(NOT_INTEGER)?)
    }

    pub fn at_least(&mut self, minimum: i64) -> Result<i64> {
        match self.integer()? {
            number if number >= minimum => Ok(number),
            _ => fail(format!("value is out of range, must be at least {minimum}")),
        }
    }

    pub fn float(&mut self) -> Result<f64> {
        float(self.bytes()?)
    }

    /// Parses the next argument, if there is one.
    pub fn optional<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<Option<T>> {
        (!self.is_empty()).then(|| parse(self)).transpose()
    }

    /// The next argument in lower case, for matching with option names.
    pub fn option(&mut self) -> Option<String> {
        self.rest.split_off_first().map(|word| printable(word).to_ascii_lowercase())
    }

    /// Consumes the next argument if it is `name`.
    pub fn flag(&mut self, name: &str) -> bool {
        let found = self.rest.first().is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()));
        found && self.rest.split_off_first().is_some()
    }

    /// Whether the next argument is `first` rather than `second`. It must be one of them.
    pub fn either(&mut self, first: &str, second: &str) -> Result<bool> {
        match self.option() {
            Some(word) if word == first || word == second => Ok(word == first),
            _ => fail(SYNTAX),
        }
    }

    pub fn end(&self) -> Result<()> {
        if self.is_empty() { Ok(()) } else { fail(SYNTAX) }
    }

    pub fn unknown_subcommand<T>(&self, subcommand: &str) -> Result<T> {
        fail(format!("unknown subcommand '{subcommand}' of '{}'", self.name))
    }
}

/// Parses a canonical integer: no plus sign and no leading zeros.
pub fn integer(text: &[u8]) -> Option<i64> {
    match text {
        [b'+', ..] | [b'0', _, ..] | [b'-', b'0', ..] => None,
        _ => str::from_utf8(text).ok()?.parse().ok(),
    }
}

pub fn float(text: &[u8]) -> Result<f64> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse::<f64>().ok());
    Ok(number.filter(|number| !number.is_nan()).ok_or("value is not a valid float")?)
}

/// The start of a client's text, for messages.
pub fn printable(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(128)]).into_owned()
}
