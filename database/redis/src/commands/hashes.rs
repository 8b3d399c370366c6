//! Hashes.

use super::members::{self, Member};
use super::strings::{Update, add_float, add_integer};
use super::{Command, read, write};
use crate::args::Args;
use crate::reply::{Reply, Result};
use crate::store::{Key, Store};

const HASH: &str = "hash";

pub const COMMANDS: &[Command] = &[
    write("hset", -4, set),
    write("hmset", -4, |store, args| set(store, args).map(|_| Reply::Ok)),
    write("hsetnx", 4, set_if_missing),
    write("hdel", -3, |store, args| members::delete(store, args, HASH)),
    write("hincrby", 4, |store, args| update(store, args, Args::integer, add_integer)),
    write("hincrbyfloat", 4, |store, args| update(store, args, Args::float, add_float)),
    read("hget", 3, |store, args| Ok(field(store, args)?.into())),
    read("hstrlen", 3, |store, args| Ok(field(store, args)?.map_or(0, |value| value.len()).into())),
    read("hmget", -3, get_many),
    read("hexists", 3, |store, args| members::contains(store, args, HASH)),
    read("hlen", 2, |store, args| members::size(store, args, HASH)),
    read("hkeys", 2, |store, args| Ok(all(store, args)?.map(|(name, ..)| name).collect())),
    read("hvals", 2, |store, args| Ok(all(store, args)?.map(|(.., value)| value).collect())),
    read("hgetall", 2, get_all),
    read("hscan", -3, |store, args| members::scan(store, args, HASH)),
    read("hrandfield", -2, |store, args| members::random(store, args, HASH, Some("withvalues"))),
];

pub fn get(store: &Store, key: &Key, name: &[u8]) -> Result<Option<Vec<u8>>> {
    let sql = "SELECT value FROM stead_redis_members WHERE key_id = ?1 AND name = ?2";
    Ok(store.rows(sql, (key.id, name))?.pop().map(|(value,)| value))
}

fn field(store: &Store, args: &mut Args) -> Result<Option<Vec<u8>>> {
    get(store, &store.get(args.bytes()?, HASH)?, args.bytes()?)
}

fn get_many(store: &Store, args: &mut Args) -> Result {
    let key = store.get(args.bytes()?, HASH)?;
    args.rest().iter().map(|name| get(store, &key, name)).collect()
}

fn all(store: &Store, args: &mut Args) -> Result<std::vec::IntoIter<Member>> {
    members::all(store, &store.get(args.bytes()?, HASH)?).map(Vec::into_iter)
}

fn get_all(store: &Store, args: &mut Args) -> Result {
    Ok(Reply::Map(all(store, args)?.flat_map(|(name, _, value)| [name.into(), value.into()]).collect()))
}

fn set(store: &Store, args: &mut Args) -> Result {
    let (name, pairs) = (args.bytes()?, args.pairs()?);
    let key = store.open(name, HASH)?;
    let added = pairs.iter().map(|[name, value]| members::put(store, &key, name, None, Some(value)));
    let added = added.sum::<Result<i64>>()?;
    store.touch(&key, added).map(|()| added.into())
}

fn set_if_missing(store: &Store, args: &mut Args) -> Result {
    let (key, name) = (store.open(args.bytes()?, HASH)?, args.bytes()?);
    let missing = members::score(store, &key, name)?.is_none();
    if missing {
        store.touch(&key, members::put(store, &key, name, None, Some(args.bytes()?))?)?;
    }
    Ok(missing.into())
}

fn update<'a, T>(
    store: &Store,
    args: &mut Args<'a>,
    parse: fn(&mut Args<'a>) -> Result<T>,
    add: fn(Option<Vec<u8>>, T) -> Update,
) -> Result {
    let (key, name, amount) = (args.bytes()?, args.bytes()?, parse(args)?);
    let key = store.open(key, HASH)?;
    let (value, reply) = add(get(store, &key, name)?, amount)?;
    store.touch(&key, members::put(store, &key, name, None, Some(&value))?).map(|()| reply)
}
