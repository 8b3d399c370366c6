//! Lua patterns. The matcher of Lua 5.1 can neither be interrupted nor limits its recursion, so scripts use this one.

use mlua::{Lua, LuaString, MultiValue, Value};

const MAX_DEPTH: usize = 200;
const MAX_CAPTURES: usize = 32;
const MAX_PATTERN_BYTES: usize = 4096;
const STEPS_PER_CHECK: usize = 4096;

type Result<T> = std::result::Result<T, &'static str>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Capture {
    Open(usize),
    Closed(usize, usize),
    Position(usize),
}

struct Matcher<'a> {
    text: &'a [u8],
    captures: Vec<Capture>,
    steps: usize,
    may_continue: &'a dyn Fn() -> bool,
}

/// `string.find`.
pub fn find(
    lua: &Lua,
    (text, pattern, start, plain): (LuaString, LuaString, Option<i64>, bool),
    may_continue: &dyn Fn() -> bool,
) -> mlua::Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let start = match start.unwrap_or(1) {
        start @ ..0 => text.len().saturating_sub(start.unsigned_abs() as usize),
        start => (start as usize).saturating_sub(1).min(text.len()),
    };
    let found = if plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        let first = memchr::memmem::find(&text[start..], &pattern).map(|offset| start + offset);
        first.map(|first| (first, first + pattern.len(), Vec::new()))
    } else {
        search(&text, &pattern, start, may_continue).map_err(mlua::Error::runtime)?
    };
    let Some((first, end, captures)) = found else {
        return Ok(MultiValue::from_iter([Value::Nil]));
    };
    let number = |index: usize| Ok(Value::Number(index as f64));
    let captures = captures.into_iter().map(|capture| match capture {
        Capture::Closed(start, end) => lua.create_string(&text[start..end]).map(Value::String),
        Capture::Position(index) => number(index + 1),
        Capture::Open(_) => Err(mlua::Error::runtime("unfinished capture")),
    });
    [number(first + 1), number(end)].into_iter().chain(captures).collect()
}

/// The start, the end and the captures of the first match at or after `start`.
pub fn search(
    text: &[u8],
    pattern: &[u8],
    start: usize,
    may_continue: &dyn Fn() -> bool,
) -> Result<Option<(usize, usize, Vec<Capture>)>> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err("the pattern exceeds 4 KiB");
    }
    let mut matcher = Matcher { text, captures: Vec::new(), steps: 0, may_continue };
    let (pattern, last) = pattern.strip_prefix(b"^").map_or((pattern, text.len()), |rest| (rest, start));
    for first in start..=last {
        if let Some(end) = matcher.run(first, pattern, 0)? {
            return Ok(Some((first, end, matcher.captures)));
        }
    }
    Ok(None)
}

