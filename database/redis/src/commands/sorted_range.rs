//! Ranges of a sorted set, by rank, score or name.

use super::{Span, direction};
use crate::args::float;
use crate::ranks::{self, Position, Tree};
use crate::reply::{Result, fail};
use crate::store::{Key, Store};
use stead_database::Value;

pub type Scored = (Vec<u8>, f64);

#[derive(Clone, Copy, PartialEq)]
pub enum By {
    Rank,
    Score,
    Name,
}

/// A range of members, as an SQL condition on the parameters 2 and 3.
pub struct Range {
    condition: &'static str,
    low: Value,
    high: Value,
    ranks: Option<(i64, i64)>,
    /// The offset and count of a LIMIT option.
    limit: (i64, i64),
}

impl Range {
    pub fn scores(low: f64, high: f64) -> Self {
        let (low, high) = (Value::Real(low), Value::Real(high));
        Self { condition: "score >= ?2 AND score <= ?3", low, high, ranks: None, limit: (0, -1) }
    }

    fn ranks(start: i64, stop: i64) -> Self {
        Self { ranks: Some((start, stop)), ..Self::scores(f64::NEG_INFINITY, f64::INFINITY) }
    }

    pub fn parse(by: By, low: &[u8], high: &[u8]) -> Result<Self> {
        let rank = |text| crate::args::integer(text).ok_or(crate::args::NOT_INTEGER);
        // Excluding the infinity at the far end leaves nothing. SQLite binds NaN as NULL, which matches no row.
        let score = |text: &[u8], step: fn(f64) -> f64| match text.strip_prefix(b"(") {
            Some(text) => float(text).map(|score| if step(score) == score { f64::NAN } else { step(score) }),
            None => float(text),
        };
        // The lower bound is inclusive and the upper bound exclusive. A zero byte makes the next possible name.
        let name = |text: &[u8], successor: u8| match text {
            b"-" => Ok(Value::Blob(Vec::new())),
            b"+" => Ok(Value::Null),
            [first, name @ ..] if *first == successor => Ok(Value::Blob([name, &[0]].concat())),
            [b'(' | b'[', name @ ..] => Ok(Value::Blob(name.to_vec())),
            _ => fail("min or max not valid string range item"),
        };
        Ok(match by {
            By::Rank => Self::ranks(rank(low)?, rank(high)?),
            By::Score => Self::scores(score(low, f64::next_up)?, score(high, f64::next_down)?),
            By::Name => {
                let (low, high) = (name(low, b'(')?, name(high, b'[')?);
                let condition = match high {
                    Value::Null => "name >= ?2 AND ?3 IS NULL",
                    _ => "name >= ?2 AND name < ?3",
                };
                Self { condition, low, high, ranks: None, limit: (0, -1) }
            }
        })
    }

    pub fn limited(self, limit: (i64, i64)) -> Self {
        Self { limit, ..self }
    }

    fn query(&self, columns: &str, descending: bool) -> String {
        let (condition, direction) = (self.condition, direction(descending));
        let score =
            if condition.starts_with("score") { format!("score {direction},") } else { String::new() };
        format!(
            "SELECT {columns} FROM stead_redis_members WHERE key_id = ?1 AND {condition}
                ORDER BY {score} name {direction} LIMIT ?4 + 0 OFFSET ?5"
        )
    }

    fn span(&self, key: &Key) -> Span {
        match (self.ranks, self.limit) {
            (Some((start, stop)), _) => Span::new(key.size, start, stop),
            (None, (offset, count)) => Span { offset, count: if offset < 0 { 0 } else { count } },
        }
    }

    pub fn load(&self, store: &Store, key: &Key, descending: bool) -> Result<Vec<Scored>> {
        let Some(near) = self.seek(store, key, descending)? else {
            return self.scan(store, key, descending);
        };

        let mut members = near.scan(store, key, false)?;
        if descending {
            members.reverse();
        }
        Ok(members)
    }

