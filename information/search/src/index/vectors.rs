//! Embeddings, and the queue of passages that lack one.
//!
//! A vector is stored with 8 bits for each dimension, and again with only the signs. A search compares the
//! signs of all vectors, and then the best candidates in full.

use super::{passage_id, passages};
use rusqlite::{Connection, OptionalExtension, Result, params};

/// Signed bytes. Their scale is arbitrary, because only angles are compared.
pub type Vector = Vec<u8>;

/// A passage that lacks an embedding.
pub struct Missing {
    pub content: i64,
    pub identity: String,
    pub number: usize,
    pub text: String,
}

pub fn quantize(vector: &[f32]) -> Vector {
    let largest = vector.iter().fold(f32::MIN_POSITIVE, |largest, value| largest.max(value.abs()));
    vector.iter().map(|value| ((value / largest * 127.0).round() as i8).cast_unsigned()).collect()
}

fn signs(vector: &[u8]) -> Vec<u8> {
    let pack = |values: &[u8]| values.iter().fold(0, |bits, value| bits << 1 | value >> 7);
    vector.chunks(8).map(pack).collect()
}

/// Whether the stored vectors of a model come from these weights.
pub fn has_model(db: &Connection, model: &str, fingerprint: &str) -> Result<bool> {
    db.prepare_cached("SELECT 1 FROM models WHERE name = ? AND fingerprint = ?")?.exists([model, fingerprint])
}

/// Queues all passages again if the model's weights have changed.
pub fn set_model(db: &Connection, model: &str, fingerprint: &str) -> Result<()> {
    if !has_model(db, model, fingerprint)? {
        db.execute("REPLACE INTO models VALUES (?, ?)", [model, fingerprint])?;
        db.execute("DELETE FROM vectors WHERE model = ?", [model])?;
        db.execute("UPDATE embeddings SET passages = 0, is_done = 0, failures = 0 WHERE model = ?", [model])?;
    }
    Ok(())
}

/// The next passages, the newest contents first. A content that has failed comes last, and alone, so that it
/// cannot block others.
pub fn missing(db: &Connection, model: &str, limit: usize) -> Result<Vec<Missing>> {
    let mut statement = db.prepare_cached(
        "SELECT id, identity, e.passages, c.passages, e.failures
         FROM embeddings e CROSS JOIN contents c ON id = content
         WHERE model = ? AND NOT is_done AND state != 'pending' ORDER BY e.failures, e.position DESC",
    )?;
    let (mut batch, mut finished) = (Vec::new(), Vec::new());
    for row in statement.query_map([model], |row| row.try_into())? {
        let (content, identity, done, total, failures): (i64, String, u32, u32, u32) = row?;
        if done == total {
            finished.push(content);
            continue;
        }
        if failures > 0 && !batch.is_empty() {
            break;
        }
        for number in (done as usize..total as usize).take(limit - batch.len()) {
            let (identity, (_, text)) = (identity.clone(), passages::get(db, passage_id(content, number))?);
            batch.push(Missing { content, identity, number, text });
        }
        if failures > 0 || batch.len() == limit {
            break;
        }
    }
    for content in finished {
        db.prepare_cached("UPDATE embeddings SET is_done = 1 WHERE content = ? AND model = ?")?
            .execute(params![content, model])?;
    }
    Ok(batch)
}

/// Returns false unless it is the next vector of a content that still needs one.
pub fn store(db: &Connection, model: &str, passage: &Missing, vector: &[u8]) -> Result<bool> {
    let id = passage_id(passage.content, passage.number);
    // The content may have been read again, with another text.
    let changed = db
        .prepare_cached(
            "UPDATE embeddings SET passages = passages + 1, failures = 0
             WHERE content = ? AND model = ? AND passages = ? AND (SELECT text FROM passages WHERE id = ?) = ?",
        )?
        .execute(params![passage.content, model, passage.number as i64, id, passage.text])?;
    if changed > 0 {
        db.prepare_cached("INSERT INTO vectors VALUES (?, ?, ?, ?)")?.execute(params![
            model,
            id,
            signs(vector),
            vector
        ])?;
    }
    Ok(changed > 0)
}

