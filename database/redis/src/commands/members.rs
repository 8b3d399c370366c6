//! Operations that hashes, sets and sorted sets share, because they share a table.

use super::keys::Scan;
use crate::args::Args;
use crate::ranks::{self, Position};
use crate::reply::{Reply, Result, format_double};
use crate::store::{Key, Store, wrong_type};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// A name, a score and a value.
pub type Member = (Vec<u8>, Option<f64>, Option<Vec<u8>>);

const ALL: &str = "SELECT name, score, value FROM stead_redis_members WHERE key_id = ?1 ORDER BY id";

/// All members, in insertion order.
pub fn all(store: &Store, key: &Key) -> Result<Vec<Member>> {
    store.rows(ALL, [key.id])
}

/// A member's score, which is 1 outside sorted sets.
pub fn score(store: &Store, key: &Key, name: &[u8]) -> Result<Option<f64>> {
    let sql = "SELECT coalesce(score, 1) FROM stead_redis_members WHERE key_id = ?1 AND name = ?2";
    Ok(store.row(sql, (key.id, name))?.map(|(score,)| score))
}

/// Adds or updates a member, and returns the number of added members. The caller must touch the key.
pub fn put(store: &Store, key: &Key, name: &[u8], score: Option<f64>, value: Option<&[u8]>) -> Result<i64> {
    let sql = "INSERT INTO stead_redis_members (key_id, name, score, value) VALUES (?1, ?2, ?3, ?4)
        ON CONFLICT DO NOTHING";
    let added = store.execute(sql, (key.id, name, score, value))?;

    if ranks::is_tracked(key) && (added == 1 || score.is_some()) {
        // A new score moves the member.
        if added == 0 {
            record_removal(store, key, name)?;
        }
        ranks::record(key, Position::of(store.db.last_insert_rowid(), name, score), 1);
    }

    if added == 0 && key.kind != "set" {
        let sql = "UPDATE stead_redis_members SET score = ?3, value = ?4 WHERE key_id = ?1 AND name = ?2";
        store.execute(sql, (key.id, name, score, value))?;
    }
    Ok(added)
}

/// Removes members, and replies with their number.
pub fn remove(store: &Store, key: &Key, names: impl IntoIterator<Item: AsRef<[u8]>>) -> Result {
    let sql = "DELETE FROM stead_redis_members WHERE key_id = ?1 AND name = ?2";
    let mut removed = 0;
    for name in names {
        if ranks::is_tracked(key) {
            record_removal(store, key, name.as_ref())?;
        }
        removed += store.execute(sql, (key.id, name.as_ref()))?;
    }

    store.shrink(key, removed)
}

/// Tells the rank index that a member leaves its position, if the member exists.
fn record_removal(store: &Store, key: &Key, name: &[u8]) -> Result<()> {
    let sql = "SELECT id, score FROM stead_redis_members WHERE key_id = ?1 AND name = ?2";
    if let Some((id, score)) = store.row(sql, (key.id, name))? {
        ranks::record(key, Position::of(id, name, score), -1);
    }
    Ok(())
}

pub fn delete(store: &Store, args: &mut Args, kind: &str) -> Result {
    remove(store, &store.get(args.bytes()?, kind)?, args.rest())
}

pub fn contains(store: &Store, args: &mut Args, kind: &str) -> Result {
    Ok(score(store, &store.get(args.bytes()?, kind)?, args.bytes()?)?.is_some().into())
}

pub fn size(store: &Store, args: &mut Args, kind: &str) -> Result {
    Ok(store.get(args.bytes()?, kind)?.size.into())
}

pub fn scan(store: &Store, args: &mut Args, kind: &str) -> Result {
    let (name, mut scan) = (args.bytes()?, Scan::parse(args)?);
    let sql =
        "SELECT id, name, score, value FROM stead_redis_members WHERE key_id = ?1 AND id > ?2 ORDER BY id";
    let mut items = Vec::new();
    let parameters = (store.get(name, kind)?.id, scan.cursor);
    store.scan(
        sql,
        parameters,
        |(id, name, score, value): (i64, Vec<u8>, Option<f64>, Option<Vec<u8>>)| {
            if scan.visit(store, id, &name)? {
                let value =
                    value.or(score.map(|score| format_double(score).into())).filter(|_| !scan.names_only);
                store.charge(name.len() + value.as_ref().map_or(0, Vec::len))?;
                items.extend([name].into_iter().chain(value).map(Reply::from));
            }
            Ok(scan.wants_more())
        },
    )?;
    Ok(scan.reply(items))
}

