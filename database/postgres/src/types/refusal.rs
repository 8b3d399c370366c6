//! Tells invalid values from those that only Stead cannot hold.
//!
//! The engine reports both as data errors. Its other interfaces keep those codes, so the message decides here.

use super::Type;
use stead_database::Error;

/// Parts of the messages for Stead's own limits.
const LIMITS: [&str; 4] =
    ["cannot be stored exactly", "NaN is not supported", "numeric out of range", "years are 1 to 9999"];
const SPECIAL_TIMES: [&str; 7] = ["infinity", "epoch", "now", "today", "tomorrow", "yesterday", "allballs"];

/// Gives an error the code 0A000 if PostgreSQL may accept the type or the value.
pub fn refusal(error: Error) -> Error {
    let is_limit = match error.sqlstate.as_str() {
        "22003" | "22008" => LIMITS.iter().any(|limit| error.message.contains(limit)),
        "42704" => error.message.starts_with("type "),
        "22P02" => rejected_input(&error.message).is_some_and(|(name, input)| may_be_valid(name, input)),
        _ => false,
    };
    if !is_limit {
        return error;
    }
    Error::new("0A000", error.message.replacen("invalid input", "unsupported input", 1))
}

/// The type and the start of the input.
fn rejected_input(message: &str) -> Option<(&str, &str)> {
    let (_, rest) = message.split_once("invalid input for type ")?;
    rest.strip_suffix('"')?.split_once(": \"")
}

fn may_be_valid(name: &str, input: &str) -> bool {
    let input = input.trim_ascii().to_ascii_lowercase();
    let has_digit = input.bytes().any(|byte| byte.is_ascii_digit());
    match name {
        "bool" => {
            input.len() > 1 && ["true", "false", "yes", "off"].iter().any(|word| word.starts_with(&input))
        }
        "numeric" => input.parse::<f64>().is_ok(),
        "float8" => input.contains("0x"),
        "json" | "jsonb" => has_digit && input.parse().is_ok_and(f64::is_infinite),
        "bytea" => !input.starts_with("\\x") || input.contains(char::is_whitespace),
        "date" | "time" | "timestamp" | "timestamptz" | "interval" => {
            has_digit && !is_impossible_date(&input) || SPECIAL_TIMES.iter().any(|word| input.contains(word))
        }
        _ => false,
    }
}

/// Whether it starts with a date in ISO format that does not exist, such as 2030-02-30.
fn is_impossible_date(input: &str) -> bool {
    let date = input.get(..10).unwrap_or_default();
    let shape = date.replace(|next: char| next.is_ascii_digit(), "0");
    shape == "0000-00-00" && !input.ends_with("bc") && Type::Date.parse(date).is_err()
}
