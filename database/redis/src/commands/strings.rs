//! Strings and counters.

use super::keys::expiry;
use super::{Access, Command, Span, read, write};
use crate::args::{self, Args, NOT_INTEGER, SYNTAX};
use crate::reply::{Fault, Reply, Result, fail};
use crate::store::{Store, check_key, wrong_type};
use bytes::Bytes;

/// Leaves room for the key in a database row, and for the framing in a request.
const MAX_STRING_BYTES: usize = 15 << 20;

pub const COMMANDS: &[Command] = &[
    read("get", 2, get_and_cache),
    read("mget", -2, mget),
    read("strlen", 2, |store, args| Ok(get(store, args.bytes()?)?.map_or(0, |value| value.len()).into())),
    read("getrange", 4, getrange),
    read("substr", 4, getrange),
    Command::new("set", -3, Access::AtomicWrite, set),
    write("setex", 4, |store, args| setex(store, args, "ex")),
    write("psetex", 4, |store, args| setex(store, args, "px")),
    write("setnx", 3, msetnx),
    write("mset", -3, |store, args| mset(store, args.pairs()?).map(|()| Reply::Ok)),
    write("msetnx", -3, msetnx),
    write("getset", 3, getset),
    write("getdel", 2, getdel),
    write("getex", -2, getex),
    write("append", 3, append),
    write("setrange", 4, setrange),
    write("incr", 2, |store, args| increment(store, args.bytes()?, 1)),
    write("decr", 2, |store, args| increment(store, args.bytes()?, -1)),
    write("incrby", 3, |store, args| increment(store, args.bytes()?, args.integer()?)),
    write("decrby", 3, |store, args| {
        increment(store, args.bytes()?, args.integer()?.checked_neg().ok_or(OVERFLOW)?)
    }),
    write("incrbyfloat", 3, |store, args| update(store, args.bytes()?, |old| add_float(old, args.float()?))),
];

const OVERFLOW: &str = "increment or decrement would overflow";

/// A new value, and the reply.
pub type Update = Result<(Vec<u8>, Reply)>;

pub fn get(store: &Store, name: &[u8]) -> Result<Option<Vec<u8>>> {
    Ok(get_with_expiry(store, name)?.map(|(value, _)| value))
}

fn get_and_cache(store: &Store, args: &mut Args) -> Result {
    let name = args.bytes()?;
    let found = get_with_expiry(store, name)?.map(|(value, expires_ms)| (Bytes::from(value), expires_ms));
    store.cache(name, found.clone());
    Ok(found.map(|(value, _)| value).into())
}

fn get_with_expiry(store: &Store, name: &[u8]) -> Result<Option<(Vec<u8>, Option<i64>)>> {
    if let Some(entry) = store.db.memtable_entry(name) {
        let is_alive = entry.expires_ms.is_none_or(|at| at > store.now_ms);
        if is_alive {
            store.record_access(name);
        }
        return Ok(is_alive.then(|| (entry.value.to_vec(), entry.expires_ms)));
    }
    let sql = "SELECT type = 'string', value, expires_ms FROM stead_redis_keys
        WHERE key = ?1 AND (expires_ms IS NULL OR expires_ms > ?2)";
    match store.row(sql, (name, store.now_ms))? {
        Some((false, _, _)) => Err(wrong_type()),
        Some((true, value, expires_ms)) => {
            store.record_access(name);
            Ok(Option::map(value, |value| (value, expires_ms)))
        }
        None => Ok(None),
    }
}

pub fn put(store: &Store, name: &[u8], value: &[u8], expires_ms: Option<i64>) -> Result<()> {
    check_key(name)?;
    check_length(value.len())?;
    let upsert = || store.execute(stead_database::PUT_STRING, (name, value, expires_ms));
    if upsert()? == 0 {
        store.atomically(|| store.replace(name, "string").and_then(|_| upsert()))?;
    }
    store.record_access(name);
    Ok(())
}

pub fn check_length(length: usize) -> Result<()> {
    match length {
        ..=MAX_STRING_BYTES => Ok(()),
        _ => fail("the string exceeds 15 MiB"),
    }
}

/// Replaces a value, and keeps its expiry time.
pub fn update(store: &Store, name: &[u8], change: impl FnOnce(Option<Vec<u8>>) -> Update) -> Result {
    let (value, reply) = change(get(store, name)?)?;
    put(store, name, &value, store.find(name)?.expires_ms).map(|()| reply)
}

fn set(store: &Store, args: &mut Args) -> Result {
    let (name, value) = (args.bytes()?, args.bytes()?);
    let (mut must_exist, mut returns_old, mut expires_ms) = (None, false, None);
    while let Some(option) = args.option() {
        match option.as_str() {
            "nx" if must_exist != Some(true) => must_exist = Some(false),
            "xx" if must_exist != Some(false) => must_exist = Some(true),
            "get" => returns_old = true,
            "keepttl" if expires_ms.is_none() => expires_ms = Some(store.find(name)?.expires_ms),
            unit if expires_ms.is_none() => expires_ms = Some(Some(future_expiry(store, args, unit)?)),
            _ => return fail(SYNTAX),
        }
    }
    let old = returns_old.then(|| get(store, name)).transpose()?;
    let applies = must_exist.is_none() || must_exist == Some(store.find(name)?.exists());
    if applies {
        put(store, name, value, expires_ms.flatten())?;
    }
    Ok(old.map_or(applies.then_some(Reply::Ok).into(), Reply::from))
}

