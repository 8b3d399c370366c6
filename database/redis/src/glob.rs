//! Glob patterns for keys and channels: `*`, `?`, `[a-z]`, `[^a]` and backslash escapes.

use crate::reply::{Result, fail};

const MAX_PATTERN_BYTES: usize = 1024;

/// Checks a pattern's length, which bounds the cost of a match.
pub fn checked(pattern: &[u8]) -> Result<&[u8]> {
    match pattern.len() {
        ..=MAX_PATTERN_BYTES => Ok(pattern),
        _ => fail("the pattern exceeds 1 KiB"),
    }
}

pub fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // Only the last star ever needs to absorb more text.
    let mut star = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            (pattern, star) = (rest, Some((rest, text)));
            continue;
        }
        let [byte, remaining @ ..] = text else {
            return pattern.is_empty();
        };
        match (match_byte(pattern, *byte), star) {
            (Some(rest), _) => (pattern, text) = (rest, remaining),
            (None, Some((rest, [_, shorter @ ..]))) => {
                (pattern, text, star) = (rest, shorter, Some((rest, shorter)))
            }
            (None, _) => return false,
        }
    }
}

/// The rest of the pattern, if its first item matches `byte`.
fn match_byte(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (mut class, negated) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => return Some(rest),
        [b'[', b'^', class @ ..] => (class, true),
        [b'[', class @ ..] => (class, false),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => return (*literal == byte).then_some(rest),
    };
    let mut found = false;
    loop {
        let (low, high, rest) = match class {
            [] => return (found != negated).then_some(class),
            [b']', rest @ ..] => return (found != negated).then_some(rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [low, b'-', high, rest @ ..] => (low.min(high), low.max(high), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        found |= (low..=high).contains(&&byte);
        class = rest;
    }
}
