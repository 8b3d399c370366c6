//! Splits a statement into tokens by SQLite's rules, and pairs its brackets.

#![allow(missing_docs, clippy::len_without_is_empty)]

use crate::Error;

/// Bounds the memory that one statement takes.
const MAX_TOKENS: usize = 1_000_000;

/// Keywords that can precede an operand, so they are not the name of a column, an alias or a function.
const KEYWORDS: &str = "all and as between by case collate cross default distinct else \
    escape except from full glob \
    group having in inner intersect is join left like limit match natural not offset on \
    or order regexp returning \
    right select set then union using values when where window";

#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum Kind {
    Word,
    QuotedName,
    String,
    Number,
    Blob,
    Parameter,
    Symbol,
}

#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Token<'a> {
    pub kind: Kind,
    pub text: &'a str,
    pub start: usize,
    /// The index of the matching parenthesis, `CASE` or `END`. Any other token has its own index.
    pub partner: usize,
}

impl Token<'_> {
    pub fn is(&self, text: &str) -> bool {
        self.text.eq_ignore_ascii_case(text)
    }

    /// Whether the token is in a space-separated list.
    pub fn is_any(&self, list: &str) -> bool {
        // Searching a string for a character is slower than comparing the bytes of such short words.
        let mut words = list.as_bytes().split(|&byte| byte == b' ');
        words.any(|word| word.eq_ignore_ascii_case(self.text.as_bytes()))
    }

    pub fn is_name(&self) -> bool {
        self.kind == Kind::QuotedName || self.kind == Kind::Word && !self.is_any(KEYWORDS)
    }

    /// Whether the token names a field of an interval.
    pub fn is_interval_unit(&self) -> bool {
        self.is_any("year month day hour minute second")
    }

    /// Whether the token can be the last one of an operand.
    pub fn ends_operand(&self) -> bool {
        match self.kind {
            Kind::Word => self.is_name(),
            Kind::Symbol => self.is(")"),
            _ => true,
        }
    }

    pub fn end(&self) -> usize {
        self.start + self.text.len()
    }

    /// The text without its quotes.
    pub fn value(&self) -> String {
        if !matches!(self.kind, Kind::QuotedName | Kind::String) {
            return self.text.to_owned();
        }
        let (quote, inner) = (&self.text[..1], &self.text[1..self.text.len() - 1]);
        inner.replace(&quote.repeat(2), quote)
    }

    pub fn lowercase(&self) -> String {
        self.value().to_ascii_lowercase()
    }

    /// The zero-based index of a parameter.
    pub fn parameter(&self) -> Option<usize> {
        let digits = (self.kind == Kind::Parameter).then(|| &self.text[1..])?;
        usize::from(digits.parse::<u16>().ok()?).checked_sub(1)
    }
}

/// The tokens of one statement, without comments or a final semicolon.
pub struct Tokens<'a> {
    pub sql: &'a str,
    list: Vec<Token<'a>>,
}

impl<'a> Tokens<'a> {
    pub fn new(sql: &'a str) -> Result<Self, Error> {
        let (mut list, mut open) = (Vec::<Token<'a>>::new(), Vec::<usize>::new());
        let mut next = 0;
        while next < sql.len() {
            let (kind, length) = scan(&sql[next..])?;
            let (start, index) = (next, list.len());
            next += length;
            let Some(kind) = kind else { continue };
            if index == MAX_TOKENS {
                return Err(Error::new("54001", format!("a statement may have at most {MAX_TOKENS} tokens")));
            }
            let mut token = Token { kind, text: &sql[start..next], start, partner: index };
            if token.is("(") || token.is("case") {
                open.push(index);
            } else if let Some(opener) =
                open.pop_if(|at| token.is(if list[*at].is("(") { ")" } else { "end" }))
            {
                (list[opener].partner, token.partner) = (index, opener);
            }
            list.push(token);
        }
        while list.pop_if(|token| token.is(";")).is_some() {}
        Ok(Self { sql, list })
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// The token at an index. Outside the statement it is an empty symbol, so callers need no bounds checks.
    pub fn at(&self, index: usize) -> Token<'a> {
        let outside = Token { kind: Kind::Symbol, text: "", start: self.sql.len(), partner: index };
        self.list.get(index).copied().unwrap_or(outside)
    }

    pub fn before(&self, index: usize, distance: usize) -> Token<'a> {
        self.at(index.checked_sub(distance).unwrap_or(self.len()))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Token<'a>> {
        self.list.iter()
    }

    /// Whether the space-separated words start at an index.
    pub fn matches(&self, index: usize, words: &str) -> bool {
        (index..).zip(words.split(' ')).all(|(at, word)| self.at(at).is(word))
    }

