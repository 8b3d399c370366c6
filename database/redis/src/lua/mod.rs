//! Runs scripts and functions. Each call gets a new Lua 5.1 state, which has no access to the host and is
//! limited in memory and time.

mod codecs;
pub mod functions;
mod header;
pub mod pattern;

use crate::args::Args;
use crate::batch::isolate;
use crate::commands::{self, Access, Command};
use crate::reply::{Fault, Reply, Result, fail, format_double};
use crate::store::Store;
use bytes::Bytes;
use header::{Flags, Source};
use mlua::chunk::ChunkMode;
use mlua::{
    Function, HookTriggers, IntoLua, Lua, LuaOptions, LuaString, StdLib, Table, Value, Variadic, VmState,
};
use sha1::{Digest, Sha1};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const MAX_MEMORY_BYTES: usize = 64 << 20;
/// The nesting limit of replies, JSON and MessagePack.
const MAX_DEPTH: usize = 64;
/// The time is also checked at each call, because a library function can take milliseconds.
const INSTRUCTIONS_PER_CHECK: u32 = 200;

/// The client's node resolves the digests that it knows.
pub const COMMANDS: &[Command] = &[
    Command::new("eval", -3, Access::Script, eval),
    Command::new("eval_ro", -3, Access::Read, eval),
    Command::new("evalsha", -3, Access::Script, |_, _| Err(no_script())),
    Command::new("evalsha_ro", -3, Access::Read, |_, _| Err(no_script())),
];

pub fn no_script() -> Fault {
    Fault::Reply("NOSCRIPT No matching script. Please use EVAL.".into())
}

pub fn digest(source: &[u8]) -> String {
    hex::encode(Sha1::digest(source))
}

impl From<mlua::Error> for Fault {
    fn from(error: mlua::Error) -> Self {
        Self::Reply(format!("ERR {}", describe(&error)))
    }
}

/// The message, without a traceback.
fn describe(error: &mlua::Error) -> String {
    match error {
        mlua::Error::CallbackError { cause, .. } => describe(cause),
        mlua::Error::MemoryError(_) => "not enough memory".into(),
        mlua::Error::RuntimeError(message) => message.lines().next().unwrap_or_default().into(),
        mlua::Error::SyntaxError { message, .. } => format!("Error compiling script: {message}"),
        other => other.to_string(),
    }
}

fn compile(source: &[u8]) -> mlua::Result<(Lua, Function)> {
    let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
    lua.set_memory_limit(MAX_MEMORY_BYTES)?;
    // Lua 5.1 does not verify bytecode, so it must never load a client's.
    if source.starts_with(b"\x1b") {
        return Err(mlua::Error::runtime("binary chunks are not allowed"));
    }
    let script = lua.load(source).set_name("@user_script").set_mode(ChunkMode::Text).into_function()?;
    Ok((lua, script))
}

pub fn check_syntax(source: &[u8]) -> Result<()> {
    Ok(compile(Source::script(source)?.0).map(drop)?)
}

/// The operation to run on Lua code.
#[derive(Clone, Copy)]
enum Entry<'a> {
    Script,
    /// Runs a library, and returns the functions that it registers.
    Registration,
    /// Runs a library, and then calls this function.
    Function(&'a str),
}

fn eval(store: &Store, args: &mut Args) -> Result {
    let (code, flags) = Source::script(args.bytes()?)?;
    invoke(store, args, code, Entry::Script, flags)
}

/// Runs code with the arguments `numkeys key... argument...`. Code that declares flags is checked before it
/// starts.
fn invoke(store: &Store, args: &mut Args, code: &[u8], entry: Entry, flags: Option<Flags>) -> Result {
    let count = args.at_least(0)?;
    let keys = args.take(count as usize).or(fail("Number of keys can't be greater than number of args"))?;
    let (writable, full) = (store.writable.get(), store.full.get());
    let read_only = args.name.ends_with("_ro");
    match flags.filter(|flags| !flags.read_only()) {
        Some(_) if read_only => return fail("Can not execute a script with write flag using *_ro command."),
        Some(flags) if full && !flags.allows_oom() => return Err(crate::limit::exceeded()),
        _ => {}
    }
    store.writable.set(writable && !read_only && !flags.is_some_and(Flags::read_only));
    store.full.set(full && flags.is_none());
    let result = run(store, code, entry, keys, args.rest());
    store.writable.set(writable);
    store.full.set(full);
    result
}

