//! FUNCTION and FCALL. Libraries are rows of the database. Each call runs its library again in a new Lua
//! state.

use super::header::{Flags, Source};
use super::{Entry, invoke, run};
use crate::args::{Args, SYNTAX, printable};
use crate::commands::{self, Access, Command};
use crate::reply::{Fault, Reply, Result, fail, replies};
use crate::store::{Columns, Store};
use crate::{glob, limit, rdb};
use bytes::Bytes;
use stead_database::rusqlite::Params;

pub const COMMANDS: &[Command] = &[
    Command::new("fcall", -3, Access::Script, call),
    Command::new("fcall_ro", -3, Access::Read, call),
    Command::new("function", -2, Access::Script, manage),
];

const MAX_LIBRARY_BYTES: usize = 1 << 20;
/// The limit for all libraries and their descriptions, which lets one reply hold them.
const MAX_TOTAL_BYTES: i64 = 8 << 20;
const MAX_NAME_BYTES: usize = 256;

/// The tables exist once a library has been loaded.
fn query<T: Columns>(store: &Store, sql: &str, parameters: impl Params) -> Result<Vec<T>> {
    match store.has_table("stead_redis_functions")? {
        true => store.rows(sql, parameters),
        false => Ok(Vec::new()),
    }
}

fn call(store: &Store, args: &mut Args) -> Result {
    let sql = "SELECT f.name, flags, code FROM stead_redis_functions f
        JOIN stead_redis_libraries l ON l.name = library WHERE f.name = ?1";
    let found = query(store, sql, [String::from_utf8_lossy(args.bytes()?)])?.pop();
    let (name, flags, source): (String, String, Vec<u8>) = found.ok_or("Function not found")?;
    let (code, flags) = (Source::parse(&source, "name=")?.code, Flags::parse(flags.as_bytes())?);
    invoke(store, args, code, Entry::Function(&name), Some(flags))
}

fn manage(store: &Store, args: &mut Args) -> Result {
    let subcommand = args.option().ok_or(SYNTAX)?;
    if ["load", "restore", "delete", "flush"].contains(&subcommand.as_str()) {
        if !store.writable.get() {
            return Err(commands::read_only(&format!("function {subcommand}")));
        }
        if store.full.get() && ["load", "restore"].contains(&subcommand.as_str()) {
            return Err(limit::exceeded());
        }
        store.db.execute_batch(include_str!("functions.sql"))?;
    }
    let reply = match subcommand.as_str() {
        "load" => {
            let replace = args.len() > 1 && args.flag("replace");
            load(store, args.take(1)?, replace)?.pop().into()
        }
        "restore" => restore(store, args).map(|()| Reply::Ok)?,
        "delete" => match delete(store, &String::from_utf8_lossy(args.bytes()?))? {
            0 => return fail("Library not found"),
            _ => Reply::Ok,
        },
        "flush" => {
            args.optional(|args| args.either("sync", "async"))?;
            flush(store).map(|()| Reply::Ok)?
        }
        "list" => list(store, args)?,
        "dump" => {
            let sources = query(store, "SELECT code FROM stead_redis_libraries ORDER BY name", ())?;
            rdb::encode_libraries(sources.into_iter().map(|(source,)| source)).into()
        }
        "stats" => statistics(store)?,
        // The time limit ends a function instead.
        "kill" => return Err(Fault::Reply("NOTBUSY No scripts in execution right now.".into())),
        other => return args.unknown_subcommand(other),
    };
    args.end().map(|()| reply)
}

fn delete(store: &Store, name: &str) -> Result<i64> {
    store.execute("DELETE FROM stead_redis_libraries WHERE name = ?1", [name])
}

fn flush(store: &Store) -> Result<()> {
    store.execute("DELETE FROM stead_redis_libraries", ()).map(drop)
}

fn restore(store: &Store, args: &mut Args) -> Result<()> {
    let (sources, policy) = (rdb::decode_libraries(args.bytes()?)?, args.option());
    match policy.as_deref() {
        Some("flush") => flush(store)?,
        None | Some("append" | "replace") => {}
        Some(_) => return fail("the restore policy must be FLUSH, APPEND or REPLACE"),
    }
    load(store, &sources, policy.as_deref() == Some("replace")).map(drop)
}

fn checked_name(name: &[u8]) -> Result<String> {
    let valid = name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    match name.len() {
        1..=MAX_NAME_BYTES if valid => Ok(String::from_utf8_lossy(name).into_owned()),
        _ => fail(format!(
            "invalid name '{}': libraries and functions need 1 to 256 letters, digits or underscores",
            printable(name)
        )),
    }
}

