//! The commands that run on the primary. Each submodule has a table of its commands.

mod bitmaps;
mod consumer_groups;
mod dump;
mod geo;
mod hashes;
pub mod hyperloglog;
mod keys;
mod lcs;
mod lists;
mod members;
mod object;
mod sets;
mod sort;
mod sorted_range;
mod sorted_sets;
mod stream_info;
mod streams;
mod strings;

pub use keys::expiry;

use crate::args::{Args, SYNTAX, float, printable};
use crate::reply::{Blocked, Fault, Reply, Result, fail};
use crate::store::{Store, Watch, check_reply_size};
use crate::waiters::{self, Wanted};
use bytes::Bytes;
use std::collections::HashMap;
use std::sync::LazyLock;

#[derive(Clone, Copy, PartialEq)]
pub enum Access {
    Read,
    /// Runs in a savepoint, so it may fail after it has changed rows.
    Write,
    /// A write that needs no savepoint, because it changes nothing unless it succeeds.
    AtomicWrite,
    /// Writes if the client is authorized to.
    Script,
}

type Handler = fn(&Store, &mut Args) -> Result;

pub struct Command {
    pub name: &'static str,
    /// The exact number of words, or the negated minimum.
    pub arity: i8,
    pub access: Access,
    handler: Handler,
}

impl Command {
    pub const fn new(name: &'static str, arity: i8, access: Access, handler: Handler) -> Self {
        Self { name, arity, access, handler }
    }

    pub fn may_block(&self) -> bool {
        ["bl", "br", "bz", "xread"].iter().any(|prefix| self.name.starts_with(prefix))
    }
}

const fn read(name: &'static str, arity: i8, handler: Handler) -> Command {
    Command::new(name, arity, Access::Read, handler)
}

const fn write(name: &'static str, arity: i8, handler: Handler) -> Command {
    Command::new(name, arity, Access::Write, handler)
}

pub static COMMANDS: LazyLock<HashMap<&'static [u8], &'static Command>> = LazyLock::new(|| {
    let tables = [
        bitmaps::COMMANDS,
        consumer_groups::COMMANDS,
        dump::COMMANDS,
        geo::COMMANDS,
        hashes::COMMANDS,
        hyperloglog::COMMANDS,
        keys::COMMANDS,
        lcs::COMMANDS,
        lists::COMMANDS,
        object::COMMANDS,
        sets::COMMANDS,
        sort::COMMANDS,
        sorted_sets::COMMANDS,
        stream_info::COMMANDS,
        streams::COMMANDS,
        strings::COMMANDS,
        crate::limit::COMMANDS,
        crate::lua::COMMANDS,
        crate::lua::functions::COMMANDS,
    ];
    tables.into_iter().flatten().map(|command| (command.name.as_bytes(), command)).collect()
});

/// Finds the command, and checks the number of arguments.
pub fn find(words: &[Bytes]) -> Result<(&'static Command, Args<'_>)> {
    let name = words.first().ok_or("a command is required")?;
    match COMMANDS.get(&name[..name.len().min(32)].to_ascii_lowercase()[..]) {
        Some(command) => Ok((command, Args::new(command.name, command.arity, words)?)),
        None => fail(format!("unknown command '{}'", printable(name))),
    }
}

/// Runs a command. If it fails, it has changed nothing.
pub fn run(store: &Store, words: &[Bytes]) -> Result {
    let (command, mut args) = find(words)?;
    store.loaded.set(0);
    let writes = matches!(command.access, Access::Write | Access::AtomicWrite);
    if writes {
        // Any argument may be a key. A command that changes keys that it does not name invalidates them itself.
        words[1..].iter().for_each(|word| store.invalidate(word));
    }
    let mut work = || {
        crate::limit::admit(store, command, words)?;
        let changes = store.db.total_changes();
        let reply = (command.handler)(store, &mut args)?;
        if writes && store.db.total_changes() != changes {
            crate::missing_keys::remove_created(store, &words[1..])?;
        }
        check_reply_size(reply.size()).map(|()| reply)
    };
    match (command.access, store.writable.get()) {
        (Access::Write | Access::AtomicWrite, false) => Err(read_only(command.name)),
        (Access::Write | Access::Script, true) => store.atomically(work),
        _ => work(),
    }
}

