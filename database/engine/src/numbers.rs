//! Carries the digits of JSON numbers through parsers that have only 64-bit numbers.
//!
//! [`protect`] runs before parsing, and replaces each number that would be printed differently, such as `1.10`
//! or `12345678901234567.89`, with a marked string. [`restore`] turns those strings into numbers again.
//! [`parse`] refuses a user's string that has the same form.

use crate::Value;
use crate::sql::runtime::decimal::Decimal;
use serde::de::{DeserializeOwned, Error as _, IgnoredAny};
use serde_json::Number;
use std::borrow::Cow;

/// Unicode reserves these noncharacters for use inside a program.
const MARK: &str = "\u{fdd7}\u{fde9}";
/// The error message for a user's string that looks like a marked number.
pub const RESERVED: &str = "a string that consists of U+FDD7, U+FDE9 and a number is reserved";
/// A float holds every integer below this magnitude.
pub const EXACT_INTEGERS: u64 = 1 << 53;

/// The string that stands for a number. `digits` must be a JSON number.
pub fn marked(digits: &str) -> String {
    format!("{MARK}{digits}")
}

/// The number that a marked string stands for.
pub fn digits(string: &str) -> Option<&str> {
    string.strip_prefix(MARK).filter(|digits| is_number(digits))
}

/// Parses JSON without changing a number.
pub fn parse<T: DeserializeOwned>(json: &str) -> serde_json::Result<T> {
    check(json)?;
    serde_json::from_str(&protect(json))
}

/// Refuses JSON text with a string that would pass as a marked number, however it is escaped.
pub fn check(json: &str) -> serde_json::Result<()> {
    let found = replace_values(json, |token| {
        let content = token.strip_prefix('"')?;
        let may_be_marked =
            content.starts_with("\\u") || content.starts_with(|first: char| MARK.starts_with(first));
        let string = may_be_marked.then(|| serde_json::from_str::<String>(token).ok())??;
        digits(&string).map(|_| String::new())
    });
    if found.len() == json.len() { Ok(()) } else { Err(serde_json::Error::custom(RESERVED)) }
}

/// Replaces the numbers in JSON text that parsing would change.
pub fn protect(json: &str) -> Cow<'_, str> {
    replace_values(json, |token| {
        let is_changed =
            is_number(token) && token.parse::<Number>().is_ok_and(|number| number.to_string() != token);
        is_changed.then(|| format!("\"{}\"", marked(token)))
    })
}

/// Reverses [`protect`] in serialized JSON.
pub fn restore(json: &str) -> Cow<'_, str> {
    if !json.contains(MARK) {
        return json.into();
    }
    replace_values(json, |token| digits(token.strip_prefix('"')?.strip_suffix('"')?).map(String::from))
}

/// The SQL value of a number, unless neither an integer nor a float has all its digits.
pub fn to_value(digits: &str) -> Option<Value> {
    Some(match Decimal::parse(digits)?.to_stored()? {
        Value::Integer(number)
            if digits.contains(['.', 'e', 'E']) && number.unsigned_abs() < EXACT_INTEGERS =>
        {
            Value::Real(number as f64)
        }
        value => value,
    })
}

/// Text that sorts like the number, if it has at most 1,000 digits on each side of the point.
pub fn sort_key(digits: &str) -> Option<String> {
    Decimal::parse(digits).map(|number| number.sort_key())
}

fn is_number(text: &str) -> bool {
    text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Offers each string and each bare word to `replacement`, except for the names of members.
fn replace_values(json: &str, replacement: impl Fn(&str) -> Option<String>) -> Cow<'_, str> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '+' | '.' | '_');
    let mut output = String::new();
    let mut copied = 0;
    let mut end = 0;

    while let Some(skipped) = json[end..].find(|c| c == '"' || is_word(c)) {
        let start = end + skipped;
        let rest = &json[start..];
        let length = if rest.starts_with('"') { string_length(rest) } else { rest.find(|c| !is_word(c)) };
        end = start + length.unwrap_or(rest.len());

        if let Some(text) = replacement(&json[start..end])
            && !json[end..].trim_start().starts_with(':')
        {
            output.extend([&json[copied..start], text.as_str()]);
            copied = end;
        }
    }
    if copied == 0 { json.into() } else { (output + &json[copied..]).into() }
}

/// The length of the string at the start of `json`, with its quotes.
pub fn string_length(json: &str) -> Option<usize> {
    let mut is_escaped = false;
    let last = json.bytes().skip(1).position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    last.map(|position| position + 2)
}

/// Panics if protecting changes whether text is JSON, or if a number loses a digit.
pub fn fuzz_numbers(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let parse = |text: &str| serde_json::from_str::<serde_json::Value>(text).ok();
    let protected = protect(&text);
    assert_eq!(parse(&protected).is_some(), parse(&text).is_some(), "{text}");

    if parse(&text).is_some() && !text.contains(MARK) {
        assert_eq!(restore(&protected), text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn a_mark_inside_a_string_or_in_a_name_stays_text() {
        let text =
            serde_json::json!({ marked("1"): [format!("\"{}", marked("2")), marked("3,4")] }).to_string();
        assert_eq!(restore(&text), text);
    }

    #[test]
    fn a_string_cannot_pass_as_a_number() {
        for mark in [MARK, r"\uFDD7\ufde9", "\u{fdd7}\\ufde9"] {
            let error = parse::<serde_json::Value>(&format!(r#"["{mark}1"]"#)).unwrap_err();
            assert_eq!(error.to_string(), RESERVED);
            assert!(parse::<serde_json::Value>(&format!(r#"["{mark}x"]"#)).is_ok());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, rng_seed: RngSeed::Fixed(22), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn numbers_keep_their_digits(number in "-?(0|[1-9][0-9]{0,25})(\\.[0-9]{1,25})?([eE][+-]?[0-9]{1,2})?") {
            let text = format!(r#"{{"a":["\\",{number},"\" {number} "]}}"#);
            let parsed: serde_json::Value = serde_json::from_str(&protect(&text)).unwrap();
            prop_assert_eq!(restore(&parsed.to_string()).into_owned(), text);
        }

        #[test]
        fn invalid_text_stays_invalid(text in "(1\\.10|0|-|e|é|[\\[\\]{}:, \"\\\\]){0,8}") {
            fuzz_numbers(text.as_bytes());
        }
    }
}
