//! Translates PostgreSQL's regular expressions for `regex_lite`, and refuses the syntax that it cannot express.
//!
//! That library's classes and case rules cover only ASCII. The translation therefore spells out both cases of
//! each letter, and extends each class with the subject's other characters that belong to it.

use super::refusal;
use super::text::{self, lower, upper};
use crate::Error;
use std::collections::BTreeSet;

/// The limit on the characters that one translation examines.
const BUDGET: usize = 200_000;
const MAX_REPETITIONS: u32 = 255;
const CLASSES: &str = "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";

pub struct Pattern {
    source: String,
    regex: regex_lite::Regex,
    /// Whether a subject that is not ASCII needs its own translation.
    has_classes: bool,
}

impl Pattern {
    pub fn new(source: &str) -> Result<Self, Error> {
        Self::for_subject(source, "")
    }

    fn for_subject(source: &str, subject: &str) -> Result<Self, Error> {
        let rest = source.trim_start_matches("(?i)");
        let mut parser = Parser {
            // This option selects the default treatment of newlines.
            rest: rest.strip_prefix("(?s)").unwrap_or(rest),
            ignores_case: rest.len() < source.len(),
            alphabet: subject.chars().filter(|character| !character.is_ascii()).collect(),
            has_classes: false,
            budget: BUDGET,
        };
        parser.spend(source.len())?;
        // The translation is valid, so only its size can be a problem.
        let regex = text::regex(&parser.pattern()?).map_err(|_| too_large())?;
        Ok(Self { source: source.into(), regex, has_classes: parser.has_classes })
    }

    pub fn is_match(&self, subject: &str) -> Result<bool, Error> {
        if self.has_classes && !subject.is_ascii() {
            return Ok(Self::for_subject(&self.source, subject)?.regex.is_match(subject));
        }
        Ok(self.regex.is_match(subject))
    }
}

fn too_large() -> Error {
    refusal("a regular expression of this size")
}

fn invalid(part: &str) -> Error {
    Error::new("2201B", format!("invalid regular expression: bad {part}"))
}

fn escaped(character: char) -> String {
    format!("\\x{{{:x}}}", u32::from(character))
}

/// Whether a character outside ASCII is in a class, in the locale `C.UTF-8`.
fn is_member(class: &str, character: char) -> Result<bool, Error> {
    Ok(match class {
        "alpha" | "alnum" | "word" => {
            // The digits of other scripts count as letters, but `char` cannot tell them from fractions.
            let may_be_digit =
                character.is_numeric() && !matches!(character, '\0'..='\u{ff}' | '\u{2000}'..='\u{33ff}');
            if may_be_digit && !character.is_alphabetic() {
                return Err(refusal("a class of letters on text with digits outside ASCII"));
            }
            character.is_alphabetic()
        }
        "upper" => character.is_uppercase() || lower(character) != character,
        "lower" => character.is_lowercase() || upper(character) != character,
        "space" => {
            character.is_whitespace() && !matches!(character, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
        }
        "cntrl" => character.is_control(),
        "print" => !character.is_control() && !matches!(character, '\u{2028}' | '\u{2029}'),
        "graph" => is_member("print", character)? && !is_member("space", character)?,
        "punct" => is_member("graph", character)? && !is_member("alnum", character)?,
        _ => false,
    })
}

enum Item {
    Character(char),
    /// The members of a class, for use between brackets.
    Class(String),
}

struct Parser<'a> {
    rest: &'a str,
    ignores_case: bool,
    /// The subject's characters outside ASCII.
    alphabet: BTreeSet<char>,
    has_classes: bool,
    budget: usize,
}

