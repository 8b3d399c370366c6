//! `TRUNCATE`, and `DROP` of tables, views and indexes.

use super::objects::{Name, Object, views};
use super::{FOREIGN_KEYS, skip, still_needed};
use crate::Error;
use crate::sql::lexer::Tokens;
use rusqlite::Connection;

#[derive(Default)]
pub struct Removal {
    truncate: bool,
    /// `table`, `view` or `index`.
    kind: String,
    names: Vec<Name>,
    if_exists: bool,
    restart_identity: bool,
    cascade: bool,
    postgres: bool,
}

impl Removal {
    /// Returns `None` for any other statement. In SQLite's dialect, it reads only `DROP TABLE`, because
    /// dropping a view or an index loses no rows.
    pub fn parse(sql: &str, postgres: bool) -> Result<Option<Self>, Error> {
        let tokens = &Tokens::new(sql)?;
        if !postgres && !tokens.matches(0, "drop table") {
            return Ok(None);
        }

        let mut removal = Self { postgres, ..Self::default() };
        let mut at = 0;
        if skip(tokens, &mut at, "truncate") {
            skip(tokens, &mut at, "table");
            removal.truncate = true;
            removal.kind = "table".into();
        } else if skip(tokens, &mut at, "drop") && tokens.at(at).is_any("table view index") {
            removal.kind = tokens.at(at).lowercase();
            at += 1;
            if skip(tokens, &mut at, "concurrently") {
                return Err(Error::new("0A000", "CONCURRENTLY is not supported"));
            }
            removal.if_exists = skip(tokens, &mut at, "if exists");
        } else {
            return Ok(None);
        }
        while removal.names.is_empty() || skip(tokens, &mut at, ",") {
            removal.names.push(Name::parse(tokens, &mut at)?);
            // No table inherits from another, so * makes no difference.
            skip(tokens, &mut at, "*");
        }
        if removal.truncate && !skip(tokens, &mut at, "continue identity") {
            removal.restart_identity = skip(tokens, &mut at, "restart identity");
        }
        if !skip(tokens, &mut at, "restrict") {
            removal.cascade = skip(tokens, &mut at, "cascade");
        }
        if at < tokens.len() {
            return Err(tokens.syntax_error(at));
        }
        Ok(Some(removal))
    }

    pub fn run(&self, db: &Connection) -> Result<(), Error> {
        let objects = self.resolve(db)?;
        let enforced = db.db_config(FOREIGN_KEYS)?;
        // SQLite would run the foreign key actions of each row. Unlike the pragma, this works in a transaction.
        db.set_db_config(FOREIGN_KEYS, false)?;
        let checked = enforced || self.cascade;
        let result = match self.truncate {
            true => self.truncate_tables(db, objects, checked),
            false if checked => self.drop_checked(db, &objects),
            false => drop_all(db, &objects),
        };
        db.set_db_config(FOREIGN_KEYS, enforced)?;
        result
    }

    fn resolve(&self, db: &Connection) -> Result<Vec<Object>, Error> {
        let kind = &self.kind;
        let mut objects = Vec::new();
        for wanted in &self.names {
            let name = &wanted.name;
            let Some(object) = wanted.find(db)? else {
                if self.if_exists {
                    continue;
                }
                let sqlstate = if kind == "index" { "42704" } else { "42P01" };
                return Err(Error::new(sqlstate, format!("no such {kind}: {name}")));
            };
            if object.kind != *kind {
                return Err(Error::new(
                    "42809",
                    format!("expected {kind} {name}, but found {} {name}", object.kind),
                ));
            }
            if self.if_exists && self.postgres {
                wanted.check_case(&object)?;
            }
            if !objects.contains(&object) {
                objects.push(object);
            }
        }
        Ok(objects)
    }

    fn drop_checked(&self, db: &Connection, objects: &[Object]) -> Result<(), Error> {
        let mut children = Vec::new();
        for object in objects {
            for child in object.children(db)? {
                if !objects.contains(&child) && (self.kind == "table" || child.fault(db)?.is_none()) {
                    children.push(child);
                }
            }
        }
        let views = views(db)?;
        drop_all(db, objects)?;

        for child in children {
            if child.fault(db)?.is_none() {
                continue;
            }
            if !self.cascade {
                return Err(still_needed(&child));
            }
            let message = format!("CASCADE cannot remove a foreign key from table {}", child.name);
            return Err(Error::new("0A000", message));
        }
        let mut dependents = Vec::new();
        for (view, before) in views {
            let lacks_table = |error: Error| error.is("42P01");
            if !objects.contains(&view)
                && !before.is_err_and(lacks_table)
                && view.columns(db)?.is_err_and(lacks_table)
            {
                dependents.push(view);
            }
        }
        match dependents.first() {
            Some(view) if !self.cascade => Err(still_needed(view)),
            _ => drop_all(db, &dependents),
        }
    }

    fn truncate_tables(&self, db: &Connection, mut tables: Vec<Object>, checked: bool) -> Result<(), Error> {
        let mut next = 0;
        while checked && next < tables.len() {
            for child in tables[next].children(db)? {
                if tables.contains(&child) {
                    continue;
                }
                if !self.cascade {
                    let message = format!(
                        "table {} has a foreign key to {}; truncate both, or add CASCADE",
                        child.name, tables[next].name
                    );
                    return Err(Error::new("0A000", message));
                }
                tables.push(child);
            }
            next += 1;
        }
        for table in &tables {
            delete_rows(db, table)?;
            let counters = Name { schema: Some(table.schema.clone()), name: "sqlite_sequence".into() };
            if self.restart_identity
                && let Some(counters) = counters.find(db)?
            {
                db.execute(&format!("DELETE FROM {counters} WHERE name = ?1"), [&table.name])?;
            }
        }
        Ok(())
    }
}

fn drop_all(db: &Connection, objects: &[Object]) -> Result<(), Error> {
    for object in objects {
        db.execute(&format!("DROP {} {object}", object.kind), [])?;
    }
    Ok(())
}

/// Skips the user's triggers. Stead's own must run, because they maintain search indexes and change feeds.
fn delete_rows(db: &Connection, table: &Object) -> Result<(), Error> {
    let filter = "type = 'trigger' AND schema IN (?1, 'temp') AND tbl_name = ?2 COLLATE NOCASE \
        AND name NOT GLOB 'stead_*'";
    let triggers = Object::select(db, filter, (&table.schema, &table.name))?;
    drop_all(db, &triggers)?;
    db.execute(&format!("DELETE FROM {table}"), [])?;
    for trigger in triggers {
        // SQLite stores the definition without its schema.
        let start = match trigger.schema.as_str() {
            "temp" => "CREATE TEMP TRIGGER ",
            _ => "CREATE TRIGGER main.",
        };
        db.execute(&trigger.sql.replacen("CREATE TRIGGER ", start, 1), [])?;
    }
    Ok(())
}
