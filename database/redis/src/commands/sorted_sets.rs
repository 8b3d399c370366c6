//! Sorted sets.

use super::members::{self, Combination};
use super::{Command, MultiPop, Span, direction, read, write};
use crate::args::{Args, SYNTAX, float};
use crate::reply::{Reply, Result, fail, replies};
use crate::store::{Key, Store};
use crate::waiters::Wanted;
use bytes::Bytes;
use stead_database::Value;

const ZSET: &str = "zset";

pub const COMMANDS: &[Command] = &[
    write("zadd", -4, add),
    write("zincrby", 4, add),
    write("zrem", -3, |store, args| members::delete(store, args, ZSET)),
    read("zcard", 2, |store, args| members::size(store, args, ZSET)),
    read("zscore", 3, |store, args| {
        Ok(members::score(store, &store.get(args.bytes()?, ZSET)?, args.bytes()?)?.into())
    }),
    read("zmscore", -3, scores),
    read("zrank", -3, |store, args| rank(store, args, false)),
    read("zrevrank", -3, |store, args| rank(store, args, true)),
    read("zcount", 4, |store, args| count(store, args, By::Score)),
    read("zlexcount", 4, |store, args| count(store, args, By::Name)),
    read("zrange", -4, |store, args| range(store, args, By::Rank, false)),
    read("zrevrange", -4, |store, args| range(store, args, By::Rank, true)),
    read("zrangebyscore", -4, |store, args| range(store, args, By::Score, false)),
    read("zrevrangebyscore", -4, |store, args| range(store, args, By::Score, true)),
    read("zrangebylex", -4, |store, args| range(store, args, By::Name, false)),
    read("zrevrangebylex", -4, |store, args| range(store, args, By::Name, true)),
    write("zrangestore", -5, |store, args| range(store, args, By::Rank, false)),
    write("zremrangebyrank", 4, |store, args| remove_range(store, args, By::Rank)),
    write("zremrangebyscore", 4, |store, args| remove_range(store, args, By::Score)),
    write("zremrangebylex", 4, |store, args| remove_range(store, args, By::Name)),
    write("zpopmin", -2, |store, args| pop(store, args, false)),
    write("zpopmax", -2, |store, args| pop(store, args, true)),
    write("bzpopmin", -3, |store, args| pop_first(store, args, false)),
    write("bzpopmax", -3, |store, args| pop_first(store, args, true)),
    write("zmpop", -4, pop_many),
    write("bzmpop", -5, pop_many),
    read("zunion", -3, combine),
    read("zinter", -3, combine),
    read("zdiff", -3, combine),
    write("zunionstore", -4, combine),
    write("zinterstore", -4, combine),
    write("zdiffstore", -4, combine),
    read("zintercard", -3, members::intersection_size),
    read("zscan", -3, |store, args| members::scan(store, args, ZSET)),
    read("zrandmember", -2, |store, args| members::random(store, args, ZSET, Some("withscores"))),
];

type Scored = (Vec<u8>, f64);

#[derive(Clone, Copy, PartialEq)]
enum By {
    Rank,
    Score,
    Name,
}

/// A range of members, as an SQL condition on the parameters 2 and 3.
struct Range {
    condition: &'static str,
    low: Value,
    high: Value,
    ranks: Option<(i64, i64)>,
    /// The offset and count of a LIMIT option.
    limit: (i64, i64),
}

impl Range {
    fn scores(low: f64, high: f64) -> Self {
        let (low, high) = (Value::Real(low), Value::Real(high));
        Self { condition: "score >= ?2 AND score <= ?3", low, high, ranks: None, limit: (0, -1) }
    }

    fn ranks(start: i64, stop: i64) -> Self {
        Self { ranks: Some((start, stop)), ..Self::scores(f64::NEG_INFINITY, f64::INFINITY) }
    }