/// Picks `count` distinct members at random. A negative count allows repeats.
pub fn sample(store: &Store, key: &Key, count: i64) -> Result<Vec<Member>> {
    if count >= key.size || !key.exists() {
        return all(store, key);
    }

    // Each rank with its place in the reply.
    let mut picks = Vec::new();
    let mut seen = BTreeSet::new();
    while (picks.len() as u64) < count.unsigned_abs() {
        let rank = store.random(key.size)?;
        if count < 0 || seen.insert(rank) {
            store.charge(0)?;
            picks.push((rank, picks.len()));
        }
    }
    picks.sort_unstable();

    let tree = ranks::open(store, key)?;
    let sql = tree.members_query("id, name, score, value", 1);
    let mut members = vec![Member::default(); picks.len()];
    let mut previous = Position::FIRST;
    let mut previous_rank = 0;
    for (rank, slot) in picks {
        // Continuing from the previous pick keeps a large sample, or one without an index, to a single pass.
        let (start, skip) = match rank - previous_rank {
            distance if distance > ranks::MAX_SKIP && tree.exists() => tree.seek(rank)?,
            distance => (previous.clone(), distance),
        };
        let rows: Vec<(i64, Vec<u8>, _, _)> = store.rows(&sql, (key.id, start.score, &start.name, skip))?;
        for (id, name, score, value) in rows {
            previous = Position::of(id, &name, score);
            previous_rank = rank;
            members[slot] = (name, score, value);
        }
    }
    Ok(members)
}

/// HRANDFIELD, SRANDMEMBER and ZRANDMEMBER. `option` adds values or scores to the reply.
pub fn random(store: &Store, args: &mut Args, kind: &str, option: Option<&str>) -> Result {
    let (name, count) = (args.bytes()?, args.optional(Args::integer)?);
    let with_values = option.is_some_and(|option| args.flag(option));
    args.end()?;
    let mut members = sample(store, &store.get(name, kind)?, count.unwrap_or(1))?.into_iter();
    let pair = |(name, score, value): Member| [name.into(), score.map_or(value.into(), Reply::Double)];
    Ok(match count {
        None => members.next().map(|member| member.0).into(),
        Some(_) if with_values => Reply::Pairs(members.flat_map(pair).collect()),
        Some(_) => members.map(|member| member.0).collect(),
    })
}

/// The union, intersection or difference of sets and sorted sets.
pub struct Combination {
    /// Each key, with the weight of its scores.
    pub sources: Vec<(Key, f64)>,
    pub aggregate: fn(f64, f64) -> f64,
    command: &'static str,
}

impl Combination {
    /// The name of `command` selects the operation and the types that it accepts.
    pub fn new(store: &Store, command: &'static str, names: &[Bytes]) -> Result<Self> {
        let source = |name: &Bytes| match store.find(name)? {
            key if !key.exists() || key.kind == "set" => Ok((key, 1.0)),
            key if key.kind == "zset" && command.starts_with('z') => Ok((key, 1.0)),
            _ => Err(wrong_type()),
        };
        let sources: Vec<(Key, f64)> = names.iter().map(source).collect::<Result<_>>()?;
        for (name, _) in names.iter().zip(&sources).filter(|(_, (key, _))| key.exists()) {
            store.record_access(name);
        }
        Ok(Self { sources, aggregate: |left, right| left + right, command })
    }

    pub fn evaluate(mut self, store: &Store) -> Result<BTreeMap<Vec<u8>, f64>> {
        let (union, intersection) = (self.command.contains("union"), self.command.contains("inter"));
        if union || intersection {
            self.sources.sort_by_key(|(key, _)| key.size);
        }
        // A union reads every source. The others read the first, and look its members up in the rest.
        let (scanned, probed) = self.sources.split_at(if union { self.sources.len() } else { 1 });
        let defined = |score: f64| if score.is_nan() { 0.0 } else { score };
        let mut result = BTreeMap::new();
        for (key, weight) in scanned {
            store.scan(ALL, [key.id], |(name, own, _): Member| {
                store.db.check()?;
                let mut total = defined(own.unwrap_or(1.0) * weight);
                for (other, weight) in probed {
                    match (score(store, other, &name)?, intersection) {
                        (Some(score), true) => total = defined((self.aggregate)(total, score * weight)),
                        (None, false) => {}
                        _ => return Ok(true),
                    }
                }
                match result.get(&name) {
                    Some(&previous) => total = defined((self.aggregate)(previous, total)),
                    None => store.charge(name.len())?,
                }
                result.insert(name, total);
                Ok(true)
            })?;
        }
        Ok(result)
    }
}

/// Replaces `destination` with a set or sorted set, and replies with its size.
pub fn save(
    store: &Store,
    destination: &[u8],
    kind: &str,
    members: impl IntoIterator<Item = (Vec<u8>, f64)>,
) -> Result {
    let key = store.replace(destination, kind)?;
    let added = members
        .into_iter()
        .map(|(name, score)| put(store, &key, &name, (kind == "zset").then_some(score), None));
    let size = added.sum::<Result<i64>>()?;
    store.touch(&key, size).map(|()| size.into())
}

/// SINTERCARD and ZINTERCARD.
pub fn intersection_size(store: &Store, args: &mut Args) -> Result {
    let combination = Combination::new(store, args.name, args.keys()?)?;
    let limit = if args.flag("limit") { args.at_least(0)? as usize } else { 0 };
    args.end()?;
    let size = combination.evaluate(store)?.len();
    Ok(if limit > 0 { size.min(limit) } else { size }.into())
}
