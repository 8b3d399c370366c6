//! The links in the documents of typed collections.
//!
//! Triggers keep the table `stead_links` of each database current, so the index commits with its documents
//! and is part of every branch and backup. Triggers and queries use only SQLite's own functions.

use crate::links::{Reference, Written};
use crate::service::{invalid, not_found};
use crate::{Tag, Types};
use std::collections::BTreeMap;
use std::sync::Arc;
use stead_database::{Context, Databases, Error, Session, Value, quote};
use stead_event::{Cid, Timestamp};
use stead_module::api::{ApiError, StatusCode};
use stead_module::auth::Caller;
use stead_runtime::blocking;

/// Starts the name of a document, `doc:DATABASE/COLLECTION/ID`. No bucket name has a colon.
pub const DOCUMENT_PREFIX: &str = "doc:";

/// `written` is the time at which the document got the link, in microseconds since 1970.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS stead_links(
    collection TEXT NOT NULL, id TEXT NOT NULL, cid TEXT NOT NULL, written INTEGER NOT NULL,
    PRIMARY KEY (collection, id, cid)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS stead_links_by_cid ON stead_links(collection, cid)";
/// Selects the links among the rows of `json_tree`.
const IS_LINK: &str = "node.key = '/' AND node.type = 'text'";

fn exists(db: &Context<'_>, name: &str) -> Result<bool, Error> {
    Ok(db.prepare("SELECT 1 FROM main.sqlite_schema WHERE name = ?1")?.exists([name])?)
}

/// Removes a collection's triggers and rows. Its name must be valid.
pub fn drop_index(db: &Context<'_>, collection: &str) -> Result<(), Error> {
    for verb in ["insert", "update", "delete"] {
        db.execute_batch(&format!("DROP TRIGGER IF EXISTS stead_links_{verb}_{collection}"))?;
    }
    if exists(db, "stead_links")? {
        db.execute("DELETE FROM stead_links WHERE collection = ?1", [collection])?;
    }
    Ok(())
}

/// Indexes a collection, unless it has an index. Its name must be valid.
pub fn create_index(db: &Context<'_>, collection: &str, table: &str) -> Result<(), Error> {
    if exists(db, "stead_links")? && exists(db, &format!("stead_links_insert_{collection}"))? {
        return Ok(());
    }
    drop_index(db, collection)?;
    let (own, now) =
        (format!("collection = '{collection}'"), "CAST(unixepoch('subsec') * 1000000 AS INTEGER)");
    let links = format!("SELECT node.atom FROM json_tree(new.doc) AS node WHERE {IS_LINK}");
    // A link that the document already had keeps its row, and so its target. No statement may depend on a
    // conflict clause, because that of the outer statement overrides it.
    let synchronize = format!(
        "DELETE FROM stead_links WHERE {own} AND id = new.id AND cid NOT IN ({links});
         INSERT INTO stead_links SELECT '{collection}', new.id, atom, {now} FROM ({links}
         EXCEPT SELECT cid FROM stead_links WHERE {own} AND id = new.id);"
    );
    Ok(db.execute_batch(&format!(
        "{TABLE};
         INSERT INTO stead_links SELECT DISTINCT '{collection}', document.id, node.atom, {now}
         FROM {table} AS document, json_tree(document.doc) AS node WHERE {IS_LINK};
         CREATE TRIGGER stead_links_insert_{collection} AFTER INSERT ON {table} BEGIN {synchronize} END;
         CREATE TRIGGER stead_links_update_{collection} AFTER UPDATE ON {table} BEGIN
           DELETE FROM stead_links WHERE {own} AND id = new.id AND new.id <> old.id;
           UPDATE stead_links SET id = new.id WHERE {own} AND id = old.id AND new.id <> old.id;
           {synchronize}
         END;
         CREATE TRIGGER stead_links_delete_{collection} AFTER DELETE ON {table} BEGIN
           DELETE FROM stead_links WHERE {own} AND id = old.id;
         END"
    ))?)
}

#[derive(Clone)]
struct Collection {
    name: String,
    tag: Tag,
    /// False if an older release bound it, or if its schema has no links.
    is_indexed: bool,
}

impl Collection {
    /// The typed collections of a database.
    async fn list(session: &mut Session) -> Result<Vec<Self>, Error> {
        let sql = "SELECT collection, type,
                (SELECT count(*) FROM sqlite_schema
                 WHERE name IN ('stead_links', 'stead_links_insert_' || collection))
            FROM stead_types
            WHERE 'stead_docs_' || collection IN (SELECT name FROM sqlite_schema) ORDER BY 1";
        let rows = match session.execute(sql, Vec::new()).await {
            Err(error) if error.is("42P01") => return Ok(Vec::new()),
            rows => rows?.rows,
        };
        let parse = |row: Vec<Value>| match &row[..] {
            [Value::Text(name), Value::Text(tag), parts] => Some(Self {
                name: name.clone(),
                tag: tag.parse().ok()?,
                is_indexed: *parts == Value::Integer(2),
            }),
            _ => None,
        };
        Ok(rows.into_iter().filter_map(parse).collect())
    }

    /// A query for the id, the text and the link times of documents. `?1` is the collection's name.
    fn select(&self, condition: &str) -> String {
        let times = match self.is_indexed {
            true => {
                "SELECT json_group_object(cid, written) FROM stead_links WHERE collection = ?1 AND id = d.id"
            }
            false => "SELECT '{}' WHERE ?1 IS NOT NULL",
        };
        let table = quote(&format!("stead_docs_{}", self.name));
        format!("SELECT d.id, d.doc, ({times}) FROM {table} AS d WHERE {condition}")
    }

