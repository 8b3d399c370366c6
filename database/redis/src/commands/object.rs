//! OBJECT and MEMORY: facts about a key, which do not count as an access to it.

use super::{Command, read};
use crate::args::{Args, SYNTAX, integer};
use crate::limit;
use crate::reply::{Reply, Result, fail};
use crate::store::{Key, Store};

pub const COMMANDS: &[Command] = &[read("object", -2, object), read("memory", -2, memory)];

fn object(store: &Store, args: &mut Args) -> Result {
    let subcommand = args.option().ok_or(SYNTAX)?;
    if !["encoding", "refcount", "idletime", "freq"].contains(&subcommand.as_str()) {
        return args.unknown_subcommand(&subcommand);
    }
    let name = args.bytes()?;
    args.end()?;
    let key = store.find(name)?;
    let access = || store.primary.accesses.lock().get(name, store.uptime_ms);
    Ok(match (subcommand.as_str(), store.limit.get().policy.counts_frequency()) {
        _ if !key.exists() => Reply::Nil,
        ("encoding", _) => encoding(store, &key)?.into(),
        ("idletime", false) => (store.uptime_ms.saturating_sub(access().last_ms).max(0) / 1000).into(),
        ("freq", true) => Reply::Integer(access().frequency.round() as i64),
        ("idletime", true) => return fail("An LFU maxmemory policy is selected, idle time not tracked"),
        ("freq", false) => {
            return fail("An LFU maxmemory policy is not selected, access frequency not tracked");
        }
        _ => Reply::Integer(1),
    })
}

/// The encoding that Redis 7.2 would choose by default for this value. It says nothing about Stead's storage.
fn encoding(store: &Store, key: &Key) -> Result<&'static str> {
    let is_compact = || {
        let sql = "SELECT max(max(length(name), coalesce(length(value), 0))) FROM stead_redis_members
            WHERE key_id = ?1";
        Result::Ok(key.size <= 128 && store.number(sql, [key.id])? <= 64)
    };
    let all_integers = |sql: &str| {
        let mut all = true;
        store.scan(sql, [key.id], |(text,): (Vec<u8>,)| {
            all = integer(&text).is_some();
            Ok(all)
        })?;
        Result::Ok(all)
    };
    let length = |sql: &str| store.number(sql, [key.id]);
    Ok(match key.kind.as_str() {
        "string" => match length("SELECT length(value) FROM stead_redis_keys WHERE id = ?1")? {
            45.. => "raw",
            _ if all_integers("SELECT value FROM stead_redis_keys WHERE id = ?1")? => "int",
            _ => "embstr",
        },
        "list"
            if key.size <= 4096
                && length("SELECT sum(length(value) + 2) FROM stead_redis_lists WHERE key_id = ?1")?
                    <= 8192 =>
        {
            "listpack"
        }
        "list" => "quicklist",
        "set"
            if key.size <= 512 && all_integers("SELECT name FROM stead_redis_members WHERE key_id = ?1")? =>
        {
            "intset"
        }
        "stream" => "stream",
        _ if is_compact()? => "listpack",
        "zset" => "skiplist",
        _ => "hashtable",
    })
}

fn memory(store: &Store, args: &mut Args) -> Result {
    let reply = match args.option().ok_or(SYNTAX)?.as_str() {
        "stats" => limit::Usage::load(store)?.into(),
        "usage" => {
            let key = store.find(args.bytes()?)?;
            if args.flag("samples") {
                args.at_least(0)?;
            }
            key.exists().then(|| limit::key_bytes(store, &key)).transpose()?.into()
        }
        other => return args.unknown_subcommand(other),
    };
    args.end().map(|()| reply)
}
