//! Embeddings, and the queue of passages that lack one.
//!
//! A vector is stored with 8 bits for each dimension, and again with only the signs. A search compares the
//! signs of all vectors, and then the best candidates in full. sqlite-vec computes both distances.

use super::{passage_id, passages};
use rusqlite::{Connection, OptionalExtension, Result, ffi, params};
use std::ffi::{c_char, c_int, c_void};

/// Signed bytes. Their scale is arbitrary, because only angles are compared.
pub type Vector = Vec<u8>;

/// A passage that lacks an embedding.
pub struct Missing {
    pub content: i64,
    pub identity: String,
    pub number: usize,
    pub text: String,
}

/// Adds sqlite-vec to this connection only. As an automatic extension, it would reach users' databases too.
#[allow(unsafe_code)]
pub(super) fn add_functions(db: &Connection) -> Result<()> {
    type Init = unsafe extern "C" fn(*mut ffi::sqlite3, *mut *mut c_char, *const c_void) -> c_int;
    let mut message = std::ptr::null_mut();
    // SAFETY: `Init` is the signature of every SQLite extension, which the crate omits. A statically linked
    // one ignores the last argument. The handle is open, and SQLite allocated the message or left it null.
    let code = unsafe {
        let init = std::mem::transmute::<unsafe extern "C" fn(), Init>(sqlite_vec::sqlite3_vec_init);
        let code = init(db.handle(), &raw mut message, std::ptr::null());
        ffi::sqlite3_free(message.cast());
        code
    };
    match code {
        ffi::SQLITE_OK => Ok(()),
        _ => Err(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None)),
    }
}

pub fn quantize(vector: &[f32]) -> Vector {
    let largest = vector
        .iter()
        .fold(f32::MIN_POSITIVE, |largest, value| largest.max(value.abs()));
    vector
        .iter()
        .map(|value| ((value / largest * 127.0).round() as i8).cast_unsigned())
        .collect()
}

fn signs(vector: &[u8]) -> Vec<u8> {
    let pack = |values: &[u8]| values.iter().fold(0, |bits, value| bits << 1 | value >> 7);
    vector.chunks(8).map(pack).collect()
}

/// Whether the stored vectors of a model come from these weights.
pub fn has_model(db: &Connection, model: &str, fingerprint: &str) -> Result<bool> {
    db.prepare_cached("SELECT 1 FROM models WHERE name = ? AND fingerprint = ?")?
        .exists([model, fingerprint])
}

/// Queues all passages again if the model's weights have changed.
pub fn set_model(db: &Connection, model: &str, fingerprint: &str) -> Result<()> {
    if !has_model(db, model, fingerprint)? {
        db.execute("REPLACE INTO models VALUES (?, ?)", [model, fingerprint])?;
        db.execute("DELETE FROM vectors WHERE model = ?", [model])?;
        db.execute(
            "UPDATE embeddings SET passages = 0, is_done = 0, failures = 0 WHERE model = ?",
            [model],
        )?;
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
            batch.push(Missing {
                content,
                identity,
                number,
                text,
            });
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
    let changed = db
        .prepare_cached(
            "UPDATE embeddings SET passages = passages + 1, failures = 0
             WHERE content = ? AND model = ? AND passages = ?",
        )?
        .execute(params![passage.content, model, passage.number as i64])?;
    if changed > 0 {
        let id = passage_id(passage.content, passage.number);
        db.prepare_cached("INSERT INTO vectors VALUES (?, ?, ?, ?)")?
            .execute(params![model, id, signs(vector), vector])?;
    }
    Ok(changed > 0)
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

/// All embedded passages, the nearest first by their signs.
pub fn roughly_nearest(db: &Connection, model: &str, query: &[u8]) -> Result<Vec<i64>> {
    let mut statement = db.prepare_cached(
        "SELECT vec_distance_hamming(vec_bit(signs), vec_bit(?2)), passage FROM vectors WHERE model = ?1",
    )?;
    let rows = statement.query_map(params![model, signs(query)], |row| {
        Ok((row.get::<_, f64>(0)? as u32, row.get(1)?))
    })?;
    let mut scored = rows.collect::<Result<Vec<(u32, i64)>>>()?;
    scored.sort_by_key(|(distance, _)| *distance);
    Ok(scored.into_iter().map(|(_, passage)| passage).collect())
}

/// The cosine of the angle between a passage and the query.
pub fn similarity(db: &Connection, model: &str, passage: i64, query: &[u8]) -> Result<f64> {
    db.prepare_cached(
        "SELECT coalesce(1 - vec_distance_cosine(vec_int8(vector), vec_int8(?3)), 0) FROM vectors
         WHERE model = ?1 AND passage = ?2",
    )?
    .query_row(params![model, passage, query], |row| row.get(0))
}

pub fn exists(db: &Connection, model: &str, passage: i64) -> Result<bool> {
    db.prepare_cached("SELECT 1 FROM vectors WHERE model = ? AND passage = ?")?
        .exists(params![model, passage])
}