    /// A condition for the documents that may link to a CID in the JSON array `?2`.
    fn may_link(&self) -> &'static str {
        match self.is_indexed {
            // The two ranges hold the CIDs that are not written in base 32.
            true => {
                "d.id IN (SELECT id FROM stead_links WHERE collection = ?1
                   AND cid IN (SELECT value FROM json_each(?2))
                 UNION ALL SELECT id FROM stead_links WHERE collection = ?1 AND cid < 'ba'
                 UNION ALL SELECT id FROM stead_links WHERE collection = ?1 AND cid >= 'bb')"
            }
            false => "EXISTS (SELECT 1 FROM json_each(?2) WHERE instr(d.doc, value) > 0)",
        }
    }
}

impl Types {
    /// The id and links of a row of [`Collection::select`]. A document that bypassed validation has no links.
    fn parse_row(&self, tag: &Tag, row: &[Value]) -> Result<Option<(String, Vec<Reference>)>, ApiError> {
        let [Value::Text(id), Value::Text(document), Value::Text(times)] = row else {
            return Ok(None);
        };
        let history = self.history(&self.tables()?, &tag.schema)?;
        let times: BTreeMap<String, i64> = serde_json::from_str(times).unwrap_or_default();
        let times: BTreeMap<Cid, i64> =
            times.into_iter().filter_map(|(cid, micros)| Some((cid.parse().ok()?, micros))).collect();
        let links = history.schema_of(tag).validate_json(&tag.name, document.as_bytes());
        let links = links.into_iter().flatten().map(|link| {
            let time = times.get(&link.cid).copied().map(Timestamp::from_micros);
            Reference::new(tag, link, time.map_or(Written::Unknown, Written::Time))
        });
        Ok(Some((id.clone(), links.collect())))
    }

    async fn connect(&self, caller: &Caller, database: &str) -> Result<Session, ApiError> {
        let databases = self.host.require::<Databases>()?;
        Ok(databases.connect(caller.clone(), database).await?)
    }

    /// The links of `DATABASE/COLLECTION/ID`. The caller must be allowed to read the database.
    pub async fn document_links(&self, caller: &Caller, name: &str) -> Result<Vec<Reference>, ApiError> {
        let [database, collection, id] = name.splitn(3, '/').collect::<Vec<_>>()[..] else {
            return Err(invalid("expected doc:DATABASE/COLLECTION/ID").next("see `stead links --help`"));
        };
        let mut session = self.connect(caller, database).await?;
        let all = Collection::list(&mut session).await?;
        let collection = all.iter().find(|own| own.name == collection).ok_or_else(|| {
            not_found(format_args!("a typed collection {database}/{collection:.100}"))
                .next("bind a type with `stead schema bind NAME:Type --collection DATABASE/COLLECTION`")
        })?;
        let parameters = vec![Value::Text(collection.name.clone()), Value::Text(id.to_owned())];
        let rows = session.execute(&collection.select("d.id = ?2"), parameters).await?;
        let found = rows.rows.first().map(|row| self.parse_row(&collection.tag, row));
        let (_, links) = found.transpose()?.flatten().ok_or_else(|| {
            not_found(format_args!("document {name:.400}")).next("list the documents with `stead doc find`")
        })?;
        Ok(links)
    }

    /// The names of the databases that the caller may read.
    pub async fn readable_databases(&self, caller: &Caller) -> Result<Vec<String>, ApiError> {
        let Ok(databases) = self.host.require::<Databases>() else {
            return Ok(Vec::new());
        };
        match databases.names(caller).await {
            Err(error) if error.http_status() == StatusCode::FORBIDDEN => Ok(Vec::new()),
            names => Ok(names?),
        }
    }

    /// The name and link of each document in a database that links to the object `path`. It stops after
    /// `limit`.
    pub async fn linking_documents(
        self: Arc<Self>,
        caller: Caller,
        database: String,
        path: String,
        limit: usize,
    ) -> Result<Vec<(String, Reference)>, ApiError> {
        let cids = Arc::new(self.link_index()?.contents(&path)?);
        let (mut session, mut found) = (self.connect(&caller, &database).await?, Vec::new());
        for collection in Collection::list(&mut session).await? {
            let history = self.history(&self.tables()?, &collection.tag.schema);
            if found.len() >= limit || !history?.schema_of(&collection.tag).has_links() {
                continue;
            }
            let parameters = [collection.name.clone(), serde_json::json!(*cids).to_string()];
            let sql = collection.select(collection.may_link());
            let mut rows = session.execute(&sql, parameters.map(Value::Text).into()).await?;
            loop {
                let (this, chunk, cids) = (self.clone(), std::mem::take(&mut rows.rows), cids.clone());
                let (tag, path) = (collection.tag.clone(), path.clone());
                let prefix = format!("{DOCUMENT_PREFIX}{database}/{}/", collection.name);
                let matches = blocking(move || {
                    let (index, mut matches) = (this.link_index()?, Vec::new());
                    for row in chunk {
                        let Some((id, links)) = this.parse_row(&tag, &row)? else {
                            continue;
                        };
                        for link in links {
                            if cids.contains(&link.cid) && index.targets(&link)?.contains(&path) {
                                matches.push((format!("{prefix}{id}"), link));
                            }
                        }
                    }
                    Ok::<_, ApiError>(matches)
                });
                found.extend(matches.await?);
                if !rows.more || found.len() >= limit {
                    break;
                }
                session.fetch(&mut rows).await?;
            }
        }
        Ok(found)
    }
}
