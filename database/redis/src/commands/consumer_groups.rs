//! Consumer groups of streams.

use super::streams::{
    FIRST, Header, Id, LAST, Read, STREAM, entries, entries_after, format_id, parse_bound, parse_id,
};
use super::{Command, block, read, write};
use crate::args::{Args, SYNTAX, printable};
use crate::reply::{Fault, Reply, Result, fail, replies};
use crate::store::{Key, Store};
use crate::waiters::{self, Wanted};

pub const COMMANDS: &[Command] = &[
    write("xgroup", -4, manage),
    write("xreadgroup", -7, read_group),
    write("xack", -4, acknowledge),
    write("xclaim", -6, claim),
    write("xautoclaim", -6, claim_idle),
    read("xpending", -3, pending),
];

/// An entry, its consumer, the time of its last delivery, and the number of deliveries.
pub type Pending = (Id, Vec<u8>, i64, i64);

pub struct Group<'a> {
    store: &'a Store<'a>,
    key: Key,
    pub id: i64,
    last: Id,
}

impl<'a> Group<'a> {
    fn find(store: &'a Store<'a>, key: &[u8], name: &[u8]) -> Result<Option<Self>> {
        let key = store.get(key, STREAM)?;
        let sql = "SELECT id, last_entry FROM stead_redis_groups WHERE key_id = ?1 AND name = ?2";
        Ok(store.row(sql, (key.id, name))?.map(|(id, last)| Self { store, key, id, last }))
    }

    pub fn get(store: &'a Store<'a>, key: &[u8], name: &[u8]) -> Result<Self> {
        Self::find(store, key, name)?.ok_or_else(|| {
            let (key, name) = (printable(key), printable(name));
            Fault::Reply(format!("NOGROUP No such key '{key}' or consumer group '{name}'"))
        })
    }

    fn set_last(&self, id: Id) -> Result<i64> {
        self.store.execute("UPDATE stead_redis_groups SET last_entry = ?2 WHERE id = ?1", (self.id, id))
    }

    /// Records a consumer's request, and creates the consumer if necessary. It is `active` if it received entries.
    fn seen(&self, consumer: &[u8], active: bool) -> Result<i64> {
        let sql = "INSERT INTO stead_redis_consumers VALUES (?1, ?2, ?3, ?4)
            ON CONFLICT DO UPDATE SET seen_ms = ?3, active_ms = coalesce(?4, active_ms)";
        self.store.execute(sql, (self.id, consumer, self.store.now_ms, active.then_some(self.store.now_ms)))
    }

    pub fn pending(
        &self,
        (low, high): (Id, Id),
        consumer: Option<&[u8]>,
        idle_ms: i64,
        count: i64,
    ) -> Result<Vec<Pending>> {
        let sql = "SELECT entry, consumer, delivered_ms, deliveries FROM stead_redis_pending
            WHERE group_id = ?1 AND entry BETWEEN ?2 AND ?3 AND (?4 IS NULL OR consumer = ?4) AND delivered_ms <= ?5
            ORDER BY entry LIMIT ?6 + 0";
        let latest = if idle_ms > 0 { self.store.now_ms - idle_ms } else { i64::MAX };
        self.store.rows(sql, (self.id, low, high, consumer, latest, count))
    }

    fn assign(&self, id: Id, consumer: &[u8], delivered_ms: i64, deliveries: i64) -> Result<i64> {
        let sql = "REPLACE INTO stead_redis_pending VALUES (?1, ?2, ?3, ?4, ?5)";
        self.store.execute(sql, (self.id, id, consumer, delivered_ms, deliveries))
    }

    fn acknowledge(&self, id: Id) -> Result<i64> {
        self.store
            .execute("DELETE FROM stead_redis_pending WHERE group_id = ?1 AND entry = ?2", (self.id, id))
    }

    fn entry(&self, id: Id) -> Result<Option<Reply>> {
        Ok(entries(self.store, &self.key, (id, id), 1, false)?.pop().map(|(_, entry)| entry))
    }

    fn deliver_new(&self, consumer: &[u8], read: &Read) -> Result<Vec<Reply>> {
        let found = entries_after(self.store, &self.key, self.last, read.count)?;
        for (id, _) in found.iter().filter(|_| !read.no_ack) {
            self.assign(*id, consumer, self.store.now_ms, 1)?;
        }
        if let Some((id, _)) = found.last() {
            self.set_last(*id)?;
        }
        Ok(found.into_iter().map(|(_, entry)| entry).collect())
    }

