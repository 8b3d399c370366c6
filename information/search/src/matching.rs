//! Scores the passages that match a query by words, with BM25. It does not know the caller's rights.
//!
//! Scoring a passage is the main cost, so a query proceeds in stages. The rarest terms select the passages of the
//! first stage, and later stages run only if the caller may read too few of them.

use crate::index::{content_of, migration, passages, words};
use crate::language::{self, Language};
use crate::terms::{Phrase, Term, Terms, quoted};
use crate::tokens::{self, fold};
use parking_lot::Mutex;
use rusqlite::{Connection, Result};
use std::collections::{BTreeSet, HashMap, HashSet};

/// The passages that one stage selects, unless a single term has more.
const STAGE_PASSAGES: usize = 5000;
/// A term is common if it is in this many passages, and in a fifth of all. It then hardly changes a ranking.
const COMMON_PASSAGES: usize = 20_000;
/// A word of this length also finds the longer words that start with it.
const MIN_PREFIX_LETTERS: usize = 5;
/// The weight of such a longer word, and of a compound that ends with the term.
const PART_WEIGHT: f64 = 0.2;

pub type Scores = HashMap<i64, f64>;

/// The number of passages with a term.
#[derive(Clone, Copy)]
struct Frequency {
    count: usize,
    /// Whether counting stopped at the limit for a common term. That limit grows with the index.
    is_common: bool,
}

/// The counts of frequent terms, which take most of a query's time to find, and change slowly. Each is stored with
/// the number of all passages at that time.
#[derive(Default)]
pub struct Frequencies(Mutex<HashMap<Vec<String>, (Frequency, usize)>>);

impl Frequencies {
    const MAX_TERMS: usize = 2000;

    fn get(&self, expressions: &[String], total: usize) -> Option<Frequency> {
        let (frequency, then) = *self.0.lock().get(expressions)?;
        (then.abs_diff(total) < STAGE_PASSAGES / 2).then_some(frequency)
    }

    fn set(&self, expressions: &[String], frequency: Frequency, total: usize) {
        let mut known = self.0.lock();
        if known.len() == Self::MAX_TERMS {
            known.clear();
        }
        known.insert(expressions.to_vec(), (frequency, total));
    }
}

/// A term that the index has.
struct Stemmed {
    /// Its FTS5 expression in each language.
    expressions: Vec<String>,
    /// The number of passages, up to the limit for a common term.
    count: usize,
}

pub struct Matcher<'a> {
    db: &'a Connection,
    languages: Vec<Language>,
    /// The terms that have selected no passages yet, the rarest first.
    terms: Vec<Stemmed>,
    common: Vec<Stemmed>,
    /// The scores for parts of words, which the first stage takes.
    parts: Scores,
    /// The scores of the table that an earlier release wrote, which the first stage takes.
    version1: Vec<(i64, f64)>,
}

impl<'a> Matcher<'a> {
    pub fn new(db: &'a Connection, query: &Terms, frequencies: &Frequencies) -> Result<Self> {
        let (languages, counts): (Vec<_>, Vec<_>) = words::languages(db)?.into_iter().unzip();
        let total = counts.iter().sum::<u32>() as usize;
        let limit = COMMON_PASSAGES.max(total / 5);
        let mut this = Self {
            db,
            languages,
            terms: Vec::new(),
            common: Vec::new(),
            parts: Scores::new(),
            version1: migration::scored(db, query.terms.iter().filter_map(Term::word))?,
        };
        for term in &query.terms {
            if term.is_prefix {
                this.add_parts(term, &[], total)?;
                continue;
            }
            let stems =
                |language: &Language| Vec::from_iter(term.words.iter().map(|word| language.stem(word)));
            let expressions = Vec::from_iter(this.languages.iter().map(|one| quoted(&stems(one).join(" "))));
            // Two forms of one word must not count twice.
            if this.terms.iter().any(|known| known.expressions == expressions) {
                continue;
            }
            let Frequency { count, is_common } = match frequencies.get(&expressions, total) {
                Some(frequency) => frequency,
                None => {
                    let mut found = Vec::new();
                    for (language, expression) in this.languages.iter().zip(&expressions) {
                        found.extend(words::with_stems(db, *language, expression, limit - found.len())?);
                    }
                    let frequency = Frequency { count: found.len(), is_common: found.len() == limit };
                    match found.len() <= STAGE_PASSAGES {
                        true => this.add_parts(term, &found, total)?,
                        false => frequencies.set(&expressions, frequency, total),
                    }
                    frequency
                }
            };
            match count {
                0 => {}
                _ if is_common => this.common.push(Stemmed { expressions, count }),
                _ => this.terms.push(Stemmed { expressions, count }),
            }
        }
        this.terms.sort_by_key(|term| term.count);
        Ok(this)
    }

