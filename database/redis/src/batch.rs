//! The procedures that run on the primary: a batch of requests from many clients, and the removal of keys.
//!
//! Nodes of different releases exchange these types. A new field needs a default, and an older release
//! ignores it.

use crate::broker::{Message, Origin};
use crate::eviction::{self, Space};
use crate::parser::{self, Words};
use crate::reply::{Fault, Reply, Result};
use crate::store::{Store, Watch, check_reply_size};
use crate::waiters::{self, Waiter};
use crate::{commands, limit, missing_keys};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stead_database::{Context, Error, Procedure};

/// A batch takes no more requests once its input or its output has this size.
pub const BATCH_BYTES: usize = 1 << 20;
/// A batch starts no more requests after this long.
const BATCH_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Serialize, Deserialize)]
pub enum Request {
    Command(Words),
    /// Runs the commands unless a watched key has changed.
    Transaction(Vec<Watch>, Vec<Words>),
    /// Returns the version of each key, for WATCH or a blocked client. For a queued client, it
    /// [polls](waiters::poll) instead.
    Versions(Vec<Bytes>),
}

impl Request {
    pub fn size(&self) -> usize {
        match self {
            Self::Command(words) | Self::Versions(words) => parser::size(words),
            Self::Transaction(watches, commands) => {
                Watch::size(watches) + commands.iter().map(|words| parser::size(words)).sum::<usize>()
            }
        }
    }

    fn run(&self, store: &Store, writes: bool) -> Result {
        store.full.set(writes && eviction::evict(store)? == Space::Full);
        if let Some(waiter) = &mut *store.waiter.borrow_mut() {
            (waiter.behind, waiter.covered) = (None, false);
        }
        match self {
            Self::Command(words) => {
                let reply = commands::run(store, words);
                if !matches!(reply, Ok(Reply::Blocked(_))) {
                    waiters::leave(store);
                }
                reply
            }
            Self::Versions(keys) if store.waiter.borrow().is_none() => {
                keys.iter().map(|key| missing_keys::watch(store, key, writes)).collect()
            }
            Self::Versions(keys) => match waiters::poll(store, keys)? {
                Some(reply) => Ok(reply),
                None => keys.iter().map(|key| Ok(store.watch(key)?.1)).collect(),
            },
            Self::Transaction(watches, commands) if writes => {
                store.atomically(|| transaction(store, watches, commands))
            }
            Self::Transaction(watches, commands) => transaction(store, watches, commands),
        }
    }
}

fn transaction(store: &Store, watches: &[Watch], commands: &[Words]) -> Result {
    for watch in watches {
        if missing_keys::has_changed(store, watch)? {
            return Ok(Reply::NilArray);
        }
    }
    // The size limit refuses a transaction as a whole.
    if store.full.get() {
        for words in commands {
            limit::admit(store, commands::find(words)?.0, words)?;
        }
    }
    let mut size = 0;
    let run = |words: &Words| {
        store.db.check()?;
        let reply = isolate(store, commands::run(store, words))?;
        size += reply.size();
        check_reply_size(size).map(|()| reply)
    };
    commands.iter().map(run).collect()
}

/// Whether the error is about invalid data, a constraint, the schema or a limit.
pub fn is_command_error(error: &Error) -> bool {
    ["22", "23", "42", "54"].iter().any(|class| error.sqlstate.starts_with(class))
}

/// Turns a command's own failure into its reply. Other failures, such as a lost lock, end the batch.
pub fn isolate(store: &Store, result: Result) -> std::result::Result<Reply, Error> {
    match result {
        Err(Fault::Database(error)) if !is_command_error(&error) || store.db.is_autocommit() => Err(error),
        result => Ok(result.unwrap_or_else(Reply::from)),
    }
}

