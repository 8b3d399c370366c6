//! Migrates the full-text table of an index of version 1. That table answers queries until its passages are in the
//! current tables.

use super::{content_of, words};
use crate::language;
use crate::terms::quoted;
use crate::tokens;
use rusqlite::{Connection, Result, params};

/// The passages in one transaction.
const BATCH: u32 = 200;

/// Its name, while it exists.
pub fn table(db: &Connection) -> Result<Option<&'static str>> {
    let mut statement = db.prepare_cached("SELECT 1 FROM sqlite_schema WHERE name = 'words'")?;
    Ok(statement.exists([])?.then_some("words"))
}

/// The text that the table received. Each character of an unspaced script was a word.
fn indexed(text: &str) -> String {
    let mut output = String::new();
    for character in tokens::without_accents(text).chars() {
        match tokens::gram_length(character) {
            0 => output.push(character),
            _ => output.extend([' ', character, ' ']),
        }
    }
    output
}

/// The table must exist, and have the passage.
pub fn erase(db: &Connection, passage: i64, text: &str) -> Result<()> {
    db.prepare_cached("INSERT INTO words (words, rowid, text) VALUES ('delete', ?, ?)")?
        .execute(params![passage, indexed(text)])?;
    Ok(())
}

/// The passages that have any of these words or phrases, each with its BM25 score.
pub fn scored(db: &Connection, texts: impl Iterator<Item = impl AsRef<str>>) -> Result<Vec<(i64, f64)>> {
    if table(db)?.is_none() {
        return Ok(Vec::new());
    }
    let phrase = |text: &str| quoted(&indexed(text).replace(|one| !tokens::is_word_character(one), " "));
    let expression = Vec::from_iter(texts.map(|text| phrase(text.as_ref()))).join(" OR ");
    if expression.is_empty() {
        return Ok(Vec::new());
    }
    let mut statement = db.prepare("SELECT rowid, -bm25(words) FROM words WHERE words MATCH ?")?;
    let rows = statement.query_map([expression], |row| row.try_into())?;
    rows.collect()
}

/// Indexes some passages after an id again. Returns the last id, or drops the table if none is left.
pub fn convert(db: &Connection, after: i64) -> Result<Option<i64>> {
    let mut statement =
        db.prepare("SELECT id, text FROM passages WHERE id > ? AND language IS NULL ORDER BY id LIMIT ?")?;
    let rows = statement.query_map(params![after, BATCH], |row| row.try_into())?;
    let batch = rows.collect::<Result<Vec<(i64, String)>>>()?;
    let usual = words::usual_languages(db)?;
    let mut passages = Vec::new();
    for content in batch.chunk_by(|a, b| content_of(a.0) == content_of(b.0)) {
        let texts = Vec::from_iter(content.iter().map(|(_, text)| text.as_str()));
        for ((id, text), language) in content.iter().zip(language::detect(&texts, &usual)) {
            db.prepare_cached("UPDATE passages SET language = ? WHERE id = ?")?
                .execute(params![language.0, id])?;
            passages.push((language, *id, text.as_str()));
        }
    }
    words::Writer::default().write(db, &mut passages, false)?;
    if batch.is_empty() {
        db.execute_batch("DROP TABLE words")?;
    }
    Ok(batch.last().map(|(id, _)| *id))
}
