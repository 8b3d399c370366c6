//! PostgreSQL's rules for dependencies between tables, views and indexes. The caller rolls back after an error.
//!
//! SQLite's dumps and its procedure for changing a table break dependencies for a while. Both start with
//! `PRAGMA foreign_keys = off`, so that setting turns these checks off.

mod objects;
mod removal;

pub use removal::Removal;

use super::MARKER;
use super::case::{check_distinct, constraint_names};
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
    let message = format!(
        "cannot drop an object that {kind} {name} depends on: drop that {kind} first. To rebuild a table \
         and keep its dependents, run PRAGMA foreign_keys = off and PRAGMA legacy_alter_table = on \
         before BEGIN"
    );
    Error::new("2BP01", message)
}

/// Runs a `CREATE` or `ALTER`, and fails if it leaves a foreign key or a view invalid.
pub fn define<T>(
    db: &Context<'_>,
    request: &str,
    run: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    let tokens = Tokens::new(request)?;
    check_new_name(db, &tokens)?;
    let kind = 1 + usize::from(tokens.at(1).is_any("temp temporary"));
    if !tokens.at(kind).is_any("table view") || !db.db_config(FOREIGN_KEYS)? {
        return run();
    }
    let mut at = kind + 1;
    skip(&tokens, &mut at, "if not exists");
    let name = Name::parse(&tokens, &mut at)?;
    let existing = name.find(db)?;
    let was_valid = match &existing {
        Some(object) => object.fault(db)?.is_none(),
        None => true,
    };

    let mut constraints = constraint_names(&tokens);
    if let Some(table) = existing.as_ref().filter(|_| !constraints.is_empty()) {
        constraints.extend(constraint_names(&Tokens::new(&table.sql)?));
    }
    check_distinct("constraints", constraints)?;

    let result = if tokens.at(0).is("alter") {
        alter(db, &name, &tokens, at, run)?
    } else {
        match &existing {
            Some(object) => name.check_case(object)?,
            None => check_query(db, &tokens)?,
        }
        run()?
    };

    if was_valid
        && let Some(object) = name.find(db)?
        && let Some(error) = object.fault(db)?
    {
        return Err(match object.kind.as_str() {
            // The query of a view must also be valid untranslated.
            "view" => Error::new("0A000", format!("this query is not supported in a view: {error}")),
            _ => error,
        });
    }
    Ok(result)
}

/// Refuses the name of a new index or a renamed table if it differs from an existing name only in case.
fn check_new_name(db: &Context<'_>, tokens: &Tokens<'_>) -> Result<(), Error> {
    let is_rename = tokens.at(0).is("alter") && tokens.matches(tokens.len().saturating_sub(3), "rename to");
    let mut at = 0;
    if skip(tokens, &mut at, "create index") || skip(tokens, &mut at, "create unique index") {
        skip(tokens, &mut at, "if not exists");
    } else if is_rename {
        at = tokens.len() - 1;
    } else {
        return Ok(());
    }

    let name = Name::parse(tokens, &mut at)?;
    name.find(db)?.map_or(Ok(()), |object| name.check_case(&object))
}

/// Fails if the query of a `CREATE ... AS` is invalid before the new object exists.
fn check_query(db: &Context<'_>, tokens: &Tokens<'_>) -> Result<(), Error> {
    if let Some(keyword) = tokens.top_level(0..tokens.len()).find(|&at| tokens.at(at).is("as")) {
        let query = tokens.text(keyword + 1..tokens.len());
        // The leading comments select the dialect and the time zone.
        let comments = &tokens.sql[..tokens.at(0).start];
        db.prepare_typed(&format!("{comments}{query}"))?;
    }
    Ok(())
}

/// Runs an `ALTER TABLE` whose action starts at an index, and fails if it changes a view.
fn alter<T>(
    db: &Context<'_>,
    table: &Name,
    tokens: &Tokens<'_>,
    at: usize,
    run: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    let action = tokens.at(at);
    let column = tokens.at(at + 1 + usize::from(tokens.at(at + 1).is("column")));
    let views = views(db)?;
    let result = run().map_err(|error| match error.sqlstate.as_str() {
        // SQLite does not say which kind of new constraint the existing rows violate.
        "23000" if action.is("alter") => Error::new("23502", format!("column {} contains NULL", column.text)),
        "23000" => Error::new("23514", "a row violates the check constraint"),
        _ => error,
    })?;
    for (view, before) in views.into_iter().filter(|(_, columns)| columns.is_ok()) {
        let after = view.columns(db)?;
        // A view with SQLite's rules may gain, lose and rename columns.
        let is_changed = after.is_err()
            || view.sql.contains(MARKER) && before != after
            || action.is("add") && view.may_capture(db, &table.name, &column.lowercase())?;
        if is_changed && action.is("drop") {
            return Err(still_needed(&view));
        }
        if is_changed {
            let message = format!("this would change view {}; drop it first, and create it again", view.name);
            return Err(Error::new("0A000", message));
        }
    }
    Ok(result)
}
