//! Commands for keys of any type: expiry, renaming, deletion and scanning.

use super::{Access, Command, read, write};
use crate::args::{Args, SYNTAX};
use crate::broker::{Broker, Message};
use crate::glob;
use crate::reply::{Reply, Result, fail, replies};
use crate::store::{Store, check_key};

pub const COMMANDS: &[Command] = &[
    read("exists", -2, |store, args| count(store, args, false)),
    read("touch", -2, |store, args| count(store, args, false)),
    write("del", -2, |store, args| count(store, args, true)),
    write("unlink", -2, |store, args| count(store, args, true)),
    read("type", 2, kind),
    write("expire", -3, |store, args| expire(store, args, "ex")),
    write("pexpire", -3, |store, args| expire(store, args, "px")),
    write("expireat", -3, |store, args| expire(store, args, "exat")),
    write("pexpireat", -3, |store, args| expire(store, args, "pxat")),
    write("persist", 2, persist),
    read("ttl", 2, |store, args| remaining(store, args, store.now_ms, 1000)),
    read("pttl", 2, |store, args| remaining(store, args, store.now_ms, 1)),
    read("expiretime", 2, |store, args| remaining(store, args, 0, 1000)),
    read("pexpiretime", 2, |store, args| remaining(store, args, 0, 1)),
    write("rename", 3, |store, args| rename(store, args, true).map(|_| Reply::Ok)),
    write("renamenx", 3, |store, args| rename(store, args, false)),
    read("keys", 2, keys),
    read("scan", -2, scan),
    read("randomkey", 1, randomkey),
    read("dbsize", 1, |store, _| count_keys(store).map(Reply::from)),
    write("flushdb", -1, flush),
    // Only the client's node sends this, as its part of INFO.
    read("info", 1, keyspace),
    read("time", 1, |store, _| {
        Ok([store.now_ms / 1000, store.now_ms % 1000 * 1000].iter().map(i64::to_string).collect())
    }),
    // A connection handles these itself, except in scripts and the transactions that have some.
    write("flushall", -1, |store, args| match store.is_only_database.get() {
        true => flush(store, args),
        false => fail(crate::numbered::FLUSH_ALL_REFUSED),
    }),
    read("ping", 1, |_, _| Ok(Reply::Status("PONG".into()))),
    Command::new("publish", 3, Access::AtomicWrite, publish),
];

/// Counts the keys that exist.
fn count(store: &Store, args: &mut Args, delete: bool) -> Result {
    let mut count = 0_i64;
    for name in args.rest() {
        if store.find(name)?.exists() {
            count += 1;
            if delete {
                store.remove(name)?;
                store.primary.accesses.lock().forget(name);
            } else if args.name == "touch" {
                store.record_access(name);
            }
        }
    }
    Ok(count.into())
}

fn kind(store: &Store, args: &mut Args) -> Result {
    let key = store.find(args.bytes()?)?;
    Ok(Reply::Status(if key.exists() { key.kind } else { "none".into() }))
}

/// Converts an amount in one of SET's units to Unix milliseconds.
pub fn expiry(now_ms: i64, amount: i64, unit: &str) -> Result<i64> {
    let (scale, base) = match unit {
        "ex" => (1000, now_ms),
        "px" => (1, now_ms),
        "exat" => (1000, 0),
        "pxat" => (1, 0),
        _ => return fail(SYNTAX),
    };
    Ok(amount.checked_mul(scale).and_then(|ms| ms.checked_add(base)).ok_or("invalid expire time")?)
}

fn expire(store: &Store, args: &mut Args, unit: &str) -> Result {
    let key = store.find(args.bytes()?)?;
    let (new, old) = (expiry(store.now_ms, args.integer()?, unit)?, key.expires_ms);
    let options: Vec<_> = std::iter::from_fn(|| args.option()).collect();
    let has = |name: &str| options.iter().any(|option| option == name);
    if (has("nx") && (has("xx") || has("gt") || has("lt"))) || (has("gt") && has("lt")) {
        return fail("NX, XX, GT and LT options in this combination are not compatible");
    }
    let mut applies = key.exists();
    for option in &options {
        applies &= match option.as_str() {
            "nx" => old.is_none(),
            "xx" => old.is_some(),
            "gt" => old.is_some_and(|old| new > old),
            "lt" => old.is_none_or(|old| new < old),
            _ => return fail(SYNTAX),
        };
    }
    if applies {
        store.set_expiry(&key, Some(new))?;
    }
    Ok(applies.into())
}