/// The values that the prelude needs, apart from its functions.
fn inputs(lua: &Lua, entry: Entry, keys: &[Bytes], arguments: &[Bytes]) -> Result<Table> {
    let host = codecs::library(lua)?;
    for (name, words) in [("keys", keys), ("arguments", arguments)] {
        let table = lua.create_table()?;
        words.iter().try_for_each(|word| table.raw_push(lua.create_string(word)?))?;
        host.raw_set(name, table)?;
    }
    host.raw_set("library", !matches!(entry, Entry::Script))?;
    if let Entry::Function(name) = entry {
        host.raw_set("entry", name)?;
    }
    host.raw_set("version", crate::introspection::VERSION)?;
    Ok(host)
}

fn run(store: &Store, code: &[u8], entry: Entry, keys: &[Bytes], arguments: &[Bytes]) -> Result {
    let (lua, script) = compile(code)?;
    // A failure of the database ends the script, as a timeout does. The script cannot catch either.
    let fatal = Rc::new(RefCell::new(None));
    let (failed, clock, deadline) = (fatal.clone(), store.clock.clone(), store.deadline.get());
    let interrupted = store.db.interrupted();
    let may_continue =
        Rc::new(move || failed.borrow().is_none() && clock.instant() < deadline && !interrupted());
    let running = may_continue.clone();
    let check = move || running().then_some(()).ok_or_else(|| mlua::Error::runtime("the script was stopped"));
    let (hook, running) = (check.clone(), may_continue.clone());
    let triggers = HookTriggers::new().on_calls().every_nth_instruction(INSTRUCTIONS_PER_CHECK);
    lua.set_hook(triggers, move |_, _| hook().map(|()| VmState::Continue))?;

    let host = inputs(&lua, entry, keys, arguments)?;
    host.raw_set("seed", store.random(i32::MAX.into())?)?;
    host.raw_set("check", lua.create_function(move |_, ()| check())?)?;
    host.raw_set("sha1hex", lua.create_function(|_, text: LuaString| Ok(digest(&text.as_bytes())))?)?;
    host.raw_set(
        "find",
        lua.create_function(move |lua, arguments| pattern::find(lua, arguments, &*running))?,
    )?;
    let result = lua.scope(|scope| {
        let call = scope.create_function(|lua, words: Variadic<Value>| {
            let stopped = || mlua::Error::runtime("the script was stopped");
            may_continue().then_some(()).ok_or_else(stopped)?;
            let reply =
                isolate(store, call(store, &words)).map_err(|error| *fatal.borrow_mut() = Some(error));
            to_lua(lua, reply.map_err(|()| stopped())?)
        })?;
        let prelude = lua.load(include_str!("prelude.lua")).set_name("=prelude");
        prelude.call::<(bool, Value)>((script, call, host))
    });
    if let Some(error) = fatal.take() {
        return Err(error.into());
    }
    store.db.check()?;
    let message = match result {
        Ok((true, value)) => {
            store.loaded.set(0);
            return from_lua(store, value, 0);
        }
        _ if !may_continue() => "the script exceeded its time limit (setting redis.script_timeout_ms)".into(),
        Ok((false, Value::Table(table))) => match table.raw_get("err")? {
            Value::String(message) => return Err(Fault::Reply(excerpt(&message))),
            _ => "the script raised a table".into(),
        },
        Ok((false, Value::String(message))) => excerpt(&message),
        Ok((false, Value::Error(error))) => describe(&error),
        Ok((false, other)) => format!("the script raised a {}", other.type_name()),
        Err(error) => describe(&error),
    };
    fail(message.replace("not enough memory", "the script exceeded its memory limit of 64 MiB"))
}

