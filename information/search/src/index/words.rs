//! The full-text tables of the passages.

use super::migration;
use crate::language::Language;
use crate::tokens::{self, fold};
use rusqlite::{Connection, Result, params};
use std::collections::HashMap;

/// The bits of a row's id in `stems` below its language. A query can thus stem its words once for each language, and
/// search only the passages in that one.
const PASSAGE_BITS: u32 = 48;
/// The languages that decide when a text is too short to tell its own.
const USUAL_LANGUAGES: usize = 3;

fn row_id(language: Language, passage: i64) -> i64 {
    (i64::from(language.0) << PASSAGE_BITS) + passage
}

fn passage_of(row: i64) -> i64 {
    row & ((1 << PASSAGE_BITS) - 1)
}

/// The tokens of one word.
struct Tokens {
    form: String,
    stem: String,
    /// The stem of a query that lacks the accents, if it is another.
    plain_stem: Option<String>,
    endings: Vec<String>,
}

/// Writes or erases the tokens of passages. It remembers words, because stemming is the main cost.
#[derive(Default)]
pub struct Writer(HashMap<(Language, String), Tokens>);

impl Writer {
    const MAX_WORDS: usize = 20_000;

    /// The texts for `forms` and `stems`. Additional tokens come last, so that they interrupt no phrase.
    fn texts(&mut self, language: Language, text: &str) -> [String; 2] {
        if self.0.len() > Self::MAX_WORDS {
            self.0.clear();
        }
        let [mut forms, mut stems, mut endings, mut plain_stems] = [const { String::new() }; 4];
        for word in tokens::words(text) {
            if tokens::is_gram(&word) {
                forms.extend([&word, " "]);
                stems.extend([&word, " "]);
                continue;
            }
            let tokens = self.0.entry((language, word)).or_insert_with_key(|(_, word)| {
                let form = fold(word);
                let stem = language.stem(word);
                Tokens {
                    plain_stem: (form != *word).then(|| language.stem(&form)).filter(|plain| *plain != stem),
                    endings: language.endings(&form, &stem),
                    form,
                    stem,
                }
            });
            forms.extend([&tokens.form, " "]);
            stems.extend([&tokens.stem, " "]);
            endings.extend(tokens.endings.iter().flat_map(|ending| [ending, " "]));
            plain_stems.extend(tokens.plain_stem.iter().flat_map(|stem| [stem, " "]));
        }
        [forms + &endings, stems + &plain_stems]
    }

    /// Adds passages, or with `erase` removes those that were added with the same language and text.
    pub fn write(
        &mut self,
        db: &Connection,
        passages: &mut [(Language, i64, &str)],
        erase: bool,
    ) -> Result<()> {
        // FTS5 writes a segment whenever the ids descend, or an update intervenes.
        passages.sort_by_key(|(language, passage, _)| row_id(*language, *passage));
        let command = erase.then_some("delete");
        for (language, passage, text) in &*passages {
            let [forms, stems] = self.texts(*language, text);
            db.prepare_cached("INSERT INTO forms (forms, rowid, text) VALUES (?, ?, ?)")?
                .execute(params![command, passage, forms])?;
            db.prepare_cached("INSERT INTO stems (stems, rowid, text) VALUES (?, ?, ?)")?
                .execute(params![command, row_id(*language, *passage), stems])?;
        }
        for same in passages.chunk_by(|a, b| a.0 == b.0) {
            let change = same.len() as i64 * if erase { -1 } else { 1 };
            db.prepare_cached(
                "INSERT INTO languages VALUES (?, ?) ON CONFLICT DO UPDATE SET passages = passages + excluded.passages",
            )?
            .execute(params![same[0].0.0, change])?;
        }
        Ok(())
    }
}

/// Runs many erasures. A secure delete rewrites a page for each word, so it is faster to rewrite all pages afterwards.
pub fn erase_in_bulk(db: &Connection, erase: impl FnOnce() -> Result<()>) -> Result<()> {
    let tables = Vec::from_iter(["forms", "stems"].into_iter().chain(migration::table(db)?));
    for table in &tables {
        db.execute_batch(&format!("INSERT INTO {table} ({table}, rank) VALUES ('secure-delete', 0)"))?;
    }
    erase()?;
    for table in &tables {
        db.execute_batch(&format!(
            "INSERT INTO {table} ({table}) VALUES ('optimize');
             INSERT INTO {table} ({table}, rank) VALUES ('secure-delete', 1);"
        ))?;
    }
    Ok(())
}

/// The number of passages in each language that has any, the commonest first.
pub fn languages(db: &Connection) -> Result<Vec<(Language, u32)>> {
    let mut statement = db.prepare_cached(
        "SELECT language, passages FROM languages WHERE passages > 0 ORDER BY passages DESC",
    )?;
    let rows = statement.query_map([], |row| Ok((Language(row.get(0)?), row.get(1)?)))?;
    rows.collect()
}

pub fn usual_languages(db: &Connection) -> Result<Vec<Language>> {
    let commonest = languages(db)?.into_iter().take(USUAL_LANGUAGES);
    Ok(commonest.map(|(language, _)| language).collect())
}

/// Up to `limit` passages of one language whose stems match an FTS5 expression.
pub fn with_stems(db: &Connection, language: Language, expression: &str, limit: usize) -> Result<Vec<i64>> {
    let mut statement =
        db.prepare_cached("SELECT rowid FROM stems WHERE stems MATCH ? AND rowid BETWEEN ? AND ? LIMIT ?")?;
    let range = params![expression, row_id(language, 0), row_id(language, passage_of(-1)), limit as i64];
    let rows = statement.query_map(range, |row| row.get(0).map(passage_of))?;
    rows.collect()
}

/// The passages whose words match an FTS5 expression.
pub fn with_forms(db: &Connection, expression: &str) -> Result<Vec<i64>> {
    let mut statement = db.prepare_cached("SELECT rowid FROM forms WHERE forms MATCH ?")?;
    let rows = statement.query_map([expression], |row| row.get(0))?;
    rows.collect()
}

/// The matching passages of one language, each with its BM25 score.
pub fn scored_by_stems(db: &Connection, language: Language, expression: &str) -> Result<Vec<(i64, f64)>> {
    let mut statement = db.prepare_cached(
        "SELECT rowid, -bm25(stems) FROM stems WHERE stems MATCH ? AND rowid BETWEEN ? AND ?",
    )?;
    let range = params![expression, row_id(language, 0), row_id(language, passage_of(-1))];
    let rows = statement.query_map(range, |row| Ok((passage_of(row.get(0)?), row.get(1)?)))?;
    rows.collect()
}

/// The same for the words as they are written.
pub fn scored_by_forms(db: &Connection, expression: &str) -> Result<Vec<(i64, f64)>> {
    let mut statement = db.prepare_cached("SELECT rowid, -bm25(forms) FROM forms WHERE forms MATCH ?")?;
    let rows = statement.query_map([expression], |row| row.try_into())?;
    rows.collect()
}