fn persist(store: &Store, args: &mut Args) -> Result {
    let key = store.find(args.bytes()?)?;
    if key.expires_ms.is_some() {
        store.set_expiry(&key, None)?;
    }
    Ok(key.expires_ms.is_some().into())
}

fn remaining(store: &Store, args: &mut Args, since_ms: i64, unit_ms: i64) -> Result {
    let key = store.find(args.bytes()?)?;
    Ok(Reply::Integer(match key.expires_ms {
        Some(expires_ms) => (expires_ms - since_ms).saturating_add(unit_ms / 2) / unit_ms,
        None if key.exists() => -1,
        None => -2,
    }))
}

fn rename(store: &Store, args: &mut Args, overwrite: bool) -> Result {
    let (from, to) = (args.bytes()?, args.bytes()?);
    let key = store.find(from)?;
    if !key.exists() {
        return fail("no such key");
    }
    if from == to || (!overwrite && store.find(to)?.exists()) {
        return Ok(false.into());
    }
    check_key(to)?;
    store.remove(to)?;
    store.record_access(to);
    let sql = "UPDATE stead_redis_keys SET key = ?2, version = random() WHERE id = ?1";
    store.execute(sql, (key.id, &to[..]))?;
    crate::ranks::update(store, &key, 0).map(|()| true.into())
}

/// The state of a SCAN, HSCAN, SSCAN or ZSCAN call. The cursor is the last row id that the client has seen.
pub struct Scan<'a> {
    pub cursor: i64,
    pub names_only: bool,
    pattern: &'a [u8],
    kind: Option<String>,
    remaining: i64,
}

impl<'a> Scan<'a> {
    pub fn parse(args: &mut Args<'a>) -> Result<Self> {
        let cursor = args.at_least(0).or(fail("invalid cursor"))?;
        let mut scan = Self { cursor, names_only: false, pattern: b"*", kind: None, remaining: 10 };
        while let Some(option) = args.option() {
            match (option.as_str(), args.name) {
                ("match", _) => scan.pattern = glob::checked(args.bytes()?)?,
                ("count", _) => scan.remaining = args.at_least(1)?,
                ("type", "scan") => scan.kind = Some(args.option().ok_or(SYNTAX)?),
                ("novalues", "hscan") | ("noscores", "zscan") => scan.names_only = true,
                _ => return fail(SYNTAX),
            }
        }
        Ok(scan)
    }

    /// Advances to a row, and returns whether its name matches.
    pub fn visit(&mut self, store: &Store, id: i64, name: &[u8]) -> Result<bool> {
        store.db.check()?;
        (self.cursor, self.remaining) = (id, self.remaining - 1);
        Ok(self.pattern == b"*" || glob::matches(self.pattern, name))
    }

    pub fn wants_more(&self) -> bool {
        self.remaining > 0
    }

    pub fn reply(&self, items: Vec<Reply>) -> Reply {
        let cursor = if self.wants_more() { 0 } else { self.cursor };
        Reply::Array(replies![cursor.to_string(), Reply::Array(items)])
    }

    fn keys(&mut self, store: &Store) -> Result<Vec<Reply>> {
        let sql = "SELECT id, key, type FROM stead_redis_keys
            WHERE id > ?1 AND (expires_ms IS NULL OR expires_ms > ?2) ORDER BY id";
        let mut names = Vec::new();
        store.scan(sql, (self.cursor, store.now_ms), |(id, name, kind): (i64, Vec<u8>, String)| {
            if self.visit(store, id, &name)? && self.kind.as_ref().is_none_or(|wanted| *wanted == kind) {
                store.charge(name.len())?;
                names.push(name.into());
            }
            Ok(self.wants_more())
        })?;
        Ok(names)
    }
}

