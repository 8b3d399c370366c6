//! Sorted sets.

use super::members::{self, Combination};
use super::sorted_range::{By, Range, Scored};
use super::{Command, MultiPop, read, write};
use crate::args::{Args, SYNTAX, float};
use crate::ranks::{self, Position};
use crate::reply::{Reply, Result, fail, replies};
use crate::store::{Key, Store};
use crate::waiters::Wanted;
use bytes::Bytes;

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

    let below = ranks::open(store, &key)?.rank(&Position { score, name: member.to_vec() })?;
    let rank = if descending { key.size - 1 - below } else { below };
    Ok(if with_score { Reply::Array(replies![rank, score]) } else { rank.into() })
}

fn count(store: &Store, args: &mut Args, by: By) -> Result {
    let (name, range) = (args.bytes()?, Range::parse(by, args.bytes()?, args.bytes()?)?);
    Ok(range.count(store, &store.get(name, ZSET)?)?.into())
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
    let range = Range::parse(by, low, high)?.limited(limit);
    deliver(store, range.load(store, &store.get(name, ZSET)?, descending)?, destination, with_scores)
}

fn remove_range(store: &Store, args: &mut Args, by: By) -> Result {
    let (name, range) = (args.bytes()?, Range::parse(by, args.bytes()?, args.bytes()?)?);
    let key = store.get(name, ZSET)?;
    store.shrink(&key, range.delete(store, &key)?)
}

fn take(store: &Store, key: &Key, count: i64, descending: bool) -> Result<Vec<Reply>> {
    let all = Range::scores(f64::NEG_INFINITY, f64::INFINITY);
    let popped = all.limited((0, count)).load(store, key, descending)?;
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
