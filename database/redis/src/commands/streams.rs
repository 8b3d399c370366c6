//! Streams.

use super::{Command, block, direction, members, read, write};
use crate::args::{Args, SYNTAX};
use crate::reply::{Reply, Result, fail, replies};
use crate::store::{Key, Store};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub const STREAM: &str = "stream";

pub const COMMANDS: &[Command] = &[
    write("xadd", -5, add),
    write("xdel", -3, delete),
    write("xtrim", -4, trim),
    write("xsetid", -3, set_id),
    read("xlen", 2, |store, args| members::size(store, args, STREAM)),
    read("xrange", -4, |store, args| range(store, args, false)),
    read("xrevrange", -4, |store, args| range(store, args, true)),
    read("xread", -4, read_new),
];

/// An entry ID: milliseconds and a sequence number, both big-endian, so that IDs sort as bytes.
pub type Id = [u8; 16];

pub const FIRST: Id = [0; 16];
pub const LAST: Id = [u8::MAX; 16];
const INVALID_ID: &str = "Invalid stream ID specified as stream command argument";

fn join(ms: u64, sequence: u64) -> Id {
    (u128::from(ms) << 64 | u128::from(sequence)).to_be_bytes()
}

fn split(id: Id) -> (u64, u64) {
    let number = u128::from_be_bytes(id);
    ((number >> 64) as u64, number as u64)
}

/// The next or previous ID.
pub fn step(id: Id, distance: i128) -> Option<Id> {
    u128::from_be_bytes(id).checked_add_signed(distance).map(u128::to_be_bytes)
}

pub fn format_id(id: Id) -> String {
    let (ms, sequence) = split(id);
    format!("{ms}-{sequence}")
}

pub fn parse_id(text: &[u8], default_sequence: u64) -> Result<Id> {
    let parse = |text: &str| match text.split_once('-') {
        Some((ms, sequence)) => Some(join(ms.parse().ok()?, sequence.parse().ok()?)),
        None => Some(join(text.parse().ok()?, default_sequence)),
    };
    Ok(str::from_utf8(text).ok().and_then(parse).ok_or(INVALID_ID)?)
}

/// Parses one end of a range to an inclusive bound.
pub fn parse_bound(text: &[u8], upper: bool) -> Result<Id> {
    let (sequence, inward) = if upper { (u64::MAX, -1) } else { (0, 1) };
    match text {
        b"-" => Ok(FIRST),
        b"+" => Ok(LAST),
        [b'(', id @ ..] => Ok(step(parse_id(id, sequence)?, inward).ok_or(INVALID_ID)?),
        id => parse_id(id, sequence),
    }
}

/// Stream metadata, which outlives deleted entries.
#[derive(Default, Serialize, Deserialize)]
pub struct Header {
    pub last: Id,
    pub max_deleted: Id,
    pub added: i64,
}

impl Header {
    pub fn load(store: &Store, key: &Key) -> Result<Self> {
        match store.row::<(Option<Vec<u8>>,)>("SELECT value FROM stead_redis_keys WHERE id = ?1", [key.id])? {
            Some((Some(bytes),)) => decode(&bytes),
            _ => Ok(Self::default()),
        }
    }

    pub fn save(&self, store: &Store, key: &Key) -> Result<()> {
        store
            .execute("UPDATE stead_redis_keys SET value = ?2 WHERE id = ?1", (key.id, encode(self)?))
            .map(drop)
    }

    fn next_id(&self, text: &[u8], now_ms: u64) -> Result<Id> {
        let following = step(self.last, 1).ok_or("The stream has exhausted the last possible ID")?;
        let id = match text.strip_suffix(b"-*") {
            _ if text == b"*" => following.max(join(now_ms, 0)),
            Some(ms) if !ms.contains(&b'-') => parse_id(ms, 0)?.max(following.min(parse_id(ms, u64::MAX)?)),
            _ => parse_id(text, 0)?,
        };
        match id > self.last {
            true => Ok(id),
            false => fail("The ID specified in XADD is equal or smaller than the target stream top item"),
        }
    }
}

fn encode(value: &(impl Serialize + ?Sized)) -> Result<Vec<u8>> {
    rmp_serde::to_vec(value).or_else(|error| fail(error.to_string()))
}

fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    rmp_serde::from_slice(bytes).or_else(|error| fail(format!("the stored stream is invalid: {error}")))
}

