//! Combines the ranking of passages with the objects whose names match, and describes the best.

use crate::index::names::{Matcher, NameMatch};
use crate::index::{Result, content_of, names, passage_id, passages, words};
use crate::language::Language;
use crate::ranking::{Query, rank};
use crate::snippet::snippet;
use crate::visibility::{Filter, Source};
use crate::wire::SearchHit;
use rusqlite::OptionalExtension;
use std::borrow::Cow;
use std::collections::HashSet;

/// A name that has all terms counts this much more than the best passage.
const NAME_WEIGHT: f64 = 1.5;
/// An object is found by its name alone if that has about half of the terms.
const MIN_NAME_SHARE: f64 = 0.4;

#[derive(Clone, Copy, PartialEq)]
pub enum Unit {
    /// Each object with its best passage.
    Object,
    /// Each passage with one of its objects.
    Passage,
}

struct Candidate {
    source: Source,
    /// `None` if only the name is known.
    passage: Option<i64>,
    relevance: f64,
    has_words: bool,
    /// How much of the query its name has, up to 1.
    name_share: f64,
}

/// The best hits that the caller may read.
pub fn find(filter: &mut Filter<'_>, query: &Query<'_>, unit: Unit, limit: usize) -> Result<Vec<SearchHit>> {
    let mut languages = words::usual_languages(filter.db)?;
    languages.push(Language::ENGLISH);
    let names = names::matching(filter.db, query.terms, &languages)?;
    let is_enough =
        |found: &NameMatch| found.share >= MIN_NAME_SHARE && found.phrases == query.terms.phrases.len();

    // The index has whole keys, but the folders above a share must not match for its recipients.
    let viewer = filter.viewer;
    let mut matcher = None;
    let mut name_match = |source: &Source| -> Result<NameMatch> {
        let indexed = source.name.and_then(|name| names.get(&name));
        let (Some(_), Cow::Owned(shown)) = (indexed, viewer.shown_key(&source.bucket, &source.key)) else {
            return Ok(indexed.copied().unwrap_or_default());
        };
        let ready = matcher.take().map_or_else(Matcher::new, Ok)?;
        Ok(matcher.insert(ready).check(&shown, query.terms, &languages)?)
    };

    let mut candidates = Vec::new();
    for ranked in rank(filter, query, limit)? {
        for source in filter.sources(content_of(ranked.passage))? {
            candidates.push(Candidate {
                source: source.clone(),
                passage: Some(ranked.passage),
                relevance: ranked.relevance,
                has_words: ranked.has_words,
                name_share: name_match(source)?.share,
            });
        }
    }

    let mut best = Vec::from_iter(names.iter().filter(|(_, found)| is_enough(found)));
    best.sort_unstable_by(|a, b| b.1.share.total_cmp(&a.1.share).then(a.0.cmp(b.0)));
    let ranked = HashSet::<_>::from_iter(candidates.iter().map(|one| one.source.name));
    let wanted = candidates.len() + limit;
    for (name, _) in best.into_iter().filter(|(name, _)| !ranked.contains(&Some(**name))) {
        if candidates.len() == wanted {
            break;
        }
        let Some((source, content)) = filter.named(*name)? else {
            continue;
        };

        let found = name_match(&source)?;
        if is_enough(&found) {
            let passage = content.map(|content| passage_id(content, 0));
            candidates.push(Candidate {
                source,
                passage,
                relevance: 0.0,
                has_words: true,
                name_share: found.share,
            });
        }
    }

    // The square keeps one word of a long question from mattering in a name.
    let score = |one: &Candidate| one.relevance + NAME_WEIGHT * one.name_share.powi(2);
    candidates.sort_by(|a, b| score(b).total_cmp(&score(a)));
    let mut seen = HashSet::new();
    let mut hits = Vec::new();
    for candidate in &candidates {
        let Candidate { source, passage, .. } = candidate;
        let identity = match unit {
            _ if hits.len() == limit => break,
            Unit::Object => (Some((&source.bucket, &source.key)), None),
            Unit::Passage => (None, *passage),
        };
        if !seen.insert(identity) {
            continue;
        }
        let found = passage.map(|passage| passages::get(filter.db, passage).optional());
        let (page, text) = found.transpose()?.flatten().unwrap_or_default();
        if text.is_empty() && unit == Unit::Passage {
            continue;
        }
        let has_name = candidate.name_share >= MIN_NAME_SHARE;
        hits.push(SearchHit {
            bucket: source.bucket.clone(),
            key: source.key.clone(),
            version: source.record.version_id().to_owned(),
            position: source.record.seq,
            etag: source.record.etag.clone(),
            page,
            snippet: snippet(query.terms, &text),
            text,
            has_words: candidate.has_words || has_name,
            has_name,
        });
    }
    Ok(hits)
}
