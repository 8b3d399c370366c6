//! Functions on text that SQLite lacks or defines differently.

use crate::Error;
use regex_lite::{Regex, RegexBuilder};

/// Matching takes time in proportion to the size of the compiled pattern, and cannot be interrupted.
const MAX_REGEX_BYTES: usize = 100_000;

pub fn regex(pattern: &str) -> Result<Regex, Error> {
    let regex = RegexBuilder::new(pattern)
        .dot_matches_new_line(true)
        .size_limit(MAX_REGEX_BYTES)
        .build();
    regex.map_err(|error| Error::new("2201B", format!("invalid regular expression: {error}")))
}

/// Converts a `LIKE` pattern to a `GLOB` pattern, which is case-sensitive.
pub fn glob(pattern: &str, escape: &str) -> Result<String, Error> {
    if escape.chars().count() > 1 {
        return Err(Error::new("22025", "the escape must be one character"));
    }
    let (mut glob, mut characters) = (String::new(), pattern.chars());
    while let Some(character) = characters.next() {
        let escaped = escape.starts_with(character);
        let character = if escaped {
            characters.next()
        } else {
            Some(character)
        };
        match character.ok_or_else(|| Error::new("22025", "a LIKE pattern must not end with its escape"))? {
            '%' if !escaped => glob.push('*'),
            '_' if !escaped => glob.push('?'),
            special @ ('*' | '?' | '[') => glob.extend(['[', special, ']']),
            other => glob.push(other),
        }
    }
    Ok(glob)
}

/// The characters at the positions `start..start + count`. The first is at position 1.
pub fn substring(text: &str, start: i64, count: Option<i64>) -> Result<String, Error> {
    if count.is_some_and(i64::is_negative) {
        return Err(Error::new(
            "22011",
            "the length of a substring must not be negative",
        ));
    }
    let end = count.map_or(i64::MAX, |count| start.saturating_add(count));
    let chosen = (1..end)
        .zip(text.chars())
        .filter(|(position, _)| *position >= start);
    Ok(chosen.map(|(_, character)| character).collect())
}

/// `left` or `right`. A negative count gives the number of characters to drop.
pub fn side(text: &str, count: i64, left: bool) -> Result<String, Error> {
    let length = text.chars().count() as i64;
    let kept = if count < 0 { length + count } else { count }.clamp(0, length);
    substring(text, if left { 1 } else { length - kept + 1 }, Some(kept))
}