/// Up to `count` entries between two inclusive bounds, each with its fields. A negative count means all.
pub fn load(
    store: &Store,
    key: &Key,
    (low, high): (Id, Id),
    count: i64,
    descending: bool,
) -> Result<Vec<(Id, Vec<Bytes>)>> {
    let sql = format!(
        "SELECT entry, fields FROM stead_redis_streams WHERE key_id = ?1 AND entry BETWEEN ?2 AND ?3
            ORDER BY entry {} LIMIT ?4 + 0",
        direction(descending)
    );
    let rows: Vec<(Id, Vec<u8>)> = store.rows(&sql, (key.id, low, high, count))?;
    rows.into_iter().map(|(id, fields)| Ok((id, decode(&fields)?))).collect()
}

/// Like [`load`], with each entry's reply.
pub fn entries(
    store: &Store,
    key: &Key,
    bounds: (Id, Id),
    count: i64,
    descending: bool,
) -> Result<Vec<(Id, Reply)>> {
    let reply =
        |(id, fields)| (id, Reply::Array(replies![format_id(id), Reply::from_iter::<Vec<Bytes>>(fields)]));
    Ok(load(store, key, bounds, count, descending)?.into_iter().map(reply).collect())
}

/// Adds an entry. The caller must update the header and touch the key.
pub fn put(store: &Store, key: &Key, id: Id, fields: &[Bytes]) -> Result<()> {
    let sql = "INSERT INTO stead_redis_streams (key_id, entry, fields) VALUES (?1, ?2, ?3)";
    store.execute(sql, (key.id, id, encode(fields)?)).map(drop)
}

pub fn entries_after(store: &Store, key: &Key, id: Id, count: i64) -> Result<Vec<(Id, Reply)>> {
    step(id, 1).map_or(Ok(Vec::new()), |low| entries(store, key, (low, LAST), count, false))
}

/// The trimming options. Approximate trimming is exact here.
struct Trim {
    max_length: i64,
    min_id: Option<Id>,
    limit: i64,
}

impl Trim {
    fn parse(args: &mut Args) -> Result<Option<Self>> {
        let by_length = args.flag("maxlen");
        if !by_length && !args.flag("minid") {
            return Ok(None);
        }
        let approximate = !args.flag("=") && args.flag("~");
        let (max_length, min_id) = match by_length {
            true => (args.at_least(0)?, None),
            false => (0, Some(parse_id(args.bytes()?, 0)?)),
        };
        let limit = if approximate && args.flag("limit") { args.at_least(0)? } else { 0 };
        Ok(Some(Self { max_length, min_id, limit: if limit == 0 { i64::MAX } else { limit } }))
    }

    /// Deletes old entries from a stream of `size` entries, and returns their number.
    fn apply(&self, store: &Store, key: &Key, size: i64) -> Result<i64> {
        let sql = "DELETE FROM stead_redis_streams WHERE id IN
            (SELECT id FROM stead_redis_streams WHERE key_id = ?1 AND entry <= ?2 ORDER BY entry LIMIT ?3 + 0)";
        let newest = self.min_id.map_or(Some(LAST), |id| step(id, -1));
        store.execute(sql, (key.id, newest, (size - self.max_length).clamp(0, self.limit)))
    }
}

fn add(store: &Store, args: &mut Args) -> Result {
    let (name, early, trim) = (args.bytes()?, args.flag("nomkstream"), Trim::parse(args)?);
    let (must_exist, id, fields) = (early || args.flag("nomkstream"), args.bytes()?, args.pairs()?);
    let key = if must_exist { store.get(name, STREAM)? } else { store.open(name, STREAM)? };
    let mut header = Header::load(store, &key)?;
    (header.last, header.added) = (header.next_id(id, store.now_ms as u64)?, header.added.saturating_add(1));
    if !key.exists() {
        return Ok(Reply::Nil);
    }
    put(store, &key, header.last, fields.as_flattened())?;
    header.save(store, &key)?;
    let trimmed = trim.map_or(Ok(0), |trim| trim.apply(store, &key, key.size + 1))?;
    store.touch(&key, 1 - trimmed).map(|()| format_id(header.last).into())
}

