//! Guards the values of stored columns whose PostgreSQL type Stead lacks.
//!
//! SQLite applications use some of these names too, as for numbers in a `money` or `bit` column. Values that
//! PostgreSQL would not print keep SQLite's meaning.

use crate::{Error, Value};
use regex_lite::Regex;
use std::net::IpAddr;
use std::sync::LazyLock;

/// Patterns for type names, and for text that PostgreSQL prints unchanged.
static SPELLINGS: LazyLock<Vec<(Regex, Regex)>> = LazyLock::new(|| {
    let array = |item: &str| format!(r"\{{(({item})(,({item}))*)?\}}");
    let patterns = [
        (r"(text|varchar) *\[\]", array(r#"[^\s{},"\\]+|"[^"\\]*[ {},][^"\\]*""#)),
        (r"(small|big)?int(eger|\d)? *\[\]", array(r"0|-?[1-9]\d*|NULL")),
        (r"uuid *\[\]", array(r"[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}")),
        (r".*\]", r"\{\}".into()),
        ("macaddr", r"[\da-f]{2}(:[\da-f]{2}){5}".into()),
        ("inet|cidr", r"((0|[1-9]\d*)\.){3}(0|[1-9]\d*)/([12]?\d|3[01])".into()),
        ("xml", r"(?s)<[^?].*".into()),
    ];
    let whole = |pattern: &str| Regex::new(&format!("^({pattern})$")).expect("the pattern is valid");
    patterns.iter().map(|(name, text)| (whole(name), whole(text))).collect()
});

fn postgres_text<'a>(value: &'a Value, name: &str) -> Option<&'a str> {
    match value {
        Value::Text(text) if !name.ends_with(']') || text.trim_start().starts_with('{') => Some(text),
        _ => None,
    }
}

/// Refuses to compute with a value. `name` is the type in lower case.
pub fn operand(value: Value, name: &str) -> Result<Value, Error> {
    if postgres_text(&value, name).is_some() {
        return Err(Error::new("0A000", format!("operations on type {name:.60} are not supported")));
    }
    Ok(value)
}

/// Accepts a value in its only spelling, which can be stored and tested for equality as text.
pub fn verbatim(value: Value, name: &str) -> Result<Value, Error> {
    let Some(text) = postgres_text(&value, name) else {
        return Ok(value);
    };
    let is_address = name == "inet" && text.parse().is_ok_and(|address: IpAddr| address.to_string() == text);
    let is_known = SPELLINGS.iter().any(|(names, texts)| names.is_match(name) && texts.is_match(text));
    let has_other_null =
        text.split(['{', ',', '}']).any(|item| item != "NULL" && item.eq_ignore_ascii_case("null"));
    if is_address || is_known && !has_other_null {
        return Ok(value);
    }
    Err(Error::new("0A000", format!("the value \"{text:.60}\" of type {name:.60} is not supported")))
}
