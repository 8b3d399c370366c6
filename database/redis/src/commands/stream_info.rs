//! XINFO. A group's lag is counted, so it is always exact, and the number of read entries is derived from it.

use super::consumer_groups::{Group, Pending};
use super::streams::{FIRST, Header, Id, LAST, STREAM, entries, format_id};
use super::{Command, read};
use crate::args::{Args, SYNTAX};
use crate::reply::{Reply, Result, replies};
use crate::store::{Key, Store};

pub const COMMANDS: &[Command] = &[read("xinfo", -3, info)];

/// A group's name, last delivered ID, and numbers of consumers, pending entries and undelivered entries.
type GroupRow = (Vec<u8>, Id, i64, i64, i64);
/// A consumer's name, number of pending entries, last request and last delivery.
type ConsumerRow = (Vec<u8>, i64, i64, Option<i64>);

fn groups(store: &Store, key: &Key) -> Result<Vec<GroupRow>> {
    let sql = "SELECT name, last_entry, (SELECT count(*) FROM stead_redis_consumers WHERE group_id = g.id),
            (SELECT count(*) FROM stead_redis_pending WHERE group_id = g.id),
            (SELECT count(*) FROM stead_redis_streams WHERE key_id = ?1 AND entry > g.last_entry)
        FROM stead_redis_groups g WHERE key_id = ?1 ORDER BY name";
    store.rows(sql, [key.id])
}

fn consumers(store: &Store, group: &Group) -> Result<Vec<ConsumerRow>> {
    let sql =
        "SELECT name, (SELECT count(*) FROM stead_redis_pending WHERE group_id = ?1 AND consumer = name),
            seen_ms, active_ms
        FROM stead_redis_consumers WHERE group_id = ?1 ORDER BY name";
    store.rows(sql, [group.id])
}

#[rustfmt::skip]
fn info(store: &Store, args: &mut Args) -> Result {
    let (subcommand, stream) = (args.option().ok_or(SYNTAX)?, args.bytes()?);
    let key = Some(store.get(stream, STREAM)?).filter(Key::exists).ok_or("no such key")?;
    let header = Header::load(store, &key)?;
    let reply = match subcommand.as_str() {
        "stream" => describe_stream(store, args, stream, &key, &header)?,
        "groups" => {
            let reply = |(name, last, consumers, pending, lag): GroupRow| Reply::Map(replies![
                "name", name, "consumers", consumers, "pending", pending,
                "last-delivered-id", format_id(last), "entries-read", header.added - lag, "lag", lag,
            ]);
            groups(store, &key)?.into_iter().map(reply).collect()
        }
        "consumers" => {
            let reply = |(name, pending, seen_ms, active_ms): ConsumerRow| Reply::Map(replies![
                "name", name, "pending", pending, "idle", store.now_ms - seen_ms,
                "inactive", active_ms.map_or(-1, |active_ms| store.now_ms - active_ms),
            ]);
            consumers(store, &Group::get(store, stream, args.bytes()?)?)?.into_iter().map(reply).collect()
        }
        other => return args.unknown_subcommand(other),
    };
    args.end().map(|()| reply)
}

#[rustfmt::skip]
fn describe_stream(store: &Store, args: &mut Args, stream: &[u8], key: &Key, header: &Header) -> Result {
    let load = |count, descending| entries(store, key, (FIRST, LAST), count, descending);
    let (first_id, first) = load(1, false)?.pop().unzip();
    let mut fields = replies![
        "length", key.size, "last-generated-id", format_id(header.last),
        "max-deleted-entry-id", format_id(header.max_deleted), "entries-added", header.added,
        "recorded-first-entry-id", format_id(first_id.unwrap_or(FIRST)),
    ];
    if !args.flag("full") {
        let groups = store.number("SELECT count(*) FROM stead_redis_groups WHERE key_id = ?1", [key.id])?;
        let last = load(1, true)?.pop().map(|(_, entry)| entry);
        fields.extend(replies!["groups", groups, "first-entry", first, "last-entry", last]);
        return Ok(Reply::Map(fields));
    }
    let count = match args.flag("count").then(|| args.integer()).transpose()? {
        Some(0) => -1,
        Some(count @ 1..) => count,
        _ => 10,
    };
    let entries: Reply = load(count, false)?.into_iter().map(|(_, entry)| entry).collect();
    let describe = |row| describe_group(store, stream, header, row, count);
    let groups = groups(store, key)?.into_iter().map(describe).collect::<Result>()?;
    fields.extend(replies!["entries", entries, "groups", groups]);
    Ok(Reply::Map(fields))
}

#[rustfmt::skip]
fn describe_group(store: &Store, stream: &[u8], header: &Header, row: GroupRow, count: i64) -> Result {
    let (name, last, _, pending_count, lag) = row;
    let group = Group::get(store, stream, &name)?;
    let pending = |owner: Option<&[u8]>| {
        let reply = |(id, consumer, delivered_ms, deliveries): Pending| Reply::Array(match owner {
            Some(_) => replies![format_id(id), delivered_ms, deliveries],
            None => replies![format_id(id), consumer, delivered_ms, deliveries],
        });
        Result::Ok(Reply::from_iter(group.pending((FIRST, LAST), owner, 0, count)?.into_iter().map(reply)))
    };
    let consumer = |(name, pending_count, seen_ms, active_ms): ConsumerRow| Ok(Reply::Map(replies![
        "name", name.clone(), "seen-time", seen_ms, "active-time", active_ms.unwrap_or(-1),
        "pel-count", pending_count, "pending", pending(Some(&name))?,
    ]));
    let consumers = consumers(store, &group)?.into_iter().map(consumer).collect::<Result>()?;
    Ok(Reply::Map(replies![
        "name", name, "last-delivered-id", format_id(last), "entries-read", header.added - lag, "lag", lag,
        "pel-count", pending_count, "pending", pending(None)?, "consumers", consumers,
    ]))
}