/// Queues the passages of a content again, except for the first `count`.
pub fn keep_first(db: &Connection, content: i64, count: usize) -> Result<()> {
    db.prepare_cached(
        "DELETE FROM vectors WHERE model IN (SELECT model FROM embeddings WHERE content = ?)
         AND passage >= ? AND passage < ?",
    )?
    .execute([content, passage_id(content, count), passage_id(content + 1, 0)])?;
    db.prepare_cached("UPDATE embeddings SET is_done = 0, passages = min(passages, ?) WHERE content = ?")?
        .execute([count as i64, content])?;
    Ok(())
}

pub fn record_failure(db: &Connection, model: &str, passages: &[Missing]) -> Result<()> {
    for passage in passages {
        db.prepare_cached("UPDATE embeddings SET failures = failures + 1 WHERE content = ? AND model = ?")?
            .execute(params![passage.content, model])?;
    }
    Ok(())
}

/// The length of the model's stored vectors.
pub fn dimensions(db: &Connection, model: &str) -> Result<Option<usize>> {
    db.prepare_cached("SELECT length(vector) FROM vectors WHERE model = ? LIMIT 1")?
        .query_row([model], |row| Ok(row.get::<_, u32>(0)? as usize))
        .optional()
}

/// The text and the vector of a passage, by the identity of its content.
pub fn find(db: &Connection, model: &str, identity: &str, number: u16) -> Result<Option<(String, Vector)>> {
    db.prepare_cached(
        "SELECT text, vector FROM contents c JOIN passages p ON p.id = (c.id << 16) + ?3
         JOIN vectors ON model = ?1 AND passage = p.id WHERE identity = ?2",
    )?
    .query_row(params![model, identity, number], |row| row.try_into())
    .optional()
}

/// The number of bits that differ.
fn hamming_distance(a: &[u8], b: &[u8]) -> usize {
    let (a_words, a_rest) = a.as_chunks();
    let (b_words, b_rest) = b.as_chunks();
    let words = a_words.iter().zip(b_words);
    let words = words.map(|(a, b)| (u64::from_ne_bytes(*a) ^ u64::from_ne_bytes(*b)).count_ones());
    let rest = a_rest.iter().zip(b_rest).map(|(a, b)| (a ^ b).count_ones());
    words.chain(rest).sum::<u32>() as usize
}

/// All embedded passages, the nearest first by their signs.
pub fn roughly_nearest(
    db: &Connection,
    model: &str,
    query: &[u8],
) -> Result<impl Iterator<Item = i64> + use<>> {
    let query = signs(query);
    let mut by_distance = vec![Vec::new(); query.len() * 8 + 1];
    let mut statement = db.prepare_cached("SELECT signs, passage FROM vectors WHERE model = ?")?;
    let mut rows = statement.query([model])?;
    while let Some(row) = rows.next()? {
        let signs = row.get_ref(0)?.as_blob()?;
        by_distance[hamming_distance(&query, &signs[..signs.len().min(query.len())])].push(row.get(1)?);
    }
    Ok(by_distance.into_iter().flatten())
}

/// The cosine of the angle between a passage and the query.
pub fn similarity(db: &Connection, model: &str, passage: i64, query: &[u8]) -> Result<f64> {
    let vector: Vector = db
        .prepare_cached("SELECT vector FROM vectors WHERE model = ? AND passage = ?")?
        .query_row(params![model, passage], |row| row.get(0))?;
    let dot = |a: &[u8], b: &[u8]| {
        let products = a.iter().zip(b).map(|(a, b)| i64::from(a.cast_signed()) * i64::from(b.cast_signed()));
        products.sum::<i64>() as f64
    };
    Ok(dot(&vector, query) / (dot(&vector, &vector) * dot(query, query)).sqrt().max(1.0))
}

pub fn exists(db: &Connection, model: &str, passage: i64) -> Result<bool> {
    db.prepare_cached("SELECT 1 FROM vectors WHERE model = ? AND passage = ?")?
        .exists(params![model, passage])
}
