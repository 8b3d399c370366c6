//! The table of documents, which mirrors the current objects of the indexed buckets.

use super::names;
use super::passages::Queue;
use crate::config::{Content, IndexConfig};
use crate::wire::{IndexStatus, SkippedDocument, UnreadFiles};
use rusqlite::{Connection, OptionalExtension, Result, params};
use stead_documents::Format;
use stead_documents::{Kind, NO_TEXT_IN_PICTURE};

/// Records a key's content, or with `None` that it has none.
pub fn set(
    db: &Connection,
    bucket: &str,
    key: &str,
    content: Option<&Content>,
    config: &IndexConfig,
) -> Result<()> {
    let known: Option<(String, Option<String>, bool)> = db
        .prepare_cached(
            "SELECT identity, model, name IS NOT NULL FROM documents JOIN contents ON id = content
             WHERE bucket = ? AND key = ?",
        )?
        .query_row([bucket, key], |row| row.try_into())
        .optional()?;
    if let Some((identity, model, has_name)) = known {
        if content.is_some_and(|content| content.identity == identity) && model == config.model && has_name {
            return Ok(());
        }
        db.prepare_cached("DELETE FROM documents WHERE bucket = ? AND key = ?")?.execute([bucket, key])?;
    }
    let Some(content) = content else { return Ok(()) };
    let position = content.position as i64;
    let queue = match content.kind {
        Ok(Kind::Document(Format::Text)) => Queue::PlainText,
        Ok(Kind::Picture) => Queue::Pictures,
        _ => Queue::Documents,
    };
    let reason = content.kind.as_ref().err();
    let id: i64 = db
        .prepare_cached(
            "INSERT INTO contents (identity, queue, position, state, reason, is_document)
             VALUES (?1, ?2, ?3, iif(?4 IS NULL, 'pending', 'skipped'), ?4, ?5)
             ON CONFLICT DO UPDATE SET position = max(position, excluded.position) RETURNING id",
        )?
        .query_row(
            params![content.identity, queue as u8, position, reason, content.is_document()],
            |row| row.get(0),
        )?;
    db.prepare_cached("INSERT INTO documents VALUES (?, ?, ?, ?, ?)")?.execute(params![
        bucket,
        key,
        id,
        config.model,
        names::add(db, key)?
    ])?;
    if let Some(model) = &config.model {
        db.prepare_cached("INSERT OR IGNORE INTO embeddings (content, model, position) VALUES (?, ?, ?)")?
            .execute(params![id, model, position])?;
    }
    Ok(())
}

/// Removes the documents below `prefix`, after `after` and up to `last`, that are not among the sorted
/// `keys`.
pub fn retain(
    db: &Connection,
    (bucket, prefix): (&str, &str),
    (after, last): (Option<&str>, Option<&str>),
    keys: &[&str],
) -> Result<()> {
    // No UTF-8 text has the byte 0xff.
    let mut known = db.prepare_cached(
        "SELECT key FROM documents WHERE bucket = ?1 AND key >= coalesce(?3, ?2) AND key IS NOT ?3
         AND key <= coalesce(?4, ?2 || CAST(x'ff' AS TEXT))",
    )?;
    let mut delete = db.prepare_cached("DELETE FROM documents WHERE bucket = ? AND key = ?")?;
    for key in known.query_map(params![bucket, prefix, after, last], |row| row.get(0))? {
        let key: String = key?;
        if keys.binary_search(&key.as_str()).is_err() {
            delete.execute([bucket, &key])?;
        }
    }
    Ok(())
}

/// Removes the documents of all other buckets.
pub fn retain_buckets(db: &Connection, buckets: &[String]) -> Result<()> {
    let buckets = serde_json::json!(buckets).to_string();
    db.execute("DELETE FROM documents WHERE bucket NOT IN (SELECT value FROM json_each(?))", [buckets])?;
    Ok(())
}

/// Queues the documents that an attempt did not read completely. The others have their reason as their identity.
pub fn retry_skipped(db: &Connection, bucket: &str) -> Result<()> {
    db.execute(
        "UPDATE contents SET state = 'pending', reason = NULL, package = NULL, failures = 0
         WHERE state != 'pending' AND reason NOT IN (identity, ?)
         AND id IN (SELECT content FROM documents WHERE bucket = ?)",
        [NO_TEXT_IN_PICTURE, bucket],
    )?;
    Ok(())
}

/// Whether a sweep has work.
pub fn has_released(db: &Connection) -> Result<bool> {
    db.prepare_cached("SELECT 1 FROM released")?.exists([])
}

/// Fills in the counts of a bucket.
pub fn count(db: &Connection, status: &mut IndexStatus) -> Result<()> {
    let mut statement = db.prepare(
        "SELECT state, is_document, reason, package, count(*), sum(c.passages), coalesce(sum(e.passages), 0)
         FROM documents d JOIN contents c ON c.id = d.content
         LEFT JOIN embeddings e ON (e.content, e.model) = (d.content, d.model) WHERE bucket = ?
         GROUP BY 1, 2, 3, 4 ORDER BY is_document DESC, count(*) DESC",
    )?;
    let mut rows = statement.query([status.bucket.clone()])?;
    while let Some(row) = rows.next()? {
        let number = |column| row.get(column).map(i64::unsigned_abs);
        let state: String = row.get(0)?;
        let reason: Option<String> = row.get(2)?;
        let files = number(4)?;
        match state.as_str() {
            "indexed" => status.indexed += files,
            "pending" => status.pending += files,
            _ if row.get(1)? => status.skipped += files,
            _ => status.other += files,
        }
        status.passages += number(5)?;
        status.embedded += number(6)?;
        if let Some(reason) = reason.filter(|_| state != "pending") {
            let partial = state == "indexed";
            status.partial += if partial { files } else { 0 };
            status.unread.push(UnreadFiles { files, reason, package: row.get(3)?, partial });
        }
    }
    Ok(())
}

/// The files that were not read completely. Without `all`, only the documents among them.
pub fn skipped(
    db: &Connection,
    bucket: &str,
    all: bool,
    after: &str,
    limit: usize,
) -> Result<Vec<SkippedDocument>> {
    let mut statement = db.prepare(
        "SELECT key, reason, package, state = 'pending', state = 'indexed' FROM documents JOIN contents ON id = content
         WHERE bucket = ? AND key > ? AND reason IS NOT NULL AND (is_document OR ?) ORDER BY key LIMIT ?",
    )?;
    let rows = statement.query_map(params![bucket, after, all, limit as i64], |row| {
        let (key, reason, package, retrying, partial) = row.try_into()?;
        Ok(SkippedDocument { key, reason, package, retrying, partial })
    })?;
    rows.collect()
}
