//! PostgreSQL's rules for dependencies between tables, views and indexes. The caller rolls back after an error.
//!
//! SQLite's dumps and its procedure for changing a table break dependencies for a while. Both start with
//! `PRAGMA foreign_keys = off`, so that setting turns these checks off.

mod objects;
mod removal;

pub use removal::Removal;

use super::MARKER;
use super::lexer::Tokens;
use crate::{Context, Error};
use objects::{Name, Object, views};
use rusqlite::config::DbConfig;

const FOREIGN_KEYS: DbConfig = DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY;

/// Moves an index past some words, if they are there.
fn skip(tokens: &Tokens<'_>, at: &mut usize, words: &str) -> bool {
    let found = tokens.matches(*at, words);
    if found {
        *at += words.split(' ').count();
    }
    found
}

fn still_needed(dependent: &Object) -> Error {
    let Object { kind, name, .. } = dependent;
    Error::new(
        "2BP01",
        format!("cannot drop an object that {kind} {name} depends on"),
    )
}

/// Fails if the query of a `CREATE VIEW` is invalid by itself. As a view, it must also be valid untranslated.
fn check_query(db: &Context<'_>, tokens: &Tokens<'_>) -> Result<(), Error> {
    let keyword = tokens
        .top_level(0..tokens.len())
        .find(|&at| tokens.at(at).is("as"));
    let query = tokens.text(keyword.unwrap_or_default() + 1..tokens.len());
    db.prepare_typed(&format!("{MARKER}*/{query}")).map(drop)
}

/// Runs a `CREATE` or `ALTER`, and fails if it leaves a foreign key or a view invalid.
pub fn define<T>(db: &Context<'_>, sql: &str, run: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    let tokens = Tokens::new(sql)?;
    let kind = 1 + usize::from(tokens.at(1).is_any("temp temporary"));
    if !tokens.at(kind).is_any("table view") || !db.db_config(FOREIGN_KEYS)? {
        return run();
    }
    let mut at = kind + 1;
    skip(&tokens, &mut at, "if not exists");
    let name = Name::parse(&tokens, &mut at)?;
    let fault = || match name.find(db)? {
        Some(object) => object.fault(db),
        None => Ok(None),
    };
    let was_valid = fault()?.is_none();
    let is_alter = tokens.at(0).is("alter");
    let views = if is_alter { views(db)? } else { Vec::new() };

    let result = run().map_err(|error| match error.sqlstate.as_str() {
        // SQLite does not say which kind of new constraint the existing rows violate.
        "23000" if tokens.at(at).is("alter") => Error::new("23502", "the column contains NULL"),
        "23000" if is_alter => Error::new("23514", "a row violates the check constraint"),
        _ => error,
    })?;

    if was_valid && let Some(error) = fault()? {
        if tokens.at(kind).is("view") {
            check_query(db, &tokens)?;
            return Err(Error::new(
                "0A000",
                format!("this query is not supported in a view: {error}"),
            ));
        }
        return Err(error);
    }
    for (view, before) in views {
        let after = view.columns(db)?;
        // A view with SQLite's rules may gain, lose and rename columns.
        let may_change = after.is_ok() && !view.sql.contains(MARKER);
        if before.is_err() || before == after || may_change {
            continue;
        }
        if tokens.at(at).is("drop") {
            return Err(still_needed(&view));
        }
        let message = format!(
            "this would change view {}; drop it first, and create it again",
            view.name
        );
        return Err(Error::new("0A000", message));
    }
    Ok(result)
}
