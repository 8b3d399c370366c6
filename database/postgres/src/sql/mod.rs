//! The statements that the gateway handles itself, and the text that it sends to the database.

pub mod array;
pub mod catalog;
mod clauses;
pub mod command;
pub mod quoting;

pub use stead_database::sql::{lexer, literal};

use crate::wire::STALE_PLAN;
use lexer::{Kind, Tokens};
use stead_database::Error;
use stead_database::sql::check_constructs;
use stead_database::sql::portable;

/// Returns the statement in SQLite's grammar, or `None` if it needs no change.
pub fn rewrite(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    // Its value is not an expression, even in `SET TIME ZONE INTERVAL '+01:00' HOUR TO MINUTE`.
    if tokens.at(0).is("set") {
        return Ok(None);
    }
    let Some(sql) = clauses::rewrite(tokens)? else {
        check_constructs(tokens, tokens.sql)?;
        return portable(tokens);
    };
    let rewritten = Tokens::new(&sql)?;
    check_constructs(&rewritten, tokens.sql)?;
    Ok(portable(&rewritten)?.or(Some(sql)))
}

/// The statement with its unquoted names in lower case, as PostgreSQL reads them.
pub fn fold_case(tokens: &Tokens<'_>) -> String {
    let mut sql = tokens.text(0..tokens.len()).to_owned();
    let first = tokens.at(0);
    // Only SQLite has these statements, and their words can be values.
    if first.is("pragma") || first.is("create") && tokens.at(1).is("virtual") {
        return sql;
    }
    for (at, token) in tokens.iter().enumerate() {
        // In SQLite, `DEFAULT Open` is a string.
        if token.kind == Kind::Word && !tokens.before(at, 1).is("default") {
            sql[token.start - first.start..token.end() - first.start].make_ascii_lowercase();
        }
    }
    sql
}

/// Points to real PostgreSQL if an error may mean that a feature is missing.
pub fn explain(error: Error) -> Error {
    let error = crate::types::refusal(error);
    let mentions = |parts: &[&str]| parts.iter().any(|part| error.message.contains(part));
    let names_catalog = matches!(error.sqlstate.as_str(), "42P01" | "42703" | "42000")
        && mentions(&[": pg_", ".pg_", "information_schema"]);
    let sqlstate = if names_catalog { "0A000" } else { &error.sqlstate };
    let is_missing = match sqlstate {
        "0A000" => error.message != STALE_PLAN,
        "42601" => true,
        "42883" => mentions(&["no such function"]),
        _ => false,
    };
    match is_missing {
        true => {
            let advice = "for all of PostgreSQL, use `stead db create NAME --engine postgres`";
            Error::new(sqlstate, format!("{}; {advice}", error.message))
        }
        false => error,
    }
}

#[cfg(test)]
mod tests;