    fn deliver_again(&self, consumer: &[u8], after: Id, count: i64) -> Result {
        let low = super::streams::step(after, 1).unwrap_or(LAST);
        let deliver = |(id, _, _, deliveries): Pending| match self.entry(id)? {
            Some(entry) => {
                self.assign(id, consumer, self.store.now_ms, deliveries.saturating_add(1)).map(|_| entry)
            }
            None => Ok(Reply::Array(replies![format_id(id), Reply::NilArray])),
        };
        self.pending((low, LAST), Some(consumer), 0, count)?.into_iter().map(deliver).collect()
    }
}

fn manage(store: &Store, args: &mut Args) -> Result {
    let (subcommand, stream, name) = (args.option().ok_or(SYNTAX)?, args.bytes()?, &args.bytes()?[..]);
    let (argument, create) = (args.optional(Args::bytes)?.ok_or(SYNTAX), args.flag("mkstream"));
    if args.flag("entriesread") {
        args.at_least(-1)?;
    }
    args.end()?;
    let key = if create { store.open(stream, STREAM)? } else { store.get(stream, STREAM)? };
    if !key.exists() {
        return fail("The XGROUP subcommand requires the key to exist. XGROUP CREATE accepts MKSTREAM");
    }
    let position = || match &argument?[..] {
        b"$" => Ok(Header::load(store, &key)?.last),
        id => parse_id(id, 0),
    };
    let group = || Group::get(store, stream, name);
    // Touching the key wakes the group's blocked readers.
    match subcommand.as_str() {
        "create" => {
            let sql =
                "INSERT OR IGNORE INTO stead_redis_groups (key_id, name, last_entry) VALUES (?1, ?2, ?3)";
            match store.execute(sql, (key.id, name, position()?))? {
                0 => Err(Fault::Reply("BUSYGROUP Consumer Group name already exists".into())),
                _ => Ok(Reply::Ok),
            }
        }
        "setid" => store.touch(&key, 0).and(group()?.set_last(position()?)).map(|_| Reply::Ok),
        "destroy" => {
            store.touch(&key, 0)?;
            Ok(store
                .execute("DELETE FROM stead_redis_groups WHERE key_id = ?1 AND name = ?2", (key.id, name))?
                .into())
        }
        "createconsumer" => {
            let sql = "INSERT OR IGNORE INTO stead_redis_consumers VALUES (?1, ?2, ?3, NULL)";
            Ok(store.execute(sql, (group()?.id, &argument?[..], store.now_ms))?.into())
        }
        "delconsumer" => {
            let consumer = (group()?.id, &argument?[..]);
            store.execute("DELETE FROM stead_redis_consumers WHERE group_id = ?1 AND name = ?2", consumer)?;
            Ok(store
                .execute("DELETE FROM stead_redis_pending WHERE group_id = ?1 AND consumer = ?2", consumer)?
                .into())
        }
        other => args.unknown_subcommand(other),
    }
}

fn read_group(store: &Store, args: &mut Args) -> Result {
    let (read, mut streams) = (Read::parse(args)?, Vec::new());
    let [group, consumer] = read.group else {
        return fail("Missing GROUP option for XREADGROUP");
    };
    let wanted = Wanted::Group(group.clone());
    for (name, id) in read.keys.iter().zip(read.ids) {
        let group = Group::get(store, name, group)?;
        if id == ">" {
            let found =
                match read.timeout_ms.is_none() || waiters::may_take(store, &wanted, name, &group.key)? {
                    true => group.deliver_new(consumer, &read)?,
                    false => Vec::new(),
                };
            group.seen(consumer, !found.is_empty())?;
            if !found.is_empty() {
                streams.extend([name.into(), Reply::Array(found)]);
            }
        } else {
            group.seen(consumer, false)?;
            streams.extend([name.into(), group.deliver_again(consumer, parse_id(id, 0)?, read.count)?]);
        }
    }
    match streams.is_empty() {
        true => block(store, read.keys, Some(&wanted), read.timeout_ms, Vec::new()),
        false => Ok(Reply::Streams(streams)),
    }
}

fn acknowledge(store: &Store, args: &mut Args) -> Result {
    let Some(group) = Group::find(store, args.bytes()?, args.bytes()?)? else {
        return Ok(Reply::Integer(0));
    };
    Ok(args.rest().iter().map(|id| group.acknowledge(parse_id(id, 0)?)).sum::<Result<i64>>()?.into())
}

