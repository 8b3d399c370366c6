//! DUMP, RESTORE and COPY: whole values of any type.

use super::streams::{self, FIRST, Header, Id, LAST, STREAM};
use super::{Command, consumer_groups, lists, members, read, strings, write};
use crate::args::{Args, SYNTAX};
use crate::rdb::{self, Consumer, Group, Stream, Value};
use crate::reply::{Fault, Reply, Result, fail};
use crate::store::{Key, Store};
use bytes::Bytes;

pub const COMMANDS: &[Command] = &[
    read("dump", 2, dump),
    write("restore", -4, restore),
    write("copy", -3, copy),
    write("move", 3, |_, _| fail(ONE_DATABASE)),
];

/// Outside transactions and scripts, the client's node handles commands that involve two databases.
const ONE_DATABASE: &str = "a transaction or script cannot move or copy a key to another database";

fn dump(store: &Store, args: &mut Args) -> Result {
    let name = args.bytes()?;
    let key = store.find(name)?;
    let members = || members::all(store, &key).map(Vec::into_iter);
    let value = match key.kind.as_str() {
        "" => return Ok(Reply::Nil),
        "string" => Value::String(strings::get(store, name)?.unwrap_or_default().into()),
        "list" => Value::List(lists::all(store, &key)?.into_iter().map(Bytes::from).collect()),
        "set" => Value::Set(members()?.map(|(name, ..)| name.into()).collect()),
        "hash" => Value::Hash(
            members()?.map(|(name, _, value)| (name.into(), value.unwrap_or_default().into())).collect(),
        ),
        "zset" => Value::SortedSet(
            members()?.map(|(name, score, _)| (name.into(), score.unwrap_or_default())).collect(),
        ),
        _ => Value::Stream(load_stream(store, &key)?),
    };
    Ok(rdb::encode(&value).into())
}

fn load_stream(store: &Store, key: &Key) -> Result<Stream> {
    let Header { last, max_deleted, added } = Header::load(store, key)?;
    let entries = streams::load(store, key, (FIRST, LAST), -1, false)?;
    for _ in entries.iter().flat_map(|(_, fields)| fields) {
        store.charge(0)?;
    }
    Ok(Stream { entries, last, max_deleted, added, groups: load_groups(store, key)? })
}

fn load_groups(store: &Store, key: &Key) -> Result<Vec<Group>> {
    let group = |(id, name, last): (i64, Vec<u8>, Id)| {
        let sql =
            "SELECT name, seen_ms, active_ms FROM stead_redis_consumers WHERE group_id = ?1 ORDER BY name";
        let consumer = |(name, seen_ms, active_ms): (Vec<u8>, i64, Option<i64>)| Consumer {
            name: name.into(),
            seen_ms,
            active_ms,
            pending: Vec::new(),
        };
        let mut consumers: Vec<_> = store.rows(sql, [id])?.into_iter().map(consumer).collect();
        let sql = "SELECT entry, consumer, delivered_ms, deliveries FROM stead_redis_pending
            WHERE group_id = ?1 ORDER BY entry";
        for (entry, owner, delivered_ms, deliveries) in store.rows::<consumer_groups::Pending>(sql, [id])? {
            let index = consumers.binary_search_by(|consumer| consumer.name[..].cmp(&owner));
            let index = index.or(fail("the stored stream has a pending entry without a consumer"))?;
            consumers[index].pending.push((entry, delivered_ms, deliveries));
        }
        Ok(Group { name: name.into(), last, consumers })
    };
    let sql = "SELECT id, name, last_entry FROM stead_redis_groups WHERE key_id = ?1 ORDER BY name";
    store.rows(sql, [key.id])?.into_iter().map(group).collect()
}

fn restore(store: &Store, args: &mut Args) -> Result {
    let (name, ttl_ms, payload) = (args.bytes()?, args.at_least(0)?, args.bytes()?);
    let (mut replace, mut unit, mut idle_secs, mut frequency) = (false, "px", None, None);
    while let Some(option) = args.option() {
        match option.as_str() {
            "replace" => replace = true,
            "absttl" => unit = "pxat",
            "idletime" if frequency.is_none() => idle_secs = Some(args.at_least(0)?),
            "freq" if idle_secs.is_none() => {
                frequency = Some(u8::try_from(args.integer()?).or(fail("FREQ must be between 0 and 255"))?);
            }
            _ => return fail(SYNTAX),
        }
    }
    if !replace && store.find(name)?.exists() {
        return Err(Fault::Reply("BUSYKEY Target key name already exists.".into()));
    }
    save(store, name, rdb::decode(payload)?)?;
    if ttl_ms > 0 {
        store.set_expiry(&store.find(name)?, Some(super::keys::expiry(store.now_ms, ttl_ms, unit)?))?;
    }
    let mut accesses = store.primary.accesses.lock();
    accesses.restore(name, store.uptime_ms, idle_secs, frequency);
    Ok(Reply::Ok)
}