    /// Scores the passages that have the term only as the start or the end of a word. `whole` are those with its stem.
    fn add_parts(&mut self, term: &Term, whole: &[i64], total: usize) -> Result<()> {
        let Some(word) = term.word() else { return Ok(()) };
        let form = fold(word);
        let is_plain = !term.is_prefix && !tokens::is_gram(word) && !form.contains(char::is_numeric);
        let mut starts = BTreeSet::new();
        if term.is_prefix || (is_plain && form.chars().count() >= MIN_PREFIX_LETTERS) {
            starts.insert(form.clone());
        }
        if is_plain {
            let stems = self.languages.iter().map(|language| language.stem(word));
            starts.extend(stems.chain([form.clone()]).filter_map(|form| language::ending(&form)));
        }
        // The word itself is found even if its accents change its stem.
        let expressions = starts.iter().map(|start| quoted(start) + "*").chain([quoted(&form)]);
        let mut found = HashSet::<i64>::new();
        if is_plain || term.is_prefix {
            found.extend(words::with_forms(self.db, &Vec::from_iter(expressions).join(" OR "))?);
        }
        for passage in whole {
            found.remove(passage);
        }
        // As FTS5 computes it, so that a part never counts more than the whole word.
        let count = (found.len() + whole.len()) as f64;
        let rarity = ((total as f64 - count + 0.5) / (count + 0.5)).ln().max(1e-6);
        for passage in found {
            *self.parts.entry(passage).or_default() +=
                rarity * if term.is_prefix { 1.0 } else { PART_WEIGHT };
        }
        Ok(())
    }

    /// The next stage, or `None` after the last. Common terms count only if the caller has found nothing else.
    pub fn next_stage(&mut self, has_hits: bool) -> Result<Option<Scores>> {
        if self.terms.is_empty() && self.parts.is_empty() && self.version1.is_empty() {
            if has_hits || self.common.is_empty() {
                return Ok(None);
            }
            self.terms = std::mem::take(&mut self.common);
        }
        let mut selected = 0;
        let is_within_stage = |term: &&Stemmed| {
            selected += term.count;
            selected <= STAGE_PASSAGES
        };
        let count = self.terms.iter().take_while(is_within_stage).count();
        let rare = Vec::from_iter(self.terms.drain(..count.max(1).min(self.terms.len())));
        let mut scores = std::mem::take(&mut self.parts);
        for (index, language) in self.languages.iter().enumerate() {
            let any = |terms: &[Stemmed]| {
                Vec::from_iter(terms.iter().map(|term| &*term.expressions[index])).join(" OR ")
            };
            // The other terms select nothing, but count in the score.
            let expressions = match (any(&rare), any(&self.terms)) {
                (rare, _) if rare.is_empty() => vec![],
                (rare, others) if others.is_empty() => vec![rare],
                (rare, others) => {
                    vec![format!("({rare}) AND ({others})"), format!("({rare}) NOT ({others})")]
                }
            };
            for expression in expressions {
                for (passage, score) in words::scored_by_stems(self.db, *language, &expression)? {
                    *scores.entry(passage).or_default() += score;
                }
            }
        }
        for (passage, score) in self.version1.drain(..) {
            scores.entry(passage).or_insert(score);
        }
        Ok(Some(scores))
    }
}

/// The passages that have a phrase, or in which it starts.
fn with_phrase(db: &Connection, phrase: &Phrase) -> Result<Scores> {
    let mut scores = Scores::from_iter(migration::scored(db, [&phrase.0].into_iter())?);
    scores.extend(words::scored_by_forms(db, &phrase.expression())?);
    for (start, end) in phrase.halves() {
        let continued = words::with_forms(db, &format!("^{}", end.expression()))?;
        if continued.is_empty() {
            continue;
        }
        let continued = HashSet::<i64>::from_iter(continued);
        for passage in words::with_forms(db, &start.expression())? {
            if continued.contains(&(passage + 1)) && start.is_end_of(&passages::get(db, passage)?.1) {
                scores.entry(passage).or_insert(1e-6);
            }
        }
    }
    Ok(scores)
}

/// The passages with a phrase, in the contents that have all phrases. The other terms only add to their scores.
pub fn with_phrases(db: &Connection, query: &Terms, frequencies: &Frequencies) -> Result<Scores> {
    let mut scores = Scores::new();
    for (index, phrase) in query.phrases.iter().enumerate() {
        let mut own = with_phrase(db, phrase)?;
        if index > 0 {
            let contents =
                |scores: &Scores| HashSet::<i64>::from_iter(scores.keys().copied().map(content_of));
            let both = &contents(&scores) & &contents(&own);
            scores.retain(|passage, _| both.contains(&content_of(*passage)));
            own.retain(|passage, _| both.contains(&content_of(*passage)));
        }
        for (passage, score) in own {
            *scores.entry(passage).or_default() += score;
        }
        if scores.is_empty() {
            return Ok(scores);
        }
    }
    // The words may be anywhere in the document.
    let mut best = HashMap::<i64, f64>::new();
    for (passage, score) in Matcher::new(db, query, frequencies)?.next_stage(true)?.unwrap_or_default() {
        let known = best.entry(content_of(passage)).or_default();
        *known = known.max(score);
    }
    for (passage, score) in &mut scores {
        *score += best.get(&content_of(*passage)).unwrap_or(&0.0);
    }
    Ok(scores)
}