fn scan(store: &Store, args: &mut Args) -> Result {
    let mut scan = Scan::parse(args)?;
    scan.keys(store).map(|names| scan.reply(names))
}

fn keys(store: &Store, args: &mut Args) -> Result {
    let pattern = glob::checked(args.bytes()?)?;
    let mut scan = Scan { cursor: 0, names_only: true, pattern, kind: None, remaining: i64::MAX };
    scan.keys(store).map(Reply::Array)
}

/// Keys have no rank index, because SET would have to maintain it.
fn randomkey(store: &Store, _: &mut Args) -> Result {
    const PROBES: usize = 64;
    const NEIGHBORS: usize = 256;

    let first = store.number("SELECT min(id) FROM stead_redis_keys", ())?;
    let last = store.number("SELECT max(id) FROM stead_redis_keys", ())?;
    let random_id = || store.random(last - first + 1).map(|offset| first + offset);
    let name = |id: i64| {
        let sql =
            "SELECT key FROM stead_redis_keys WHERE id = ?1 AND (expires_ms IS NULL OR expires_ms > ?2)";
        store.row::<(Vec<u8>,)>(sql, (id, store.now_ms))
    };

    // An exact hit is uniform.
    for _ in 0..PROBES {
        if let Some((name,)) = name(random_id()?)? {
            return Ok(name.into());
        }
    }

    // Most ids are unused. The next key would nearly always be the one after the largest gap, so choose among many.
    let sql = "SELECT id FROM stead_redis_keys
        WHERE id BETWEEN ?1 AND ?2 AND (expires_ms IS NULL OR expires_ms > ?3) ORDER BY id";
    let start = random_id()?;
    let mut ids = Vec::new();
    for (low, high) in [(start, last), (first, start - 1)] {
        store.scan(sql, (low, high, store.now_ms), |(id,): (i64,)| {
            ids.push(id);
            Ok(ids.len() < NEIGHBORS)
        })?;
    }
    if ids.is_empty() {
        return Ok(Reply::Nil);
    }

    let id = ids[store.random(ids.len() as i64)? as usize];
    Ok(name(id)?.map(|(name,)| name).into())
}

fn count_keys(store: &Store) -> Result<i64> {
    let sql = "SELECT (SELECT count(*) FROM stead_redis_keys) - count(*) FROM stead_redis_keys WHERE expires_ms <= ?1";
    store.number(sql, [store.now_ms])
}

/// The figures for `INFO keyspace`, or nil for an empty database.
fn keyspace(store: &Store, _: &mut Args) -> Result {
    let keys = count_keys(store)?;
    if keys == 0 {
        return Ok(Reply::Nil);
    }

    let sql = "SELECT count(*), CAST(coalesce(avg(expires_ms - ?1), 0) AS INTEGER)
        FROM stead_redis_keys WHERE expires_ms > ?1";
    let (expires, average_ttl): (i64, i64) = store.row(sql, [store.now_ms])?.unwrap_or_default();
    Ok(Reply::Status(format!("keys={keys},expires={expires},avg_ttl={average_ttl}")))
}

fn flush(store: &Store, args: &mut Args) -> Result {
    args.optional(|args| args.either("sync", "async"))?;
    args.end()?;
    *store.primary.accesses.lock() = Default::default();
    store.clear().map(|()| Reply::Ok)
}

/// The message is delivered after the commit. As in a Valkey cluster, the reply counts this node's receivers.
fn publish(store: &Store, args: &mut Args) -> Result {
    let (message, mut published) =
        (Message::new(args.bytes()?, args.bytes()?)?, store.published.borrow_mut());
    if published.len() >= 1000
        || published.iter().chain([&message]).map(Message::size).sum::<usize>() > 1 << 20
    {
        return fail("a script can publish at most 1000 messages and 1 MiB");
    }

    let receivers = Broker::count_local(store.origin, &message.channel);
    published.push(message);
    Ok(receivers.into())
}
