//! The tokens of PostgREST's URL grammar.

use crate::Result;
use stead_database::Error;

pub struct Scanner<'t> {
    text: &'t str,
    pub rest: &'t str,
}

impl<'t> Scanner<'t> {
    pub fn new(text: &'t str) -> Self {
        Self { text, rest: text }
    }

    pub fn expected(&self, what: &str) -> Error {
        let position = self.text[..self.text.len() - self.rest.len()].chars().count() + 1;
        Error::new(
            "PGRST100",
            format!("Cannot parse \"{:.200}\": expected {what} at position {position}", self.text),
        )
    }

    pub fn eat(&mut self, token: &str) -> bool {
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    pub fn expect(&mut self, token: &str) -> Result<()> {
        if self.eat(token) { Ok(()) } else { Err(self.expected(&format!("\"{token}\""))) }
    }

    pub fn finish(&self) -> Result<()> {
        if self.rest.is_empty() { Ok(()) } else { Err(self.expected("the end")) }
    }

    pub fn take(&mut self, length: usize) -> &'t str {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    /// Parses one or more comma-separated items.
    pub fn separated<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        loop {
            self.rest = self.rest.trim_start();
            items.push(item(self)?);
            if !self.eat(",") {
                return Ok(items);
            }
        }
    }

    pub fn name(&mut self) -> Result<String> {
        if self.eat("\"") {
            return self.quoted();
        }
        let is_end = |(index, character): &(usize, char)| {
            ",.:()!\"*".contains(*character) || self.rest[*index..].starts_with("->")
        };
        let length = self.rest.char_indices().find(is_end).map_or(self.rest.len(), |(index, _)| index);
        match self.take(length).trim() {
            "" => Err(self.expected("a name")),
            name => Ok(name.to_owned()),
        }
    }

    /// A value that is quoted, or that extends to the next comma or to `close`.
    pub fn value(&mut self, close: char) -> Result<String> {
        match self.eat("\"") {
            true => self.quoted(),
            false => Ok(self.take(self.rest.find([',', close]).unwrap_or(self.rest.len())).to_owned()),
        }
    }

    pub fn values(&mut self, open: char, close: char) -> Result<Vec<String>> {
        self.expect(&open.to_string())?;
        let is_empty = self.rest.starts_with(close);
        let values = if is_empty { Vec::new() } else { self.separated(|scanner| scanner.value(close))? };
        self.expect(&close.to_string()).map(|()| values)
    }

    fn quoted(&mut self) -> Result<String> {
        let (mut text, mut characters) = (String::new(), self.rest.chars());
        while let Some(character) = characters.next() {
            match character {
                '"' => {
                    self.rest = characters.as_str();
                    return Ok(text);
                }
                '\\' => text.extend(characters.next()),
                _ => text.push(character),
            }
        }
        self.take(self.rest.len());
        Err(self.expected("a closing quote"))
    }
}