fn future_expiry(store: &Store, args: &mut Args, unit: &str) -> Result<i64> {
    match args.integer()? {
        ..=0 => fail(format!("invalid expire time in '{}' command", args.name)),
        amount => expiry(store.now_ms, amount, unit),
    }
}

fn setex(store: &Store, args: &mut Args, unit: &str) -> Result {
    let (name, expires_ms) = (args.bytes()?, future_expiry(store, args, unit)?);
    put(store, name, args.bytes()?, Some(expires_ms)).map(|()| Reply::Ok)
}

fn mget(store: &Store, args: &mut Args) -> Result {
    let load = |name: &bytes::Bytes| match get(store, name) {
        Ok(value) => store.charge(value.as_ref().map_or(0, Vec::len)).map(|()| value),
        Err(Fault::Reply(_)) => Ok(None),
        Err(error) => Err(error),
    };
    args.rest().iter().map(load).collect()
}

fn mset(store: &Store, pairs: &[[bytes::Bytes; 2]]) -> Result<()> {
    pairs.iter().try_for_each(|[name, value]| put(store, name, value, None))
}

fn msetnx(store: &Store, args: &mut Args) -> Result {
    let pairs = args.pairs()?;
    for [name, _] in pairs {
        if store.find(name)?.exists() {
            return Ok(false.into());
        }
    }
    mset(store, pairs).map(|()| true.into())
}

fn getset(store: &Store, args: &mut Args) -> Result {
    let name = args.bytes()?;
    let old = get(store, name)?;
    put(store, name, args.bytes()?, None).map(|()| old.into())
}

fn getdel(store: &Store, args: &mut Args) -> Result {
    let name = args.bytes()?;
    let old = get(store, name)?;
    store.remove(name).map(|()| old.into())
}

fn getex(store: &Store, args: &mut Args) -> Result {
    let name = args.bytes()?;
    let key = store.get(name, "string")?;
    let value = get(store, name)?;
    match args.option().as_deref() {
        None => {}
        Some("persist") => store.set_expiry(&key, None)?,
        Some(unit) => store.set_expiry(&key, Some(future_expiry(store, args, unit)?))?,
    }
    args.end().map(|()| value.into())
}

fn getrange(store: &Store, args: &mut Args) -> Result {
    let (name, start, stop) = (args.bytes()?, args.integer()?, args.integer()?);
    let value = get(store, name)?.unwrap_or_default();
    let size = value.len() as i64;
    // Unlike in lists, an end before the first byte selects the first byte.
    let span = Span::new(size, start, if start < 0 && start > stop { stop } else { stop.max(-size) });
    Ok(value[span.offset as usize..][..span.count as usize].to_vec().into())
}

fn append(store: &Store, args: &mut Args) -> Result {
    update(store, args.bytes()?, |old| {
        let value = [&old.unwrap_or_default()[..], args.bytes()?].concat();
        let length = value.len();
        Ok((value, length.into()))
    })
}

fn setrange(store: &Store, args: &mut Args) -> Result {
    let (name, offset, patch) = (args.bytes()?, args.at_least(0)? as usize, args.bytes()?);
    if patch.is_empty() {
        return Ok(get(store, name)?.map_or(0, |value| value.len()).into());
    }
    update(store, name, |old| {
        let (mut value, end) = (old.unwrap_or_default(), offset.saturating_add(patch.len()));
        let length = value.len().max(end);
        check_length(length)?;
        value.resize(length, 0);
        value[offset..end].copy_from_slice(patch);
        Ok((value, length.into()))
    })
}

fn increment(store: &Store, name: &[u8], amount: i64) -> Result {
    update(store, name, |old| add_integer(old, amount))
}

pub fn add_integer(old: Option<Vec<u8>>, amount: i64) -> Update {
    let old = old.map_or(Some(0), |text| args::integer(&text)).ok_or(NOT_INTEGER)?;
    let sum = old.checked_add(amount).ok_or(OVERFLOW)?;
    Ok((sum.to_string().into(), sum.into()))
}

pub fn add_float(old: Option<Vec<u8>>, amount: f64) -> Update {
    let old = old.map_or(Ok(0.0), |text| args::float(&text))?;
    if !(old + amount).is_finite() {
        return fail("increment would produce NaN or Infinity");
    }
    // Rounding to the operands' decimal places makes 0.1 + 0.2 equal 0.3, as Redis's extended precision does.
    let decimals = |number: f64| number.to_string().split_once('.').map_or(0, |(_, digits)| digits.len());
    let rounded = format!("{:.*}", decimals(old).max(decimals(amount)), old + amount);
    let sum = (args::float(rounded.as_bytes())? + 0.0).to_string();
    Ok((sum.clone().into(), sum.into()))
}
