//! Functions on text that SQLite lacks or defines differently.

use super::refusal;
use crate::Error;
use regex_lite::{Regex, RegexBuilder};

/// Matching takes time in proportion to the size of the compiled pattern, and cannot be interrupted.
const MAX_REGEX_BYTES: usize = 100_000;

pub fn regex(pattern: &str) -> Result<Regex, Error> {
    let regex = RegexBuilder::new(pattern).dot_matches_new_line(true).size_limit(MAX_REGEX_BYTES).build();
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
        let character = if escaped { characters.next() } else { Some(character) };
        match character.ok_or_else(|| Error::new("22025", "a LIKE pattern must not end with its escape"))? {
            '%' if !escaped => glob.push('*'),
            '_' if !escaped => glob.push('?'),
            special @ ('*' | '?' | '[') => glob.extend(['[', special, ']']),
            other => glob.push(other),
        }
    }
    Ok(glob)
}

/// The characters or bytes at the positions `start..start + count`. The first is at position 1.
pub fn substring<T, S: FromIterator<T>>(
    items: impl Iterator<Item = T>,
    start: i64,
    count: Option<i64>,
) -> Result<S, Error> {
    if count.is_some_and(i64::is_negative) {
        return Err(Error::new("22011", "the length of a substring must not be negative"));
    }
    let end = count.map_or(i64::MAX, |count| start.saturating_add(count));
    let chosen = (1..end).zip(items).filter(|(position, _)| *position >= start);
    Ok(chosen.map(|(_, item)| item).collect())
}

/// `left` or `right`. A negative count gives the number of characters to drop.
pub fn side(text: &str, count: i64, left: bool) -> Result<String, Error> {
    let length = text.chars().count() as i64;
    let kept = if count < 0 { length + count } else { count }.clamp(0, length);
    substring(text.chars(), if left { 1 } else { length - kept + 1 }, Some(kept))
}

/// Whether a character is in a range whose case pairs date from Unicode 14. Indexes store the results of
/// [`lower`] and [`upper`], so the pairs that a newer Rust adds must not count.
fn has_stable_case(character: char) -> bool {
    matches!(
        u32::from(character),
        0..=0x1c88 | 0x1c90..=0xa7ca | 0xa7d0..=0xa7d1 | 0xa7d6..=0xa7d9 | 0xa7f5..=0xab6b | 0xab70..=0x10cff
            | 0x118a0..=0x118df | 0x16e40..=0x16e7f | 0x1e900..=0x1e943
    )
}

fn with_case(character: char, mapped: Option<char>) -> char {
    mapped.filter(|mapped| has_stable_case(character) && has_stable_case(*mapped)).unwrap_or(character)
}

/// Unicode's simple mapping, which PostgreSQL uses: it gives one character and ignores the context.
pub fn lower(character: char) -> char {
    with_case(character, character.to_lowercase().next())
}

/// Like [`lower`], so `ß` stays as it is.
pub fn upper(character: char) -> char {
    let mut full = character.to_uppercase();
    let mapped = match u32::from(character) {
        // A Greek letter with an iota below has a simple mapping besides its full one.
        code @ 0x1f80..=0x1faf => char::from_u32(code | 8),
        code @ (0x1fb3 | 0x1fc3 | 0x1ff3) => char::from_u32(code + 9),
        _ if full.len() == 1 => full.next(),
        _ => None,
    };
    with_case(character, mapped)
}

/// Converts the template of PostgreSQL's `format` for SQLite's `printf`, which gets `count` values.
pub fn template(text: &str, count: i64) -> Result<String, Error> {
    let mut output = String::new();
    let mut rest = text;
    let mut used = 0;
    while let Some((literal, specifier)) = rest.split_once('%') {
        let conversion = specifier.trim_start_matches(|flag| "-0123456789$*".contains(flag));
        let width = &specifier[..specifier.len() - conversion.len()];
        output += literal;
        match conversion.chars().next() {
            Some('%') if width.is_empty() => output += "%%",
            Some('s') if !width.contains('$') => {
                // This flag counts the width in characters.
                output += &format!("%!{width}s");
                used += 1 + i64::from(width.contains('*'));
            }
            Some('s' | 'I' | 'L') => {
                return Err(refusal("format with %I, %L or a position"));
            }
            // PostgreSQL rejects the template, so it is SQLite's.
            Some(other) if " !#+,.%cdeEfgGilnopqQruwxXz".contains(other) => return Ok(text.into()),
            _ => return Err(Error::invalid("invalid specifier in the template of format")),
        }
        rest = &conversion[1..];
    }
    if used > count {
        return Err(Error::invalid("too few arguments for format"));
    }
    Ok(output + rest)
}
