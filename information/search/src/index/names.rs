//! Finds objects by their names and folders.
//!
//! A name is too short to have a language, so a word of a query matches every word that starts with it or with one of
//! its stems.

use crate::language::Language;
use crate::terms::{Term, Terms, quoted};
use crate::tokens::{self, fold};
use rusqlite::{Connection, OptionalExtension, Result};
use std::collections::{BTreeSet, HashMap};

/// A word of this length may be a compound, so its later parts are indexed too.
const COMPOUND_LETTERS: usize = 9;
const MIN_PART_LETTERS: usize = 5;
const MIN_PREFIX_LETTERS: usize = 3;
const MIN_STEM_LETTERS: usize = 4;
/// The weights of a term that is a word of the name, is a part of one, or is only in a folder.
const WEIGHTS: [f64; 3] = [1.0, 0.85, 0.7];

/// Also divides TaxReturn2026 into its parts.
fn tokens_of(text: &str) -> String {
    let mut spaced = String::new();
    for character in text.chars() {
        let is_new_part = |last: char| {
            (last.is_lowercase() && character.is_uppercase()) || last.is_numeric() != character.is_numeric()
        };
        spaced.extend(spaced.chars().next_back().is_some_and(is_new_part).then_some(' '));
        spaced.push(character);
    }
    let mut words = tokens::exact(text);
    let parts = Vec::from_iter(tokens::exact(&spaced).into_iter().filter(|part| !words.contains(part)));
    words.extend(parts);
    let mut endings = Vec::new();
    for word in words.iter().filter(|word| !word.contains(char::is_numeric)) {
        let letters = word.chars().count();
        if (COMPOUND_LETTERS..=40).contains(&letters) {
            let starts = MIN_PREFIX_LETTERS..=letters - MIN_PART_LETTERS;
            endings.extend(starts.map(|start| tokens::marked(word.chars().skip(start))));
        }
    }
    [words, endings].concat().join(" ")
}

/// Returns the id that the key's document must store. Deleting the document deletes the name.
pub fn add(db: &Connection, key: &str) -> Result<i64> {
    let (folder, name) = key.rsplit_once('/').unwrap_or(("", key));
    db.prepare_cached("INSERT INTO names VALUES (?, ?)")?.execute([tokens_of(name), tokens_of(folder)])?;
    Ok(db.last_insert_rowid())
}

/// The FTS5 expressions for each of [`WEIGHTS`].
fn expressions(term: &Term, word: &str, languages: &[Language]) -> [String; 3] {
    let exact = fold(word);
    let has_letters = |text: &str, count| text.chars().count() >= count && !text.contains(char::is_numeric);
    let stems = languages.iter().map(|language| language.stem(word));
    let mut starts = BTreeSet::from_iter(stems.filter(|stem| has_letters(stem, MIN_STEM_LETTERS)));
    if term.is_prefix || has_letters(&exact, MIN_PREFIX_LETTERS) {
        starts.insert(exact.clone());
    }
    let mut similar = vec![quoted(&exact)];
    for start in &starts {
        similar.push(quoted(start) + "*");
        if has_letters(start, MIN_PART_LETTERS) {
            similar.push(quoted(&tokens::marked(start.chars())) + "*");
        }
    }
    let similar = similar.join(" OR ");
    [format!("name: {}", quoted(&exact)), format!("name: ({similar})"), format!("folder: ({similar})")]
}

/// How well a key matches a query.
#[derive(Clone, Copy, Default)]
pub struct NameMatch {
    /// The weighted share of the terms and phrases that it has, up to 1.
    pub share: f64,
    /// The number of the phrases that it has.
    pub phrases: usize,
}

/// The names that have any term or phrase, by id.
pub fn matching(db: &Connection, query: &Terms, languages: &[Language]) -> Result<HashMap<i64, NameMatch>> {
    let words = query.terms.iter().filter_map(|term| Some(expressions(term, term.word()?, languages)));
    let phrases = query
        .phrases
        .iter()
        .map(|phrase| ["name", "name", "folder"].map(|column| format!("{column}: {}", phrase.expression())));
    let all = Vec::from_iter(phrases.chain(words));
    let mut statement = db.prepare_cached("SELECT rowid FROM names WHERE names MATCH ?")?;
    let mut matches = HashMap::<i64, NameMatch>::new();
    for (index, expressions) in all.iter().enumerate() {
        let mut best = HashMap::new();
        for (expression, weight) in expressions.iter().zip(WEIGHTS) {
            for id in statement.query_map([expression], |row| row.get(0))? {
                best.entry(id?).or_insert(weight);
            }
        }
        for (id, weight) in best {
            let found = matches.entry(id).or_default();
            found.share += weight / all.len() as f64;
            found.phrases += usize::from(index < query.phrases.len());
        }
    }
    Ok(matches)
}

/// Matches keys that are not in the index.
pub struct Matcher(Connection);

impl Matcher {
    pub fn new() -> Result<Self> {
        let db = Connection::open_in_memory()?;
        db.execute_batch(
            "CREATE VIRTUAL TABLE names USING fts5 (name, folder, tokenize = ascii, columnsize = 0)",
        )?;
        Ok(Self(db))
    }

    /// The result that [`matching`] would have for a key.
    pub fn check(&self, key: &str, query: &Terms, languages: &[Language]) -> Result<NameMatch> {
        let transaction = self.0.unchecked_transaction()?;
        let id = add(&transaction, key)?;
        let found = matching(&transaction, query, languages)?.remove(&id);

        transaction.rollback()?;
        Ok(found.unwrap_or_default())
    }
}

/// The bucket, the key, the content and its identity of a name's document.
pub fn document(db: &Connection, name: i64) -> Result<Option<(String, String, i64, String)>> {
    db.prepare_cached(
        "SELECT bucket, key, content, identity FROM documents JOIN contents ON id = content WHERE name = ?",
    )?
    .query_row([name], |row| row.try_into())
    .optional()
}
