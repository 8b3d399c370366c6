//! Typed document collections. Triggers hold the schema, so SQL and every other protocol are checked alike.

use crate::Tag;
use crate::documents::{create_index, drop_index};
use serde::{Deserialize, Serialize};
use stead_database::rusqlite::functions::FunctionFlags;
use stead_database::rusqlite::{self, Connection, OptionalExtension};
use stead_database::{Context, Error, Procedure};
use stead_schema::{MigrationStep, Schema, decode, encode};

/// Adds `stead_check_type(SOURCE, TYPE, JSON)`, which fails for an invalid document.
pub fn register(db: &Connection) -> rusqlite::Result<()> {
    let flags =
        FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS;
    db.create_scalar_function("stead_check_type", 3, flags, |call| {
        let schema =
            call.get_or_create_aux(0, |source| Schema::parse(source.as_str().unwrap_or_default()))?;
        let (name, document) = (call.get::<String>(1)?, call.get::<String>(2)?);
        let checked = schema.validate_json(&name, document.as_bytes());
        checked.map(|_| true).map_err(|error| {
            rusqlite::Error::UserFunctionError(format!("not a valid {name}: {error}").into())
        })
    })
}

/// Converts a collection's documents to the latest version of a type and installs the triggers, or removes them.
#[derive(Serialize, Deserialize)]
pub struct Bind {
    pub collection: String,
    pub tag: Option<Tag>,
    /// The source and the migration, as JSON, of each version.
    pub versions: Vec<(String, String)>,
}

fn invalid(error: impl ToString) -> Error {
    Error::invalid(error.to_string())
}

impl Procedure for Bind {
    const NAME: &'static str = "types.bind";
    type Output = ();

    fn writes(&self) -> bool {
        true
    }

    fn run(&self, db: &Context<'_>) -> Result<(), Error> {
        let collection = &self.collection;
        let table = stead_models::create_collection(db, collection)?;
        db.execute_batch(&format!(
            "CREATE TABLE IF NOT EXISTS stead_types(collection TEXT PRIMARY KEY NOT NULL, type TEXT NOT NULL);
             DROP TRIGGER IF EXISTS stead_type_insert_{collection}; DROP TRIGGER IF EXISTS stead_type_update_{collection}"
        ))?;
        let old: Option<String> = db
            .query_one("DELETE FROM stead_types WHERE collection = ?1 RETURNING type", [collection], |row| {
                row.get(0)
            })
            .optional()?;
        let (Some(tag), Some((source, _))) = (&self.tag, self.versions.last()) else {
            return drop_index(db, collection);
        };
        let old = old.and_then(|text| text.parse::<Tag>().ok()).filter(|old| old.is_same_type(tag));
        self.convert(db, &table, &tag.name, old.and_then(|old| old.version).or(tag.version).unwrap_or(1))?;
        let literal = |text: &str| format!("'{}'", text.replace('\'', "''").replace('\0', " "));
        for verb in ["insert", "update"] {
            db.execute_batch(&format!(
                "CREATE TRIGGER stead_type_{verb}_{collection} BEFORE {verb} ON {table}
                 BEGIN SELECT stead_check_type({}, {}, new.doc); END",
                literal(source),
                literal(&tag.name)
            ))?;
        }
        db.execute("INSERT INTO stead_types VALUES (?1, ?2)", (collection, tag.to_string()))?;
        match Schema::parse(source).map_err(invalid)?.has_links() {
            true => create_index(db, collection, &table),
            false => drop_index(db, collection),
        }
    }
}

impl Bind {
    /// Migrates every document from version `from`, and validates the result.
    fn convert(&self, db: &Context<'_>, table: &str, name: &str, from: u32) -> Result<(), Error> {
        let parse = |(source, steps): &(String, String)| {
            Ok((Schema::parse(source).map_err(invalid)?, serde_json::from_str(steps).map_err(invalid)?))
        };
        let skipped = (from as usize).clamp(1, self.versions.len()) - 1;
        let versions: Vec<(Schema, Vec<MigrationStep>)> =
            self.versions[skipped..].iter().map(parse).collect::<Result<_, Error>>()?;
        let mut later =
            db.prepare(&format!("SELECT id, doc FROM {table} WHERE id > ?1 ORDER BY id LIMIT 1"))?;
        let columns = |row: &rusqlite::Row<'_>| Ok((row.get::<_, String>(0)?, row.get::<_, String>(1)?));
        let mut row = db
            .query_one(&format!("SELECT id, doc FROM {table} ORDER BY id LIMIT 1"), [], columns)
            .optional()?;
        while let Some((id, text)) = row {
            db.check()?;
            let converted = decode(text.as_bytes()).and_then(|stored| {
                let mut value = stored.clone();
                versions
                    .windows(2)
                    .try_for_each(|pair| pair[0].0.apply_migration(&pair[1].1, name, &mut value))?;
                versions[versions.len() - 1].0.validate(name, &value)?;
                (value != stored).then(|| encode(&value)).transpose()
            });
            if let Some(json) =
                converted.map_err(|error| invalid(format!("document {id} is not a valid {name}: {error}")))?
            {
                db.execute(
                    &format!("UPDATE {table} SET doc = ?2 WHERE id = ?1"),
                    (&id, String::from_utf8_lossy(&json)),
                )?;
            }
            row = later.query_one([id], columns).optional()?;
        }
        Ok(())
    }
}
