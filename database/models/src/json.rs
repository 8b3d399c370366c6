//! Limits on JSON, checked in its text because parsing rounds large integers and fails on deep nesting.

use crate::store::require_at_most;
use serde_json::Value as Json;
use stead_database::Error;

/// Leaves room for a request or response around a value, within the parser's limit of 128.
const MAX_DEPTH: usize = 100;

/// The parts of JSON text that are outside strings.
fn outside_strings(text: &str) -> impl Iterator<Item = &str> {
    let mut escaped = false;
    let is_delimiter = move |c| {
        let delimits = c == '"' && !escaped;
        escaped = c == '\\' && !escaped;
        delimits
    };
    text.split(is_delimiter).step_by(2)
}

/// Refuses integers that parsing would round.
pub fn check_integers(text: &str) -> Result<(), Error> {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '+' | '.');
    let overflows = |token: &&str| {
        let digits = token.strip_prefix('-').unwrap_or(token);
        let is_integer = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        is_integer && token.parse::<i64>().is_err() && token.parse::<u64>().is_err()
    };
    let mut tokens = outside_strings(text).flat_map(|part| part.split(is_separator));
    tokens.find(overflows).map_or(Ok(()), |integer| {
        Err(Error::invalid(format!(
            "the integer {integer:.60} does not fit in 64 bits: write it as a string"
        )))
    })
}

fn check_depth(text: &str) -> Result<(), Error> {
    let (mut depth, mut deepest) = (0_usize, 0);
    for byte in outside_strings(text).flat_map(str::bytes) {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    require_at_most(deepest, MAX_DEPTH, "levels of nesting in JSON")
}

/// The text to store for a value.
pub fn to_stored(value: impl Into<Json>) -> Result<String, Error> {
    let text = value.into().to_string();
    check_depth(&text).map(|()| text)
}

/// Parses JSON from a table, which SQL may have written.
pub fn from_stored(text: &str) -> Result<Json, Error> {
    check_depth(text)?;
    serde_json::from_str(text).map_err(|error| Error::invalid(format!("invalid stored JSON: {error}")))
}
