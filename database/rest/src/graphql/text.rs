//! Checks the text of a GraphQL document for faults that its parser would crash on or hide.

use crate::Result;
use crate::query::{check_depth, too_complex};
use std::collections::HashSet;
use stead_database::{Error, numbers};

const MAX_QUERY_BYTES: usize = 64 << 10;

/// Limits size and nesting, refuses repeated names in an input object, and [protects](numbers::protect) numbers.
pub fn prepare(query: &str) -> Result<String> {
    if query.len() > MAX_QUERY_BYTES {
        return Err(too_complex("the query exceeds 64 KiB; pass data in variables"));
    }

    let mut output = String::new();
    // Each open bracket, with the names that it defines.
    let mut brackets: Vec<(&str, HashSet<&str>)> = Vec::new();
    let mut last_word = "";
    let mut rest = query;

    while !rest.is_empty() {
        let length =
            token_length(rest).ok_or_else(|| Error::new("42601", "The query has an unterminated string"))?;
        let (token, after) = rest.split_at(length);
        rest = after;

        match token {
            "{" | "[" | "(" => brackets.push((token, HashSet::new())),
            "}" | "]" | ")" => drop(brackets.pop()),
            // The parser keeps only the last value, which would drop a condition. An alias may repeat.
            ":" if brackets.iter().any(|(bracket, _)| *bracket == "(") => {
                let is_new = brackets.last_mut().is_some_and(|(_, names)| names.insert(last_word));
                if !is_new {
                    return Err(Error::invalid(format!("The name \"{last_word:.60}\" is given twice")));
                }
            }
            _ if token.starts_with('"') => {
                // A block string loses its surrounding white space.
                let content = token.trim_matches(|c: char| c == '"' || c.is_ascii_whitespace());
                numbers::check(&format!("\"{content}\""))
                    .map_err(|error| Error::invalid(error.to_string()))?;
            }
            _ if token.starts_with(is_name_character) => last_word = token,
            _ => {}
        }
        check_depth(brackets.len())?;

        let protected = if token.starts_with(starts_number) { numbers::protect(token) } else { token.into() };
        output.push_str(&protected);
    }
    Ok(output)
}

fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

fn starts_number(c: char) -> bool {
    c.is_ascii_digit() || c == '-'
}

/// The length of the comment, string, number, name or other character at the start of `text`.
fn token_length(text: &str) -> Option<usize> {
    let until = |is_end: fn(char) -> bool| Some(text.find(is_end).unwrap_or(text.len()));

    match text.chars().next()? {
        '#' => until(|c| c == '\n' || c == '\r'),
        '"' if text.starts_with(r#"""""#) => string_length(text, r#"""""#, &[r#"\""""#]),
        '"' => string_length(text, "\"", &[r"\\", r#"\""#]),
        first if starts_number(first) => until(|c| !is_name_character(c) && !matches!(c, '-' | '+' | '.')),
        first if is_name_character(first) => until(|c| !is_name_character(c)),
        first => Some(first.len_utf8()),
    }
}

fn string_length(text: &str, quote: &str, escapes: &[&str]) -> Option<usize> {
    let mut position = quote.len();
    while position < text.len() {
        let rest = &text.as_bytes()[position..];
        if rest.starts_with(quote.as_bytes()) {
            return Some(position + quote.len());
        }
        position += escapes
            .iter()
            .find(|escape| rest.starts_with(escape.as_bytes()))
            .map_or(1, |escape| escape.len());
    }
    None
}