/// Stores libraries, and returns their names.
fn load(store: &Store, sources: &[Bytes], replace: bool) -> Result<Vec<String>> {
    let mut libraries = Vec::new();
    // All old versions go first, because a function may have moved between two libraries.
    for source in sources {
        if source.len() > MAX_LIBRARY_BYTES {
            return fail("the library exceeds 1 MiB");
        }
        let Source { option, code } = Source::parse(source, "name=")?;
        let name = checked_name(option.ok_or("Missing library metadata: start with #!lua name=NAME")?)?;
        if replace {
            delete(store, &name)?;
        }
        libraries.push((name, code));
    }
    for ((name, code), source) in libraries.iter().zip(sources) {
        let sql = "INSERT OR IGNORE INTO stead_redis_libraries VALUES (?1, ?2)";
        if store.execute(sql, (name, &source[..]))? == 0 {
            return fail(format!("Library '{name}' already exists"));
        }
        match run(store, code, Entry::Registration, &[], &[])? {
            Reply::Array(functions) if !functions.is_empty() => {
                functions.iter().try_for_each(|function| register(store, name, function))?;
            }
            _ => return fail("No functions registered"),
        }
    }
    let sql = "SELECT (SELECT sum(length(code)) FROM stead_redis_libraries)
        + sum(256 + length(name) + coalesce(length(description), 0)) FROM stead_redis_functions";
    if store.number(sql, ())? > MAX_TOTAL_BYTES {
        return fail("the libraries of this database exceed 8 MiB");
    }
    Ok(libraries.into_iter().map(|(name, _)| name).collect())
}

/// `function` is a name, flags and an optional description, as the prelude returns them.
fn register(store: &Store, library: &str, function: &Reply) -> Result<()> {
    let text = |index: usize| match function {
        Reply::Array(fields) => match fields.get(index) {
            Some(Reply::Bulk(text)) => Some(&text[..]),
            _ => None,
        },
        _ => None,
    };
    let name = checked_name(text(0).unwrap_or_default())?;
    let flags = Flags::parse(text(1).unwrap_or_default())?.names().join(",");
    let sql = "INSERT OR IGNORE INTO stead_redis_functions VALUES (?1, ?2, ?3, ?4)";
    match store.execute(sql, (&name, library, text(2), flags))? {
        0 => fail(format!("Function {name} already exists")),
        _ => Ok(()),
    }
}

fn list(store: &Store, args: &mut Args) -> Result {
    let (mut pattern, mut with_code) = (None, false);
    while let Some(option) = args.option() {
        match option.as_str() {
            "withcode" if !with_code => with_code = true,
            "libraryname" if pattern.is_none() => {
                pattern = Some(glob::checked(args.bytes()?)?.to_ascii_lowercase())
            }
            _ => return fail(SYNTAX),
        }
    }
    let function = |(name, description, flags): (String, Option<Vec<u8>>, String)| {
        let flags = flags.split_terminator(',').map(|flag| Reply::Status(flag.into()));
        Reply::Map(replies!["name", name, "description", description, "flags", Reply::Set(flags.collect())])
    };
    let library = |(name, code): (String, Vec<u8>)| {
        let sql =
            "SELECT name, description, flags FROM stead_redis_functions WHERE library = ?1 ORDER BY name";
        let functions: Reply = store.rows(sql, [&name])?.into_iter().map(function).collect();
        let mut fields = replies!["library_name", name, "engine", "LUA", "functions", functions];
        if with_code {
            fields.extend(replies!["library_code", code]);
        }
        Ok(Reply::Map(fields))
    };
    let wanted = |(name, _): &(String, _)| {
        let name = name.to_ascii_lowercase();
        pattern.as_ref().is_none_or(|pattern| glob::matches(pattern, name.as_bytes()))
    };
    let all = query(store, "SELECT name, code FROM stead_redis_libraries ORDER BY name", ())?;
    all.into_iter().filter(wanted).map(library).collect()
}

fn statistics(store: &Store) -> Result {
    let sql = "SELECT count(DISTINCT library), count(*) FROM stead_redis_functions";
    let (libraries, functions): (i64, i64) = query(store, sql, ())?.pop().unwrap_or_default();
    let counts = Reply::Map(replies!["libraries_count", libraries, "functions_count", functions]);
    let engines = Reply::Map(replies!["LUA", counts]);
    Ok(Reply::Map(replies!["running_script", Reply::Nil, "engines", engines]))
}
