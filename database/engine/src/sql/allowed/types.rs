//! Looks up type names in `types.txt`.

use crate::Error;
use crate::sql::Declared;
use std::collections::HashMap;
use std::sync::LazyLock;

/// `float(p)` is `real` up to this precision.
const REAL_BITS: u32 = 24;

#[derive(Clone, Copy, PartialEq)]
pub enum Class {
    /// With the name that replaces it, if there is one.
    Allowed(Option<&'static str>),
    /// PostgreSQL rejects the name.
    Sqlite,
    /// A type of PostgreSQL that Stead lacks.
    Foreign,
    Unknown,
}

static TYPES: LazyLock<HashMap<&str, Class>> = LazyLock::new(|| {
    let mut types = HashMap::new();
    for row in super::entries(include_str!("types.txt")) {
        let mut sides = row.split(" = ");
        let entry = sides.next().unwrap_or_default();
        let (class, names) = entry.split_once(' ').unwrap_or_default();
        let replacement = sides.next();
        let class = match class {
            "allow" | "key" => Class::Allowed(replacement),
            "sqlite" => Class::Sqlite,
            _ => Class::Foreign,
        };
        types.extend(names.split(", ").map(|name| (name, class)));
        types.extend(replacement.map(|name| (name, Class::Allowed(None))));
    }
    types
});

/// The lowercase words of a name, and the text in its parentheses.
fn split(name: &str) -> (String, &str) {
    let (head, rest) = name.split_once('(').unwrap_or((name, ""));
    let (sizes, tail) = rest.split_once(')').unwrap_or_default();
    let words: Vec<_> = head.split_whitespace().chain(tail.split_whitespace()).collect();
    (words.join(" ").to_ascii_lowercase(), sizes.trim())
}

pub fn class(name: &str) -> Class {
    class_of_words(&split(name).0)
}

fn class_of_words(words: &str) -> Class {
    let is_array = words.ends_with(']') || words.ends_with(" array");
    match TYPES.get(words) {
        Some(class) => *class,
        None if words.starts_with('[') || words.contains(['`', '\'']) => Class::Sqlite,
        None if is_array || words.starts_with("interval ") => Class::Foreign,
        None if words.is_empty() || words.contains(' ') => Class::Sqlite,
        None => Class::Unknown,
    }
}

/// Checks the type of a new column or a cast. Returns a type to replace it, if the name itself has another
/// meaning in stored schemas.
pub fn resolve(name: &str) -> Result<Option<Declared>, Error> {
    let unsupported = || Error::new("0A000", format!("the type {name:.60} is not supported"));
    let (words, sizes) = split(name);
    let replacement = match class_of_words(&words) {
        Class::Allowed(replacement) => replacement,
        Class::Sqlite => return Ok(None),
        Class::Foreign | Class::Unknown => return Err(unsupported()),
    };
    let scale = sizes.split(',').nth(1).unwrap_or("0");
    if scale.trim().parse::<u8>().is_err() || words == "interval" && !matches!(sizes, "" | "6") {
        return Err(unsupported());
    }
    if words == "float" && sizes.parse().is_ok_and(|bits: u32| bits <= REAL_BITS) {
        return Ok(Some(Declared::REAL));
    }
    let name = match (replacement, sizes) {
        (None, "6") if words == "interval" => words,
        (None, _) => return Ok(None),
        (Some(name), "") if name.starts_with("char") && words != "bpchar" => format!("{name}(1)"),
        (Some(name), _) => format!("{name}({sizes})"),
    };
    Declared::of_cast(&name).map(Some)
}