    fn parse(by: By, low: &[u8], high: &[u8]) -> Result<Self> {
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

    fn load(&self, store: &Store, key: &Key, descending: bool) -> Result<Vec<Scored>> {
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
}

pub fn add(store: &Store, args: &mut Args) -> Result {
    let (name, mut options) = (args.bytes()?, [false; 6]);
    while args.name == "zadd"
        && let Some(index) =
            ["nx", "xx", "gt", "lt", "ch", "incr"].iter().position(|option| args.flag(option))
    {
        options[index] = true;
    }
    let [only_new, only_existing, greater, less, count_changed, increment] = options;
    let (increment, pairs) = (increment || args.name == "zincrby", args.pairs()?);
    if (only_new && (only_existing || greater || less)) || (greater && less) || (increment && pairs.len() > 1)
    {
        return fail("these options are not compatible");
    }
    let scores = pairs.iter().map(|[score, _]| float(score)).collect::<Result<Vec<_>>>()?;
    let key = if only_existing { store.get(name, ZSET)? } else { store.open(name, ZSET)? };
    let (mut added, mut changed, mut last) = (0, 0_i64, None);
    for ([_, member], mut score) in pairs.iter().zip(scores) {
        let old = members::score(store, &key, member)?;
        if if old.is_some() { only_new } else { only_existing } {
            continue;
        }
        score += old.filter(|_| increment).unwrap_or(0.0);
        if score.is_nan() {
            return fail("resulting score is not a number (NaN)");
        }
        if old.is_some_and(|old| (greater && score <= old) || (less && score >= old)) {
            continue;
        }
        last = Some(score);
        if old != last {
            added += members::put(store, &key, member, last, None)?;
            changed += 1;
        }
    }
    if changed > 0 {
        store.touch(&key, added)?;
    }
    Ok(if increment { last.into() } else { if count_changed { changed } else { added }.into() })
}

fn scores(store: &Store, args: &mut Args) -> Result {
    let key = store.get(args.bytes()?, ZSET)?;
    args.rest().iter().map(|name| members::score(store, &key, name)).collect()
}

fn rank(store: &Store, args: &mut Args, descending: bool) -> Result {
    let (name, member, with_score) = (args.bytes()?, args.bytes()?, args.flag("withscore"));
    args.end()?;
    let key = store.get(name, ZSET)?;
    let Some(score) = members::score(store, &key, member)? else {
        return Ok(if with_score { Reply::NilArray } else { Reply::Nil });
    };
    let sql = "SELECT count(*) FROM stead_redis_members WHERE key_id = ?1 AND score <= ?2 AND (score < ?2 OR name < ?3)";
    let below = store.number(sql, (key.id, score, &member[..]))?;
    let rank = if descending { key.size - 1 - below } else { below };
    Ok(if with_score { Reply::Array(replies![rank, score]) } else { rank.into() })
}

fn count(store: &Store, args: &mut Args, by: By) -> Result {
    let (name, range) = (args.bytes()?, Range::parse(by, args.bytes()?, args.bytes()?)?);
    let sql = format!("SELECT count(*) FROM stead_redis_members WHERE key_id = ?1 AND {}", range.condition);
    Ok(store.number(&sql, (store.get(name, ZSET)?.id, range.low, range.high))?.into())
}

/// The first argument of a command that stores its result.
pub fn destination<'a>(args: &mut Args<'a>) -> Result<Option<&'a Bytes>> {
    args.name.ends_with("store").then(|| args.bytes()).transpose()
}

fn flatten(members: Vec<Scored>) -> Vec<Reply> {
    members.into_iter().flat_map(|(name, score)| [name.into(), score.into()]).collect()
}

fn deliver(store: &Store, members: Vec<Scored>, destination: Option<&Bytes>, with_scores: bool) -> Result {
    match destination {
        Some(destination) => members::save(store, destination, ZSET, members),
        None if with_scores => Ok(Reply::Pairs(flatten(members))),
        None => Ok(members.into_iter().map(|(name, _)| name).collect()),
    }
}

