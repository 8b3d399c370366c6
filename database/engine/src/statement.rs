//! Runs SQL statements. A statement always runs to its end, and a large result waits in a temporary file, so a slow
//! client holds neither a thread nor a snapshot.

use crate::cursors::Chunk;
use crate::sql::schema::{self, Removal};
use crate::sql::{ChangedRows, Declared, Guard, INFERRED, Kind, Translation};
use crate::vfs::File;
use crate::{Context, Error, MAX_VALUE_BYTES, Procedure, Value, keyword, rpc, split};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

const CHUNK_BYTES: usize = 1 << 20;
const MAX_ROW_BYTES: usize = MAX_VALUE_BYTES + (1 << 20);

/// A column of a result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Column {
    /// The name or alias.
    pub name: String,
    /// The type in the table's definition. An expression has none, except for the PostgreSQL gateway.
    pub declared_type: Option<String>,
    /// The storage classes of the values in the whole result, as a set of bits.
    pub kinds: u8,
}

#[allow(missing_docs)]
impl Column {
    pub const INTEGER: u8 = 1;
    pub const REAL: u8 = 2;
    pub const TEXT: u8 = 4;
    pub const BLOB: u8 = 8;
}

/// The result of a statement.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rows {
    /// Empty unless the statement can return rows.
    pub columns: Vec<Column>,
    /// The current chunk.
    pub rows: Vec<Vec<Value>>,
    /// Whether [`Session::fetch`](crate::Session::fetch) has another chunk.
    pub more: bool,
    /// The rows that the statement itself inserted, updated or deleted.
    pub changes: u64,
    /// The rowid of the session's last insert.
    pub last_insert_id: i64,
    pub(crate) cursor: u64,
}

/// Metadata of a prepared statement.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Description {
    /// The columns of its result.
    pub columns: Vec<Column>,
    /// The number of values that it takes.
    pub parameters: usize,
    /// Whether it changes nothing.
    pub read_only: bool,
}

/// Returns `None` for a text without a statement.
fn single(sql: &str) -> Result<Option<&str>, Error> {
    match split(sql)[..] {
        _ if sql.contains('\0') => Err(Error::new("22021", "the statement contains a NUL character")),
        [] => Ok(None),
        [statement] => Ok(Some(statement)),
        _ => Err(Error::new("42601", "expected one statement, but found several")),
    }
}

fn columns(statement: &rusqlite::Statement<'_>, keyword: &str, translation: &Translation) -> Vec<Column> {
    // SQLite reports the column of an internal query that checks the existing rows.
    if translation.postgres && keyword == "ALTER" {
        return Vec::new();
    }
    let column = |column: rusqlite::Column<'_>| Column {
        name: column.name().to_owned(),
        declared_type: column.decl_type().map(str::to_owned),
        kinds: 0,
    };
    let mut columns: Vec<_> = statement.columns().map(column).collect();
    if matches!(translation.guard, Some(Guard::DistinctRows)) {
        columns.pop();
    }
    if (translation.postgres || translation.digits) && translation.columns.len() == columns.len() {
        for (column, output) in columns.iter_mut().zip(translation.columns.iter().flatten()) {
            if let Some(label) = output.label.as_ref().filter(|_| translation.postgres) {
                column.name.clone_from(label);
            }
            if output.kind != Kind::Any && !(output.is_column && column.declared_type.is_some()) {
                column.declared_type = Some(format!("{INFERRED}{}", Declared::from(output.kind)));
            }
        }
    }
    columns
}

/// For each of SQLite's parameters that the text uses, its index and the number of the value that it takes.
fn parameters(statement: &rusqlite::Statement<'_>) -> impl Iterator<Item = (usize, usize)> {
    (1..=statement.parameter_count()).map(|index| {
        let number = statement
            .parameter_name(index)
            .and_then(|name| name.strip_prefix('$')?.split("::").next()?.parse().ok());
        (index, number.filter(|number| *number > 0).unwrap_or(index))
    })
}

type Emit<'a> = &'a mut dyn FnMut(Vec<Vec<Value>>) -> Result<(), Error>;

/// Passes each full chunk to `emit`, and returns the rest.
fn run(
    db: &Context<'_>,
    request: &str,
    values: &[Value],
    limit: usize,
    emit: Emit<'_>,
) -> Result<Rows, Error> {
    let Some(sql) = single(request)? else {
        return Ok(Rows::default());
    };
    let keyword = keyword(sql);
    let is_definition = matches!(keyword.as_str(), "CREATE" | "ALTER");
    let translation = db.translator.borrow_mut().translate(db, request, sql)?;
    let mut execute = || {
        if let Some(Guard::Valid(update)) = &translation.guard {
            db.prepare_cached(update)?;
        }
        if let Some(setup) = &translation.setup {
            db.execute_batch(setup)?;
        }
        db.keep_up(&translation, translation.sql.as_deref().unwrap_or(sql))?;
        step(db, (sql, &keyword, &translation), values, limit, emit)
    };
    let result = if let Some(removal) = removal(sql, &keyword, &translation)? {
        atomically(db, || removal.run(db).map(|()| Rows::default()))
    } else if translation.postgres && is_definition {
        atomically(db, || schema::define(db, request, execute))
    } else if let Some(Guard::Count(count)) = &translation.guard {
        atomically(db, || delete_counted(db, count, values, execute))
    } else if translation.setup.is_some() || matches!(translation.guard, Some(Guard::DistinctRows)) {
        atomically(db, execute)
    } else {
        execute()
    };
    if result.is_ok() && matches!(keyword.as_str(), "DROP" | "TRUNCATE") {
        crate::serials::note_removal(db)?;
    }
    result.map_err(|error| in_dialect(error, &translation))
}

