//! Lists.

use super::{Command, MultiPop, Span, block, direction, members, read, timeout_ms, write};
use crate::args::{Args, SYNTAX};
use crate::reply::{Reply, Result, fail};
use crate::store::{Key, Store};
use crate::waiters::{self, Wanted};

const LIST: &str = "list";
const HEAD: bool = false;
const TAIL: bool = true;

pub const COMMANDS: &[Command] = &[
    write("lpush", -3, |store, args| push(store, &store.open(args.bytes()?, LIST)?, args.rest(), HEAD)),
    write("rpush", -3, |store, args| push(store, &store.open(args.bytes()?, LIST)?, args.rest(), TAIL)),
    write("lpushx", -3, |store, args| push(store, &store.get(args.bytes()?, LIST)?, args.rest(), HEAD)),
    write("rpushx", -3, |store, args| push(store, &store.get(args.bytes()?, LIST)?, args.rest(), TAIL)),
    write("lpop", -2, |store, args| pop(store, args, HEAD)),
    write("rpop", -2, |store, args| pop(store, args, TAIL)),
    write("blpop", -3, |store, args| pop_first(store, args, HEAD)),
    write("brpop", -3, |store, args| pop_first(store, args, TAIL)),
    write("lmpop", -4, pop_many),
    write("blmpop", -5, pop_many),
    write("lmove", 5, transfer),
    write("blmove", 6, transfer),
    write("rpoplpush", 3, transfer),
    write("brpoplpush", 4, transfer),
    write("lset", 4, set),
    write("linsert", 5, insert),
    write("lrem", 4, remove),
    write("ltrim", 4, trim),
    read("llen", 2, |store, args| members::size(store, args, LIST)),
    read("lindex", 3, |store, args| {
        Ok(at(store, &store.get(args.bytes()?, LIST)?, args)?.map(|row| row.1).into())
    }),
    read("lrange", 4, range),
    read("lpos", -3, positions),
];

/// A row id and a value.
type Element = (i64, Vec<u8>);

fn load(store: &Store, key: &Key, span: Span, from_tail: bool) -> Result<Vec<Element>> {
    span.load(key.size, from_tail, |offset, descending| {
        // SQLite prepares a statement again whenever a bare LIMIT parameter is bound.
        let sql = format!(
            "SELECT id, value FROM stead_redis_lists WHERE key_id = ?1 ORDER BY position {} LIMIT ?2 + 0 OFFSET ?3",
            direction(descending)
        );
        store.rows(&sql, (key.id, span.count, offset))
    })
}

pub fn all(store: &Store, key: &Key) -> Result<Vec<Vec<u8>>> {
    let elements = load(store, key, Span::new(key.size, 0, -1), HEAD)?;
    Ok(elements.into_iter().map(|(_, value)| value).collect())
}

/// Replaces `destination` with a list, and replies with its length.
pub fn save(store: &Store, destination: &[u8], values: &[impl AsRef<[u8]>]) -> Result {
    push(store, &store.replace(destination, LIST)?, values, TAIL)
}

fn put(store: &Store, key: &Key, position: i64, value: &[u8]) -> Result<i64> {
    let sql = "INSERT INTO stead_redis_lists (key_id, position, value) VALUES (?1, ?2, ?3)";
    store.execute(sql, (key.id, position, value))
}

fn push(store: &Store, key: &Key, values: &[impl AsRef<[u8]>], tail: bool) -> Result {
    if !key.exists() {
        return Ok(Reply::Integer(0));
    }
    let (end, step) = match tail {
        TAIL => (store.number("SELECT max(position) FROM stead_redis_lists WHERE key_id = ?1", [key.id])?, 1),
        HEAD => {
            (store.number("SELECT min(position) FROM stead_redis_lists WHERE key_id = ?1", [key.id])?, -1)
        }
    };
    for (value, distance) in values.iter().zip(1..) {
        put(store, key, end + step * distance, value.as_ref())?;
    }
    let added = values.len() as i64;
    store.touch(key, added).map(|()| (key.size + added).into())
}

/// Deletes the first `count` elements from one end, or only those equal to `value`. The caller must touch the key.
fn delete(store: &Store, key: &Key, count: i64, tail: bool, value: Option<&[u8]>) -> Result<i64> {
    let sql = format!(
        "DELETE FROM stead_redis_lists WHERE id IN (SELECT id FROM stead_redis_lists
            WHERE key_id = ?1 AND (?3 IS NULL OR value = ?3) ORDER BY position {} LIMIT ?2 + 0)",
        direction(tail)
    );
    store.execute(&sql, (key.id, count, value))
}

fn take(store: &Store, key: &Key, count: i64, tail: bool) -> Result<Vec<Vec<u8>>> {
    let elements = load(store, key, Span { offset: 0, count: count.min(key.size) }, tail)?;
    store.shrink(key, delete(store, key, count, tail, None)?)?;
    Ok(elements.into_iter().map(|(_, value)| value).collect())
}

fn pop(store: &Store, args: &mut Args, tail: bool) -> Result {
    let (name, count) = (args.bytes()?, args.optional(|args| args.at_least(0))?);
    args.end()?;
    let key = store.get(name, LIST)?;
    Ok(match count {
        None => take(store, &key, 1, tail)?.pop().into(),
        Some(_) if !key.exists() => Reply::NilArray,
        Some(count) => take(store, &key, count, tail)?.into_iter().collect(),
    })
}

fn pop_first(store: &Store, args: &mut Args, tail: bool) -> Result {
    MultiPop::single(args, tail)?
        .run(store, &Wanted::List, |key| Ok(vec![take(store, key, 1, tail)?.pop().into()]))
}