fn save(store: &Store, name: &[u8], value: Value) -> Result<()> {
    let members = |kind, members: &mut dyn Iterator<Item = (Bytes, Option<f64>, Option<Bytes>)>| {
        let key = store.replace(name, kind)?;
        let added =
            members.map(|(name, score, value)| members::put(store, &key, &name, score, value.as_deref()));
        store.touch(&key, added.sum::<Result<i64>>()?)
    };
    match value {
        Value::String(text) => strings::put(store, name, &text, None),
        Value::List(items) => lists::save(store, name, &items).map(drop),
        Value::Set(names) => members("set", &mut names.into_iter().map(|name| (name, None, None))),
        Value::Hash(fields) => {
            members("hash", &mut fields.into_iter().map(|(name, value)| (name, None, Some(value))))
        }
        Value::SortedSet(scored) => {
            members("zset", &mut scored.into_iter().map(|(name, score)| (name, Some(score), None)))
        }
        Value::Stream(stream) => save_stream(store, &store.replace(name, STREAM)?, stream),
    }
}

fn save_stream(store: &Store, key: &Key, stream: Stream) -> Result<()> {
    let Stream { entries, last, max_deleted, added, groups } = stream;
    Header { last, max_deleted, added }.save(store, key)?;
    for (id, fields) in &entries {
        streams::put(store, key, *id, fields)?;
    }
    for group in groups {
        let sql = "INSERT INTO stead_redis_groups (key_id, name, last_entry) VALUES (?1, ?2, ?3)";
        store.execute(sql, (key.id, &group.name[..], group.last))?;
        let id = store.db.last_insert_rowid();
        for consumer in group.consumers {
            let sql = "INSERT INTO stead_redis_consumers VALUES (?1, ?2, ?3, ?4)";
            store.execute(sql, (id, &consumer.name[..], consumer.seen_ms, consumer.active_ms))?;
            for (entry, delivered_ms, deliveries) in consumer.pending {
                let sql = "INSERT INTO stead_redis_pending VALUES (?1, ?2, ?3, ?4, ?5)";
                store.execute(sql, (id, entry, &consumer.name[..], delivered_ms, deliveries))?;
            }
        }
    }
    store.touch(key, entries.len() as i64)
}

/// These copy the rows of key 1 to key 2, without loading them.
const COPY_ROWS: [&str; 7] = [
    "UPDATE stead_redis_keys SET (expires_ms, size, value) =
        (SELECT expires_ms, size, value FROM stead_redis_keys WHERE id = ?1) WHERE id = ?2",
    "INSERT INTO stead_redis_members (key_id, name, score, value)
        SELECT ?2, name, score, value FROM stead_redis_members WHERE key_id = ?1 ORDER BY id",
    "INSERT INTO stead_redis_lists (key_id, position, value)
        SELECT ?2, position, value FROM stead_redis_lists WHERE key_id = ?1",
    "INSERT INTO stead_redis_streams (key_id, entry, fields)
        SELECT ?2, entry, fields FROM stead_redis_streams WHERE key_id = ?1",
    "INSERT INTO stead_redis_groups (key_id, name, last_entry)
        SELECT ?2, name, last_entry FROM stead_redis_groups WHERE key_id = ?1",
    "INSERT INTO stead_redis_consumers SELECT target.id, c.name, seen_ms, active_ms
        FROM stead_redis_groups source JOIN stead_redis_groups target USING (name)
        JOIN stead_redis_consumers c ON group_id = source.id WHERE source.key_id = ?1 AND target.key_id = ?2",
    "INSERT INTO stead_redis_pending SELECT target.id, entry, consumer, delivered_ms, deliveries
        FROM stead_redis_groups source JOIN stead_redis_groups target USING (name)
        JOIN stead_redis_pending ON group_id = source.id WHERE source.key_id = ?1 AND target.key_id = ?2",
];

fn copy(store: &Store, args: &mut Args) -> Result {
    let (from, to, mut replace) = (args.bytes()?, args.bytes()?, false);
    while let Some(option) = args.option() {
        match option.as_str() {
            "replace" => replace = true,
            "db" if !args.is_empty() => return fail(ONE_DATABASE),
            _ => return fail(SYNTAX),
        }
    }
    if from == to {
        return fail("source and destination objects are the same");
    }
    let source = store.find(from)?;
    if !source.exists() || (!replace && store.find(to)?.exists()) {
        return Ok(false.into());
    }
    let target = store.replace(to, &source.kind)?;
    for sql in COPY_ROWS {
        store.execute(sql, (source.id, target.id))?;
    }
    crate::ranks::update(store, &target, source.size)?;
    Ok(true.into())
}