fn in_dialect(error: Error, translation: &Translation) -> Error {
    if translation.postgres { error.for_postgres() } else { error }
}

/// A `DROP` or `TRUNCATE` with PostgreSQL's rules, which SQLite cannot prepare.
fn removal(sql: &str, keyword: &str, translation: &Translation) -> Result<Option<Removal>, Error> {
    match keyword {
        "DROP" | "TRUNCATE" => Removal::parse(sql, translation.postgres),
        _ => Ok(None),
    }
}

/// Runs several steps as one statement, so that an error undoes all of them.
fn atomically(db: &Context<'_>, steps: impl FnOnce() -> Result<Rows, Error>) -> Result<Rows, Error> {
    let undo = if db.is_autocommit() { "ROLLBACK" } else { "ROLLBACK TO stead_setup; RELEASE stead_setup" };
    db.execute_batch("SAVEPOINT stead_setup")?;
    let result = steps().and_then(|rows| {
        // Outside a transaction this commits, which a deferred foreign key can prevent.
        db.execute_batch("RELEASE stead_setup")?;
        Ok(rows)
    });
    if result.is_err() && !db.is_autocommit() {
        db.execute_batch(undo)?;
    }
    result
}

/// Runs a `DELETE` with a [`Guard::Count`].
fn delete_counted(
    db: &Context<'_>,
    count: &str,
    values: &[Value],
    delete: impl FnOnce() -> Result<Rows, Error>,
) -> Result<Rows, Error> {
    let mut query = db.prepare_cached(count)?;
    // The DELETE reports missing parameters.
    let value = |(_, number): (usize, usize)| values.get(number - 1).unwrap_or(&Value::Null);
    let values: Vec<_> = parameters(&query).map(value).collect();
    let matched: i64 = query.query_row(rusqlite::params_from_iter(values), |row| row.get(0))?;
    let before = db.total_changes();
    let mut result = delete()?;
    let has_cascaded = db.total_changes() - before > result.changes;
    if has_cascaded && matched > 1 {
        if !result.columns.is_empty() {
            return Err(Error::new(
                "0A000",
                "RETURNING is not supported if a DELETE of several rows cascades within their table",
            ));
        }
        result.changes = matched.unsigned_abs();
    }
    Ok(result)
}

fn step(
    db: &Context<'_>,
    (sql, keyword, translation): (&str, &str, &Translation),
    values: &[Value],
    limit: usize,
    emit: Emit<'_>,
) -> Result<Rows, Error> {
    // A pragma may take effect when it is prepared.
    let reusable = keyword != "PRAGMA";
    if !reusable && !db.is_autocommit() && crate::pragmas::setting(sql) == Some("foreign_keys") {
        return Err(Error::new(
            "25001",
            "PRAGMA foreign_keys has no effect inside a transaction; put a BEGIN after it, and in psql send it alone",
        ));
    }
    let (mut statement, changes) =
        (db.prepare_cached(translation.sql.as_deref().unwrap_or(sql))?, db.total_changes());
    let wanted: Vec<_> = parameters(&statement).collect();
    let count = wanted.iter().map(|(_, number)| *number).max().unwrap_or(0);
    if count != values.len() {
        return Err(Error::new(
            "08P01",
            format!("the statement takes {count} parameters, but got {}", values.len()),
        ));
    }
    for (index, number) in wanted {
        statement.raw_bind_parameter(index, &values[number - 1])?;
    }
    let (mut result, mut kinds, mut bytes) = (Rows::default(), Vec::new(), 0);
    let mut rows = statement.raw_query();
    let mut upserted = matches!(translation.guard, Some(Guard::DistinctRows)).then(ChangedRows::default);
    while let Some(row) = rows.next()? {
        let mut width = row.as_ref().column_count();
        if let Some(changed) = &mut upserted {
            changed.add(row)?;
            width -= 1;
            if width == 0 {
                continue;
            }
        }
        if bytes >= limit {
            emit(std::mem::take(&mut result.rows))?;
            bytes = 0;
        }
        kinds.resize(width, 0);
        let (mut values, start) = (Vec::with_capacity(kinds.len()), bytes);
        for (index, kind) in kinds.iter_mut().enumerate() {
            let value: Value = row.get(index)?;
            *kind |= match value {
                Value::Null => 0,
                Value::Integer(_) => Column::INTEGER,
                Value::Real(_) => Column::REAL,
                Value::Text(_) => Column::TEXT,
                Value::Blob(_) => Column::BLOB,
            };
            bytes += value.size();
            if bytes - start > MAX_ROW_BYTES {
                return Err(Error::new("54000", "a row of the result exceeds 17 MiB"));
            }
            values.push(value);
        }
        result.rows.push(values);
    }
    drop(rows);
    // Only now, because a schema change makes SQLite prepare the statement again when it starts.
    result.columns = columns(&statement, keyword, translation);
    result.columns.iter_mut().zip(kinds).for_each(|(column, kinds)| column.kinds = kinds);
    // PostgreSQL counts the rows of CREATE TABLE AS.
    let is_copy = translation.postgres && translation.setup.is_some();
    result.changes = if db.total_changes() == changes
        || !is_copy && matches!(keyword, "CREATE" | "DROP" | "ALTER" | "COMMIT")
    {
        0
    } else {
        db.changes()
    };
    result.last_insert_id = db.last_insert_rowid();
    if keyword == "SELECT" {
        let sql = translation.sql.as_deref().unwrap_or(sql);
        translation.inline.observe(db, sql);
    } else if matches!(keyword, "SAVEPOINT" | "RELEASE" | "ROLLBACK") {
        crate::serials::note_savepoint(db, keyword, sql)?;
    } else if keyword == "REINDEX" {
        db.translator.borrow().rescan();
    } else if !reusable {
        statement.discard();
    }
    Ok(result)
}

