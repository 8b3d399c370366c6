//! Runs Stead's delete triggers for the rows that `REPLACE` removes.
//!
//! SQLite runs them only with `PRAGMA recursive_triggers`, which also changes the behavior of the user's triggers. The
//! pragma is therefore set for single statements, and only after `EXPLAIN` has shown that it changes nothing else.

use super::{Survey, Trigger, is_internal};
use crate::script::tokens;
use crate::{Context, Error, keyword, split};
use rusqlite::Connection;

#[derive(Clone, Debug, Default)]
pub enum Replacement {
    /// The statement cannot remove a row unnoticed.
    #[default]
    Harmless,
    NeedsRecursion,
    /// The statement needs the pragma, which would change the effect of a user's trigger.
    Refused(Error),
}

/// Whether the text has the keyword `REPLACE`, and not only the function.
pub fn is_mentioned(sql: &str) -> bool {
    let mut words = tokens(sql).map(|token| &sql[token]).peekable();
    while let Some(word) = words.next() {
        if word.eq_ignore_ascii_case("replace") && words.peek() != Some(&"(") {
            return true;
        }
    }
    false
}

impl Trigger {
    /// Whether it is the delete trigger of a change feed or a search index.
    pub(super) fn tracks_deletes(&self) -> bool {
        self.name.starts_with("stead_changes_delete_") || self.name.starts_with("stead_index_delete_")
    }

    /// Whether its statements can fire it again, directly or through other triggers and foreign keys.
    fn fires_itself(&self, db: &Connection) -> Result<bool, Error> {
        let body = self.standalone_body();
        for statement in split(&body).into_iter().filter(|statement| keyword(statement) != "SELECT") {
            match fired_triggers(db, statement) {
                Ok(fired) if !fired.contains(&self.name) => {}
                // A statement that is valid only in a trigger, such as one with RAISE, counts as recursive.
                Err(error) if !error.sqlstate.starts_with("42") => return Err(error),
                _ => return Ok(true),
            }
        }
        Ok(false)
    }

    /// The text between `BEGIN` and `END`, with NULL for the columns of `NEW` and `OLD`.
    fn standalone_body(&self) -> String {
        let sql = self.sql.as_str();
        let words = tokens(sql).skip_while(|token| !sql[token.clone()].eq_ignore_ascii_case("begin"));
        let words: Vec<_> = words.collect();
        let [begin, inner @ .., end] = &words[..] else {
            return String::new();
        };

        let mut body = String::new();
        let mut copied = begin.end;
        for reference in inner.windows(3) {
            let row = sql[reference[0].clone()].trim_matches('"');
            let is_row = row.eq_ignore_ascii_case("new") || row.eq_ignore_ascii_case("old");
            if is_row && &sql[reference[1].clone()] == "." && reference[0].start >= copied {
                body.extend([&sql[copied..reference[0].start], " NULL "]);
                copied = reference[2].end;
            }
        }
        body + &sql[copied..end.start]
    }
}

/// The triggers in a statement's program. A trigger appears once for each conflict clause that it runs with.
fn fired_triggers(db: &Connection, sql: &str) -> Result<Vec<String>, Error> {
    let mut explain = db.prepare(&format!("EXPLAIN {sql}"))?;
    let mut instructions = explain.raw_query();
    let mut names = Vec::new();

    while let Some(instruction) = instructions.next()? {
        if instruction.get::<_, String>("opcode")? == "Init" {
            let label = instruction.get::<_, Option<String>>("p4")?.unwrap_or_default();
            names.extend(label.strip_prefix("-- TRIGGER ").map(String::from));
        }
    }
    Ok(names)
}

fn is_recursive(db: &Connection) -> rusqlite::Result<bool> {
    db.query_row("PRAGMA recursive_triggers", [], |row| row.get(0))
}

/// SQLite prepares every cached statement again after this.
fn set_recursive(db: &Connection, enabled: bool) -> rusqlite::Result<()> {
    db.execute_batch(&format!("PRAGMA recursive_triggers = {enabled}"))
}

/// The triggers that a statement fires with the pragma, and those of them that it does not fire without.
fn compare_programs(db: &Connection, sql: &str) -> Result<(Vec<String>, Vec<String>), Error> {
    let original = is_recursive(db)?;
    let [plain, recursive] = [false, true].map(|enabled| {
        set_recursive(db, enabled)?;
        fired_triggers(db, sql)
    });
    set_recursive(db, original)?;

    let fired = recursive?;
    let mut added = fired.clone();
    for name in plain? {
        if let Some(index) = added.iter().position(|other| *other == name) {
            added.remove(index);
        }
    }
    Ok((fired, added))
}

impl Replacement {
    pub fn plan(db: &Connection, survey: &Survey, sql: &str) -> Result<Self, Error> {
        if !survey.triggers.iter().any(Trigger::tracks_deletes) || !(survey.replaces || is_mentioned(sql)) {
            return Ok(Self::Harmless);
        }

        let (fired, added) = compare_programs(db, sql)?;
        let needed = survey
            .triggers
            .iter()
            .filter(|trigger| trigger.tracks_deletes() && added.contains(&trigger.name));
        let needed: Vec<_> = needed.collect();
        if needed.is_empty() {
            return Ok(Self::Harmless);
        }

        for trigger in survey.triggers.iter().filter(|trigger| !is_internal(&trigger.name)) {
            if added.contains(&trigger.name) || (fired.contains(&trigger.name) && trigger.fires_itself(db)?) {
                return Self::without_recursion(db, &needed, trigger);
            }
        }
        Ok(Self::NeedsRecursion)
    }

    /// If the rowid is a table's only key, the new row takes the removed row's place in feeds and indexes.
    fn without_recursion(db: &Connection, needed: &[&Trigger], obstacle: &Trigger) -> Result<Self, Error> {
        let mut unique_keys = db.prepare_cached(r#"SELECT 1 FROM pragma_index_list(?1) WHERE "unique""#)?;
        for Trigger { table, .. } in needed {
            if unique_keys.exists([table])? {
                let message = format!(
                    "REPLACE cannot report the rows that it removes from {table} to a change feed or index without \
                     changing when trigger {} runs; use ON CONFLICT DO UPDATE or OR ABORT, or accept that change \
                     with PRAGMA recursive_triggers = ON",
                    obstacle.name
                );
                return Ok(Self::Refused(Error::new("0A000", message)));
            }
        }
        Ok(Self::Harmless)
    }

    pub fn apply(&self, db: &Context<'_>) -> Result<(), Error> {
        db.restore_recursion()?;
        match self {
            Self::Harmless => {}
            // The user has set the pragma.
            _ if is_recursive(db)? => {}
            Self::Refused(error) => return Err(error.clone()),
            Self::NeedsRecursion => {
                db.forced_recursion.set(true);
                set_recursive(db, true)?;
            }
        }
        Ok(())
    }
}

impl Context<'_> {
    /// Resets the pragma if a statement of this request needed it.
    pub(crate) fn restore_recursion(&self) -> Result<(), Error> {
        if self.forced_recursion.get() {
            set_recursive(self, false)?;
            self.forced_recursion.set(false);
        }
        Ok(())
    }
}
