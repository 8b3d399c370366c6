//! The table of documents, which mirrors the current objects of the indexed buckets.

use crate::config::{Content, IndexConfig};
use crate::wire::{IndexStatus, SkippedDocument};
use rusqlite::{Connection, OptionalExtension, Result, params};
use stead_documents::Format;

/// Records a key's content, or with `None` that it is not a document.
pub fn set(
    db: &Connection,
    bucket: &str,
    key: &str,
    content: Option<&Content>,
    config: &IndexConfig,
) -> Result<()> {
    let known: Option<(String, Option<String>)> = db
        .prepare_cached(
            "SELECT identity, model FROM documents JOIN contents ON id = content
             WHERE bucket = ? AND key = ?",
        )?
        .query_row([bucket, key], |row| row.try_into())
        .optional()?;
    if let Some((identity, model)) = known {
        if content.is_some_and(|content| content.identity == identity) && model == config.model {
            return Ok(());
        }
        db.prepare_cached("DELETE FROM documents WHERE bucket = ? AND key = ?")?
            .execute([bucket, key])?;
    }
    let Some(content) = content else { return Ok(()) };
    let position = content.position as i64;
    let id: i64 = db
        .prepare_cached(
            "INSERT INTO contents (identity, is_text, position, state, reason)
             VALUES (?1, ?2, ?3, iif(?4 IS NULL, 'pending', 'skipped'), ?4)
             ON CONFLICT DO UPDATE SET position = max(position, excluded.position) RETURNING id",
        )?
        .query_row(
            params![
                content.identity,
                content.format == Format::Text,
                position,
                content.skipped
            ],
            |row| row.get(0),
        )?;
    db.prepare_cached("INSERT INTO documents VALUES (?, ?, ?, ?)")?
        .execute(params![bucket, key, id, config.model])?;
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
    db.execute(
        "DELETE FROM documents WHERE bucket NOT IN (SELECT value FROM json_each(?))",
        [buckets],
    )?;
    Ok(())
}

/// Queues the documents that were skipped after an attempt. The others have their reason as their identity.
pub fn retry_skipped(db: &Connection, bucket: &str) -> Result<()> {
    db.execute(
        "UPDATE contents SET state = 'pending', reason = NULL, failures = 0
         WHERE state = 'skipped' AND reason != identity
         AND id IN (SELECT content FROM documents WHERE bucket = ?)",
        [bucket],
    )?;
    Ok(())
}

/// Whether a sweep has work.
pub fn has_released(db: &Connection) -> Result<bool> {
    db.prepare_cached("SELECT 1 FROM released")?.exists([])
}

/// Fills in the counts of a bucket.
pub fn count(db: &Connection, status: &mut IndexStatus) -> Result<()> {
    let counts: (i64, i64, i64, i64, i64) = db.query_row(
        "SELECT count(*) FILTER (WHERE state = 'indexed'), count(*) FILTER (WHERE state = 'pending'),
                count(*) FILTER (WHERE state = 'skipped'),
                coalesce(sum(c.passages), 0), coalesce(sum(e.passages), 0)
         FROM documents d JOIN contents c ON c.id = d.content
         LEFT JOIN embeddings e ON (e.content, e.model) = (d.content, d.model) WHERE bucket = ?",
        [&status.bucket],
        |row| row.try_into(),
    )?;
    let counts = <[i64; 5]>::from(counts).map(i64::unsigned_abs);
    [
        status.indexed,
        status.pending,
        status.skipped,
        status.passages,
        status.embedded,
    ] = counts;
    Ok(())
}

pub fn skipped(db: &Connection, bucket: &str, after: &str, limit: usize) -> Result<Vec<SkippedDocument>> {
    let mut statement = db.prepare(
        "SELECT key, reason, state = 'pending' FROM documents JOIN contents ON id = content
         WHERE bucket = ? AND key > ? AND reason IS NOT NULL ORDER BY key LIMIT ?",
    )?;
    let rows = statement.query_map(params![bucket, after, limit as i64], |row| {
        let (key, reason, retrying) = row.try_into()?;
        Ok(SkippedDocument {
            key,
            reason,
            retrying,
        })
    })?;
    rows.collect()
}