impl Parser<'_> {
    fn spend(&mut self, cost: usize) -> Result<(), Error> {
        self.budget = self.budget.checked_sub(cost).ok_or_else(too_large)?;
        Ok(())
    }

    fn advance(&mut self) -> Option<char> {
        let character = self.rest.chars().next()?;
        self.rest = &self.rest[character.len_utf8()..];
        Some(character)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn pattern(&mut self) -> Result<String, Error> {
        if self.rest.starts_with("***") {
            return Err(refusal("the prefix *** in a regular expression"));
        }
        let mut output = String::new();
        let mut depth = 0_usize;
        while let Some(character) = self.advance() {
            output += &match character {
                '(' if !self.skip("?:") && self.rest.starts_with('?') => {
                    return Err(refusal("look-around or an option in a regular expression"));
                }
                '(' => {
                    depth += 1;
                    "(?:".into()
                }
                ')' => {
                    depth = depth.checked_sub(1).ok_or_else(|| invalid("parentheses"))?;
                    format!("){}", self.quantifier()?)
                }
                '^' | '$' | '|' => character.to_string(),
                '\\' if self.rest.starts_with(['A', 'Z', 'm', 'M', 'y', 'Y']) => self.anchor()?.into(),
                _ => self.atom(character)? + &self.quantifier()?,
            };
        }
        if depth > 0 {
            return Err(invalid("parentheses"));
        }
        Ok(output)
    }

    fn anchor(&mut self) -> Result<&'static str, Error> {
        let boundary = match self.advance() {
            Some('A') => return Ok("^"),
            Some('Z') => return Ok("$"),
            Some('m') => "\\b{start}",
            Some('M') => "\\b{end}",
            Some('y') => "\\b",
            _ => "\\B",
        };
        self.has_classes = true;
        self.spend(self.alphabet.len())?;
        if self.alphabet.iter().any(|character| character.is_alphanumeric()) {
            return Err(refusal("a word boundary on text with letters outside ASCII"));
        }
        Ok(boundary)
    }

    fn atom(&mut self, first: char) -> Result<String, Error> {
        let item = match first {
            '.' => return Ok(".".into()),
            '[' => return self.brackets(),
            '*' | '+' | '?' => return Err(invalid("quantifier")),
            '{' if starts_with_digit(self.rest) => return Err(invalid("quantifier")),
            '\\' => self.escape()?,
            _ => Item::Character(first),
        };
        Ok(format!("[{}]", self.members(item)))
    }

    fn quantifier(&mut self) -> Result<String, Error> {
        let length = if self.rest.starts_with(['*', '+', '?']) {
            1
        } else if let Some(rest) = self.rest.strip_prefix('{').filter(|rest| starts_with_digit(rest)) {
            let (bounds, _) = rest.split_once('}').ok_or_else(|| invalid("braces"))?;
            let count = |text: &str| text.parse::<u32>().ok().filter(|count| *count <= MAX_REPETITIONS);
            let (least, most) = bounds.split_once(',').unwrap_or((bounds, ""));
            if count(least).is_none() || !most.is_empty() && count(most) < count(least) {
                return Err(invalid("repetition count"));
            }
            bounds.len() + 2
        } else {
            return Ok(String::new());
        };
        let (quantifier, rest) = self.rest.split_at(length);
        // Greediness does not change whether there is a match.
        self.rest = rest.strip_prefix('?').unwrap_or(rest);
        Ok(quantifier.into())
    }

    fn brackets(&mut self) -> Result<String, Error> {
        let mut output = String::from(if self.skip("^") { "[^" } else { "[" });
        loop {
            let first = self.bracket_item()?;
            if self.starts_range() {
                self.advance();
                output += &match (first, self.bracket_item()?) {
                    (Item::Character(first), Item::Character(last))
                        if first <= last && !self.starts_range() =>
                    {
                        self.range(first, last)?
                    }
                    _ => return Err(invalid("character range")),
                };
            } else {
                output += &self.members(first);
            }
            if self.skip("]") {
                return Ok(output + "]");
            }
        }
    }

    fn starts_range(&self) -> bool {
        self.rest.starts_with('-') && !self.rest.starts_with("-]")
    }

    fn bracket_item(&mut self) -> Result<Item, Error> {
        match self.advance().ok_or_else(|| invalid("brackets"))? {
            '[' if self.rest.starts_with(['.', '=']) => {
                Err(refusal("a collating element in a regular expression"))
            }
            '[' if self.skip(":") => {
                let (name, rest) = self.rest.split_once(":]").ok_or_else(|| invalid("brackets"))?;
                self.rest = rest;
                self.class(name, false)
            }
            '\\' => self.escape(),
            character => Ok(Item::Character(character)),
        }
    }

    fn escape(&mut self) -> Result<Item, Error> {
        let letter = self.advance().ok_or_else(|| invalid("escape"))?;
        Ok(Item::Character(match letter {
            'd' | 'D' => return self.class("digit", letter == 'D'),
            's' | 'S' => return self.class("space", letter == 'S'),
            'w' | 'W' => return self.class("word", letter == 'W'),
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            'u' => self.code_point(Some(4))?,
            'U' => self.code_point(Some(8))?,
            'x' => self.code_point(None)?,
            _ if letter.is_alphanumeric() => {
                return Err(refusal(&format!("\\{letter} in a regular expression")));
            }
            _ => letter,
        }))
    }

    /// Reads `length` hexadecimal digits, or all that follow.
    fn code_point(&mut self, length: Option<usize>) -> Result<char, Error> {
        let available = self.rest.bytes().take_while(u8::is_ascii_hexdigit).count();
        let length = length.unwrap_or(available);
        if !(1..=available).contains(&length) {
            return Err(invalid("escape"));
        }
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        let character = u32::from_str_radix(digits, 16).ok().and_then(char::from_u32);
        character.ok_or_else(|| refusal("an escape that is not a Unicode character"))
    }

    fn class(&mut self, name: &str, is_negated: bool) -> Result<Item, Error> {
        let name = match name {
            "upper" | "lower" if self.ignores_case => "alpha",
            _ if CLASSES.split(' ').any(|known| known == name) => name,
            _ => return Err(refusal(&format!("the character class {name:.20}"))),
        };
        self.has_classes = true;
        self.spend(self.alphabet.len())?;
        // The library's negated classes would include every character outside ASCII.
        let mut members = match (name, is_negated) {
            (_, false) => format!("[:{name}:]"),
            ("digit", true) => r"\x00-\x2f\x3a-\x7f".into(),
            ("space", true) => r"\x00-\x08\x0e-\x1f\x21-\x7f".into(),
            (_, true) => r"\x00-\x2f\x3a-\x40\x5b-\x5e\x60\x7b-\x7f".into(),
        };
        for &character in &self.alphabet {
            if is_member(name, character)? != is_negated {
                members += &escaped(character);
            }
        }
        Ok(Item::Class(members))
    }

    fn members(&self, item: Item) -> String {
        match item {
            Item::Character(letter) if self.ignores_case => escaped(lower(letter)) + &escaped(upper(letter)),
            Item::Character(character) => escaped(character),
            Item::Class(members) => members,
        }
    }

    fn range(&mut self, first: char, last: char) -> Result<String, Error> {
        let mut members = format!("{}-{}", escaped(first), escaped(last));
        if self.ignores_case {
            self.spend(last as usize - first as usize)?;
            let cases = (first..=last).flat_map(|letter| [lower(letter), upper(letter)]);
            members.extend(cases.filter(|letter| !(first..=last).contains(letter)).map(escaped));
        }
        Ok(members)
    }
}

fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    #[test]
    fn every_translation_compiles() {
        let parts: Vec<_> =
            r"a É - ^ $ | . * ? ( ) (?: (?i) [ ] [:upper:] { } {1,2} \ \W \y \x6 && ~~".split(' ').collect();
        let rng = Rng::seeded(68);
        for _ in 0..5000 {
            let pick = |_| parts[rng.below(parts.len() as u64) as usize];
            let source: String = (0..rng.below(7)).map(pick).collect();
            let result = Pattern::new(&source).and_then(|pattern| pattern.is_match("aé-"));
            assert_ne!(result, Err(too_large()), "{source}");
        }
    }
}