pub fn read_only(command: &str) -> Fault {
    Fault::Reply(format!("NOPERM '{command}' writes, but this key or script is read-only"))
}

/// A range of ranks in a list, sorted set or string.
#[derive(Clone, Copy)]
struct Span {
    offset: i64,
    count: i64,
}

impl Span {
    /// Resolves inclusive indexes, which count from the end if they are negative.
    fn new(size: i64, start: i64, stop: i64) -> Self {
        let resolve = |index: i64| if index < 0 { index + size } else { index };
        let offset = resolve(start).clamp(0, size);
        Self { offset, count: (resolve(stop).clamp(-1, size - 1) - offset + 1).max(0) }
    }

    /// Loads the span with `load(offset, descending)`, from the nearer end of the collection.
    fn load<T>(
        self,
        size: i64,
        descending: bool,
        load: impl FnOnce(i64, bool) -> Result<Vec<T>>,
    ) -> Result<Vec<T>> {
        let opposite = size - self.offset - self.count;
        if self.offset <= opposite {
            return load(self.offset, descending);
        }
        Ok(load(opposite, !descending)?.into_iter().rev().collect())
    }
}

fn direction(descending: bool) -> &'static str {
    if descending { "DESC" } else { "ASC" }
}

/// Parses a timeout in seconds.
fn timeout_ms(text: &[u8]) -> Result<u64> {
    match float(text) {
        Ok(seconds @ 0.0..1e15) => Ok((seconds * 1000.0).ceil() as u64),
        Ok(..0.0) => fail("timeout is negative"),
        _ => fail("timeout is not a float or out of range"),
    }
}

/// The reply of a command that found nothing in `keys`. Without a timeout, it does not block.
///
/// A command that consumes elements names what it wants, and waits in a queue.
fn block(
    store: &Store,
    keys: &[Bytes],
    wanted: Option<&Wanted>,
    timeout_ms: Option<u64>,
    resolved: Vec<Bytes>,
) -> Result {
    let Some(timeout_ms) = timeout_ms else {
        return Ok(Reply::NilArray);
    };
    let queued = wanted.is_some_and(|wanted| waiters::wait(store, wanted, keys));
    let watch = |key: &Bytes| {
        if queued { Ok(Watch(key.clone(), None)) } else { store.watch(key) }
    };
    let keys = keys.iter().map(watch).collect::<Result<_>>()?;
    Ok(Reply::Blocked(Box::new(Blocked { keys, timeout_ms, resolved })))
}

/// The arguments of a command that pops from the first non-empty key.
struct MultiPop<'a> {
    keys: &'a [Bytes],
    timeout_ms: Option<u64>,
    /// Whether to pop from the tail of a list, or the highest scores.
    descending: bool,
    count: i64,
}

impl<'a> MultiPop<'a> {
    /// Parses `key... timeout`.
    fn single(args: &mut Args<'a>, descending: bool) -> Result<Self> {
        let (timeout, keys) = args.rest().split_last().ok_or(SYNTAX)?;
        Ok(Self { keys, timeout_ms: Some(timeout_ms(timeout)?), descending, count: 1 })
    }

    /// Parses `[timeout] numkeys key... high|low [COUNT count]`.
    fn counted(args: &mut Args<'a>, high: &str, low: &str) -> Result<Self> {
        let timeout_ms = args.name.starts_with('b').then(|| timeout_ms(args.bytes()?)).transpose()?;
        let (keys, descending) = (args.keys()?, args.either(high, low)?);
        let count = if args.flag("count") { args.at_least(1)? } else { 1 };
        args.end().map(|()| Self { keys, timeout_ms, descending, count })
    }

    /// Replies with the key's name, followed by what `pop` returns.
    fn run(
        &self,
        store: &Store,
        wanted: &Wanted,
        pop: impl Fn(&crate::store::Key) -> Result<Vec<Reply>>,
    ) -> Result {
        for name in self.keys {
            let key = store.get(name, wanted.kind())?;
            if key.exists() && waiters::may_take(store, wanted, name, &key)? {
                return Ok([name.into()].into_iter().chain(pop(&key)?).collect());
            }
        }
        block(store, self.keys, Some(wanted), self.timeout_ms, Vec::new())
    }
}