    /// The source text of a range of tokens.
    pub fn text(&self, range: Range) -> &'a str {
        match range.is_empty() {
            true => "",
            false => &self.sql[self.at(range.start).start..self.at(range.end - 1).end()],
        }
    }

    /// The indexes in a range, skipping the contents and the end of each bracket.
    pub fn top_level(&self, range: Range) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(range.start), |&at| Some(self.at(at).partner.max(at) + 1))
            .take_while(move |&at| at < range.end)
    }

    /// The range inside the bracket that opens at an index.
    pub fn inside(&self, open: usize) -> Range {
        open + 1..self.at(open).partner.max(open + 1)
    }

    /// Splits a range at its top-level commas.
    pub fn items(&self, range: Range) -> Vec<Range> {
        let commas = self.top_level(range.clone()).filter(|&at| self.at(at).is(","));
        let mut start = range.start;
        let item = |end| std::mem::replace(&mut start, end + 1)..end;
        commas.chain([range.end]).map(item).collect()
    }

    /// The items after the `SELECT` or `RETURNING` at an index.
    pub fn select_list(&self, keyword: usize, end: usize) -> Vec<Range> {
        let start = keyword + 1 + usize::from(self.at(keyword + 1).is_any("distinct all"));
        let stop = self.top_level(start..end).find(|&at| {
            self.at(at).is_any("from where group having window order limit union intersect except")
                && !self.before(at, 1).is("distinct")
        });
        self.items(start..stop.unwrap_or(end))
    }

    /// The first index of the operand that ends at `last`: a literal, a column, a call or a bracket.
    pub fn operand_start(&self, last: usize) -> usize {
        let mut start = self.at(last).partner.min(last);
        // An aggregate can have both a FILTER and an OVER clause.
        for _ in 0..2 {
            if self.before(start, 1).is_any("filter over") && self.before(start, 2).is(")") {
                start = self.before(start, 2).partner.min(start);
            }
        }
        let function = self.before(start, 1);
        if self.at(start).is("(") && (function.is_name() || function.is_any("left right")) {
            start -= 1;
        }
        for _ in 0..2 {
            if self.before(start, 1).is(".") && self.before(start, 2).is_name() {
                start -= 2;
            }
        }
        start
    }

    /// The index after the operand that starts at `start`.
    pub fn operand_end(&self, start: usize) -> usize {
        let mut last = start;
        while self.at(last + 1).is(".") {
            last += 2;
        }
        last += usize::from(self.at(last).is_name() && self.at(last + 1).is("("));
        self.at(last).partner.max(last) + 1
    }

    pub fn syntax_error(&self, index: usize) -> Error {
        match self.at(index).text {
            "" => Error::new("42601", "syntax error at end of input"),
            text => Error::new("42601", format!("syntax error at or near \"{text:.40}\"")),
        }
    }
}

pub type Range = std::ops::Range<usize>;

/// The kind and length of the first token. Whitespace and comments have no kind.
fn scan(text: &str) -> Result<(Option<Kind>, usize), Error> {
    let bytes = text.as_bytes();
    let run = |from: usize, accept: fn(&u8) -> bool| {
        from + bytes[from..].iter().take_while(|byte| accept(byte)).count()
    };
    let word = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..);
    let (kind, length) = match bytes {
        [b'-', b'-', ..] => return Ok((None, text.find('\n').unwrap_or(text.len()))),
        [b'/', b'*', ..] => return Ok((None, text[2..].find("*/").map_or(text.len(), |at| at + 4))),
        [byte, ..] if byte.is_ascii_whitespace() => return Ok((None, run(1, u8::is_ascii_whitespace))),
        [b'\'', ..] => (Kind::String, quoted(bytes, b'\'')?),
        [b'x' | b'X', b'\'', ..] => (Kind::Blob, 1 + quoted(&bytes[1..], b'\'')?),
        [quote @ (b'"' | b'`'), ..] => (Kind::QuotedName, quoted(bytes, *quote)?),
        [b'[', ..] => (Kind::QuotedName, quoted(bytes, b']')?),
        [b'$' | b'?', b'0'..=b'9', ..] => (Kind::Parameter, run(1, u8::is_ascii_digit)),
        [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
            let end = run(1, |byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_'));
            match bytes[end - 1..] {
                [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => {
                    (Kind::Number, run(end + 1, u8::is_ascii_digit))
                }
                _ => (Kind::Number, end),
            }
        }
        [byte, ..] if word(byte) => (Kind::Word, run(1, word)),
        _ => {
            let operators = ["->>", "->", "::", "||", "<=", ">=", "<>", "!=", "==", "<<", ">>"];
            let operator = operators.iter().find(|operator| text.starts_with(**operator));
            (Kind::Symbol, operator.map_or(1, |operator| operator.len()))
        }
    };
    Ok((Some(kind), length))
}

fn quoted(bytes: &[u8], close: u8) -> Result<usize, Error> {
    let mut at = 1;
    loop {
        let found = bytes[at..].iter().position(|&byte| byte == close);
        at += found.ok_or_else(|| Error::new("42601", "unterminated quoted string or identifier"))? + 1;
        if close == b']' || bytes.get(at) != Some(&close) {
            return Ok(at);
        }
        at += 1;
    }
}