impl Matcher<'_> {
    fn spend(&mut self, steps: usize) -> Result<()> {
        self.steps += steps;
        if self.steps >= STEPS_PER_CHECK {
            self.steps = 0;
            (self.may_continue)().then_some(()).ok_or("the script was stopped")?;
        }
        Ok(())
    }

    /// Matches `pattern` at `at`, and returns the end. If there is no match, the captures are unchanged.
    fn run(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> Result<Option<usize>> {
        if depth > MAX_DEPTH {
            return Err("the pattern is too complex");
        }
        loop {
            self.spend(1)?;
            let next = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'(', b')', rest @ ..] => return self.capture(Capture::Position(at), at, rest, depth),
                [b'(', rest @ ..] => return self.capture(Capture::Open(at), at, rest, depth),
                [b')', rest @ ..] => return self.close(at, rest, depth),
                [b'%', b'b', open, close, rest @ ..] => {
                    self.balanced(at, *open, *close)?.map(|end| (end, rest))
                }
                [b'%', b'b', ..] => return Err("unbalanced pattern"),
                [b'%', b'f', rest @ ..] => {
                    let (set, rest) =
                        split_item(rest).ok().filter(|_| rest[0] == b'[').ok_or("missing '[' after '%f'")?;
                    let inside = |index: usize| item_matches(set, self.text.get(index).copied().unwrap_or(0));
                    (!inside(at.wrapping_sub(1)) && inside(at)).then_some((at, rest))
                }
                [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                    let Some(&Capture::Closed(start, end)) =
                        self.captures.get(usize::from(digit.wrapping_sub(b'1')))
                    else {
                        return Err("invalid capture index");
                    };
                    self.spend(end - start)?;
                    self.text[at..].starts_with(&self.text[start..end]).then_some((at + end - start, rest))
                }
                _ => match split_item(pattern)? {
                    (item, [mode @ (b'*' | b'+' | b'-' | b'?'), rest @ ..]) => {
                        return self.repeat(at, item, *mode, rest, depth);
                    }
                    (item, rest) => self.accepts(at, item)?.then_some((at + 1, rest)),
                },
            };
            let Some(next) = next else { return Ok(None) };
            (at, pattern) = next;
        }
    }

    fn accepts(&mut self, at: usize, item: &[u8]) -> Result<bool> {
        self.spend(item.len())?;
        Ok(self.text.get(at).is_some_and(|byte| item_matches(item, *byte)))
    }

    fn repeat(
        &mut self,
        at: usize,
        item: &[u8],
        mode: u8,
        rest: &[u8],
        depth: usize,
    ) -> Result<Option<usize>> {
        let mut end = at;
        while !(mode == b'?' && end > at) {
            if mode == b'-'
                && let found @ Some(_) = self.run(end, rest, depth + 1)?
            {
                return Ok(found);
            }
            if !self.accepts(end, item)? {
                break;
            }
            end += 1;
        }
        for end in (at + usize::from(mode == b'+')..=end).rev().take_while(|_| mode != b'-') {
            if let found @ Some(_) = self.run(end, rest, depth + 1)? {
                return Ok(found);
            }
        }
        Ok(None)
    }

    fn capture(&mut self, capture: Capture, at: usize, rest: &[u8], depth: usize) -> Result<Option<usize>> {
        if self.captures.len() == MAX_CAPTURES {
            return Err("too many captures");
        }
        self.captures.push(capture);
        let found = self.run(at, rest, depth + 1)?;
        self.captures.pop_if(|_| found.is_none());
        Ok(found)
    }

    fn close(&mut self, at: usize, rest: &[u8], depth: usize) -> Result<Option<usize>> {
        let open = |(index, capture): (usize, &Capture)| match capture {
            Capture::Open(start) => Some((index, *start)),
            _ => None,
        };
        let (index, start) =
            self.captures.iter().enumerate().rev().find_map(open).ok_or("invalid pattern capture")?;
        self.captures[index] = Capture::Closed(start, at);
        let found = self.run(at, rest, depth + 1)?;
        if found.is_none() {
            self.captures[index] = Capture::Open(start);
        }
        Ok(found)
    }

    fn balanced(&mut self, at: usize, open: u8, close: u8) -> Result<Option<usize>> {
        let mut level = usize::from(self.text.get(at) == Some(&open));
        for index in (at + 1..self.text.len()).take(if level > 0 { usize::MAX } else { 0 }) {
            self.spend(1)?;
            match self.text[index] {
                byte if byte == close && level == 1 => return Ok(Some(index + 1)),
                byte if byte == close => level -= 1,
                byte => level += usize::from(byte == open),
            }
        }
        Ok(None)
    }
}

/// Splits off the first single-character item: a literal, a class or a set.
fn split_item(pattern: &[u8]) -> Result<(&[u8], &[u8])> {
    let length = match pattern {
        [b'%', ..] => 2,
        [b'[', ..] => {
            // The first character of a set may be a closing bracket.
            let mut end = 1 + usize::from(pattern.get(1) == Some(&b'^'));
            loop {
                end += 1 + usize::from(pattern.get(end) == Some(&b'%'));
                if pattern.get(end).is_none_or(|byte| *byte == b']') {
                    break end + 1;
                }
            }
        }
        _ => 1,
    };
    pattern.split_at_checked(length).ok_or("malformed pattern")
}

fn item_matches(item: &[u8], byte: u8) -> bool {
    let (mut set, negated) = match item {
        [b'.'] => return true,
        [b'%', class] => return class_matches(*class, byte),
        [b'[', b'^', set @ .., _] => (set, true),
        [b'[', set @ .., _] => (set, false),
        literal => return literal == [byte],
    };
    loop {
        let (found, rest) = match set {
            [] => return negated,
            [b'%', class, rest @ ..] => (class_matches(*class, byte), rest),
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [literal, rest @ ..] => (*literal == byte, rest),
        };
        if found {
            return !negated;
        }
        set = rest;
    }
}

fn class_matches(class: u8, byte: u8) -> bool {
    let found = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte.is_ascii_whitespace() || byte == 0x0b,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    found != class.is_ascii_uppercase()
}
