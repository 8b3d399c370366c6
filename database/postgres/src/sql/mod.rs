//! The statements that the gateway handles itself, and the text that it sends to the database.

pub mod catalog;
pub mod command;

pub use stead_database::sql::{lexer, literal};

use crate::copy::unescape;
use crate::types::utf8;
use crate::wire::STALE_PLAN;
use lexer::{Kind, Tokens};
use stead_database::Error;
use stead_database::sql::{Edits, portable};

/// Returns the statement in SQLite's grammar, or `None` if it needs no change.
pub fn rewrite(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    let mut edits = Edits::default();
    for (at, (prefix, string)) in tokens.iter().zip(tokens.iter().skip(1)).enumerate() {
        if string.kind == Kind::String && prefix.is("e") && prefix.end() == string.start {
            let text = unescape(string.value().as_bytes())?;
            edits.replace(tokens, at..at + 2, &format!(" {}", literal(utf8(&text)?)));
        }
    }
    match edits.apply(tokens.sql) {
        Some(sql) => Ok(portable(&Tokens::new(&sql)?)?.or(Some(sql))),
        None => portable(tokens),
    }
}

/// Points to real PostgreSQL if an error may mean that a feature is missing.
pub fn explain(error: Error) -> Error {
    let mentions = |parts: &[&str]| parts.iter().any(|part| error.message.contains(part));
    let is_missing = match error.sqlstate.as_str() {
        "0A000" => error.message != STALE_PLAN,
        "42601" => true,
        "42704" => error.message.starts_with("type "),
        "42883" => mentions(&["no such function"]),
        "42P01" | "42703" | "42000" => mentions(&[": pg_", ".pg_", "information_schema"]),
        _ => false,
    };
    match is_missing {
        true => {
            let advice = "for all of PostgreSQL, use `stead db create NAME --engine postgres`";
            Error::new(&error.sqlstate, format!("{}; {advice}", error.message))
        }
        // A primary of an earlier release passes on only the message of a failed cast.
        false if error.message.starts_with("invalid input for type ") => Error::new("22P02", error.message),
        false => error,
    }
}
