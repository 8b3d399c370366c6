//! Sets.

use super::members::{self, Combination};
use super::{Command, read, write};
use crate::args::Args;
use crate::reply::{Reply, Result};
use crate::store::Store;
use bytes::Bytes;

const SET: &str = "set";

pub const COMMANDS: &[Command] = &[
    write("sadd", -3, |store, args| add(store, args.bytes()?, args.rest())),
    write("srem", -3, |store, args| members::delete(store, args, SET)),
    write("spop", -2, pop),
    write("smove", 4, transfer),
    read("scard", 2, |store, args| members::size(store, args, SET)),
    read("sismember", 3, |store, args| members::contains(store, args, SET)),
    read("smismember", -3, contains_many),
    read("smembers", 2, combine),
    read("srandmember", -2, |store, args| members::random(store, args, SET, None)),
    read("sscan", -3, |store, args| members::scan(store, args, SET)),
    read("sunion", -2, combine),
    read("sinter", -2, combine),
    read("sdiff", -2, combine),
    read("sintercard", -3, members::intersection_size),
    write("sunionstore", -3, combine_into),
    write("sinterstore", -3, combine_into),
    write("sdiffstore", -3, combine_into),
];

fn add(store: &Store, name: &[u8], names: &[Bytes]) -> Result {
    let key = store.open(name, SET)?;
    let added = names.iter().map(|name| members::put(store, &key, name, None, None)).sum::<Result<i64>>()?;
    if added > 0 {
        store.touch(&key, added)?;
    }
    Ok(added.into())
}

fn pop(store: &Store, args: &mut Args) -> Result {
    let (name, count) = (args.bytes()?, args.optional(|args| args.at_least(0))?);
    args.end()?;
    let key = store.get(name, SET)?;
    let popped = members::sample(store, &key, count.unwrap_or(1))?;
    members::remove(store, &key, popped.iter().map(|member| &member.0))?;
    let mut names = popped.into_iter().map(|member| Reply::from(member.0));
    Ok(if count.is_some() { Reply::Set(names.collect()) } else { names.next().into() })
}

fn transfer(store: &Store, args: &mut Args) -> Result {
    let (source, destination, member) = (store.get(args.bytes()?, SET)?, args.bytes()?, args.rest());
    if source.exists() && store.get(destination, SET)?.id == source.id {
        return Ok(members::score(store, &source, &member[0])?.is_some().into());
    }
    let removed = members::remove(store, &source, member)?;
    if removed == Reply::Integer(1) {
        add(store, destination, member)?;
    }
    Ok(removed)
}

fn contains_many(store: &Store, args: &mut Args) -> Result {
    let key = store.get(args.bytes()?, SET)?;
    args.rest().iter().map(|name| Ok(members::score(store, &key, name)?.is_some())).collect()
}

fn combine(store: &Store, args: &mut Args) -> Result {
    let members = Combination::new(store, args.name, args.rest())?.evaluate(store)?;
    Ok(Reply::Set(members.into_keys().map(Reply::from).collect()))
}

fn combine_into(store: &Store, args: &mut Args) -> Result {
    let destination = args.bytes()?;
    members::save(store, destination, SET, Combination::new(store, args.name, args.rest())?.evaluate(store)?)
}