/// Consecutive requests of one connection.
#[derive(Default, Serialize, Deserialize)]
pub struct Job {
    pub requests: Vec<Request>,
    /// Whether a request may write, and the client is authorized to.
    pub writes: bool,
    /// Whether the job needs a batch of its own, because its last batch failed.
    pub alone: bool,
    /// Whether the server is known to have no other database, so that a script may run FLUSHALL.
    #[serde(default)]
    pub is_only_database: bool,
    /// Set for a blocking command. A job without requests gives up the waiter's place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiter: Option<Waiter>,
}

/// The replies to a job's first requests. The others did not run, and the connection submits them again.
#[derive(Default, Serialize, Deserialize)]
pub struct Outcome {
    pub replies: Vec<Reply>,
    pub published: Vec<Message>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiter: Option<Waiter>,
}

#[derive(Serialize, Deserialize)]
pub struct Batch {
    pub jobs: Vec<Job>,
    pub script_timeout: Duration,
    /// The database's id.
    pub database: u64,
    /// See [`Origin::number`].
    #[serde(default)]
    pub number: Option<u8>,
}

impl Procedure for Batch {
    const NAME: &'static str = "redis.batch";
    type Output = Vec<Outcome>;

    fn writes(&self) -> bool {
        self.jobs.iter().any(|job| job.writes)
    }

    fn run(&self, db: &Context<'_>) -> std::result::Result<Vec<Outcome>, Error> {
        let origin = Origin { database: self.database, number: self.number };
        let store = Store::new(db, origin, self.writes())?;
        let end = store.clock.instant() + BATCH_TIME;
        let (mut outcomes, mut size) = (Vec::with_capacity(self.jobs.len()), 0);
        for job in &self.jobs {
            let mut outcome = Outcome::default();
            store.writable.set(job.writes);
            store.is_only_database.set(job.is_only_database);
            store.waiter.replace(job.waiter.clone());
            if job.requests.is_empty() {
                waiters::leave(&store);
            }
            for request in &job.requests {
                let now = store.clock.instant();
                if size > BATCH_BYTES || (size > 0 && now > end) {
                    break;
                }
                store.deadline.set(now + self.script_timeout);
                let reply = isolate(&store, request.run(&store, job.writes))?;
                let published = store.published.take();
                size += reply.size() + published.iter().map(Message::size).sum::<usize>();
                outcome.replies.push(reply);
                outcome.published.extend(published);
            }
            outcome.waiter = store.waiter.take();
            outcomes.push(outcome);
        }
        store.finish();
        Ok(outcomes)
    }
}

/// Deletes some expired keys, evicts some if the size limit requires it, and returns whether more may remain.
#[derive(Serialize, Deserialize)]
pub struct Sweep {
    /// Retention time. Cluster time hides a key, but may be too far ahead to justify deleting it.
    pub retention_ms: i64,
    pub database: u64,
}

impl Procedure for Sweep {
    const NAME: &'static str = "redis.sweep";
    type Output = bool;

    /// Most runs find nothing, and need no lock.
    fn writes(&self) -> bool {
        false
    }

    fn run(&self, db: &Context<'_>) -> std::result::Result<bool, Error> {
        const KEYS: usize = 500;
        let store = Store::new(db, Origin { database: self.database, number: None }, false)?;
        store.primary.queues.lock().remove_idle(store.uptime_ms);
        let sql = format!("SELECT id, key FROM stead_redis_keys WHERE expires_ms <= ?1 LIMIT {KEYS}");
        let mut expired = Vec::new();
        store.scan(&sql, [store.now_ms.min(self.retention_ms)], |(id, name): (i64, Vec<u8>)| {
            store.invalidate(&name);
            expired.push(id);
            Ok(true)
        })?;
        for id in &expired {
            store.execute("DELETE FROM stead_redis_keys WHERE id = ?1", [id])?;
        }
        let has_more = expired.len() == KEYS || eviction::evict(&store)? == Space::Evicting;
        // An index needs space. In a transaction of its own, it cannot keep expired keys from freeing some.
        let has_more = has_more || (expired.is_empty() && crate::ranks::build_next(&store)?);
        store.finish();
        Ok(has_more)
    }
}
