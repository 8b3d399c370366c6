//! Finds tables, views and indexes, and the dependencies between them.

use crate::sql::lexer::{Kind, Tokens};
use crate::{Error, quote};
use rusqlite::Connection;
use std::collections::BTreeSet;
use std::fmt;

/// The rows of both schema tables, in the order in which SQLite resolves a name.
const OBJECTS: &str = "(SELECT 'temp' AS schema, * FROM temp.sqlite_schema \
    UNION ALL SELECT 'main', * FROM main.sqlite_schema)";

/// The name of an object in a statement.
pub struct Name {
    pub schema: Option<String>,
    pub name: String,
}

impl Name {
    /// Reads the name at an index, and moves the index past it.
    pub fn parse(tokens: &Tokens<'_>, at: &mut usize) -> Result<Self, Error> {
        let mut schema = None;
        if tokens.at(*at + 1).is(".") {
            schema = Some(tokens.at(*at).lowercase());
            *at += 2;
        }
        let token = tokens.at(*at);
        let name = match token.kind {
            Kind::Word => token.lowercase(),
            Kind::QuotedName | Kind::String => token.value(),
            _ => return Err(tokens.syntax_error(*at)),
        };
        *at += 1;
        Ok(Self { schema, name })
    }

    /// Refuses an object that only SQLite finds. Quoted names are case-sensitive in PostgreSQL.
    pub fn check_case(&self, found: &Object) -> Result<(), Error> {
        let name = &self.name;
        let is_quoted = *name != name.to_ascii_lowercase() || found.sql.contains(&quote(&found.name));
        if is_quoted && found.name != *name {
            let message = format!("the names {name} and {} differ only in case", found.name);
            return Err(Error::new("0A000", message));
        }
        Ok(())
    }

    pub fn find(&self, db: &Connection) -> Result<Option<Object>, Error> {
        let filter = "type <> 'trigger' AND name = ?1 COLLATE NOCASE AND schema = coalesce(?2, schema)";
        let found = Object::select(db, filter, (&self.name, &self.schema))?;
        Ok(found.into_iter().next())
    }
}

/// A table, view, index or trigger. It displays as its quoted, qualified name.
#[derive(PartialEq)]
pub struct Object {
    pub schema: String,
    pub kind: String,
    pub name: String,
    /// The table of an index or trigger. Other objects have their own name here.
    pub table: String,
    pub sql: String,
}

impl fmt::Display for Object {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.schema, quote(&self.name))
    }
}

/// The column names of a statement, or the reason why it is invalid with the current schema.
pub type Compiled = Result<Vec<String>, Error>;

fn compile(db: &Connection, sql: &str) -> Result<Compiled, Error> {
    match db.prepare(sql).map_err(Error::from) {
        Ok(statement) => Ok(Ok(statement.column_names().map(String::from).collect())),
        Err(error) if error.sqlstate.starts_with("42") || error.is("54001") => Ok(Err(error)),
        Err(error) => Err(error),
    }
}

/// Every view with its columns. SQLite records no dependencies of views, so callers compile them again after
/// a change.
pub fn views(db: &Connection) -> Result<Vec<(Object, Compiled)>, Error> {
    let mut views = Vec::new();
    for view in Object::select(db, "type = 'view'", [])? {
        let columns = view.columns(db)?;
        views.push((view, columns));
    }
    Ok(views)
}

impl Object {
    pub fn select(db: &Connection, filter: &str, values: impl rusqlite::Params) -> Result<Vec<Self>, Error> {
        let sql =
            format!("SELECT schema, type, name, tbl_name, coalesce(sql, '') FROM {OBJECTS} o WHERE {filter}");
        let mut query = db.prepare_cached(&sql)?;
        let rows = query.query_map(values, |row| {
            Ok(Self {
                schema: row.get(0)?,
                kind: row.get(1)?,
                name: row.get(2)?,
                table: row.get(3)?,
                sql: row.get(4)?,
            })
        })?;
        Ok(rows.collect::<Result<_, _>>()?)
    }

    pub fn columns(&self, db: &Connection) -> Result<Compiled, Error> {
        compile(db, &format!("SELECT * FROM {self}"))
    }

    /// Whether this view may now use a new column of a table, instead of or with another table's column of
    /// that name. That can happen in a natural join, and to an unqualified name in a subquery.
    pub fn may_capture(&self, db: &Connection, table: &str, column: &str) -> Result<bool, Error> {
        let tokens = Tokens::new(&self.sql)?;
        let mut names: BTreeSet<_> = tokens.iter().map(|token| token.lowercase()).collect();
        let is_unqualified =
            |at: usize| tokens.at(at).lowercase() == column && !tokens.before(at, 1).is_any("as .");
        let captures = |at: usize| {
            let inside = tokens.inside(at);
            tokens.matches(at, "( select")
                && inside.clone().any(|at| tokens.at(at).value().eq_ignore_ascii_case(table))
                && inside.clone().any(is_unqualified)
        };
        let is_at_risk = names.contains("natural") || (0..tokens.len()).any(captures);
        if !is_at_risk || !names.remove(&table.to_ascii_lowercase()) {
            return Ok(false);
        }
        for other in Self::select(db, "type IN ('table', 'view')", [])? {
            let has_column =
                |columns: Vec<String>| columns.iter().any(|name| name.eq_ignore_ascii_case(column));
            if names.contains(&other.name.to_ascii_lowercase()) && other.columns(db)?.is_ok_and(has_column) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The tables with a foreign key to this object's table.
    pub fn children(&self, db: &Connection) -> Result<Vec<Self>, Error> {
        let filter = "type = 'table' AND schema = ?1 AND EXISTS (\
            SELECT 1 FROM pragma_foreign_key_list(o.name, ?1) WHERE \"table\" = ?2 COLLATE NOCASE)";
        Self::select(db, filter, (&self.schema, &self.table))
    }

    /// The reason why a view cannot be read, or why a table's foreign keys cannot be enforced.
    pub fn fault(&self, db: &Connection) -> Result<Option<Error>, Error> {
        if self.kind == "view" {
            return Ok(self.columns(db)?.err());
        }
        let mut query = db.prepare_cached("SELECT \"table\" FROM pragma_foreign_key_list(?1, ?2)")?;
        for name in query.query_map((&self.name, &self.schema), |row| row.get::<_, String>(0))? {
            let parent = Name { schema: Some(self.schema.clone()), name: name? };
            if parent.find(db)?.is_none() {
                return Ok(Some(Error::new("42P01", format!("no such table: {}", parent.name))));
            }
        }
        // Preparing this pragma looks for each parent key, and reads no rows.
        let check = format!("PRAGMA {}.foreign_key_check({})", self.schema, quote(&self.name));
        Ok(compile(db, &check)?.err().map(|error| {
            Error::new("42830", format!("{error}: the referenced columns must be a unique key"))
        }))
    }
}
