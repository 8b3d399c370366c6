//! Ranks passages by words and by meaning, and merges the rankings by reciprocal rank.
//!
//! Each ranking is filtered before it is cut, so the documents of other users never displace the caller's
//! own.

use crate::index::vectors::{self, Vector};
use crate::index::{Result, content_of, passages};
use crate::terms::{Term, Terms};
use crate::visibility::Filter;
use std::cmp::Ordering;
use std::collections::HashMap;

/// The constant of Cormack, Clarke and Büttcher, "Reciprocal rank fusion", SIGIR 2009.
const FUSION_OFFSET: f64 = 60.0;
/// The passages in each ranking.
const DEPTH: usize = 100;
/// The passages whose whole vectors are compared.
const VECTOR_CANDIDATES: usize = 400;
/// Keeps one long document from filling a ranking.
const PASSAGES_PER_CONTENT: usize = 5;
/// A term in more passages than this selects candidates only if rarer terms find too few.
const FREQUENT: u32 = 2000;
/// Below this cosine, a passage is unrelated.
const MIN_SIMILARITY: f64 = 0.15;

pub struct Ranked {
    pub passage: i64,
    pub has_words: bool,
    /// The sum of the reciprocal ranks, and then the one by words for a tie.
    score: (f64, f64),
}

/// The start of a ranking, with only the passages that the caller may read.
struct Shortlist {
    passages: Vec<i64>,
    counts: HashMap<i64, usize>,
    depth: usize,
    per_content: usize,
    /// The number of different contents that the caller wants.
    contents: usize,
}

impl Shortlist {
    fn new(depth: usize, per_content: usize, contents: usize) -> Self {
        let (passages, counts) = Default::default();
        Self {
            passages,
            counts,
            depth,
            per_content,
            contents,
        }
    }

    fn extend(&mut self, filter: &mut Filter<'_>, ranking: impl IntoIterator<Item = i64>) -> Result {
        for passage in ranking {
            if self.passages.len() >= self.depth && self.counts.len() >= self.contents {
                break;
            }
            let content = content_of(passage);
            if !filter.sources(content)?.is_empty() {
                let count = self.counts.entry(content).or_default();
                if *count < self.per_content && !self.passages.contains(&passage) {
                    *count += 1;
                    self.passages.push(passage);
                }
            }
        }
        Ok(())
    }
}

fn by_words(filter: &mut Filter<'_>, query: &Terms, contents: usize) -> Result<Vec<i64>> {
    let any = |terms: &[&Term]| Vec::from_iter(terms.iter().map(|term| term.quoted())).join(" OR ");
    let (mut rare, mut frequent, mut stop_words) = (Vec::new(), Vec::new(), Vec::new());
    for term in &query.terms {
        match passages::is_frequent(filter.db, &term.quoted(), FREQUENT)? {
            false => rare.push(term),
            true if term.is_stop_word() => stop_words.push(term),
            true => frequent.push(term),
        }
    }
    let stages = match (rare.is_empty(), frequent.is_empty()) {
        (true, true) => vec![any(&stop_words)],
        (true, false) => vec![any(&frequent)],
        (false, true) => vec![any(&rare)],
        // The frequent terms still count in the score.
        (false, false) => vec![
            format!("({0}) AND ({0} OR {1})", any(&rare), any(&frequent)),
            any(&frequent),
        ],
    };
    let mut list = Shortlist::new(DEPTH, PASSAGES_PER_CONTENT, contents);
    for expression in stages {
        if !expression.is_empty() && list.counts.len() < contents {
            list.extend(filter, passages::matching(filter.db, &expression)?)?;
        }
    }
    if query.is_exact && list.counts.len() < contents {
        list.extend(filter, passages::spanning(filter.db, &query.terms[0])?)?;
    }
    Ok(list.passages)
}

fn by_meaning(filter: &mut Filter<'_>, model: &str, query: &[u8], contents: usize) -> Result<Vec<i64>> {
    let mut candidates = Shortlist::new(VECTOR_CANDIDATES, VECTOR_CANDIDATES / 4, contents);
    candidates.extend(filter, vectors::roughly_nearest(filter.db, model, query)?)?;
    let mut scored = Vec::new();
    for passage in candidates.passages {
        scored.push((vectors::similarity(filter.db, model, passage, query)?, passage));
    }
    scored.retain(|(similarity, _)| *similarity >= MIN_SIMILARITY);
    scored.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mut list = Shortlist::new(DEPTH, PASSAGES_PER_CONTENT, contents);
    list.extend(filter, scored.into_iter().map(|(_, passage)| passage))?;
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

/// The readable passages, the best first. `embeddings` has the query's vector for each model.
pub fn rank(
    filter: &mut Filter<'_>,
    query: &Terms,
    embeddings: &[(String, Vector)],
    contents: usize,
) -> Result<Vec<Ranked>> {
    let reciprocal = |(rank, passage): (usize, i64)| (passage, 1.0 / (FUSION_OFFSET + 1.0 + rank as f64));
    let words = HashMap::<_, _>::from_iter(
        by_words(filter, query, contents)?
            .into_iter()
            .enumerate()
            .map(reciprocal),
    );
    let mut meaning = HashMap::new();
    for (model, vector) in embeddings {
        meaning.extend(
            by_meaning(filter, model, vector, contents)?
                .into_iter()
                .enumerate()
                .map(reciprocal),
        );
    }
    let mut ranked = Vec::new();
    for &passage in words
        .keys()
        .chain(meaning.keys().filter(|passage| !words.contains_key(passage)))
    {
        let by_words = words.get(&passage).copied().unwrap_or(0.0);
        let by_meaning = match meaning.get(&passage) {
            Some(score) => *score,
            None if is_embedded(filter, embeddings, passage)? => 0.0,
            // A passage without a vector must not rank lower for that.
            None => by_words,
        };
        ranked.push(Ranked {
            passage,
            has_words: by_words > 0.0,
            score: (by_words + by_meaning, by_words),
        });
    }
    ranked.sort_by(|a, b| {
        (b.score, a.passage)
            .partial_cmp(&(a.score, b.passage))
            .unwrap_or(Ordering::Equal)
    });
    Ok(ranked)
}
