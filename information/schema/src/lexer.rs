//! Splits a schema's source into tokens.

use crate::{Result, fail};

/// Words, quoted strings with their quotes, and single symbols, each with its line number.
pub struct Tokens<'a> {
    all: Vec<(&'a str, usize)>,
    next: usize,
}

fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.')
}

impl<'a> Tokens<'a> {
    pub fn new(source: &'a str) -> Result<Self> {
        let mut all = Vec::new();
        let lines = stead_text::strip_bom(source).lines().flat_map(|line| line.split('\r'));
        for (mut rest, line) in lines.map(str::trim_start).zip(1..) {
            while let Some(first) = rest.chars().next() {
                let length = match first {
                    '#' => break,
                    '"' => match rest[1..].find('"') {
                        Some(end) => end + 2,
                        None => return fail(format!("line {line}: a string has no closing quote")),
                    },
                    _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
                    _ if "{}[]()|&:=,".contains(first) => 1,
                    _ => {
                        return fail(format!(
                            "line {line}: unexpected character {first:?} (U+{:04X})",
                            u32::from(first)
                        ));
                    }
                };
                all.push((&rest[..length], line));
                rest = rest[length..].trim_start();
            }
        }
        Ok(Self { all, next: 0 })
    }

    /// The next token, or an empty string at the end.
    pub fn peek(&self) -> &'a str {
        self.all.get(self.next).map_or("", |(token, _)| token)
    }

    pub fn take(&mut self) -> &'a str {
        let token = self.peek();
        self.next += 1;
        token
    }

    pub fn accept(&mut self, token: &str) -> bool {
        let found = self.peek() == token;
        self.next += usize::from(found);
        found
    }

    pub fn expect(&mut self, token: &str) -> Result<()> {
        if self.accept(token) { Ok(()) } else { self.expected(&format!("`{token}`")) }
    }

    pub fn name(&mut self, what: &str) -> Result<String> {
        let token = self.peek();
        match token.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
            && !token.contains(['-', '.'])
        {
            true => Ok(self.take().to_owned()),
            false => self.expected(what),
        }
    }

    pub fn string(&mut self) -> Result<String> {
        match self.peek().starts_with('"') {
            true => Ok(self.take().trim_matches('"').to_owned()),
            false => self.expected("a quoted string"),
        }
    }

    pub fn expected<T>(&self, what: &str) -> Result<T> {
        match self.peek() {
            "" => self.error(&format!("expected {what}, found the end of the file")),
            token => self.error(&format!("expected {what}, found `{token:.60}`")),
        }
    }

    pub fn error<T>(&self, message: &str) -> Result<T> {
        let line = self.all.get(self.next).or(self.all.last()).map_or(1, |(_, line)| *line);
        fail(format!("line {line}: {message}"))
    }
}
