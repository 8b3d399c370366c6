//! Keeps the data that Stead derives from a table correct when SQL writes to that table.
//!
//! The analysis runs once for each translation. For most statements it finds nothing to do.

mod replace;

use super::Translation;
use crate::script::tokens;
use crate::{Context, Error, keyword};
use parking_lot::Mutex;
use replace::Replacement;
use rusqlite::{CachedStatement, Connection};
use std::collections::HashMap;
use stead_module::Registry;

/// Document filters generate any number of distinct statements.
const MAX_INTERNAL_PLANS: usize = 256;

/// A declaration of code that runs before each SQL statement that can insert or update rows of a table.
#[derive(Clone, Copy, Debug)]
pub struct TableGuard {
    /// The name of the table.
    pub table: &'static str,
    /// Prepares the connection, typically by creating temporary triggers.
    pub install: fn(&Context<'_>) -> Result<(), Error>,
}

/// The preparations that one statement needs.
#[derive(Debug, Default)]
pub struct Upkeep {
    guards: Vec<TableGuard>,
    replacement: Replacement,
}

struct Trigger {
    name: String,
    table: String,
    sql: String,
}

/// The parts of a schema that make a statement do more than its text says.
pub struct Survey {
    /// The guards of the tables that exist. Searching the registry for each statement would slow inserts.
    guards: Vec<TableGuard>,
    triggers: Vec<Trigger>,
    /// Whether a constraint or a user's trigger has a `REPLACE` clause.
    replaces: bool,
    /// The plans of Stead's own statements, which have no translation to hold them.
    internal_plans: Mutex<HashMap<String, Replacement>>,
}

fn is_internal(trigger: &str) -> bool {
    trigger.starts_with("stead_")
}

impl Survey {
    pub fn load(db: &Connection, registry: &Registry) -> Result<Self, Error> {
        let mut guards = Vec::new();
        for (_, guard) in registry.declared::<TableGuard>() {
            if db.table_exists(Some("main"), guard.table)? {
                guards.push(*guard);
            }
        }

        let mut select = db.prepare_cached(
            "SELECT type = 'trigger', name, tbl_name, sql
             FROM (SELECT * FROM main.sqlite_schema UNION ALL SELECT * FROM temp.sqlite_schema)
             WHERE type = 'trigger' OR type = 'table' AND sql LIKE '%conflict%replace%'",
        )?;
        let mut rows = select.query([])?;
        let mut survey =
            Self { guards, triggers: Vec::new(), replaces: false, internal_plans: Mutex::default() };

        while let Some(row) = rows.next()? {
            let name: String = row.get(1)?;
            let sql: String = row.get(3)?;
            survey.replaces |= !is_internal(&name) && replace::is_mentioned(&sql);
            if row.get::<_, bool>(0)? {
                survey.triggers.push(Trigger { name, table: row.get(2)?, sql });
            }
        }
        Ok(survey)
    }

    fn internal_plan(&self, db: &Connection, sql: &str) -> Result<Replacement, Error> {
        let has_users_trigger = self.triggers.iter().any(|trigger| !is_internal(&trigger.name));
        if !has_users_trigger || !self.triggers.iter().any(Trigger::tracks_deletes) {
            return Ok(Replacement::Harmless);
        }

        let mut plans = self.internal_plans.lock();
        if let Some(plan) = plans.get(sql) {
            return Ok(plan.clone());
        }

        let plan = Replacement::plan(db, self, sql)?;
        if plans.len() >= MAX_INTERNAL_PLANS {
            plans.clear();
        }
        plans.insert(sql.to_owned(), plan.clone());
        Ok(plan)
    }

    fn triggers_write_to(&self, table: &str) -> bool {
        self.triggers.iter().any(|trigger| !is_internal(&trigger.name) && writes_to(&trigger.sql, table))
    }
}

/// Whether the text names a table as the target of an insert or update.
fn writes_to(sql: &str, table: &str) -> bool {
    const BEFORE_TARGET: [&str; 7] = ["into", "update", "abort", "fail", "ignore", "replace", "rollback"];

    let words = tokens(sql).map(|token| sql[token].trim_matches(['"', '\'', '`', '[', ']']));
    let mut previous = "";
    for word in words.filter(|word| *word != "." && !word.eq_ignore_ascii_case("main")) {
        if word.eq_ignore_ascii_case(table)
            && BEFORE_TARGET.iter().any(|keyword| previous.eq_ignore_ascii_case(keyword))
        {
            return true;
        }
        previous = word;
    }
    false
}

impl Upkeep {
    /// Returns `None` for a statement that writes no rows.
    fn plan(db: &Context<'_>, sql: &str) -> Result<Option<Self>, Error> {
        let may_write = match keyword(sql).as_str() {
            "INSERT" | "UPDATE" | "DELETE" | "REPLACE" => true,
            "WITH" => !db.prepare_cached(sql)?.readonly(),
            _ => false,
        };
        if !may_write {
            return Ok(None);
        }
        let Some(primary) = db.view.lock().primary.clone() else {
            return Ok(None);
        };

        let survey = db.translator.borrow_mut().survey(db, primary.databases.host.registry())?;
        let declared = survey.guards.iter().copied();
        let guards =
            declared.filter(|guard| writes_to(sql, guard.table) || survey.triggers_write_to(guard.table));
        Ok(Some(Self { guards: guards.collect(), replacement: Replacement::plan(db, &survey, sql)? }))
    }
}

impl Context<'_> {
    /// Prepares an untranslated statement on Stead's own tables, which a user's triggers may watch. Change feeds
    /// notice the rows that those triggers replace, provided that it runs before the next write is prepared.
    pub fn prepare_internal(&self, sql: &str) -> Result<CachedStatement<'_>, Error> {
        let statement = self.connection.prepare_cached(sql)?;
        if statement.readonly() {
            return Ok(statement);
        }
        let Some(primary) = self.view.lock().primary.clone() else {
            return Ok(statement);
        };

        let survey = self.translator.borrow_mut().survey(self, primary.databases.host.registry())?;
        survey.internal_plan(self, sql)?.apply(self)?;
        Ok(statement)
    }

    /// Prepares the connection for a statement. `sql` is the text that is about to run.
    pub(crate) fn keep_up(&self, translation: &Translation, sql: &str) -> Result<(), Error> {
        let upkeep = match translation.upkeep.get() {
            Some(known) => known,
            None => {
                let planned = Upkeep::plan(self, sql)?;
                translation.upkeep.get_or_init(|| planned)
            }
        };
        let Some(upkeep) = upkeep else {
            return Ok(());
        };

        for guard in &upkeep.guards {
            (guard.install)(self)?;
        }
        upkeep.replacement.apply(self)
    }
}