pub fn query(db: &Context<'_>, sql: &str, parameters: &[Value]) -> Result<Rows, Error> {
    run(db, sql, parameters, MAX_VALUE_BYTES, &mut |_| {
        Err(Error::new("54000", "the result exceeds 16 MiB; add a LIMIT"))
    })
}

#[derive(Serialize, Deserialize)]
pub struct Execute {
    pub sql: String,
    pub parameters: Vec<Value>,
}

impl Procedure for Execute {
    const NAME: &'static str = "execute";
    const ATOMIC: bool = false;
    type Output = Rows;

    fn writes(&self) -> bool {
        ["INSERT", "UPDATE", "DELETE", "REPLACE", "TRUNCATE"].contains(&keyword(&self.sql).as_str())
    }

    fn sql(&self) -> Option<&str> {
        Some(&self.sql)
    }

    fn commits(&self) -> bool {
        ["COMMIT", "END", "RELEASE", ";"].contains(&keyword(&self.sql).as_str())
    }

    fn run(&self, db: &Context<'_>) -> Result<Rows, Error> {
        let mut cursors = db.cursors.borrow_mut();
        let (mut first, mut spool, mut chunks) = (None, cursors.storage.spool(), VecDeque::new());
        let mut emit = |rows| {
            if first.is_none() {
                first = Some(rows);
                return Ok(());
            }
            let chunk = rpc::encode(&rows)?;
            chunks.push_back((spool.size(), chunk.len()));
            spool.write(spool.size(), &chunk)
        };
        let changes = db.total_changes();
        let result = run(db, &self.sql, &self.parameters, CHUNK_BYTES, &mut emit);
        let result = result.and_then(|mut result| emit(std::mem::take(&mut result.rows)).map(|()| result));
        // A statement whose result cannot be returned has made its changes all the same.
        if result.as_ref().is_err_and(|error| error.sqlstate.starts_with('5'))
            && db.total_changes() != changes
            && !db.is_autocommit()
        {
            db.execute_batch("ROLLBACK")?;
        }
        let mut result = result?;

        (result.rows, result.more) = (first.unwrap_or_default(), !chunks.is_empty());
        if result.more {
            result.cursor = cursors.add(spool, chunks);
        }
        Ok(result)
    }
}

#[derive(Serialize, Deserialize)]
pub struct Fetch(pub u64);

impl Procedure for Fetch {
    const NAME: &'static str = "fetch";
    const ATOMIC: bool = false;
    type Output = Chunk;

    fn writes(&self) -> bool {
        false
    }

    fn run(&self, db: &Context<'_>) -> Result<Self::Output, Error> {
        db.cursors.borrow_mut().unfetched.fetch(self.0)
    }
}

#[derive(Serialize, Deserialize)]
pub struct Describe(pub String);

impl Procedure for Describe {
    const NAME: &'static str = "describe";
    const ATOMIC: bool = false;
    type Output = Description;

    fn writes(&self) -> bool {
        false
    }

    fn run(&self, db: &Context<'_>) -> Result<Description, Error> {
        let Some(sql) = single(&self.0)? else {
            return Ok(Description::default());
        };
        let translation = db.translator.borrow_mut().translate(db, &self.0, sql)?;
        let keyword = keyword(sql);
        if removal(sql, &keyword, &translation)?.is_some() {
            return Ok(Description::default());
        }
        let translated = translation.setup.as_deref().or(translation.sql.as_deref());
        let statement = db.prepare(translated.unwrap_or(sql));
        let statement = statement.map_err(|error| in_dialect(error.into(), &translation))?;
        let parameters = parameters(&statement).map(|(_, number)| number).max().unwrap_or(0);
        Ok(Description {
            columns: columns(&statement, &keyword, &translation),
            parameters,
            read_only: statement.readonly(),
        })
    }
}