fn pop_many(store: &Store, args: &mut Args) -> Result {
    let pop = MultiPop::counted(args, "right", "left")?;
    pop.run(store, &Wanted::List, |key| {
        Ok(vec![take(store, key, pop.count, pop.descending)?.into_iter().collect()])
    })
}

fn transfer(store: &Store, args: &mut Args) -> Result {
    let names = args.take(2)?;
    let (from_tail, to_tail) = match args.name {
        "lmove" | "blmove" => (args.either("right", "left")?, args.either("right", "left")?),
        _ => (TAIL, HEAD),
    };
    let timeout = args.optional(|args| timeout_ms(args.bytes()?))?;
    let source = store.get(&names[0], LIST)?;
    let count = (source.exists() && waiters::may_take(store, &Wanted::List, &names[0], &source)?).into();
    let Some((_, value)) = load(store, &source, Span { offset: 0, count }, from_tail)?.pop() else {
        let wait = |_| block(store, &names[..1], Some(&Wanted::List), timeout, Vec::new());
        return timeout.map_or(Ok(Reply::Nil), wait);
    };
    // Pushing first keeps a rotated list from becoming empty and losing its expiry time.
    push(store, &store.open(&names[1], LIST)?, &[&value], to_tail)?;
    store.shrink(&store.get(&names[0], LIST)?, delete(store, &source, 1, from_tail, None)?)?;
    Ok(value.into())
}

/// The element at the index in the next argument.
fn at(store: &Store, key: &Key, args: &mut Args) -> Result<Option<Element>> {
    if !key.exists() {
        return Ok(None);
    }
    let index = args.integer()?;
    Ok(load(store, key, Span::new(key.size, index, index), HEAD)?.pop())
}

fn set(store: &Store, args: &mut Args) -> Result {
    let key = store.get(args.bytes()?, LIST)?;
    let (id, _) =
        at(store, &key, args)?.ok_or(if key.exists() { "index out of range" } else { "no such key" })?;
    store.execute("UPDATE stead_redis_lists SET value = ?2 WHERE id = ?1", (id, &args.bytes()?[..]))?;
    store.touch(&key, 0).map(|()| Reply::Ok)
}

fn insert(store: &Store, args: &mut Args) -> Result {
    let (name, after, pivot) = (args.bytes()?, args.either("after", "before")?, args.bytes()?);
    let key = store.get(name, LIST)?;
    let sql =
        "SELECT position + ?3 FROM stead_redis_lists WHERE key_id = ?1 AND value = ?2 ORDER BY position";
    let Some((position,)) = store.row(sql, (key.id, &pivot[..], after))? else {
        return Ok(Reply::Integer(-i64::from(key.exists())));
    };
    let sql = "UPDATE stead_redis_lists SET position = position + 1 WHERE key_id = ?1 AND position >= ?2";
    store.execute(sql, (key.id, position))?;
    store.touch(&key, put(store, &key, position, args.bytes()?)?).map(|()| (key.size + 1).into())
}

fn remove(store: &Store, args: &mut Args) -> Result {
    let (name, count, value) = (args.bytes()?, args.integer()?, args.bytes()?);
    let key = store.get(name, LIST)?;
    let limit = if count == 0 { key.size } else { count.saturating_abs() };
    store.shrink(&key, delete(store, &key, limit, count < 0, Some(value))?)
}

fn key_and_span(store: &Store, args: &mut Args) -> Result<(Key, Span)> {
    let (name, start, stop) = (args.bytes()?, args.integer()?, args.integer()?);
    let key = store.get(name, LIST)?;
    let span = Span::new(key.size, start, stop);
    Ok((key, span))
}

fn range(store: &Store, args: &mut Args) -> Result {
    let (key, span) = key_and_span(store, args)?;
    Ok(load(store, &key, span, HEAD)?.into_iter().map(|(_, value)| value).collect())
}

fn trim(store: &Store, args: &mut Args) -> Result {
    let (key, span) = key_and_span(store, args)?;
    delete(store, &key, span.offset, HEAD, None)?;
    delete(store, &key, key.size - span.offset - span.count, TAIL, None)?;
    store.shrink(&key, key.size - span.count).map(|_| Reply::Ok)
}

fn positions(store: &Store, args: &mut Args) -> Result {
    let (name, value) = (args.bytes()?, args.bytes()?);
    let (mut rank, mut count, mut limit) = (1, None, 0);
    while let Some(option) = args.option() {
        match option.as_str() {
            "rank" => rank = Some(args.integer()?).filter(|rank| *rank != 0).ok_or("RANK can't be zero")?,
            "count" => count = Some(args.at_least(0)?),
            "maxlen" => limit = args.at_least(0)?,
            _ => return fail(SYNTAX),
        }
    }
    let key = store.get(name, LIST)?;
    let sql = format!(
        "SELECT value = ?2 FROM stead_redis_lists WHERE key_id = ?1 ORDER BY position {}",
        direction(rank < 0)
    );
    let (mut found, mut visited, mut matches) = (Vec::new(), 0, 0);
    store.scan(&sql, (key.id, &value[..]), |(equal,): (bool,)| {
        matches += u64::from(equal);
        if equal && matches >= rank.unsigned_abs() {
            store.charge(0)?;
            found.push(if rank < 0 { key.size - 1 - visited } else { visited });
        }
        visited += 1;
        Ok(visited != limit && (found.is_empty() || found.len() as i64 != count.unwrap_or(1)))
    })?;
    Ok(if count.is_some() { found.into_iter().collect() } else { found.pop().into() })
}
