//! The queues of contents to extract, and their passages.

use super::{MAX_PASSAGES, migration, passage_id, vectors, words};
use crate::language::Language;
use rusqlite::{Connection, OptionalExtension, Result, params};
use stead_documents::Gap;
use stead_documents::Passage;

/// Beyond this many passages, an erasure rewrites the full-text tables.
const BULK_PASSAGES: i64 = 2000;

pub type PageAndText = (Option<u32>, String);

/// Each queue waits only for work of its own speed. The index stores these numbers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Queue {
    Documents = 0,
    PlainText = 1,
    /// Documents that need Tesseract or LibreOffice.
    Programs = 2,
    Pictures = 3,
}

/// A content that waits for extraction, and one object that has it.
pub struct Pending {
    pub id: i64,
    pub identity: String,
    pub failures: u32,
    pub bucket: String,
    pub key: String,
}

pub enum Outcome {
    /// The passages that could be read, which may be none, and the reason for the rest.
    Read(Vec<(Passage, Language)>, Option<Gap>),
    /// These passages are searchable while the content waits in [`Queue::Programs`].
    Deferred(Vec<(Passage, Language)>),
    /// It is not a document after all, for this reason.
    NoDocument(String),
    /// Another attempt may succeed.
    Failed(String),
}

/// The newest contents, after which come those that have failed.
pub fn pending(db: &Connection, queue: Queue, limit: u32) -> Result<Vec<Pending>> {
    let mut statement = db.prepare_cached(
        "SELECT id, identity, failures, bucket, key FROM contents CROSS JOIN documents
         ON (bucket, key) = (SELECT bucket, key FROM documents WHERE content = id LIMIT 1)
         WHERE state = 'pending' AND queue = ? ORDER BY failures, position DESC LIMIT ?",
    )?;
    let rows = statement.query_map(params![queue as u8, limit], |row| {
        let (id, identity, failures, bucket, key) = row.try_into()?;
        Ok(Pending { id, identity, failures, bucket, key })
    })?;
    rows.collect()
}

pub fn has_content(db: &Connection, content: i64) -> Result<bool> {
    db.prepare_cached("SELECT 1 FROM contents WHERE id = ?")?.exists([content])
}

/// The number of failed attempts of the content with the most, and their cause.
pub fn worst_failure(db: &Connection, queue: Queue) -> Result<Option<(u32, String)>> {
    db.prepare_cached(
        "SELECT failures, reason FROM contents WHERE state = 'pending' AND queue = ? AND failures > 0
         ORDER BY failures DESC LIMIT 1",
    )?
    .query_row([queue as u8], |row| row.try_into())
    .optional()
}

/// Ignores the contents that were deleted meanwhile.
pub fn store(db: &Connection, outcomes: &[(i64, Outcome)]) -> Result<()> {
    let mut new = Vec::new();
    for (content, outcome) in outcomes {
        let (state, passages, reason, package) = match outcome {
            Outcome::Read(passages, gap) => {
                let state = if passages.is_empty() { "skipped" } else { "indexed" };
                let package = gap.as_ref().and_then(|gap| gap.package.as_ref());
                (state, &passages[..], gap.as_ref().map(|gap| &gap.reason), package)
            }
            Outcome::Deferred(passages) => ("pending", &passages[..], None, None),
            Outcome::NoDocument(reason) => ("skipped", &[][..], Some(reason), None),
            Outcome::Failed(reason) => {
                db.prepare_cached(
                    "UPDATE contents SET reason = ?, failures = failures + 1 WHERE id = ? AND state = 'pending'",
                )?
                .execute(params![reason, content])?;
                continue;
            }
        };
        let is_document = !matches!(outcome, Outcome::NoDocument(_));
        let queue = matches!(outcome, Outcome::Deferred(_)).then_some(Queue::Programs as u8);
        let changed = db
            .prepare_cached(
                "UPDATE contents SET state = ?, reason = ?, package = ?, is_document = ?, queue = coalesce(?, queue),
                 passages = ?, failures = 0 WHERE id = ? AND state = 'pending'",
            )?
            .execute(params![state, reason, package, is_document, queue, passages.len() as i64, content])?;
        if changed > 0 {
            let kept = keep_unchanged(db, *content, passages)?;
            new.extend((passage_id(*content, 0)..).zip(passages).skip(kept));
        }
    }
    let mut texts = Vec::new();
    for (id, (passage, language)) in new {
        db.prepare_cached(
            "INSERT INTO passages (id, page, text, language, is_in_words) VALUES (?, ?, ?, ?, 0)",
        )?
        .execute(params![id, passage.page, passage.text, language.0])?;
        texts.push((*language, id, passage.text.as_str()));
    }
    words::Writer::default().write(db, &mut texts, false)
}