    /// Loads the members without the rank index.
    fn scan(&self, store: &Store, key: &Key, descending: bool) -> Result<Vec<Scored>> {
        let span = self.span(key);
        let load = |offset, descending| {
            store.rows(
                &self.query("name, score", descending),
                (key.id, &self.low, &self.high, span.count, offset),
            )
        };
        match self.ranks {
            Some(_) => span.load(key.size, descending, load),
            None => load(span.offset, descending),
        }
    }

    /// The number of members between the bounds.
    pub fn count(&self, store: &Store, key: &Key) -> Result<i64> {
        if let Some(bounds) = self.bounds(store, key, &ranks::open(store, key)?)? {
            return Ok(bounds.count);
        }

        let sql =
            format!("SELECT count(*) FROM stead_redis_members WHERE key_id = ?1 AND {}", self.condition);
        store.number(&sql, (key.id, &self.low, &self.high))
    }

    /// Deletes the members, and returns their number. The caller must touch the key.
    pub fn delete(self, store: &Store, key: &Key) -> Result<i64> {
        let range = self.seek(store, key, false)?.unwrap_or(self);
        let span = range.span(key);
        let parameters = (key.id, &range.low, &range.high, span.count, span.offset);

        ranks::subtract(store, key, &range.query("score, name", false), parameters)?;
        let sql = format!("DELETE FROM stead_redis_members WHERE id IN ({})", range.query("id", false));
        store.execute(&sql, parameters)
    }

    /// Replaces a large offset with a search in the rank index. The result has the same members, in ascending order.
    fn seek(&self, store: &Store, key: &Key, descending: bool) -> Result<Option<Self>> {
        let span = self.span(key);
        if span.offset <= ranks::MAX_SKIP {
            return Ok(None);
        }
        let tree = ranks::open(store, key)?;
        let Some(bounds) = self.bounds(store, key, &tree)? else {
            return Ok(None);
        };

        // A negative count selects all members after the offset.
        let available = (bounds.count - span.offset).max(0);
        let count = if span.count < 0 { available } else { span.count.min(available) };
        let (start, skip) = match descending {
            _ if count == 0 => (Position::FIRST, 0),
            true => tree.seek(bounds.offset + available - count)?,
            false => tree.seek(bounds.offset + span.offset)?,
        };

        Ok(Some(Self {
            condition: "score IS NOT NULL AND (score, name) >= (?2, ?3)",
            low: Value::Real(start.score),
            high: Value::Blob(start.name),
            ranks: None,
            limit: (skip, count),
        }))
    }

    /// The ranks of the members between the bounds, if the rank index can find them.
    fn bounds(&self, store: &Store, key: &Key, tree: &Tree) -> Result<Option<Span>> {
        if !tree.exists() {
            return Ok(None);
        }

        // The end is exclusive, and `None` is the end of the set.
        let (start, end) = match (&self.low, &self.high) {
            _ if self.ranks.is_some() => return Ok(Some(Span { offset: 0, count: key.size })),
            (&Value::Real(low), &Value::Real(high)) if low <= high => {
                (Position::before(low), (high < f64::INFINITY).then(|| Position::before(high.next_up())))
            }
            (Value::Blob(low), high) if let Some(score) = common_score(store, key)? => {
                let at = |name: &[u8]| Position { score, name: name.to_vec() };
                (at(low), if let Value::Blob(high) = high { Some(at(high)) } else { None })
            }
            _ => return Ok(None),
        };

        let offset = tree.rank(&start)?;
        let end = end.map_or(Ok(key.size), |end| tree.rank(&end))?;
        Ok(Some(Span { offset, count: (end - offset).max(0) }))
    }
}

/// The score that all members share. Only then do their ranks follow their names.
fn common_score(store: &Store, key: &Key) -> Result<Option<f64>> {
    let sql = "SELECT (SELECT min(score) FROM stead_redis_members WHERE key_id = ?1 AND score IS NOT NULL),
        (SELECT max(score) FROM stead_redis_members WHERE key_id = ?1 AND score IS NOT NULL)";
    let scores: Option<(Option<f64>, Option<f64>)> = store.row(sql, [key.id])?;
    Ok(scores.and_then(|(lowest, highest)| lowest.filter(|_| lowest == highest)))
}