fn set_id(store: &Store, args: &mut Args) -> Result {
    let (name, last) = (args.bytes()?, parse_id(args.bytes()?, 0)?);
    let (mut added, mut max_deleted) = (None, FIRST);
    while let Some(option) = args.option() {
        match option.as_str() {
            "entriesadded" => added = Some(args.at_least(0)?),
            "maxdeletedid" => max_deleted = parse_id(args.bytes()?, 0)?,
            _ => return fail(SYNTAX),
        }
    }
    if last < max_deleted {
        return fail("The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
    }
    let key = Some(store.get(name, STREAM)?).filter(Key::exists).ok_or("no such key")?;
    let old = Header::load(store, &key)?;
    if last < old.max_deleted || !entries_after(store, &key, last, 1)?.is_empty() {
        return fail(
            "The ID specified in XSETID is smaller than the target stream top item, or a deleted one",
        );
    }
    if added.is_some_and(|added| added < key.size) {
        return fail("The entries_added specified in XSETID is smaller than the target stream length");
    }
    let header = Header {
        last,
        max_deleted: if max_deleted == FIRST { old.max_deleted } else { max_deleted },
        added: added.unwrap_or(old.added),
    };
    header.save(store, &key)?;
    store.touch(&key, 0).map(|()| Reply::Ok)
}

fn trim(store: &Store, args: &mut Args) -> Result {
    let (key, trim) = (store.get(args.bytes()?, STREAM)?, Trim::parse(args)?.ok_or(SYNTAX)?);
    args.end()?;
    store.shrink(&key, trim.apply(store, &key, key.size)?)
}

fn delete(store: &Store, args: &mut Args) -> Result {
    let key = store.get(args.bytes()?, STREAM)?;
    let (mut header, mut deleted) = (Header::load(store, &key)?, 0);
    for id in args.rest() {
        let id = parse_id(id, 0)?;
        if store.execute("DELETE FROM stead_redis_streams WHERE key_id = ?1 AND entry = ?2", (key.id, id))?
            > 0
        {
            (header.max_deleted, deleted) = (header.max_deleted.max(id), deleted + 1);
        }
    }
    header.save(store, &key)?;
    store.shrink(&key, deleted)
}

fn range(store: &Store, args: &mut Args, descending: bool) -> Result {
    let (name, first, second) = (args.bytes()?, args.bytes()?, args.bytes()?);
    let (low, high) = if descending { (second, first) } else { (first, second) };
    let bounds = (parse_bound(low, false)?, parse_bound(high, true)?);
    let count = if args.flag("count") { args.integer()?.max(0) } else { -1 };
    args.end()?;
    match store.get(name, STREAM)? {
        key if key.exists() && count == 0 => Ok(Reply::NilArray),
        key => {
            Ok(entries(store, &key, bounds, count, descending)?.into_iter().map(|(_, entry)| entry).collect())
        }
    }
}

/// The arguments of XREAD and XREADGROUP.
#[derive(Default)]
pub struct Read<'a> {
    /// The group's name and the consumer's.
    pub group: &'a [Bytes],
    pub count: i64,
    pub timeout_ms: Option<u64>,
    pub no_ack: bool,
    pub keys: &'a [Bytes],
    pub ids: &'a [Bytes],
}

impl<'a> Read<'a> {
    pub fn parse(args: &mut Args<'a>) -> Result<Self> {
        let mut read = Self { count: -1, ..Self::default() };
        loop {
            match (args.option().ok_or(SYNTAX)?.as_str(), args.name) {
                ("count", _) => read.count = Some(args.integer()?).filter(|count| *count > 0).unwrap_or(-1),
                ("block", _) => read.timeout_ms = Some(args.at_least(0)? as u64),
                ("group", "xreadgroup") => read.group = args.take(2)?,
                ("noack", "xreadgroup") => read.no_ack = true,
                ("streams", _) => break,
                _ => return fail(SYNTAX),
            }
        }
        let pairs = args.pairs()?;
        (read.keys, read.ids) = pairs.as_flattened().split_at(pairs.len());
        Ok(read)
    }
}

fn read_new(store: &Store, args: &mut Args) -> Result {
    let read = Read::parse(args)?;
    let (mut streams, mut resolved) = (Vec::new(), Vec::new());
    for (name, id) in read.keys.iter().zip(read.ids) {
        let key = store.get(name, STREAM)?;
        let after = match &id[..] {
            b"$" | b"+" => Header::load(store, &key)?.last,
            id => parse_id(id, 0)?,
        };
        let found = match &id[..] {
            b"+" => entries(store, &key, (FIRST, LAST), 1, true)?,
            _ => entries_after(store, &key, after, read.count)?,
        };
        if !found.is_empty() {
            streams.extend([name.into(), found.into_iter().map(|(_, entry)| entry).collect()]);
        }
        resolved.push(format_id(after).into());
    }
    match streams.is_empty() {
        true => block(store, read.keys, None, read.timeout_ms, resolved),
        false => Ok(Reply::Streams(streams)),
    }
}