fn range(store: &Store, args: &mut Args, mut by: By, mut descending: bool) -> Result {
    let (destination, name, first, second) =
        (destination(args)?, args.bytes()?, args.bytes()?, args.bytes()?);
    let (general, mut with_scores, mut limit) =
        (matches!(args.name, "zrange" | "zrangestore"), false, (0, -1));
    while let Some(option) = args.option() {
        match option.as_str() {
            "withscores" if destination.is_none() => with_scores = true,
            "limit" => limit = (args.integer()?, args.integer()?),
            "rev" if general => descending = true,
            "byscore" if general && by == By::Rank => by = By::Score,
            "bylex" if general && by == By::Rank => by = By::Name,
            _ => return fail(SYNTAX),
        }
    }
    if (by == By::Rank && limit.1 != -1) || (by == By::Name && with_scores) {
        return fail(SYNTAX);
    }
    let (low, high) = if descending && by != By::Rank { (second, first) } else { (first, second) };
    let range = Range { limit, ..Range::parse(by, low, high)? };
    deliver(store, range.load(store, &store.get(name, ZSET)?, descending)?, destination, with_scores)
}

fn remove_range(store: &Store, args: &mut Args, by: By) -> Result {
    let (name, range) = (args.bytes()?, Range::parse(by, args.bytes()?, args.bytes()?)?);
    let key = store.get(name, ZSET)?;
    let sql = format!("DELETE FROM stead_redis_members WHERE id IN ({})", range.query("id", false));
    let span = range.span(&key);
    store.shrink(&key, store.execute(&sql, (key.id, range.low, range.high, span.count, span.offset))?)
}

fn take(store: &Store, key: &Key, count: i64, descending: bool) -> Result<Vec<Reply>> {
    let all = Range::scores(f64::NEG_INFINITY, f64::INFINITY);
    let popped = Range { limit: (0, count), ..all }.load(store, key, descending)?;
    members::remove(store, key, popped.iter().map(|(name, _)| name))?;
    Ok(flatten(popped))
}

fn pop(store: &Store, args: &mut Args, descending: bool) -> Result {
    let (name, count) = (args.bytes()?, args.optional(|args| args.at_least(0))?);
    args.end()?;
    let popped = take(store, &store.get(name, ZSET)?, count.unwrap_or(1), descending)?;
    Ok(if count.is_some() { Reply::Pairs(popped) } else { Reply::Array(popped) })
}

fn pop_first(store: &Store, args: &mut Args, descending: bool) -> Result {
    MultiPop::single(args, descending)?.run(store, &Wanted::SortedSet, |key| take(store, key, 1, descending))
}

fn pop_many(store: &Store, args: &mut Args) -> Result {
    let pop = MultiPop::counted(args, "max", "min")?;
    pop.run(store, &Wanted::SortedSet, |key| {
        let popped = take(store, key, pop.count, pop.descending)?;
        Ok(vec![popped.chunks(2).map(|pair| Reply::Array(pair.to_vec())).collect()])
    })
}

fn combine(store: &Store, args: &mut Args) -> Result {
    let (destination, mut with_scores) = (destination(args)?, false);
    let mut combination = Combination::new(store, args.name, args.keys()?)?;
    while let Some(option) = args.option() {
        match option.as_str() {
            "withscores" if destination.is_none() => with_scores = true,
            _ if args.name.starts_with("zdiff") => return fail(SYNTAX),
            "weights" => {
                for (_, weight) in &mut combination.sources {
                    *weight = args.float()?;
                }
            }
            "aggregate" if args.flag("min") => combination.aggregate = f64::min,
            "aggregate" if args.flag("max") => combination.aggregate = f64::max,
            "aggregate" if args.flag("sum") => {}
            _ => return fail(SYNTAX),
        }
    }
    // Adding zero turns -0 into 0. The sort is stable, so equal scores stay in name order.
    let mut members: Vec<_> =
        combination.evaluate(store)?.into_iter().map(|(name, score)| (name, score + 0.0)).collect();
    members.sort_by(|left, right| left.1.total_cmp(&right.1));
    deliver(store, members, destination, with_scores)
}