fn claim(store: &Store, args: &mut Args) -> Result {
    let (group, consumer, idle_ms) =
        (Group::get(store, args.bytes()?, args.bytes()?)?, args.bytes()?, args.integer()?);
    let (mut ids, mut delivered_ms, mut retries, mut force, mut only_ids) =
        (Vec::new(), store.now_ms, None, false, false);
    while let Some(option) = args.option() {
        match option.as_str() {
            "idle" => delivered_ms = store.now_ms.saturating_sub(args.integer()?),
            "time" => delivered_ms = args.integer()?,
            "retrycount" => retries = Some(args.at_least(0)?),
            "force" => force = true,
            "justid" => only_ids = true,
            "lastid" => _ = group.set_last(group.last.max(parse_id(args.bytes()?, 0)?))?,
            id => ids.push(parse_id(id.as_bytes(), 0)?),
        }
    }
    let mut claimed = Vec::new();
    for id in ids {
        let Some(entry) = group.entry(id)? else {
            group.acknowledge(id)?;
            continue;
        };
        let deliveries = match group.pending((id, id), None, 0, 1)?.pop() {
            Some((_, _, last_ms, deliveries)) if idle_ms <= 0 || store.now_ms - last_ms >= idle_ms => {
                deliveries
            }
            None if force => 1,
            _ => continue,
        };
        let deliveries = retries.unwrap_or(deliveries.saturating_add((!only_ids).into()));
        group.assign(id, consumer, delivered_ms.clamp(0, store.now_ms), deliveries)?;
        claimed.push(if only_ids { format_id(id).into() } else { entry });
    }
    group.seen(consumer, !claimed.is_empty()).map(|_| Reply::Array(claimed))
}

fn claim_idle(store: &Store, args: &mut Args) -> Result {
    let (stream, name, consumer, idle_ms) = (args.bytes()?, args.bytes()?, args.bytes()?, args.integer()?);
    let (start, early) = (parse_bound(args.bytes()?, false)?, args.flag("justid"));
    let count = if args.flag("count") { args.at_least(1)?.min(10_000) } else { 100 };
    let only_ids = early || args.flag("justid");
    args.end()?;
    let group = Group::get(store, stream, name)?;
    let (mut claimed, mut deleted, mut cursor) = (Vec::new(), Vec::new(), FIRST);
    // One call examines at most ten pending entries for each entry that it may claim.
    for ((id, _, last_ms, deliveries), examined) in
        group.pending((start, LAST), None, 0, count * 10 + 1)?.into_iter().zip(0..)
    {
        if examined == count * 10 || (claimed.len() + deleted.len()) as i64 == count {
            cursor = id;
            break;
        }
        match group.entry(id)? {
            None => deleted.push(group.acknowledge(id).map(|_| Reply::from(format_id(id)))?),
            Some(entry) if idle_ms <= 0 || store.now_ms - last_ms >= idle_ms => {
                group.assign(id, consumer, store.now_ms, deliveries.saturating_add((!only_ids).into()))?;
                claimed.push(if only_ids { format_id(id).into() } else { entry });
            }
            Some(_) => {}
        }
    }
    group.seen(consumer, !claimed.is_empty())?;
    Ok(Reply::Array(replies![format_id(cursor), Reply::Array(claimed), Reply::Array(deleted)]))
}

fn pending(store: &Store, args: &mut Args) -> Result {
    let (stream, name) = (args.bytes()?, args.bytes()?);
    if args.is_empty() {
        return pending_summary(&Group::get(store, stream, name)?);
    }
    let idle_ms = if args.flag("idle") { args.integer()? } else { 0 };
    let bounds = (parse_bound(args.bytes()?, false)?, parse_bound(args.bytes()?, true)?);
    let (count, consumer) = (args.integer()?.max(0), args.optional(Args::bytes)?);
    args.end()?;
    let pending =
        Group::get(store, stream, name)?.pending(bounds, consumer.map(|name| &name[..]), idle_ms, count)?;
    let reply = |(id, consumer, last_ms, deliveries): Pending| {
        Reply::Array(replies![format_id(id), consumer, (store.now_ms - last_ms).max(0), deliveries])
    };
    Ok(pending.into_iter().map(reply).collect())
}

fn pending_summary(group: &Group) -> Result {
    let sql = "SELECT consumer, count(*), min(entry), max(entry) FROM stead_redis_pending WHERE group_id = ?1
        GROUP BY consumer ORDER BY consumer";
    let rows: Vec<(Vec<u8>, i64, Id, Id)> = group.store.rows(sql, [group.id])?;
    let total: i64 = rows.iter().map(|row| row.1).sum();
    let (first, last) = (rows.iter().map(|row| row.2).min(), rows.iter().map(|row| row.3).max());
    let consumers = rows.into_iter().map(|(name, count, ..)| Reply::Array(replies![name, count.to_string()]));
    let consumers = if total == 0 { Reply::NilArray } else { consumers.collect() };
    Ok(Reply::Array(replies![total, first.map(format_id), last.map(format_id), consumers]))
}