/// A content that is read again keeps its first passages and their vectors, as far as they are the same. Erases the
/// others, and returns the number that remains.
fn keep_unchanged(db: &Connection, content: i64, passages: &[(Passage, Language)]) -> Result<usize> {
    let mut kept = 0;
    while let Some((new, _)) = passages.get(kept)
        && let Some((page, text)) = get(db, passage_id(content, kept)).optional()?
        && (page, &text) == (new.page, &new.text)
    {
        kept += 1;
    }
    erase_from(db, content, kept)?;
    vectors::keep_first(db, content, kept)?;
    Ok(kept)
}

/// Erases the passages of a content, from this number on.
fn erase_from(db: &Connection, content: i64, first: usize) -> Result<()> {
    let mut statement = db.prepare_cached(
        "DELETE FROM passages WHERE id BETWEEN ? AND ? RETURNING id, text, language, is_in_words",
    )?;
    let range = [passage_id(content, first), passage_id(content, MAX_PASSAGES - 1)];
    let rows = statement.query_map(range, |row| row.try_into())?;
    let erased = rows.collect::<Result<Vec<(i64, String, Option<u8>, bool)>>>()?;
    if erased.is_empty() {
        return Ok(());
    }
    let has_version1_table = migration::table(db)?.is_some();
    let mut texts = Vec::new();
    for (id, text, language, is_in_words) in &erased {
        if has_version1_table && *is_in_words {
            migration::erase(db, *id, text)?;
        }
        texts.extend(language.map(|language| (Language(language), *id, text.as_str())));
    }
    words::Writer::default().write(db, &mut texts, true)
}

pub fn get(db: &Connection, passage: i64) -> Result<PageAndText> {
    db.prepare_cached("SELECT page, text FROM passages WHERE id = ?")?
        .query_row([passage], |row| row.try_into())
}

/// All passages of a content, and the reason why some are missing. Returns `None` until it
/// has been read.
pub fn of_identity(db: &Connection, identity: &str) -> Result<Option<(Vec<PageAndText>, Option<Gap>)>> {
    let content = db
        .prepare_cached(
            "SELECT id, passages, reason, package FROM contents WHERE identity = ? AND state != 'pending'",
        )?
        .query_row([identity], |row| row.try_into())
        .optional()?;
    let Some::<(i64, u32, Option<String>, Option<String>)>((content, count, reason, package)) = content
    else {
        return Ok(None);
    };
    let passages = (0..count as usize).map(|number| get(db, passage_id(content, number)));
    let gap = reason.map(|reason| Gap { reason, package });
    Ok(Some((passages.collect::<Result<_>>()?, gap)))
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
    let erase = || unused.iter().try_for_each(|(content, _)| erase_from(db, *content, 0));
    match unused.iter().map(|(_, passages)| passages).sum::<i64>() > BULK_PASSAGES {
        true => words::erase_in_bulk(db, erase)?,
        false => erase()?,
    }
    db.execute_batch(
        "DELETE FROM embeddings AS e WHERE content IN released
         AND NOT EXISTS (SELECT 1 FROM documents d WHERE (d.content, d.model) = (e.content, e.model));
         DELETE FROM released;",
    )
}
