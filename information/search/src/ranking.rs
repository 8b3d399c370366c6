//! Ranks passages by words and by meaning, and merges the rankings by reciprocal rank.
//!
//! Each ranking is filtered before it is cut, so the documents of other users never displace the caller's
//! own.

use crate::index::vectors::{self, Vector};
use crate::index::{Result, content_of};
use crate::matching::{self, Frequencies, Matcher, Scores};
use crate::terms::Terms;
use crate::visibility::Filter;
use std::collections::HashMap;

/// The constant of Cormack, Clarke and Büttcher, "Reciprocal rank fusion", SIGIR 2009.
const FUSION_OFFSET: f64 = 60.0;
/// The passages in each ranking.
const DEPTH: usize = 100;
/// The passages whose whole vectors are compared.
const VECTOR_CANDIDATES: usize = 400;
/// Keeps one long document from filling a ranking.
const PASSAGES_PER_CONTENT: usize = 5;
/// Once a ranking has enough documents, it ends after this many access checks, even if it is not deep.
const ACCESS_CHECKS: usize = 500;
/// Below this cosine, a passage is unrelated.
const MIN_SIMILARITY: f64 = 0.15;

/// A query, and what is known about it.
pub struct Query<'a> {
    pub terms: &'a Terms,
    /// Its vector for each model.
    pub embeddings: &'a [(String, Vector)],
    pub frequencies: &'a Frequencies,
}

pub struct Ranked {
    pub passage: i64,
    pub has_words: bool,
    /// 1 for the best passage that the caller may read.
    pub relevance: f64,
}

/// The start of a ranking, with only the passages that the caller may read.
struct Shortlist {
    passages: Vec<(i64, f64)>,
    counts: HashMap<i64, usize>,
    depth: usize,
    per_content: usize,
    /// The number of different contents that the caller wants.
    contents: usize,
}

impl Shortlist {
    fn new(depth: usize, per_content: usize, contents: usize) -> Self {
        Self { passages: Vec::new(), counts: HashMap::new(), depth, per_content, contents }
    }

    /// Appends passages with their scores, which must descend.
    fn extend(&mut self, filter: &mut Filter<'_>, ranking: impl IntoIterator<Item = (i64, f64)>) -> Result {
        let last_check = filter.checked() + ACCESS_CHECKS;
        for (passage, score) in ranking {
            let is_deep = self.passages.len() >= self.depth || filter.checked() >= last_check;
            if is_deep && self.counts.len() >= self.contents {
                break;
            }
            let content = content_of(passage);
            if !filter.sources(content)?.is_empty() {
                let count = self.counts.entry(content).or_default();
                if *count < self.per_content && !self.passages.iter().any(|(known, _)| *known == passage) {
                    *count += 1;
                    self.passages.push((passage, score));
                }
            }
        }
        Ok(())
    }
}

fn best_first(scores: impl IntoIterator<Item = (i64, f64)>) -> Vec<(i64, f64)> {
    let mut sorted = Vec::from_iter(scores);
    sorted.sort_unstable_by(|a, b| b.1.total_cmp(&a.1).then(a.0.cmp(&b.0)));
    sorted
}

fn by_words(filter: &mut Filter<'_>, query: &Query<'_>, contents: usize) -> Result<Vec<(i64, f64)>> {
    let mut list = Shortlist::new(DEPTH, PASSAGES_PER_CONTENT, contents);
    if !query.terms.phrases.is_empty() {
        list.extend(filter, best_first(matching::with_phrases(filter.db, query.terms, query.frequencies)?))?;
        return Ok(list.passages);
    }
    let mut matcher = Matcher::new(filter.db, query.terms, query.frequencies)?;
    while list.counts.len() < contents
        && let Some(scores) = matcher.next_stage(!list.passages.is_empty())?
    {
        list.extend(filter, best_first(scores))?;
    }
    Ok(best_first(list.passages))
}

fn by_meaning(
    filter: &mut Filter<'_>,
    model: &str,
    query: &[u8],
    contents: usize,
) -> Result<Vec<(i64, f64)>> {
    let mut candidates = Shortlist::new(VECTOR_CANDIDATES, VECTOR_CANDIDATES / 4, contents);
    let nearest = vectors::roughly_nearest(filter.db, model, query)?;
    candidates.extend(filter, nearest.map(|passage| (passage, 0.0)))?;
    let mut scores = Scores::new();
    for (passage, _) in candidates.passages {
        scores.insert(passage, vectors::similarity(filter.db, model, passage, query)?);
    }
    scores.retain(|_, similarity| *similarity >= MIN_SIMILARITY);
    let mut list = Shortlist::new(DEPTH, PASSAGES_PER_CONTENT, contents);
    list.extend(filter, best_first(scores))?;
    Ok(list.passages)
}

fn is_embedded(filter: &Filter<'_>, embeddings: &[(String, Vector)], passage: i64) -> Result<bool> {
    for (model, _) in embeddings {
        if vectors::exists(filter.db, model, passage)? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn reciprocal_ranks(ranking: &[(i64, f64)]) -> impl Iterator<Item = (i64, f64)> {
    let ranks = (1..).zip(ranking);
    ranks.map(|(rank, (passage, _))| (*passage, 1.0 / (FUSION_OFFSET + f64::from(rank))))
}

fn fuse(
    filter: &mut Filter<'_>,
    words: &[(i64, f64)],
    embeddings: &[(String, Vector)],
    contents: usize,
) -> Result<Vec<(i64, f64)>> {
    /// Words win a tie.
    const WORD_WEIGHT: f64 = 1.0001;
    let mut fused = Scores::new();
    for (model, vector) in embeddings {
        fused.extend(reciprocal_ranks(&by_meaning(filter, model, vector, contents)?));
    }
    for (passage, by_words) in reciprocal_ranks(words) {
        let by_meaning = match fused.get(&passage) {
            Some(score) => *score,
            None if is_embedded(filter, embeddings, passage)? => 0.0,
            // A passage without a vector must not rank lower for that.
            None => by_words,
        };
        fused.insert(passage, by_words * WORD_WEIGHT + by_meaning);
    }
    Ok(best_first(fused))
}

/// The readable passages, the best first.
pub fn rank(filter: &mut Filter<'_>, query: &Query<'_>, contents: usize) -> Result<Vec<Ranked>> {
    let words = by_words(filter, query, contents)?;
    let ranking = match query.embeddings {
        [] => words.clone(),
        embeddings => fuse(filter, &words, embeddings, contents)?,
    };
    let best = ranking.first().map_or(1.0, |(_, score)| *score);
    let describe = |(passage, score): (i64, f64)| Ranked {
        passage,
        has_words: words.iter().any(|(other, _)| *other == passage),
        relevance: score / best,
    };
    Ok(ranking.into_iter().map(describe).collect())
}
