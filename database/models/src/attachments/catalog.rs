//! The table `stead_attachments` of a database, and its `OBJECT` columns.

use crate::store::{ensure, exists, literal};
use serde::{Deserialize, Serialize};
use stead_database::rusqlite::Connection;
use stead_database::{Context, Error, Procedure, quote};

/// Entries per page of a listing.
pub const PAGE: usize = 50_000;
/// Longer than any CID. Other values of `OBJECT` columns are cut to this.
const MAX_CHARS: usize = 64;

const SCHEMA: &str = "CREATE TABLE stead_attachments(
    cid TEXT PRIMARY KEY NOT NULL, size INTEGER NOT NULL, added INTEGER NOT NULL, signature TEXT NOT NULL
) WITHOUT ROWID";

/// The table and name of every column whose declared type is `OBJECT`.
fn object_columns(db: &Connection) -> Result<Vec<(String, String)>, Error> {
    let sql =
        "SELECT name FROM main.sqlite_schema WHERE type = 'table' AND rootpage > 0 AND sql LIKE '%object%'";
    let mut columns = Vec::new();
    for table in db.prepare_cached(sql)?.query_map([], |row| row.get::<_, String>(0))? {
        let table = table?;
        for column in db.prepare(&format!("SELECT * FROM main.{}", quote(&table)))?.columns() {
            if column.decl_type().is_some_and(|declared| declared.eq_ignore_ascii_case("object")) {
                columns.push((table.clone(), column.name().to_owned()));
            }
        }
    }
    Ok(columns)
}

/// Adds triggers that reject values of `OBJECT` columns that are not attachments of the database.
pub fn add_checks(db: &Connection) -> Result<(), Error> {
    for (table, column) in object_columns(db)? {
        ensure(db, "stead_attachments", SCHEMA)?;
        let message = literal(&format!(
            "{table}.{column} must be the CID of an attachment of this database; use `stead attachment add`"
        ));
        let (on, value) = (quote(&table), quote(&column));
        for (verb, event) in [("insert", "INSERT".to_owned()), ("update", format!("UPDATE OF {value}"))] {
            let name = format!("stead_object_{verb}_{table}.{column}");
            let trigger = format!(
                "CREATE TRIGGER {} BEFORE {event} ON {on}
                 WHEN new.{value} IS NOT NULL AND NOT EXISTS (SELECT 1 FROM stead_attachments WHERE cid = CAST(new.{value} AS TEXT))
                 BEGIN SELECT RAISE(ABORT, {message}); END",
                quote(&name)
            );
            ensure(db, &name, &trigger)?;
        }
    }
    Ok(())
}

/// A CID in `stead_attachments`, in an `OBJECT` column, or in both.
#[derive(Serialize, Deserialize)]
pub struct Entry {
    pub cid: String,
    pub references: i64,
    /// `None` if the CID is only in a column.
    pub signature: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub enum Catalog {
    Add {
        cid: String,
        size: i64,
        signature: String,
    },
    /// Returns the entry of `stead_attachments`, if there is one, without counting references.
    Get {
        cid: String,
    },
    /// Returns a page of entries.
    List {
        after: String,
    },
    /// Removes the entries without references that were added before this time, in seconds since 1970.
    Prune {
        added_before: i64,
    },
}

impl Procedure for Catalog {
    const NAME: &'static str = "models.attachments";
    type Output = Vec<Entry>;

    fn writes(&self) -> bool {
        matches!(self, Self::Add { .. })
    }

    fn run(&self, db: &Context<'_>) -> Result<Vec<Entry>, Error> {
        let has_table = exists(db, "stead_attachments")?;
        match self {
            Self::Add { cid, size, signature } => {
                ensure(db, "stead_attachments", SCHEMA)?;
                add_checks(db)?;
                let sql = "INSERT INTO stead_attachments VALUES (?1, ?2, ?3, ?4)
                           ON CONFLICT (cid) DO UPDATE SET size = ?2, added = ?3, signature = ?4";
                db.execute(sql, (cid, size, db.now().as_secs(), signature))?;
            }
            Self::Get { cid } if has_table => {
                return entries(db, "SELECT cid, 0, signature FROM stead_attachments WHERE cid = ?1", cid);
            }
            Self::List { after } => {
                let catalog =
                    has_table.then_some(" UNION ALL SELECT cid, 0, signature FROM stead_attachments");
                let sql = format!(
                    "SELECT substr(CAST(cid AS TEXT), 1, {MAX_CHARS}) AS key, sum(n), substr(max(signature), 1, {MAX_CHARS})
                     FROM (SELECT cid, 1 AS n, NULL AS signature FROM ({}){})
                     WHERE key > ?1 GROUP BY key ORDER BY key LIMIT {PAGE}",
                    references(db)?,
                    catalog.unwrap_or_default()
                );
                return entries(db, &sql, after);
            }
            Self::Prune { added_before } if has_table => {
                let unused =
                    format!("FROM stead_attachments WHERE added < ?1 AND cid NOT IN ({})", references(db)?);
                if db.prepare(&format!("SELECT 1 {unused}"))?.exists([added_before])? {
                    add_checks(db)?;
                    db.execute(&format!("DELETE {unused}"), [added_before])?;
                }
            }
            Self::Get { .. } | Self::Prune { .. } => {}
        }
        Ok(Vec::new())
    }
}

/// A query for the values of all `OBJECT` columns.
fn references(db: &Connection) -> Result<String, Error> {
    let select = |(table, column): &(String, String)| {
        let (table, column) = (quote(table), quote(column));
        format!(" UNION ALL SELECT CAST({column} AS TEXT) FROM main.{table} WHERE {column} IS NOT NULL")
    };
    Ok(format!("SELECT '' AS cid WHERE 0{}", object_columns(db)?.iter().map(select).collect::<String>()))
}

fn entries(db: &Connection, sql: &str, parameter: &str) -> Result<Vec<Entry>, Error> {
    let mut select = db.prepare(sql)?;
    let entries = select.query_map([parameter], |row| {
        // Invalid text in one table must not stop the sweep of the whole cluster.
        let text = |column| {
            row.get_ref(column)
                .map(|value| value.as_bytes().ok().map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
        };
        Ok(Entry { cid: text(0)?.unwrap_or_default(), references: row.get(1)?, signature: text(2)? })
    })?;
    Ok(entries.collect::<Result<_, _>>()?)
}