fn excerpt(text: &LuaString) -> String {
    let bytes = text.as_bytes();
    String::from_utf8_lossy(&bytes[..bytes.len().min(4096)]).into_owned()
}

fn call(store: &Store, values: &[Value]) -> Result {
    let size = Cell::new(0);
    let word = |value: &Value| -> Result<Bytes> {
        let word = match value {
            Value::String(text) => Bytes::copy_from_slice(&text.as_bytes()),
            Value::Integer(number) => number.to_string().into(),
            Value::Number(number) => format_double(*number).into(),
            _ => return fail("Command arguments must be strings or integers"),
        };
        size.update(|size| size + word.len());
        if size.get() > crate::MAX_MESSAGE_BYTES { fail("the command exceeds 16 MiB") } else { Ok(word) }
    };
    let words = values.iter().map(word).collect::<Result<Vec<_>>>()?;
    let command = commands::find(&words)?.0;
    if ["eval", "fcall", "function", "config", "info"].iter().any(|prefix| command.name.starts_with(prefix)) {
        return fail("This command is not allowed from script");
    }
    let reply = commands::run(store, &words)?;
    // As in Redis, the size limit does not stop a script after its first write, which may have freed space.
    store.full.update(|full| full && command.access != Access::Write);
    Ok(reply)
}

/// Converts a reply as RESP2 would present it.
fn to_lua(lua: &Lua, reply: Reply) -> mlua::Result<Value> {
    let tagged = |tag: &str, text: String| lua.create_table_from([(tag, text)]).map(Value::Table);
    match reply {
        Reply::Ok => tagged("ok", "OK".into()),
        Reply::Status(text) => tagged("ok", text),
        Reply::Error(text) => tagged("err", text),
        Reply::Nil | Reply::NilArray | Reply::Blocked(_) => Ok(Value::Boolean(false)),
        Reply::Integer(number) => Ok(Value::Number(number as f64)),
        Reply::Double(number) => format_double(number).into_lua(lua),
        Reply::Decimal(text) => text.into_lua(lua),
        Reply::Bulk(bytes) => lua.create_string(bytes).map(Value::String),
        Reply::Streams(items) => {
            to_lua(lua, items.chunks(2).map(|pair| Reply::Array(pair.to_vec())).collect())
        }
        Reply::Array(items)
        | Reply::Set(items)
        | Reply::Push(items)
        | Reply::Map(items)
        | Reply::Pairs(items) => {
            let table = lua.create_table_with_capacity(items.len(), 0)?;
            items.into_iter().try_for_each(|item| table.raw_push(to_lua(lua, item)?))?;
            Ok(Value::Table(table))
        }
    }
}

fn from_lua(store: &Store, value: Value, depth: usize) -> Result {
    store.charge(value.as_string().map_or(0, |text| text.as_bytes().len()))?;
    Ok(match value {
        Value::Boolean(true) => Reply::Integer(1),
        Value::Integer(number) => Reply::Integer(number),
        Value::Number(number) => Reply::Integer(number as i64),
        Value::String(text) => text.as_bytes().to_vec().into(),
        Value::Table(_) if depth == MAX_DEPTH => return fail("the script's reply is nested too deeply"),
        Value::Table(table) => from_table(store, &table, depth)?,
        _ => Reply::Nil,
    })
}

fn from_table(store: &Store, table: &Table, depth: usize) -> Result {
    let text = |text: LuaString| store.charge(text.as_bytes().len()).map(|()| excerpt(&text));
    match (table.raw_get("err")?, table.raw_get("ok")?) {
        (Value::String(error), _) => text(error).map(Reply::Error),
        (_, Value::String(status)) => text(status).map(Reply::Status),
        _ => table.sequence_values().map(|item| from_lua(store, item?, depth + 1)).collect(),
    }
}
