//! The queue of contents to extract, their passages, and the full-text index.

use super::{MAX_PASSAGES, passage_id};
use crate::terms::{self, Term};
use rusqlite::{Connection, OptionalExtension, Result, params};
use stead_documents::Passage;

/// A secure delete rewrites a page for each word. Beyond this many passages, rewriting the whole index is
/// faster.
const BULK_PASSAGES: i64 = 2000;

/// A content that waits for extraction, and one object that has it.
pub struct Pending {
    pub id: i64,
    pub identity: String,
    pub failures: u32,
    pub bucket: String,
    pub key: String,
}

pub enum Outcome {
    Indexed(Vec<Passage>),
    /// The content can never be read.
    Skipped(String),
    /// Another attempt may succeed.
    Failed(String),
}

/// The newest contents, after which come those that have failed.
pub fn pending(db: &Connection, is_text: bool, limit: u32) -> Result<Vec<Pending>> {
    let mut statement = db.prepare_cached(
        "SELECT id, identity, failures, bucket, key FROM contents CROSS JOIN documents
         ON (bucket, key) = (SELECT bucket, key FROM documents WHERE content = id LIMIT 1)
         WHERE state = 'pending' AND is_text = ? ORDER BY failures, position DESC LIMIT ?",
    )?;
    let rows = statement.query_map(params![is_text, limit], |row| {
        let (id, identity, failures, bucket, key) = row.try_into()?;
        Ok(Pending {
            id,
            identity,
            failures,
            bucket,
            key,
        })
    })?;
    rows.collect()
}

/// The number of failed attempts of the content with the most, and their cause.
pub fn worst_failure(db: &Connection, is_text: bool) -> Result<Option<(u32, String)>> {
    db.prepare_cached(
        "SELECT failures, reason FROM contents WHERE state = 'pending' AND is_text = ? AND failures > 0
         ORDER BY failures DESC LIMIT 1",
    )?
    .query_row([is_text], |row| row.try_into())
    .optional()
}

/// Ignores the contents that were deleted meanwhile.
pub fn store(db: &Connection, outcomes: &[(i64, Outcome)]) -> Result<()> {
    let mut new = Vec::new();
    for (content, outcome) in outcomes {
        let (state, reason, passages) = match outcome {
            Outcome::Indexed(passages) => ("indexed", None, &passages[..]),
            Outcome::Skipped(reason) => ("skipped", Some(reason), &[][..]),
            Outcome::Failed(reason) => ("pending", Some(reason), &[][..]),
        };
        let changed = db
            .prepare_cached(
                "UPDATE contents SET state = ?1, reason = ?2, passages = ?3,
                 failures = failures + (?1 = 'pending')
                 WHERE id = ?4 AND state = 'pending'",
            )?
            .execute(params![state, reason, passages.len() as i64, content])?;
        if changed > 0 {
            db.prepare_cached("UPDATE embeddings SET is_done = 0 WHERE content = ? AND is_done")?
                .execute([content])?;
            new.extend((passage_id(*content, 0)..).zip(passages));
        }
    }
    // FTS5 writes a segment whenever the ids descend, or an update intervenes.
    new.sort_by_key(|(id, _)| *id);
    for (id, passage) in new {
        db.prepare_cached("INSERT INTO passages VALUES (?, ?, ?)")?
            .execute(params![id, passage.page, passage.text])?;
        db.prepare_cached("INSERT INTO words (rowid, text) VALUES (?, ?)")?
            .execute(params![id, terms::indexed(&passage.text)])?;
    }
    Ok(())
}

/// The page and the text.
pub fn get(db: &Connection, passage: i64) -> Result<(Option<u32>, String)> {
    db.prepare_cached("SELECT page, text FROM passages WHERE id = ?")?
        .query_row([passage], |row| row.try_into())
}

/// Whether an FTS5 expression matches at least `count` passages.
pub fn is_frequent(db: &Connection, expression: &str, count: u32) -> Result<bool> {
    db.prepare_cached("SELECT 1 FROM words WHERE words MATCH ? LIMIT 1 OFFSET ?")?
        .exists(params![expression, count])
}

/// All passages that match an FTS5 expression, the best first by BM25.
pub fn matching(db: &Connection, expression: &str) -> Result<Vec<i64>> {
    let mut statement = db.prepare_cached("SELECT bm25(words), rowid FROM words WHERE words MATCH ?")?;
    let rows = statement.query_map([expression], |row| row.try_into())?;
    let mut scored = rows.collect::<Result<Vec<(f64, i64)>>>()?;
    scored.sort_by(|a, b| a.0.total_cmp(&b.0));
    Ok(scored.into_iter().map(|(_, passage)| passage).collect())
}

/// The passages in which a phrase starts that ends in the next one.
pub fn spanning(db: &Connection, phrase: &Term) -> Result<Vec<i64>> {
    let mut statement = db.prepare_cached(
        "SELECT rowid - 1 FROM words WHERE words MATCH '^' || ?2 AND rowid & 65535 > 0
         INTERSECT SELECT rowid FROM words WHERE words MATCH ?1",
    )?;
    let mut passages = Vec::new();
    for (start, end) in phrase.halves() {
        for passage in statement.query_map([start.quoted(), end.quoted()], |row| row.get(0))? {
            let passage = passage?;
            if start.is_end_of(&get(db, passage)?.1) {
                passages.push(passage);
            }
        }
    }
    Ok(passages)
}

/// Deletes the released contents and embeddings that no document has.
pub(super) fn sweep(db: &Connection) -> Result<()> {
    let mut statement = db.prepare_cached(
        "DELETE FROM contents WHERE id IN released AND NOT EXISTS (SELECT 1 FROM documents WHERE content = id)
         RETURNING id, passages",
    )?;
    let rows = statement.query_map([], |row| row.try_into())?;
    let mut unused = rows.collect::<Result<Vec<(i64, i64)>>>()?;
    unused.sort_unstable();
    let is_bulk = unused.iter().map(|(_, passages)| passages).sum::<i64>() > BULK_PASSAGES;
    if is_bulk {
        db.execute("INSERT INTO words (words, rank) VALUES ('secure-delete', 0)", [])?;
    }
    for (content, _) in unused {
        for id in (0..MAX_PASSAGES).map(|number| passage_id(content, number)) {
            let Some((_, text)) = get(db, id).optional()? else {
                break;
            };
            db.prepare_cached("INSERT INTO words (words, rowid, text) VALUES ('delete', ?, ?)")?
                .execute(params![id, terms::indexed(&text)])?;
            db.prepare_cached("DELETE FROM passages WHERE id = ?")?
                .execute([id])?;
        }
    }
    if is_bulk {
        db.execute_batch(
            "INSERT INTO words (words) VALUES ('optimize');
             INSERT INTO words (words, rank) VALUES ('secure-delete', 1);",
        )?;
    }
    db.execute_batch(
        "DELETE FROM embeddings AS e WHERE content IN released
         AND NOT EXISTS (SELECT 1 FROM documents d WHERE (d.content, d.model) = (e.content, e.model));
         DELETE FROM released;",
    )
}
